// Tests a replica group whose slots move to a side that has become unreachable, and one with slots
// that lack a majority. The other slots of the group must not notice.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { withNextEpoch } from '../../../../../src/cluster/topology/steps.ts';
import { FILLING } from '../../../../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import {
  type ClusterOptions,
  LATEST as keyspace,
  TINY_STORAGE,
} from '../../../../cluster/cluster.ts';
import { loseRequests, requestsIn } from '../../../../cluster/led-group.ts';
import { started } from '../../../../cluster/led-slot.ts';

const KEYS = Array.from({ length: 60 }, (_, index) => `key ${index}`);

async function start(options: ClusterOptions = {}) {
  const fixture = await started({ keyspaces: [DEFAULT_KEYSPACE], ...options });
  const { node, world } = fixture;
  const send = async (name: string, key: string, text = '.') => {
    const change = { kind: 'edit', name: 'append', words: [Buffer.from(text)] } as const;
    return await node(name).write({ keyspace, key: Buffer.from(key), change });
  };
  const append = async (...args: Parameters<typeof send>) => {
    return (await world.settle(send(...args))).kind;
  };
  return { ...fixture, send, append };
}

/** Adds a node, and leaves n1 with a committed write to `moving` that the other side never gets. */
async function startWithStuckCopy() {
  const fixture = await start();
  const { append, cluster, node, world } = fixture;
  equal(await append('n1', 'first'), 'ok');
  ok(await world.settle(cluster.join('n4')));
  const isFilling = (key: string) => {
    const isGained = cluster.holders(`${keyspace}/${key}`).includes('n4');
    return isGained && node('n1').topology.isFilling(DEFAULT_KEYSPACE, slotOf(Buffer.from(key)));
  };
  await world.runUntil(() => node('n1').topology.placement.moving !== undefined, 60_000);
  await world.runUntil(() => KEYS.some(isFilling), 60_000);
  const moving = KEYS.find(isFilling) as string;
  const staying = KEYS.find((key) => cluster.holders(`${keyspace}/${key}`).length === 3) as string;
  // The other side has n4 and two of the old primaries, so one of them must fail too.
  const future = node('n1').topology.otherSide(DEFAULT_KEYSPACE, slotOf(Buffer.from(moving)));
  const down = `n${(future?.primaries.find((member) => member === 1 || member === 2) ?? 0) + 1}`;
  for (const name of ['n4', down]) world.node(name).pause();
  const heal = loseRequests(world, (each) => {
    return each.kind === 'store-many' && each.items.includes('stuck');
  });
  // These two writes share an entry.
  const writes = [fixture.send('n1', moving, 'stuck'), fixture.send('n1', staying)];
  const kinds = (await world.settle(Promise.all(writes))).map(({ kind }) => kind);
  deepEqual(kinds, ['indeterminate', 'ok']);
  /** Logs entries for a slot that does not move. */
  const logEntries = async (entries: number) => {
    for (let count = 0; count < entries; count++) {
      equal(await append('n1', staying), 'ok', `write ${count} to a slot that stays`);
    }
  };
  return { ...fixture, moving, down, heal, logEntries };
}

test('a group goes on while the other side of a migration is unreachable', async () => {
  const { append, cluster, down, logEntries, moving, node, world } = await startWithStuckCopy();
  // A log has at most 512 entries.
  await logEntries(530);
  // The next leader knows of the write only from the log, which was trimmed beyond its entry.
  cluster.crash('n1');
  await world.settle(cluster.start('n1'));
  const copies: string[] = [];
  world.network.healAll();
  world.network.onFrame = (_, to, frame) => {
    for (const request of to === 'n4' ? requestsIn(frame) : []) {
      if (request.kind === 'store-many') copies.push(request.items.toString('latin1'));
    }
  };
  for (const name of ['n4', down]) world.node(name).resume();
  await world.runUntil(() => cluster.topology.placement.moving === undefined, 60_000);
  ok(
    copies.some((items) => items.includes('stuck')),
    'a leader sends the write to the other side',
  );
  equal(await append('n4', moving), 'ok');
  const read = await world.settle(node('n4').get({ keyspace, key: Buffer.from(moving) }));
  equal(read.kind === 'found' && String(read.values[0]?.value), 'stuck.');
});

test('a slot neither moves nor accepts writes while its other side stores nothing', async () => {
  const { append, cluster, down, heal, logEntries, moving, send, world } =
    await startWithStuckCopy();
  // The next step of the migration needs a barrier in this topology.
  equal((await world.settle(cluster.change(withNextEpoch))).kind, 'decided');
  const { epoch } = cluster.topology;
  for (const name of ['n4', down]) world.node(name).resume();
  await world.runFor(1_500);
  // The log is trimmed beyond the entries of the barriers.
  await logEntries(300);
  await world.runFor(6_000);
  equal(cluster.topology.epoch, epoch, 'the migration has taken no further step');
  equal(cluster.topology.stageOf(keyspace, slotOf(Buffer.from(moving))), FILLING);
  const outcome = await world.settle(send('n1', moving), 100);
  match(String(outcome.kind === 'not-applied' && outcome.why?.message), /other side/);
  heal();
  await world.runUntil(() => cluster.topology.placement.moving === undefined, 60_000);
  equal(await append('n1', moving), 'ok');
});

test('a command fails for a slot that is being rebuilt, and not for other slots', async () => {
  const { append, cluster, node, send, world } = await start({ storage: TINY_STORAGE });
  for (const key of KEYS.slice(0, 12)) equal(await append('n1', key, 'x'.repeat(20)), 'ok');
  await world.runFor(2_000);
  cluster.crash('n3');
  await world.runUntil(() => !cluster.wouldSendTo('n1', 'n3'));
  const { directory } = world.node('n2');
  const table = directory.names().find((name) => name.startsWith('table-')) as string;
  // So small a table begins with its prefix index, whose damage costs no key.
  const inDataBlock = Math.floor((directory.bytesOf(table) as Buffer).length / 3);
  directory.flipBit(table, inDataBlock);
  await world.runUntil(() => node('n2').metrics().damagedSlotsDropped > 0, 60_000);
  const keys = [KEYS[0], 'a', 'b', KEYS[1], 'c'] as string[];
  const alone: string[] = [];
  for (const key of keys) alone.push(await append('n1', key));
  deepEqual(new Set(alone), new Set(['ok', 'not-applied']));
  const together = await world.settle(Promise.all(keys.map((key) => send('n1', key))));
  deepEqual(
    together.map(({ kind }) => kind),
    alone,
  );
});
