// Tests flushes whose last step is late or lost, and purges and flushes that meet a transaction
// which only some members have applied.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { contextUpTo, lastPositionOf } from '../../../../../src/dynamo/causality/position.ts';
import { mergeVectors } from '../../../../../src/dynamo/causality/version-vector.ts';
import type { AppendRequest } from '../../../../../src/dynamo/protocol/messages/log-messages.ts';
import type { Request } from '../../../../../src/dynamo/protocol/messages/messages.ts';
import type { Change } from '../../../../../src/dynamo/protocol/request.ts';
import { LATEST as keyspace, REQUEST_MS } from '../../../../cluster/cluster.ts';
import { FakePeer } from '../../../../cluster/fake-peer.ts';
import {
  KEY as key,
  loseRequests,
  requestsIn,
  startLedGroup,
} from '../../../../cluster/led-group.ts';
import { type Item, transact } from '../../../../cluster/test-transactions.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';
import type { SimWorld } from '../../../../world/sim-host.ts';

/** Longer than a flush suspends elections, and shorter than its requests may take. */
const LATE_MS = 1_800;

/** Delays the last step of the next flush. Resolves when the members elect leaders again. */
async function delayLastStep(world: SimWorld, flush: () => Promise<boolean>) {
  const isSent = Promise.withResolvers<void>();
  world.network.onFrame = (from, to, frame) => {
    if (!requestsIn(frame).some(({ kind }) => kind === 'flush')) return;
    world.network.setLink(from, to, { delayMsMin: LATE_MS });
    isSent.resolve();
  };
  const flushing = flush();
  await world.settle(isSent.promise);
  await world.runFor(1_100);
  return () => {
    world.network.onFrame = undefined;
    world.network.healAll();
    return world.settle(flushing);
  };
}

test('a leader that is elected before a late last step carries no value over a flush', async () => {
  const { world, node, append, read } = await startLedGroup();
  const finish = await delayLastStep(world, () => node('n3').flush(keyspace));
  equal(await append('n1', '1'), 'ok');
  equal(await read('n1'), '01');
  equal(await finish(), true);
  for (const name of ['n1', 'n2', 'n3']) equal(await read(name), 'missing');
  equal(await append('n1', '2'), 'ok');
  equal(await read('n2'), '2');
});

/** Leaves only n1 running. `send` passes it the steps of a flush in the name of n3. */
async function startLoneMember() {
  const { world, cluster, node, whenDown } = await startLedGroup();
  for (const name of ['n2', 'n3']) cluster.crash(name);
  for (const name of ['n2', 'n3']) await whenDown('n1', name);
  const coordinator = new FakePeer(world, cluster, 'n3');
  let requestId = 0;
  const send = async (request: Request) => {
    const message = { kind: 'request', requestId: ++requestId, request } as const;
    await world.settle(coordinator.send('n1', message));
    await world.runUntil(() => coordinator.replies.length > 0);
    return coordinator.replies.pop();
  };
  return { world, node, whenDown, send };
}

test('a member refuses an overdue last step, and drops nothing', async () => {
  const { world, node, send } = await startLoneMember();
  const at = { keyspace, key: Buffer.from('plain') };
  const change = { kind: 'put', value: Buffer.from('1'), expiresAt: 0 } as const;
  equal((await world.settle(node('n1').write({ ...at, change, w: 1 }))).kind, 'ok');
  const flushAfter = async (delayMs: number) => {
    const begun = await send({ kind: 'begin-flush', keyspace, token: 0 });
    const fenced = await send({ kind: 'log-fence', keyspace, term: 0 });
    ok(begun?.kind === 'position' && fenced?.kind === 'log-fenced');
    await world.runFor(delayMs);
    const watermark = mergeVectors([begun.last], contextUpTo(lastPositionOf(fenced.term)));
    const reply = await send({ kind: 'flush', keyspace, token: begun.token, watermark });
    return [reply?.kind, (await world.settle(node('n1').get({ ...at, r: 1 }))).kind];
  };
  deepEqual(await flushAfter(7 * REQUEST_MS), ['refused', 'found']);
  deepEqual(await flushAfter(5 * REQUEST_MS), ['flushed', 'missing']);
});

test('a member that has made a direct write since a flush began does not confirm it', async () => {
  const { world, node, whenDown, send } = await startLoneMember();
  const flushAround = async (change: Change) => {
    const begun = await send({ kind: 'begin-flush', keyspace, token: 0 });
    const fenced = await send({ kind: 'log-fence', keyspace, term: 0 });
    ok(begun?.kind === 'position' && fenced?.kind === 'log-fenced');
    await whenDown('n1', 'n3');
    equal((await world.settle(node('n1').write({ keyspace, key, change, w: 1 }))).kind, 'ok');
    const watermark = mergeVectors([begun.last], contextUpTo(lastPositionOf(fenced.term)));
    return (await send({ kind: 'flush', keyspace, token: begun.token, watermark }))?.kind;
  };
  const value = Buffer.from('1');
  equal(await flushAround({ kind: 'expire', expiresAt: 0 }), 'refused');
  equal(await flushAround({ kind: 'put', value, expiresAt: 0 }), 'flushed');
});

test('FLUSHDB deletes the keys that a failed flush has removed from only a minority', async () => {
  const scenario = await RedisScenario.begin({ antiEntropyMs: 3_600_000 });
  const { cluster, world } = scenario;
  equal(await scenario.send('n1', 'SET', 'k', 'old'), 'OK');
  await world.runFor(100);
  // The last step reaches only n1, and read repair fails too.
  const heal = loseRequests(world, ({ kind }) => kind === 'flush' || kind === 'store-copy');
  equal(await scenario.send('n1', 'FLUSHDB'), 'OK');
  cluster.crash('n1');
  heal();
  await world.runUntil(() => !cluster.wouldSendTo('n2', 'n1'));
  equal(await scenario.send('n2', 'GET', 'k'), null);
});

/** A transaction over an existing key, an absent key in its slot, and a key in another slot. */
const NAMES = ['{t}present', '{t}absent', 'elsewhere'];
const WRITES = NAMES.map((name): Item => [name, 'new']);
const READS = NAMES.map((name): Item => [name]);

/** The appends that are lost, by the members that then apply the entry of the transaction. */
const LOST_APPENDS = {
  'no member': () => true,
  'only the leader': ({ entries }: AppendRequest) => entries.length === 0,
  'all but one member': (_: AppendRequest, to: string) => to === 'n3',
};

async function startPartlyApplied(isLost: (request: AppendRequest, to: string) => boolean) {
  const fixture = await startLedGroup();
  const { world, node } = fixture;
  const before: Item[] = [
    ['{t}present', 'old'],
    ['{t}dead', 'old'],
  ];
  equal((await world.settle(transact(node('n1'), keyspace, before))).kind, 'executed');
  const change = { kind: 'delete' } as const;
  await world.settle(node('n1').write({ keyspace, key: Buffer.from('{t}dead'), change }));
  await world.runFor(20);
  let hasSent = false;
  const heal = loseRequests(world, (request, _, to) => {
    if (request.kind !== 'log-append') return false;
    // An entry that is sent again would tell the followers that it is committed.
    const isRepeated = hasSent && isLost({ ...request, entries: [] }, to);
    return isRepeated || isLost(request, to);
  });
  void transact(node('n1'), keyspace, WRITES);
  await world.runFor(20);
  hasSent = true;
  /** Returns the values on each member, and asserts that a transaction sees all or none of them. */
  const readWhole = async () => {
    const { kind, seen } = await world.settle(transact(node('n2'), keyspace, READS));
    equal(kind, 'executed');
    for (const [index, name] of NAMES.entries()) {
      const found = await world.settle(
        node('n3').get({ keyspace, key: Buffer.from(name), r: 'all' }),
      );
      equal(
        found.kind === 'found' ? String(found.values[0]?.value) : found.kind,
        seen[index],
        name,
      );
    }
    return seen;
  };
  return { ...fixture, heal, readWhole };
}

for (const [members, isLost] of Object.entries(LOST_APPENDS)) {
  test(`a purge does not tear a transaction that ${members} has applied`, async () => {
    const { world, cluster, heal, readWhole, restart } = await startPartlyApplied(isLost);
    if (members === 'only the leader') {
      // The followers compare no digests while they mark the keys, so no purge ends.
      await world.runFor(12_000);
      for (const node of cluster.running()) equal(node.metrics().purging.watermarksRaised, 0);
      for (const name of cluster.names) cluster.crash(name);
    }
    // Each node loses power when its watermark is durable, before the keys are erased on disk.
    await world.runUntil(() => {
      for (const name of cluster.names) {
        if (cluster.node(name)?.metrics().purging.watermarksRaised) cluster.crash(name);
      }
      return cluster.running().length === 0;
    }, 60_000);
    heal();
    for (const name of ['n3', 'n2', 'n1']) await restart(name);
    const seen = await readWhole();
    const isUndone = members === 'no member' && seen[0] === 'old';
    deepEqual(seen, isUndone ? ['old', 'missing', 'missing'] : ['new', 'new', 'new']);
  });

  test(`a flush does not tear a transaction that ${members} has applied`, async () => {
    const { world, node, heal, readWhole } = await startPartlyApplied(isLost);
    // A leader that cannot settle its entry holds up the fence until it steps down.
    await world.runFor(1_000);
    let attempts = 1;
    while (!(await world.settle(node('n2').flush(keyspace)))) ok(++attempts <= 3);
    heal();
    await world.runFor(2_000);
    deepEqual(await readWhole(), ['missing', 'missing', 'missing']);
  });
}
