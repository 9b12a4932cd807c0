// Tests restores of collections that expire: in the backup, or in the cluster while it is restored.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { RestoreExtent } from '../../../../../src/cluster/keyspace/restore/restorer.ts';
import { withCollections } from '../../../../../src/cluster/keyspace/slot-reads/collection-parts.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { membersFrom, PageScenario } from '../../../../scenarios/test-page-scenario.ts';

const KEY = 'hash';
const SIZES = { small: 1, paged: 100 };

/** Backs up a hash, and returns the functions with which a test changes and restores it. */
async function saveHash(size: number, expiryMs?: number) {
  const scenario = await PageScenario.begin(3);
  const { cluster, world } = scenario;
  const { backup } = cluster.node('n1') as Node;
  const send = scenario.send.bind(scenario, 'n2');
  const fields = membersFrom(0, size);
  await send('HSET', KEY, ...fields.flatMap((field) => [field, 'saved']));
  if (expiryMs !== undefined) await send('PEXPIRE', KEY, expiryMs);
  const slots = [slotOf(Buffer.from(KEY))];
  const page = await world.settle(backup.copies({ keyspace: LATEST, slots }));
  const pieces = withCollections(LATEST, page.parts, (cursor) => backup.chunk(LATEST, cursor));
  const parts = Buffer.concat(await world.settle(Array.fromAsync(pieces)));

  /** Calls `meanwhile` after the start of the restore. A dry run must predict the counts. */
  async function restore(extent: RestoreExtent, meanwhile: () => Promise<unknown>) {
    await world.runFor(10);
    const { time } = await world.settle(backup.survey(LATEST));
    await meanwhile();
    const request = { keyspace: LATEST, extent, time, parts };
    const predicted = await world.settle(backup.previewRestore(request));
    deepEqual(await world.settle(backup.restore(request)), predicted);
    return predicted;
  }
  return { fields, restore, scenario, send, world };
}

for (const [name, size] of Object.entries(SIZES)) {
  test(`an expiry during a restore does not keep a ${name} hash from being restored`, async () => {
    const { fields, restore, send, world } = await saveHash(size);
    const expireAllFields = ['HPEXPIRE', KEY, 500, 'FIELDS', size, ...fields];
    const cases = [
      ['all', ['HSETEX', KEY, 'PX', 500, 'FIELDS', 2, 'brief', 1, fields[0] as string, 1]],
      ['all', expireAllFields],
      ['missing', expireAllFields],
    ] as const;
    const waits = {
      'just expired': () => world.runFor(490),
      'expired by a read': () => world.runFor(490).then(() => send('HLEN', KEY)),
      'expired in the background': () => world.runFor(5_000),
    };
    for (const [extent, command] of cases) {
      for (const [label, wait] of Object.entries(waits)) {
        await send(...command);
        deepEqual(await restore(extent, wait), { written: 1, deleted: 0, left: 0 }, label);
        equal(String(await send('HVALS', KEY)), fields.map(() => 'saved').join(), label);
      }
    }
  });

  test(`a write to a ${name} hash during a restore is kept after a field expires`, async () => {
    const { restore, send, world } = await saveHash(size);
    await send('HSETEX', KEY, 'PX', 500, 'FIELDS', 1, 'brief', 1);
    const counts = await restore('all', async () => {
      await send('HSET', KEY, 'new', 1);
      await world.runFor(5_000);
    });
    deepEqual(counts, { written: 0, deleted: 0, left: 1 });
    equal(await send('HLEN', KEY), size + 1);
  });

  test(`a full restore deletes a ${name} hash whose saved expiry has passed`, async () => {
    const { restore, send, world } = await saveHash(size, 1_000);
    equal(await send('PERSIST', KEY), 1);
    const wait = () => world.runFor(1_000);
    const kept = { written: 0, deleted: 0, left: 1, expired: 1 };
    deepEqual(await restore('missing', wait), kept);
    deepEqual(await restore('all', () => send('HSET', KEY, 'new', 1)), kept);
    deepEqual(await restore('all', wait), { written: 0, deleted: 1, left: 0 });
    equal(await send('EXISTS', KEY), 0);
  });
}

test('a collection is restored if the sweeper frees its expired pages meanwhile', async () => {
  const { restore, scenario, send, world } = await saveHash(SIZES.paged);
  // While a node is down, the tombstone that the sweeper writes is not purged.
  await scenario.crash('n3');
  await send('PEXPIRE', KEY, 500);
  const counts = await restore('all', async () => {
    for (let waitedMs = 0; (await scenario.pagesOn('n1')).freed === 0; waitedMs += 100) {
      ok(waitedMs < 60_000, 'the sweeper frees no page');
      await world.runFor(100);
    }
  });
  deepEqual(counts, { written: 1, deleted: 0, left: 0 });
  equal(await send('HLEN', KEY), SIZES.paged);
});
