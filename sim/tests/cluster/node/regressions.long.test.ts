// Directed schedules for bugs that random seeds reach too rarely.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { actorOf } from '../../../../src/dynamo/causality/dot.ts';
import { slotOf } from '../../../../src/dynamo/ring/slot.ts';
import { Side } from '../../../../test/support/replication/test-sides.ts';
import { TestServer } from '../../../../test/support/storage/test-engine.ts';
import { LATEST, TINY_STORAGE } from '../../../cluster/cluster.ts';
import { KEY, put, started, textOf } from '../../../cluster/led-slot.ts';

/**
 * Starts a cluster in which n1 has restarted, so that it leads no slots, and all its tables are
 * corrupt.
 */
async function startWithCorruptTables(keys: readonly Buffer[]) {
  const setting = await started({ storage: TINY_STORAGE });
  const { cluster, node, world } = setting;
  await world.settle(Promise.all(keys.map((key) => node('n1').write(put(key, 'x')))));
  await world.runFor(500);
  await world.settle(cluster.stop('n1'));
  const { directory } = world.node('n1');
  for (const name of directory.names().filter((each) => each.startsWith('table-'))) {
    // So small a table may begin with its prefix index, whose damage costs no key.
    directory.flipBit(name, Math.floor((directory.bytesOf(name) as Buffer).length / 3));
  }
  await world.settle(cluster.start('n1'));
  return setting;
}

test('a node serves no reads from a corrupt slot that it drops while claiming it', async () => {
  const keys = Array.from({ length: 30 }, (_, n) => Buffer.from(`key ${n}`));
  // A trial run finds the time of the drop, so that the identical second run can send reads at that
  // time.
  const trial = await startWithCorruptTables(keys);
  await trial.world.runUntil(() => trial.node('n1').metrics().damagedSlotsDropped > 0, 60_000);
  const { node, world } = await startWithCorruptTables(keys);
  await world.runFor(trial.world.nowMs - world.nowMs - 3);
  const reads = keys.map(async (key, at) => {
    await world.sleep(at / 10);
    return await textOf(node('n1'), key);
  });
  const replies = await world.settle(Promise.all(reads));
  deepEqual(new Set([...replies, 'no-answer']), new Set(['x', 'no-answer']));
});

test('a hint is delivered although its recipients have concurrent contexts', async () => {
  const server = new TestServer();
  const { replica } = new Side(0, await server.restart(), server.world.node('other').boot().clock);
  const hint = { target: 7, at: { keyspace: LATEST, slot: slotOf(KEY), key: KEY }, sinceMs: 1 };
  const contexts = [2, 3].map((node) => [{ actor: actorOf(node, 1), counter: 1 }]);
  equal(
    await server.settle(
      Promise.resolve(replica.hinted.removeDeliveredHint(hint, contexts, undefined)),
    ),
    true,
  );
});
