// Directed tests for the rules of slot migration, each with the situation that makes the rule
// necessary. Random runs rarely reach these situations, because a seed would need one more fault at
// exactly the right moment.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Address, NodeId } from '../../../../src/base/ids.ts';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { FILLING } from '../../../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import type { WriteOutcome } from '../../../../src/dynamo/protocol/request.ts';
import { Handover } from '../../../../src/dynamo/replication/repair/handover.ts';
import {
  type ClusterOptions,
  LATEST,
  type Saboteur,
  SimCluster,
} from '../../../cluster/cluster.ts';
import { knows } from '../../../cluster/disk-image.ts';
import { ArrivalWatch } from '../../../oracles/arrival-watch.ts';
import { feigningTopologies } from '../../../oracles/canaries.ts';
import { DiskInspector } from '../../../oracles/disk-inspector.ts';
import { History } from '../../../oracles/history.ts';
import { writeSetsOf } from '../../../oracles/topology-history.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const MOVED_MS = 120_000;
const KEYS = Array.from({ length: 40 }, (_, i) => `k${i}`);

class Scenario {
  readonly world = new SimWorld(1);
  readonly cluster: SimCluster;

  constructor(size: number, keyspaces = [DEFAULT_KEYSPACE], options: ClusterOptions = {}) {
    this.cluster = new SimCluster(this.world, size, { keyspaces, ...options });
  }

  async begin(): Promise<this> {
    const { cluster, world } = this;
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runFor(1_000);
    await world.runUntil(() => cluster.isRebuilt(), 60_000);
    return this;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  write(name: string, key: string, kind: 'put' | 'delete'): Promise<WriteOutcome> {
    const put = { kind: 'put', value: Buffer.from(key), expiresAt: 0 } as const;
    const change = kind === 'put' ? put : ({ kind } as const);
    const request = { keyspace: LATEST, key: Buffer.from(key), change };
    return this.world.settle(Promise.resolve(this.node(name).write(request)), 10_000);
  }

  async waitForMigration(): Promise<void> {
    const isMoved = (node: Node) => isStable(node) && node.topology.slotCounts.every((n) => n > 0);
    await this.world.runUntil(() => this.cluster.running().every(isMoved), MOVED_MS);
  }
}

function isStable({ topology }: Node): boolean {
  return topology.placement.moving === undefined;
}

test('purge watermarks migrate with their slots', async () => {
  const scenario = await new Scenario(3).begin();
  const { cluster, world } = scenario;
  const dots = new Map<string, Extract<WriteOutcome, { kind: 'ok' }>['dot']>();
  for (const key of KEYS) {
    const put = await scenario.write('n1', key, 'put');
    ok(put.kind === 'ok');
    dots.set(key, put.dot);
    equal((await scenario.write('n1', key, 'delete')).kind, 'ok');
  }
  const isPurged = async () => (await cluster.durableContents('n1')).objects.size === 0;
  for (let tries = 0; !(await world.settle(isPurged())); tries++) {
    ok(tries < 60);
    await world.runFor(1_000);
  }
  ok(await world.settle(cluster.join('n4')));
  await scenario.waitForMigration();
  const image = await world.settle(cluster.durableContents('n4'));
  const held = KEYS.filter((key) => cluster.holders(`${LATEST}/${key}`).includes('n4'));
  ok(held.length > 0);
  for (const key of held) {
    const dot = dots.get(key);
    ok(dot !== undefined && knows(image, `${LATEST}/${key}`, dot), key);
  }
  await world.runFor(10_000);
  for (const name of cluster.names) {
    const own = await world.settle(cluster.durableContents(name));
    for (const [key, dot] of dots) {
      const isHeld = cluster.holders(`${LATEST}/${key}`).includes(name);
      equal(knows(own, `${LATEST}/${key}`, dot), isHeld, `${name} of ${key}`);
    }
  }
});

test('while a slot migrates, a write also needs a quorum of its new primaries', async () => {
  const scenario = await new Scenario(3, [{ ...DEFAULT_KEYSPACE, isSloppy: false }]).begin();
  const { cluster, world } = scenario;
  for (const name of ['n4', 'n5']) ok(await world.settle(cluster.join(name)));
  const needsBoth = () => {
    return KEYS.find((key) => {
      const { topology } = scenario.node('n1');
      const [, next = []] = writeSetsOf(topology, `${LATEST}/${key}`);
      return next.includes('n4') && next.includes('n5');
    });
  };
  await world.runUntil(() => needsBoth() !== undefined, MOVED_MS);
  ok(cluster.topology.placement.moving?.stages.includes(FILLING));
  const key = needsBoth() as string;
  for (const name of ['n4', 'n5']) cluster.crash(name);
  ok((await scenario.write('n1', key, 'put')).kind !== 'ok');
  for (const name of ['n4', 'n5']) ok(await world.settle(cluster.start(name)));
  await scenario.waitForMigration();
  equal((await scenario.write('n1', key, 'put')).kind, 'ok');
});

test('a member that was declared lost but keeps running is ignored', async () => {
  const scenario = await new Scenario(4).begin();
  const { cluster, world } = scenario;
  world.node('n4').pause();
  await world.runFor(10_000);
  const lost = scenario.node('n1').members.leave('n4', { isLost: true });
  equal((await world.settle(lost, 60_000)).kind, 'decided');
  world.node('n4').resume();
  await world.runFor(5_000);
  for (const name of ['n1', 'n2', 'n3']) ok(!cluster.wouldSendTo(name, 'n4'), name);
  for (const key of KEYS) ok((await scenario.write('n4', key, 'put')).kind !== 'ok', key);
});

test('replacing a member that other nodes can reach does not declare it lost', async () => {
  const scenario = await new Scenario(4).begin();
  const { cluster, world } = scenario;
  world.network.partition(['n1'], ['n4']);
  await world.runUntil(() => !cluster.wouldSendTo('n1', 'n4'), 60_000);
  const { copies, members } = scenario.node('n1').topology;
  const n4 = members.find(({ name }) => name === 'n4') as (typeof members)[number];
  const newcomer = { ...n4, ...{ id: 'e'.repeat(40) as NodeId, name: 'n5', host: 'n5' } };
  const peerAddress = 'n5:9000' as Address;
  const joining = { ...newcomer, peerAddress, keyspaces: copies, replace: 'n4' };
  equal((await world.settle(scenario.node('n1').members.join(joining), 60_000)).kind, 'decided');
  const replaced = cluster.topology.members.find(({ name }) => name === 'n4');
  equal(replaced?.membership, 'leaving');
  const lost = world.settle(scenario.node('n1').members.leave('n4', { isLost: true }), 60_000);
  await rejects(lost, /n4 is alive/);
  await rejects(world.settle(scenario.node('n1').members.recover(['n4']), 60_000), /n4 is alive/);
});

test('all flushes cover the same writes of a lost member despite clock jumps', async () => {
  const scenario = await new Scenario(4).begin();
  const { cluster, world } = scenario;
  cluster.crash('n4');
  cluster.dismiss('n4');
  await world.runFor(10_000);
  const lost = scenario.node('n1').members.leave('n4', { isLost: true });
  equal((await world.settle(lost, 60_000)).kind, 'decided');
  await world.runUntil(() => cluster.running().every(isStable), MOVED_MS);
  const covered = async (flusher: string) => {
    ok(await world.settle(scenario.node(flusher).flush(LATEST), 20_000));
    const { absent } = await world.settle(cluster.durableContents('n3'));
    return absent(`${LATEST}/k0`).context.filter((dot) => cluster.writerOf(dot) === 'n4');
  };
  const first = await covered('n1');
  equal(first.length, 1);
  for (const name of cluster.names) world.node(name).quartz.jump(60_000);
  await world.runFor(5_000);
  deepEqual(await covered('n2'), first);
});

test('a slot is not read from its new primaries before they have its data', async (t) => {
  const scenario = await new Scenario(3).begin();
  const { cluster, world } = scenario;
  for (const key of KEYS) equal((await scenario.write('n1', key, 'put')).kind, 'ok');
  // Anti-entropy continues, but never reports a new primary as in sync with an old primary.
  const never = t.mock.method(Handover.prototype, 'begin', async () => undefined);
  ok(await world.settle(cluster.join('n4')));
  const stages = () => [...new Set(cluster.topology.placement.moving?.stages)];
  const isFilling = () => cluster.topology.placement.moving?.stages.includes(FILLING) === true;
  await world.runUntil(isFilling, MOVED_MS);
  await world.runFor(15_000);
  deepEqual(stages(), [FILLING]);
  never.mock.restore();
  await scenario.waitForMigration();
  for (const key of KEYS) {
    const read = scenario.node('n4').get({ keyspace: LATEST, key: Buffer.from(key) });
    equal((await world.settle(Promise.resolve(read))).kind, 'found');
  }
});

test('canary: a node that falsely claims to have adopted a topology', async () => {
  const findingsWith = async (saboteur: Saboteur) => {
    const { cluster, world } = await new Scenario(7, [DEFAULT_KEYSPACE], { saboteur }).begin();
    const history = new History();
    const begun = { keyspace: LATEST, value: undefined, seen: undefined, startMs: 0 };
    for (const key of KEYS) history.begin({ ...begun, key });
    const inspector = new DiskInspector(cluster, history);
    const watch = new ArrivalWatch({ cluster, history, inspector, areDisksIntact: () => true });
    ok(await world.settle(cluster.join('n8')));
    for (let ms = 0; ms < 20_000 && history.violations.length === 0; ms += 50) {
      await world.runFor(50);
      watch.handleTopologyChange();
    }
    return history.violations.join();
  };
  // A voter would learn of the topologies from its own votes.
  const feigning: Saboteur = (host, name) => (name === 'n4' ? feigningTopologies(host) : host);
  match(await findingsWith(feigning), /^two steps apart:/);
  equal(await findingsWith((host) => host), '');
});
