// Tests large collections through failures, flushes, moves and backups.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { RestoreExtent } from '../../../../../src/cluster/keyspace/restore/restorer.ts';
import { withCollections } from '../../../../../src/cluster/keyspace/slot-reads/collection-parts.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { CopyPosition } from '../../../../../src/dynamo/protocol/messages/messages.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { loseRequests, requestsIn } from '../../../../cluster/led-group.ts';
import { runTrees } from '../../../../runs/tree-run.ts';
import { membersFrom, PageScenario } from '../../../../scenarios/test-page-scenario.ts';

const MEMBERS = membersFrom(0, 300);
const SLOTS = ['large', 'medium', 'small', 'extra']
  .map((key) => slotOf(Buffer.from(key)))
  .sort((a, b) => a - b);

for (const seed of seedsFrom(1, 1)) {
  test(`collections keep their members and leave no pages under faults, seed ${seed}`, async () => {
    const { findings, acknowledged } = await runTrees(seed);
    deepEqual(findings, [], `replay: npm run sim -- --trees --seed ${seed}`);
    ok(acknowledged > 0, 'no transaction was acknowledged');
  });
}

test('pages that a power cut has left behind are freed', async () => {
  const scenario = await PageScenario.begin();
  await scenario.add('n1', 'z', MEMBERS);
  equal(await scenario.send('n1', 'PEXPIRE', 'z', 4_000), 1);
  // An entry that is applied only after the start would itself make the sweeper look at the slot.
  await scenario.world.runFor(3_000);
  for (const name of scenario.cluster.names) scenario.cluster.crash(name);
  await scenario.world.runFor(2_000);
  for (const name of ['n1', 'n2']) await scenario.world.settle(scenario.cluster.start(name));
  // While a node is down, nothing is purged, so only the walk can find the pages.
  await scenario.world.runFor(35_000);
  const { all, freed } = await scenario.pagesOn('n1');
  ok(all > 100 && freed === all, `${freed} of ${all} pages are freed`);
});

test('a head that a lone plain write has replaced does not return without its pages', async () => {
  const scenario = await PageScenario.begin(3, {
    antiEntropyMs: 3_600_000,
    purgePauseMs: 3_600_000,
  });
  const { cluster, world } = scenario;
  const [first, second] = cluster.holders('0/z') as [string, string];
  await scenario.add(first, 'z', MEMBERS);
  await world.runFor(200);
  // Only one node stores the write, and it keeps no hint, because the others seem alive.
  world.network.isolate(first);
  await scenario.send(first, 'KV.PUT', 'z', 'plain', 'W', 1);
  cluster.crash(first);
  world.network.rejoin(first);
  await scenario.start(first);
  equal(await scenario.send(first, 'INCR', 'n'), 1);
  await world.runFor(35_000);
  ok((await scenario.pagesOn(second)).freed > 100);
  await scenario.crash(first);
  equal(await scenario.send(second, 'GET', 'z'), 'plain');
});

test('a flush removes pages, and database 1 has collections too', async () => {
  const scenario = await PageScenario.begin();
  await scenario.add('n1', 'z', MEMBERS);
  const zadd = ['ZADD', 'z', ...MEMBERS.flatMap((member) => [0, member])];
  equal(
    await scenario.sendAll('n2', [['FLUSHALL'], ['SELECT', 1], zadd, ['EXPIRE', 'z', 999], zadd]),
    0,
  );
  await scenario.expectNoLeftovers();
  await scenario.expect('n3', 'z', []);
  deepEqual(
    await scenario.sendAll('n3', [
      ['SELECT', 1],
      ['ZRANGE', 'z', 0, -1],
    ]),
    MEMBERS,
  );
});

test('a collection that changes during a slow flush does not outlive its pages', async () => {
  const scenario = await PageScenario.begin();
  const { cluster, world } = scenario;
  await scenario.add('n1', 'medium', MEMBERS);
  const parts = await backUp(scenario, async () => undefined);
  equal(await scenario.send('n1', 'DEL', 'medium'), 1);
  equal(await restore(scenario, parts, 'missing'), 1);
  await scenario.add('n1', 'z', MEMBERS);
  // The last step reaches n1 and n2 only after they have elected a leader again.
  const isDelayed = Promise.withResolvers<void>();
  world.network.onFrame = (from, to, frame) => {
    if (!requestsIn(frame).some(({ kind }) => kind === 'flush')) return;
    world.network.setLink(from, to, { delayMsMin: 1_800 });
    isDelayed.resolve();
  };
  const flushing = (cluster.node('n3') as Node).flush(LATEST);
  await world.settle(isDelayed.promise);
  await world.runFor(1_100);
  for (const key of ['z', 'medium']) {
    await scenario.add('n1', key, ['last']);
    equal(await scenario.send('n1', 'ZCARD', key), MEMBERS.length + 1);
  }
  world.network.healAll();
  // The repetition of the flush, which would erase the heads, fails.
  const heal = loseRequests(world, ({ kind }) => kind === 'begin-flush');
  equal(await world.settle(flushing), false);
  heal();
  await world.runFor(2_000);
  for (const key of ['z', 'medium']) await scenario.expect('n2', key, []);
  equal(await scenario.send('n2', 'DBSIZE'), 0);
  equal(await restore(scenario, parts, 'missing'), 1);
  await scenario.expect('n2', 'medium', MEMBERS);
  await scenario.expectNoLeftovers(60_000);
});

test('a backup has a collection as it was at one moment, and restores it anywhere', async () => {
  const scenario = await PageScenario.begin();
  const members = membersFrom(0, 1_200, 900);
  await scenario.add('n1', 'large', members);
  await scenario.add('n1', 'medium', MEMBERS);
  await scenario.add('n1', 'small', ['m']);
  equal(await scenario.send('n1', 'EXPIRE', 'medium', 999), 1);
  const writer = scenario.cluster.connect('n3');
  let removed = 0;
  // Between any two chunks, both ends of the collection change.
  const parts = await backUp(scenario, async () => {
    await writer.send(
      'ZREM',
      'large',
      members[removed] as string,
      members.at(-1 - removed) as string,
    );
    removed += 1;
  });
  ok(removed > 4, 'the collection takes several chunks');

  const other = await PageScenario.begin(1);
  deepEqual(await restore(other, parts, 'missing'), 3);
  const count = (1_200 - Number(await other.send('n1', 'ZCARD', 'large'))) / 2;
  ok(count <= 2, 'the backup shows the moment of the first chunk');
  await other.expect('n1', 'large', members.slice(count, 1_200 - count));
  await other.expect('n1', 'small', ['m']);
  ok(Number(await other.send('n1', 'TTL', 'medium')) > 900);
  await other.expectNoLeftovers();

  await scenario.add('n1', 'medium', ['later']);
  await scenario.add('n1', 'extra', MEMBERS);
  equal(await restore(scenario, parts, 'missing'), 0);
  equal(await restore(scenario, parts, 'all'), 2);
  await scenario.expect('n2', 'medium', MEMBERS);
  await scenario.expect('n2', 'extra', []);
  await scenario.expectNoLeftovers(60_000);
});

test('a backup keeps the expiries of fields', async () => {
  const scenario = await PageScenario.begin(2);
  const pairs = MEMBERS.flatMap((field) => [field, 'v']);
  await scenario.send('n1', 'HSETEX', 'large', 'EX', 20, 'FIELDS', MEMBERS.length, ...pairs);
  await scenario.send('n1', 'HSETEX', 'large', 'EX', 999, 'FIELDS', 1, 'late', 'v');
  const read = ['HPEXPIRETIME', 'large', 'FIELDS', 2, 'late', MEMBERS[0] as string];
  const other = await PageScenario.begin(1);
  const parts = await backUp(scenario, async () => undefined);
  equal(await restore(other, parts, 'missing'), 1);
  deepEqual(await other.send('n1', ...read), await scenario.send('n1', ...read));
  await other.world.runFor(25_000);
  const { all, freed } = await other.pagesOn('n1');
  equal(all - freed, 1, 'only the anchor is left');
  deepEqual(await other.send('n1', 'HKEYS', 'large'), ['late']);
});

/** Fetches the slots in the same way as `kvorum backup`. */
function backUp({ cluster, world }: PageScenario, beforeChunk: () => Promise<void>) {
  const { backup } = cluster.node('n2') as Node;
  const fetch = (cursor: Buffer) => beforeChunk().then(() => backup.chunk(LATEST, cursor));
  const run = async () => {
    const all: Buffer[] = [];
    let from: CopyPosition | undefined;
    do {
      const page = await backup.copies({ keyspace: LATEST, slots: SLOTS, from });
      for await (const parts of withCollections(LATEST, page.parts, fetch)) all.push(parts);
      from = page.next;
    } while (from !== undefined);
    return all;
  };
  return world.settle(run());
}

/** Sends each piece twice, as a retry would. Returns the number of written keys. */
function restore({ cluster, world }: PageScenario, pieces: Buffer[], extent: RestoreExtent) {
  const { backup } = cluster.node('n1') as Node;
  const run = async () => {
    const { time } = await backup.survey(LATEST);
    let written = 0;
    for (const parts of pieces.flatMap((piece) => [piece, piece])) {
      written += (await backup.restore({ keyspace: LATEST, extent, time, parts })).written;
    }
    return written;
  };
  return world.settle(run());
}
