// Tests clusters with several data centers: which messages cross the links between them, and what
// happens when a data center is lost.

import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../../../../src/base/errors.ts';
import type { Slot } from '../../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { HINT_LIMITS } from '../../../../../src/dynamo/replication/replica/hint-store.ts';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import {
  type DataCenterOptions,
  LINK_MS,
  NEVER_MS,
  requestKindsOf,
  SimDataCenters,
} from '../../../../cluster/data-centers.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const EAST = ['n1', 'n2', 'n3'];
const WEST = ['n4', 'n5', 'n6'];
const FEW_HINTS = { ...HINT_LIMITS, bytesMax: 200 };
const QUIET = { antiEntropyMs: NEVER_MS };

test('a write crosses the link once at every level; a local read does not', async () => {
  const deployment = new SimDataCenters(1, QUIET);
  await deployment.start();
  const levels = ['local-quorum', 'each-quorum', 'quorum', 'all', 1] as const;
  for (const [count, w] of levels.entries()) {
    for (let key = 0; key < 10; key++) {
      const fromMs = deployment.world.nowMs;
      const outcome = await deployment.put('n2', `key-${key}`, `${w}`, w);
      equal(outcome.kind, 'ok');
      const tookMs = deployment.world.nowMs - fromMs;
      const waitsForLink = w !== 'local-quorum' && w !== 1;
      equal(tookMs >= 2 * LINK_MS, waitsForLink, `${w} took ${tookMs} ms`);
    }
    deepEqual([...deployment.crossings], [['east>west relay', 10 * (count + 1)]]);
  }
  await deployment.world.runFor(10 * LINK_MS);
  deployment.crossings.clear();
  for (const name of [...EAST, ...WEST]) equal(await deployment.value(name, 'key-7', 'one'), '1');
  for (const name of EAST) equal(await deployment.value(name, 'key-7'), '1');
  deepEqual([...deployment.crossings], []);
  equal(await deployment.value('n1', 'key-7', 'each-quorum'), '1');
  deepEqual([...deployment.crossings], [['east>west read-version', 2]]);
  await deployment.world.settle(deployment.cluster.closeAll());
});

test('a node forwards requests to a primary in its own data center', async () => {
  const deployment = new SimDataCenters(9, {
    ...QUIET,
    keyspace: { n: 4, copies: { east: 2, west: 2 } },
  });
  await deployment.start();
  for (let key = 0; key < 10; key++) {
    for (const name of EAST) {
      equal((await deployment.put(name, `key-${key}`, name)).kind, 'ok');
      equal(await deployment.value(name, `key-${key}`), name);
    }
  }
  deepEqual([...deployment.crossings], [['east>west relay', 30]]);
  // If all replicas in the local data center are down, the remote data center coordinates, but it
  // cannot provide a local quorum. If n1 is a replica, it forms a majority with the west.
  await deployment.cutOff(['n2', 'n3'], 'crash');
  const outcomes = new Set<string | undefined>();
  for (let key = 0; key < 10; key++) {
    const isReplica = deployment.cluster.holders(`${LATEST}/key-${key}`).includes('n1');
    const value = await deployment.value('n1', `key-${key}`);
    equal(value, isReplica ? 'n3' : 'no-answer');
    outcomes.add(value);
  }
  equal(outcomes.size, 2);
  equal(await deployment.value('n1', 'key-3', 'quorum'), 'no-answer');
  equal(await deployment.value('n1', 'key-3', 2), 'n3');
  await deployment.world.settle(deployment.cluster.closeAll());
});

/**
 * Ways in which the delegate can fail after it has received a write and before it forwards the
 * write.
 */
const DELEGATE_FAULTS: Readonly<
  Record<string, (deployment: SimDataCenters, name: string) => void>
> = {
  crashes: ({ cluster }, name) => cluster.crash(name),
  freezes: ({ world }, name) => world.node(name).pause(),
  'is cut off': ({ world }, name) => world.network.isolate(name),
};

for (const [what, how] of Object.entries(DELEGATE_FAULTS)) {
  test(`a delegate that ${what} before forwarding a write is bypassed`, async () => {
    for (const seed of seedsFrom(2, 1))
      await writeWithoutDelegate(new SimDataCenters(seed, QUIET), how);
  });
}

test('a crashed delegate is bypassed when a fallback replaces it', async () => {
  const spare = { sites: { east: 3, west: 4 }, keyspace: { n: 6, copies: { east: 3, west: 3 } } };
  const deployment = new SimDataCenters(1, { ...QUIET, ...spare });
  await writeWithoutDelegate(deployment, ({ cluster }, name) => cluster.crash(name));
});

async function writeWithoutDelegate(
  deployment: SimDataCenters,
  how: (deployment: SimDataCenters, name: string) => void,
) {
  await deployment.start();
  let victim: string | undefined;
  deployment.world.network.onFrame = (from, to, frame) => {
    if (victim !== undefined || !EAST.includes(from) || EAST.includes(to)) return;
    if (!requestKindsOf(frame).includes('relay')) return;
    victim = to;
    how(deployment, to);
  };
  const fromMs = deployment.world.nowMs;
  const outcome = await deployment.put('n1', 'key', 'value', 'each-quorum');
  equal(outcome.kind, 'ok');
  ok(deployment.world.nowMs - fromMs < 1_000, `it took ${deployment.world.nowMs - fromMs} ms`);
  equal(deployment.node('n1').metrics().peers.relaysRepeated, 1);
  deployment.world.network.onFrame = undefined;
  deployment.world.network.healAll();
  deployment.world.node(victim as string).resume();
  await deployment.world.settle(deployment.cluster.closeAll());
}

/**
 * Ways to lose a data center. In the case with `hintLimits`, anti-entropy must find the missed
 * writes.
 */
const LOSSES: readonly (readonly [how: 'crash' | 'cut', what: string, DataCenterOptions])[] = [
  ['crash', 'its nodes crash', {}],
  ['cut', 'it is cut off', {}],
  ['crash', 'its nodes crash, hint store full', { hintLimits: FEW_HINTS }],
];

for (const [how, what, options] of LOSSES) {
  test(`a data center is lost (${what}): the other serves, and both converge`, async () => {
    for (const seed of seedsFrom(5, 1)) {
      const deployment = new SimDataCenters(seed, options);
      await deployment.start();
      equal((await deployment.put('n1', 'before', 'b')).kind, 'ok');
      await deployment.world.runFor(1_000);
      await deployment.cutOff(WEST, how);
      const kept = new Map([['before', 'b']]);
      for (const name of EAST) {
        for (let key = 0; key < 8; key++) {
          const written = await deployment.put(name, `${name}-${key}`, `value ${key}`);
          equal(written.kind, 'ok');
          kept.set(`${name}-${key}`, `value ${key}`);
        }
        const each = await deployment.put(name, 'before', 'never', 'each-quorum');
        const refused = { kind: 'not-applied', needed: 2, got: 0, dataCenter: 'west' };
        deepEqual(each, refused);
        equal((await deployment.put(name, 'before', 'never', 'all')).kind, 'not-applied');
        equal(await deployment.value(name, 'before', 'each-quorum'), 'no-answer');
        for (const [key, value] of kept) equal(await deployment.value(name, key), value);
      }
      if (how === 'cut') equal((await deployment.put('n5', 'west', 'goes on as well')).kind, 'ok');
      if (how === 'cut') kept.set('west', 'goes on as well');
      await deployment.bringBack(WEST, how);
      await deployment.converge();
      for (const name of [...EAST, ...WEST]) {
        for (const [key, value] of kept) equal(await deployment.value(name, key, 'one'), value);
      }
      equal((await deployment.put('n4', 'after', 'a', 'each-quorum')).kind, 'ok');
      await assertSameDisks(deployment);
    }
  });
}

test('one of three data centers is lost: quorums of all replicas still work', async () => {
  const deployment = new SimDataCenters(10, { sites: { east: 2, west: 2, north: 2 } });
  await deployment.start();
  equal((await deployment.put('n1', 'key', 'a', 'each-quorum')).kind, 'ok');
  deepEqual([...deployment.crossings].sort(), [
    ['east>north relay', 1],
    ['east>west relay', 1],
  ]);
  const north = deployment.in('north');
  await deployment.cutOff(north, 'cut');
  const [first = '', ...others] = deployment.outside('north');
  equal((await deployment.put(first, 'key', 'b', 'quorum')).kind, 'ok');
  for (const name of others) equal(await deployment.value(name, 'key', 'quorum'), 'b');
  equal((await deployment.put(first, 'key', 'c')).kind, 'ok');
  const each = await deployment.put(first, 'key', 'never', 'each-quorum');
  deepEqual(each, { kind: 'not-applied', needed: 2, got: 0, dataCenter: 'north' });
  // The isolated data center serves local requests but has not received the writes of the other
  // data centers.
  equal(await deployment.value(north[0] as string, 'key'), 'a');
  equal(await deployment.value(north[0] as string, 'key', 'quorum'), 'no-answer');
  await deployment.bringBack(north, 'cut');
  await deployment.converge();
  for (const name of deployment.cluster.names)
    equal(await deployment.value(name, 'key', 'one'), 'c');
  await assertSameDisks(deployment);
});

/** Checks that all disks are equal: here every node is a replica of every key. */
async function assertSameDisks({ world, cluster }: SimDataCenters): Promise<void> {
  await world.runFor(2_000);
  await world.settle(cluster.closeAll());
  const disks: string[] = [];
  for (const name of cluster.names) {
    const { objects } = await world.settle(cluster.contents(name));
    const values = [...objects].map(([key, { siblings }]) => {
      return `${key}: ${siblings.map(({ dot, value }) => `${dot.actor}/${dot.counter} ${value}`)}`;
    });
    disks.push(values.sort().join('\n'));
  }
  deepEqual(new Set(disks).size, 1);
}

test('an impossible consistency level is rejected with a suggested fix', async () => {
  const deployment = new SimDataCenters(7, { ...QUIET, keyspace: { n: 3, copies: { east: 3 } } });
  await deployment.start();
  const expectedMessage = /"west" has no replicas of keyspace "default"/;
  const refusal = (error: unknown) =>
    hasCode(error, 'LEVEL_IMPOSSIBLE') && expectedMessage.test(error.message);
  throws(() => deployment.node('n4').get({ keyspace: LATEST, key: Buffer.from('k') }), refusal);
  // The consistency level of a forwarded request is checked by the node that the client contacted.
  equal((await deployment.put('n5', 'k', 'v', 'each-quorum')).kind, 'ok');
  equal(await deployment.value('n4', 'k', 'quorum'), 'v');
  equal(await deployment.value('n1', 'k'), 'v');
  await deployment.world.settle(deployment.cluster.closeAll());
  const anywhere = { ...DEFAULT_KEYSPACE, w: 'local-quorum' } as const;
  const dataCenters = ['east', 'east', 'west'];
  throws(
    () => new SimCluster(new SimWorld(1), 3, { keyspaces: [anywhere], dataCenters }),
    (error) =>
      hasCode(error, 'LEVEL_IMPOSSIBLE') &&
      /not a replica count per data center/.test(error.message),
  );
});

test('one data center of a new cluster serves before the other one starts', async () => {
  const deployment = new SimDataCenters(8);
  await deployment.world.settle(Promise.all(EAST.map((name) => deployment.cluster.start(name))));
  const isTogether = (name: string) => deployment.node(name).membersAlive === EAST.length;
  await deployment.world.runUntil(() => EAST.every(isTogether));
  equal(await deployment.value('n1', 'key'), undefined);
  equal((await deployment.put('n2', 'key', 'value')).kind, 'ok');
  for (const name of EAST) equal(await deployment.value(name, 'key'), 'value');
  const page = { keyspace: LATEST, from: { slot: 0 as Slot }, count: 100 };
  equal((await deployment.world.settle(deployment.node('n3').listKeys(page))).kind, 'page');
  await deployment.world.settle(Promise.all(WEST.map((name) => deployment.cluster.start(name))));
  await deployment.waitForMembership();
  await deployment.converge();
  equal(await deployment.value('n5', 'key', 'one'), 'value');
  await deployment.world.settle(deployment.cluster.closeAll());
});

test('scale-down keeps a node that its data center needs for its replica count', async () => {
  const world = new SimWorld(1);
  let leaver = 'n4';
  const machines = {
    ...{ reconcile: () => undefined, problem: undefined, close: async () => undefined },
    chooseLeaver: () => leaver,
  };
  const cluster = new SimCluster(world, 4, {
    dataCenters: ['east', 'west', 'west', 'east'],
    keyspaces: [{ ...DEFAULT_KEYSPACE, copies: { east: 2, west: 1 } }],
    scaling: { rules: { min: 1, max: 9, upAfterMs: 1_000, downAfterMs: 2_000 }, machines },
  });
  for (const name of cluster.names) await world.settle(cluster.start(name));
  const leaving = () => {
    const { members } = cluster.topology;
    return members.filter(({ membership }) => membership === 'leaving').map(({ name }) => name);
  };
  await world.runFor(20_000);
  deepEqual(leaving(), []);
  leaver = 'n3';
  await world.runUntil(() => leaving().length > 0, 60_000);
  deepEqual(leaving(), ['n3']);
  await world.settle(cluster.closeAll());
});
