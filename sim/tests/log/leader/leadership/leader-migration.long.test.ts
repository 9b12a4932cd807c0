// Tests requests to slots whose first primary (the leader) changes, while nodes learn of the change
// at different times. SET NX must succeed exactly once, and a node that learns late must still find
// a node that accepts its forwarded requests.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber, Slot } from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import {
  withCancelledMigration,
  withChangedMember,
} from '../../../../../src/cluster/topology/steps.ts';
import {
  type AgreedTopology,
  ARRIVED,
  FILLING,
  SWITCHING,
} from '../../../../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import { requestsIn } from '../../../../cluster/led-group.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const KEYS = Array.from({ length: 400 }, (_, i) => `k${i}`);
const SINGLE: Keyspace = {
  ...DEFAULT_KEYSPACE,
  number: 40 as KeyspaceNumber,
  name: 'single',
  n: 1,
};
/** Extra delay with which some nodes receive a new topology. */
const LATE_MS = 100;
const SLOW_MS = 20;
/** The default of the product. The first command after a move may wait for two elections. */
const REQUEST_MS = 3_000;

test('SET NX succeeds once while two nodes each consider themselves the leader', async () => {
  const { world, cluster, first } = await startGrowingCluster(1);
  const late = cluster.names.find((name) => name !== first) as string;
  const [former, next] = [late, 'n4'].map((name) => cluster.node(name) as Node) as [Node, Node];
  delay(world, cluster, (_, to) => to === late);
  const contested = () => {
    return KEYS.filter((key) => {
      if (stageAt(former, key) !== FILLING || stageAt(next, key) !== SWITCHING) return false;
      return leaderAt(former, key) === late && leaderAt(next, key) === 'n4';
    });
  };
  await world.runUntil(() => contested().length > 0, 120_000);
  const claims = contested().map((key) => Promise.all([claim(former, key), claim(next, key)]));
  const outcomes = await world.settle(Promise.all(claims));
  assert.ok(outcomes.length > 0);
  for (const pair of outcomes) assert.deepEqual(pair.sort(), ['condition-failed', 'ok']);
});

test('SET NX succeeds once while only one node knows the new leader', async () => {
  const { world, cluster, first } = await startGrowingCluster(2);
  const controller = cluster.node(first) as Node;
  delay(world, cluster, (from) => from === first);
  const others = cluster.running().filter((node) => node !== controller);
  const contested = () => {
    return KEYS.filter((key) => {
      if (stageAt(controller, key) !== SWITCHING) return false;
      return others.every((node) => stageAt(node, key) === FILLING);
    });
  };
  await world.runUntil(() => contested().length > 0, 120_000);
  const keys = contested();
  const forwarded = keys.map((key) => claim(controller, key));
  await world.runFor(LATE_MS);
  const claims = keys.map((key, index) => {
    return Promise.all([forwarded[index], ...others.map((node) => claim(node, key))]);
  });
  for (const each of await world.settle(Promise.all(claims), 20_000)) {
    assert.equal(each.filter((kind) => kind === 'ok').length, 1, `${each}`);
  }
});

test('SET NX succeeds once if it reaches the primary that will lead next', async () => {
  const { world, cluster, first } = await started(3, 4);
  const leaving = cluster.names.findLast((name) => name !== first) as string;
  const leave = (known: AgreedTopology) => {
    return withChangedMember(known, cluster.idOf(leaving), { membership: 'leaving' });
  };
  await world.settle(cluster.change(leave));
  const [controller, leader] = [first, leaving].map((name) => cluster.node(name)) as [Node, Node];
  delay(world, cluster, (from) => from === first);
  // Slow the other links enough that two nodes can decide concurrently.
  delay(world, cluster, (from) => from !== first, SLOW_MS);
  const contested = () => {
    return KEYS.filter((key) => {
      if (leaderAt(leader, key) !== leaving || stageAt(controller, key) !== SWITCHING) return false;
      return leaderAt(controller, key) !== first && stageAt(leader, key) === FILLING;
    });
  };
  await world.runUntil(() => contested().length > 0, 120_000);
  const keys = contested();
  const forwarded = keys.map((key) => claim(controller, key));
  await world.runFor(LATE_MS - SLOW_MS / 2);
  const claims = keys.map((key, index) => Promise.all([forwarded[index], claim(leader, key)]));
  for (const pair of await world.settle(Promise.all(claims), 20_000)) {
    assert.deepEqual(pair.sort(), ['condition-failed', 'ok']);
  }
});

test('SET NX succeeds once if a migration is cancelled after the leader changed', async () => {
  const { world, cluster, first } = await startGrowingCluster(1);
  const late = cluster.names.find((name) => name !== first) as string;
  const names = [first, late, 'n4'];
  const [controller, former, next] = names.map((name) => cluster.node(name)) as [Node, Node, Node];
  delay(world, cluster, (from, to) => from === late || to === late);
  const contested = () => {
    return KEYS.filter(
      (key) => leaderAt(former, key) === late && leaderAt(controller, key) === 'n4',
    );
  };
  await world.runUntil(() => contested().length > 0, 120_000);
  const { epoch } = controller.topology;
  const cancelling = cluster.change(withCancelledMigration, controller);
  await world.runFor(LATE_MS / 2);
  const keys = contested();
  const earlier = keys.map((key) => claim(former, key));
  await world.runUntil(() => next.topology.epoch > epoch, 20_000);
  const claims = keys.map((key, index) => Promise.all([earlier[index], claim(next, key)]));
  const outcomes = await world.settle(Promise.all(claims), 20_000);
  assert.ok(outcomes.length > 0);
  for (const pair of outcomes) assert.deepEqual(pair.sort(), ['condition-failed', 'ok']);
  await world.settle(cancelling, 20_000);
});

test('an increment during a leader change misses no acknowledged write', async () => {
  const { world, cluster, first } = await startGrowingCluster(1);
  const late = cluster.names.find((name) => name !== first) as string;
  const [controller, former] = [first, late].map((name) => cluster.node(name)) as [Node, Node];
  const put = (node: Node, key: string, value: string) => {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    return node.write({ keyspace: LATEST, key: Buffer.from(key), change });
  };
  const isAt = (node: Node, stage: number) => () =>
    node.topology.stageOf(DEFAULT_KEYSPACE.number, 0 as Slot) === stage;
  await world.runUntil(isAt(former, FILLING), 60_000);
  const keys = Array.from({ length: 10_000 }, (_, i) => `key-${i}`).filter((key) => {
    return leaderAt(former, key) === late && !remainsPrimary(late, former, key);
  });
  await world.settle(Promise.all(keys.map(async (key) => put(former, key, '5'))));
  delay(world, cluster, (from, to) => from === late || to === late, SLOW_MS);
  await world.runUntil(isAt(controller, SWITCHING), 60_000);
  // The next values reach neither the former leader nor its successor.
  world.network.onFrame = (from, to, frame) => {
    const isCopy = requestsIn(frame).some(({ kind }) => kind.startsWith('store-'));
    const isLost = from === first && [late, 'n4'].includes(to) && isCopy;
    const delayMsMin = [from, to].includes(late) ? SLOW_MS : 0;
    world.network.setLink(from, to, { delayMsMin, lossChance: isLost ? 1 : 0 });
  };
  const add = async (key: string) => {
    await put(controller, key, '10');
    const change = { kind: 'edit', name: 'add', words: [Buffer.from('1')] } as const;
    const outcome = await former.write({ keyspace: LATEST, key: Buffer.from(key), change });
    return outcome.kind === 'ok' ? String(outcome.previous?.value) : outcome.kind;
  };
  const before: Promise<string>[] = [];
  while (isAt(former, FILLING)()) {
    before.push(add(keys.pop() as string));
    await world.runFor(2);
  }
  assert.deepEqual([...new Set(await world.settle(Promise.all(before), 20_000))], ['10']);
});

test('a node that learns late of a migration has no request rejected', async () => {
  const { world, cluster, first } = await startGrowingCluster(1);
  const late = cluster.names.find((name) => name !== first) as string;
  const node = cluster.node(late) as Node;
  delay(world, cluster, (_, to) => to === late);
  const outcomes = new Set<string>();
  const use = async (key: Buffer) => {
    const change = { kind: 'put', value: key, expiresAt: 0 } as const;
    const at = { keyspace: SINGLE.number, key };
    const swap = await node.write({ keyspace: LATEST, key, change, returnPrevious: true });
    const put = await node.write({ ...at, change });
    outcomes.add(`${swap.kind}, ${put.kind}, ${(await node.get(at)).kind}`);
  };
  const open: Promise<void>[] = [];
  await world.runUntil(() => node.topology.placement.moving !== undefined, 60_000);
  for (let i = 0; node.topology.placement.moving !== undefined; i++) {
    open.push(use(Buffer.from(`k${i}`)));
    await world.runFor(4);
  }
  await world.settle(Promise.all(open), 20_000);
  assert.deepEqual([...outcomes], ['ok, ok, found']);
});

test("no request fails if a node learns late that a slot's leader is back", async () => {
  for (const stage of [SWITCHING, ARRIVED]) {
    const { world, cluster, first } = await started(3, 5);
    const node = cluster.node(first) as Node;
    const [killed, leaving] = cluster.names.filter((name) => name !== first) as [string, string];
    const leave = (known: AgreedTopology) => {
      return withChangedMember(known, cluster.idOf(leaving), { membership: 'leaving' });
    };
    await world.settle(cluster.change(leave));
    await world.runUntil(() => KEYS.some((key) => stageAt(node, key) === stage), 60_000);
    // Let all nodes adopt that topology, so that they disagree only on which nodes are alive.
    await world.runFor(3 * LATE_MS);
    cluster.crash(killed);
    delay(world, cluster, (...ends) => ends.includes(first) && ends.includes(killed));
    await world.runFor(LATE_MS);
    const back = cluster.start(killed);
    const claims: Promise<string>[] = [];
    for (const key of KEYS) {
      claims.push(claim(node, key));
      await world.runFor(2);
    }
    assert.deepEqual([...new Set(await world.settle(Promise.all(claims), 20_000))], ['ok']);
    await world.settle(back);
  }
});

/** Starts three nodes and joins a fourth node, which is about to receive slots. */
async function startGrowingCluster(seed: number) {
  const running = await started(seed, 3);
  assert.ok(await running.world.settle(running.cluster.join('n4')));
  return running;
}

async function started(seed: number, size: number) {
  const world = new SimWorld(seed);
  const keyspaces = [DEFAULT_KEYSPACE, SINGLE];
  const cluster = new SimCluster(world, size, { storage: {}, keyspaces, requestMs: REQUEST_MS });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.running().every((node) => node.served().hasQuorum));
  await world.runUntil(() => cluster.isRebuilt());
  const { members, voters } = cluster.topology;
  // The controller adopts each topology first.
  const first = members[voters[0]?.member as number]?.name as string;
  return { world, cluster, first };
}

function delay(
  { network }: SimWorld,
  { names }: SimCluster,
  isLate: (from: string, to: string) => boolean,
  delayMsMin = LATE_MS,
): void {
  for (const from of names) {
    for (const to of names) {
      if (from !== to && isLate(from, to)) network.setLink(from, to, { delayMsMin });
    }
  }
}

function stageAt({ topology }: Node, key: string): number {
  return topology.stageOf(DEFAULT_KEYSPACE.number, slotOf(Buffer.from(key)));
}

function leaderAt({ topology }: Node, key: string): string | undefined {
  const slot = slotOf(Buffer.from(key));
  return topology.members[topology.primaries(topology.keyspace(LATEST), slot)[0] as number]?.name;
}

/** Whether the named member remains a primary of the key's slot after the current migration. */
function remainsPrimary(name: string, { topology }: Node, key: string): boolean {
  const slot = slotOf(Buffer.from(key));
  const next = topology.otherSide(topology.keyspace(LATEST), slot)?.primaries ?? [];
  return next.some((member) => topology.members[member]?.name === name);
}

async function claim(node: Node, key: string): Promise<string> {
  const change = { kind: 'put', value: Buffer.from('mine'), expiresAt: 0 } as const;
  const request = { keyspace: LATEST, key: Buffer.from(key), change };
  return (await node.write({ ...request, condition: 'absent' })).kind;
}
