// Search under random faults, with the canaries of its oracle, and over long times.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { KeyspaceNumber } from '../../../../../src/base/ids.ts';
import { ChangeFeed } from '../../../../../src/cluster/node/feed/change-feed.ts';
import { CutFinder, type SampledRound } from '../../../../../src/cluster/node/feed/cut-finder.ts';
import { RELEASE_DELAY_MS } from '../../../../../src/cluster/node/feed/retention.ts';
import { parseIndexFileName } from '../../../../../src/cluster/node/search/index-file.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { CUT_RELEASE } from '../../../../../src/dynamo/protocol/messages/feed-messages.ts';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { runSearch } from '../../../../runs/search-run.ts';
import { keepSpread } from '../../../../runs/spread-keyspaces.ts';
import { beginSearch, CREATE, UPKEEP_MS } from '../../../../scenarios/test-search-scenario.ts';
import { QueriedTransfersWorkload } from '../../../../workloads/queried-transfers-workload.ts';
import { SearchWorkload } from '../../../../workloads/search-workload.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

type Step = ChangeFeed['step'];

const MINUTE_MS = 60_000;
const WITHOUT_REPAIR = { antiEntropyMs: 3_600_000, purgePauseMs: 3_600_000 };

for (const seed of seedsFrom(1, 1)) {
  test(`queries agree with a scan of the model under faults, seed ${seed}`, async () => {
    const { findings, reads, readsFailed } = await runSearch(seed, { nodes: 4 });
    deepEqual(findings, [], `replay: npm run sim -- --search --nodes 4 --seed ${seed}`);
    ok(reads > 2 * readsFailed, `${readsFailed} of ${reads} queries have failed`);
  });
}

for (const seed of seedsFrom(1, 1)) {
  test(`queries see the transactions whose commits are interrupted, seed ${seed}`, async () => {
    const { findings } = await runSearch(seed, { isSpread: true });
    deepEqual(findings, [], `replay: npm run sim -- --search --spread --seed ${seed}`);
  });
}

/** Returns the findings of a short run without faults, in which the feed has a defect. */
async function runWithDefect(t: TestContext, damage: (step: Step) => Step): Promise<string> {
  const { step } = ChangeFeed.prototype;
  t.mock.method(
    ChangeFeed.prototype,
    'step',
    function (this: ChangeFeed, ...args: Parameters<Step>) {
      return damage(step.bind(this))(...args);
    },
  );
  const world = new SimWorld(1);
  const workload = new SearchWorkload(await RedisCluster.started(world, 1, { storage: {} }));
  await world.settle(workload.prepare());
  const endMs = world.nowMs + 3_000;
  await world.settle(workload.run(() => world.nowMs >= endMs));
  return workload.findings.join('\n');
}

test('canary: a query that does not wait for a pass is caught', async (t) => {
  let count = 0;
  const findings = await runWithDefect(t, (step) => {
    return async function* (reader, cursor) {
      if (cursor !== undefined && ++count % 2 === 0) {
        const round = { logs: [], base: cursor, hasChanges: true };
        reader.cuts?.takeRound({ ...round, needsTransactions: false });
        yield { kind: 'position', cursor };
      } else yield* step(reader, cursor);
    };
  });
  match(findings, /wrong query: .* misses doc/);
});

test('canary: an index that keeps deleted keys is caught', async (t) => {
  const findings = await runWithDefect(t, (step) => {
    return async function* (reader, cursor) {
      for await (const event of step(reader, cursor)) {
        if (event.kind !== 'key' || event.values.length > 0) yield event;
      }
    };
  });
  match(findings, /wrong query: .* counts too many/);
});

/** Runs transfers and queries without pauses and without faults. */
async function runTransfers(size: number, { release = CUT_RELEASE } = {}) {
  const world = new SimWorld(1);
  const options = { storage: {}, keyspaces: [keepSpread(DEFAULT_KEYSPACE)], release };
  const cluster = await RedisCluster.started(world, size, options);
  const workload = new QueriedTransfersWorkload(cluster, { thinkMsMax: 0 });
  await world.settle(workload.prepare());
  await world.settle(workload.check());
  const endMs = world.nowMs + 250;
  await world.settle(workload.run(() => world.nowMs >= endMs || workload.findings.length > 0));
  return workload;
}

for (const size of [3, 6]) {
  test(`queries see whole transactions under continuous writes on ${size} nodes`, async () => {
    const { counts, findings } = await runTransfers(size);
    deepEqual([findings, counts.failed], [[], 0]);
    ok(counts.answered > 50 && counts.acknowledged > 50, JSON.stringify(counts));
  });
}

test('canary: passes without cuts are caught', async () => {
  const { findings } = await runTransfers(3, { release: CUT_RELEASE - 1 });
  match(findings.join(), /torn query/);
});

test('canary: a cut that ignores the transactions across groups is caught', async (t) => {
  const { takeRound } = CutFinder.prototype;
  t.mock.method(CutFinder.prototype, 'takeRound', function (this: CutFinder, round: SampledRound) {
    takeRound.call(this, { ...round, needsTransactions: false });
  });
  const { findings } = await runTransfers(6);
  match(findings.join(), /torn query/);
});

test('a node without queries releases removals, and can still resume from its file', async () => {
  const { scenario, cluster, world, nodeOf, figuresOf, fill, find } = await beginSearch(
    1,
    WITHOUT_REPAIR,
  );
  const retainedSince = () => nodeOf('n1').feed.retention.retainedSince(0 as KeyspaceNumber) ?? 0;
  await fill(20);
  await world.runFor(2 * UPKEEP_MS);
  const { saves } = figuresOf('n1');
  await world.runFor(RELEASE_DELAY_MS + MINUTE_MS);
  const first = retainedSince();
  ok(first > 0);
  await scenario.send('n1', 'SET', 'other', 'value');
  await world.runFor(10 * MINUTE_MS + RELEASE_DELAY_MS);
  ok(retainedSince() > first);
  equal(figuresOf('n1').saves, saves, 'an unchanged index is not written again');
  await world.settle(cluster.stop('n1'));
  await scenario.start('n1');
  equal((await find('n1')).length, 22);
  deepEqual([figuresOf('n1').loads, figuresOf('n1').copies], [1, 0]);
});

test('a dropped index soon leaves no memory, no file and no consumer', async () => {
  const { scenario, cluster, world, diskOf, figuresOf, fill, find } = await beginSearch(
    3,
    WITHOUT_REPAIR,
  );
  const listFiles = async () => {
    return (await world.settle(diskOf('n2').list())).filter(parseIndexFileName);
  };
  await fill(20);
  await find('n2');
  await world.runFor(UPKEEP_MS);
  equal((await listFiles()).length, 1);
  equal(cluster.node('n3')?.metrics().consumers.length, 3);
  await scenario.send('n3', 'FT.DROPINDEX', 'docs');
  await world.runFor(MINUTE_MS + 2 * UPKEEP_MS);
  deepEqual([await listFiles(), figuresOf('n2').memoryBytes], [[], 0]);
  deepEqual(cluster.node('n3')?.metrics().consumers, []);
});

test('queries see each write while a node is replaced, and its consumer then ends', async () => {
  const { scenario, cluster, world, nodeOf, fill, find } = await beginSearch(3, {
    moveBytesPerSecond: 20_000,
  });
  await fill(40);
  await find('n3');
  ok(await world.settle(cluster.join('n4', { replaces: 'n3' })));
  let movingCount = 0;
  const isMember = () => nodeOf('n1').servers.peers.some(({ name }) => name === 'n3');
  for (let size = 100; isMember(); size++) {
    movingCount += Number(nodeOf('n1').topology.placement.moving !== undefined);
    await scenario.send('n1', 'HSET', 'doc:1', 'size', size);
    deepEqual(await find('n2', `@size:[${size} ${size}]`), ['doc:1']);
    await world.runFor(200);
  }
  ok(movingCount > 3, `${movingCount} queries have run during the move`);
  await world.runFor(UPKEEP_MS);
  const { consumers } = nodeOf('n1').metrics();
  deepEqual(consumers.map(({ name }) => name).sort(), [
    'search:n1:0',
    'search:n2:0',
    'search:n4:0',
  ]);
});

test('the indexes of the nodes do not count among the 256 consumers', async () => {
  const { world, nodeOf, find } = await beginSearch(1, WITHOUT_REPAIR);
  const { consumers } = nodeOf('n1').feed;
  await find('n1');
  for (let at = 0; at < 256; at++) {
    await world.settle(consumers.register({ name: `reader${at}`, user: 'default', database: 0 }));
  }
  await world.settle(consumers.remove(consumers.find('search:n1:0')?.id as number));
  deepEqual(await find('n1'), ['doc:1', 'doc:2']);
  equal(consumers.list().length, 257);
});

test('a hash that outgrows the limit leaves the index, and counts as a failure', async () => {
  const { scenario, find } = await beginSearch();
  deepEqual(await find('n2'), ['doc:1', 'doc:2']);
  const padding = Buffer.alloc(3 * 1024 * 1024);
  for (let at = 0; at < 11; at++) equal(await scenario.send('n1', 'HSET', 'doc:1', at, padding), 1);
  deepEqual(await find('n2'), ['doc:2']);
  const info = JSON.stringify(await scenario.send('n2', 'FT.INFO', 'docs'));
  match(info, /"hash_indexing_failures",[1-9].*the hash has more than.*"doc:1"/);
  equal(await scenario.send('n1', 'HDEL', 'doc:1', 0), 1);
  deepEqual(await find('n2'), ['doc:1', 'doc:2']);
});

test('a node joins while the indexes change several times a second', async () => {
  const { scenario, cluster, world, nodeOf, fill, find } = await beginSearch(3, {
    moveBytesPerSecond: 20_000,
  });
  await fill(400);
  await find('n2');
  const joining = cluster.join('n4');
  const hasJoined = () => {
    const { placement, slotOwners } = nodeOf('n1').topology;
    return slotOwners.length === 4 && placement.moving === undefined;
  };
  for (const endMs = world.nowMs + 20_000; !hasJoined();) {
    ok(world.nowMs < endMs, 'the join has not ended');
    for (const command of [CREATE.with(1, 'second'), ['FT.DROPINDEX', 'second']]) {
      equal(await scenario.send('n1', ...command), 'OK');
      await world.runFor(300);
    }
  }
  ok(await world.settle(joining));
  equal((await find('n4')).length, 402);
});
