// Tests a node that starts from an earlier state of its disk. A member that has seen a later state
// tells it so at first contact, and the node then counts in no majority until it has caught up.

import { deepEqual, equal, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../../src/cluster/node/node.ts';
import { withLibraries } from '../../../../../../src/cluster/topology/steps.ts';
import type { Change } from '../../../../../../src/dynamo/protocol/request.ts';
import { SimCluster } from '../../../../../cluster/cluster.ts';
import { LINEAR } from '../../../../../workloads/linearizable-clients.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const KEY = Buffer.from('lock');
const keyspace = LINEAR.number;

const putOf = (text: string): Change => ({ kind: 'put', value: Buffer.from(text), expiresAt: 0 });

/** Three nodes that have acknowledged the value "old". n2 is the node that is rolled back. */
class Scenario {
  /** The nodes that have reported a rollback, once for each report. */
  readonly detections: string[] = [];
  readonly world = new SimWorld(1, {
    hear: ({ event, node }) => {
      if (event === 'data directory rolled back') this.detections.push(node);
    },
  });
  readonly cluster = new SimCluster(this.world, 3, { storage: {}, keyspaces: [LINEAR] });

  static async begin(): Promise<Scenario> {
    const scenario = new Scenario();
    await scenario.start(...scenario.cluster.names);
    await scenario.world.runUntil(() => scenario.cluster.isRebuilt());
    await scenario.write('n1', 'old');
    await scenario.world.runFor(1_000);
    return scenario;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  async start(...names: readonly string[]): Promise<void> {
    await this.world.settle(Promise.all(names.map((name) => this.cluster.start(name))));
  }

  /** Returns a function that crashes n2 and gives it the disk that it has at this moment. */
  snapshot(): () => void {
    const { directory } = this.world.node('n2');
    const files = directory.backup();
    return () => {
      this.cluster.crash('n2');
      directory.restore(files);
    };
  }

  /** Returns the fencing token of the write. */
  async write(name: string, text: string): Promise<number> {
    const request = { keyspace, key: KEY, change: putOf(text) };
    const outcome = await this.world.settle(this.node(name).write(request));
    ok(outcome.kind === 'ok', `${text}: ${outcome.kind}`);
    return Number(outcome.receipt.token);
  }

  async read(name: string): Promise<string> {
    const outcome = await this.world.settle(this.node(name).get({ keyspace, key: KEY }));
    return outcome.kind === 'found' ? String(outcome.values[0]?.value) : outcome.kind;
  }

  /** Has n1 and n2 acknowledge the value "new" while n3 is down. Returns its fencing token. */
  async writeWithoutN3(): Promise<number> {
    this.cluster.crash('n3');
    return await this.write('n1', 'new');
  }

  /** n2 and n3 alone must not serve the old value. With n1 the cluster recovers completely. */
  async assertNothingIsLost(token: number): Promise<void> {
    await this.world.runFor(3_000);
    for (const name of ['n3', 'n2']) notEqual(await this.read(name), 'old', name);
    await this.start('n1');
    await this.world.runUntil(() => this.cluster.isRebuilt());
    equal(await this.read('n3'), 'new');
    this.cluster.crash('n1');
    equal(await this.read('n2'), 'new');
    ok((await this.write('n3', 'next')) > token, 'fencing tokens keep growing');
    deepEqual(this.detections, ['n2']);
  }
}

test('a restored node that has run beside a witness does not vote for a stale log', async () => {
  const scenario = await Scenario.begin();
  const restore = scenario.snapshot();
  const token = await scenario.writeWithoutN3();
  restore();
  await scenario.start('n2');
  await scenario.world.runFor(200);
  scenario.cluster.crash('n1');
  await scenario.start('n3');
  await scenario.assertNothingIsLost(token);
});

test('a leader that loses power after the reply restores its write at its start', async () => {
  const scenario = await Scenario.begin();
  const restore = scenario.snapshot();
  const token = await scenario.writeWithoutN3();
  scenario.cluster.crash('n1');
  restore();
  await scenario.start('n1', 'n2');
  await scenario.world.runFor(200);
  scenario.cluster.crash('n1');
  await scenario.start('n3');
  await scenario.world.runFor(3_000);
  equal(await scenario.read('n3'), 'new');
  ok((await scenario.write('n3', 'next')) > token, 'fencing tokens keep growing');
});

test('a witness remembers a state through a power cut right after the apply', async () => {
  const scenario = await Scenario.begin();
  const restore = scenario.snapshot();
  const token = await scenario.writeWithoutN3();
  const syncs = () => scenario.node('n1').metrics().engine.syncs;
  const before = syncs();
  await scenario.world.runUntil(() => syncs() > before);
  scenario.cluster.crash('n1');
  restore();
  await scenario.start('n1', 'n2');
  await scenario.world.runFor(200);
  scenario.cluster.crash('n1');
  await scenario.start('n3');
  await scenario.assertNothingIsLost(token);
});

test('a member that has missed the lost write can be the witness', async () => {
  const scenario = await Scenario.begin();
  const restore = scenario.snapshot();
  await scenario.write('n1', 'old');
  await scenario.world.runFor(1_000);
  const token = await scenario.writeWithoutN3();
  scenario.cluster.crash('n1');
  restore();
  await scenario.start('n2', 'n3');
  equal(await scenario.read('n3'), 'no-answer');
  const elections = scenario.cluster.running().map((node) => node.metrics().log.electionsWon);
  deepEqual(elections, [0, 0], 'a log without the lost entry gets no majority');
  await scenario.assertNothingIsLost(token);
});

test('restarts and a wrong clock before the first contact do not hide a lost run', async () => {
  const scenario = await Scenario.begin();
  const { cluster, world } = scenario;
  await world.settle(cluster.stop('n2'));
  const restore = scenario.snapshot();
  await scenario.start('n2');
  await world.runFor(1_000);
  const token = await scenario.writeWithoutN3();
  restore();
  world.node('n2').quartz.setSkew(-20_000);
  world.network.isolate('n2');
  // Each start is a write, so the node passes the sequence number that n1 has seen.
  for (let starts = 0; starts < 20; starts++) {
    await scenario.start('n2');
    await world.runFor(20);
    cluster.crash('n2');
  }
  world.network.rejoin('n2');
  await scenario.start('n2');
  await world.runFor(1_000);
  cluster.crash('n1');
  await scenario.start('n3');
  await scenario.assertNothingIsLost(token);
});

test('a witness keeps its evidence until the restored node has recorded the rollback', async () => {
  const scenario = await Scenario.begin();
  const { cluster, world } = scenario;
  const restore = scenario.snapshot();
  const token = await scenario.writeWithoutN3();
  // Until the entry is settled, n1 would send it to n2 again, with or without the evidence.
  await world.runFor(1_000);
  restore();
  world.network.isolate('n2');
  await scenario.start('n2');
  await world.runFor(100);
  world.node('n2').directory.setPace({ syncMs: 5_000, readMs: 0 });
  world.network.rejoin('n2');
  await world.runFor(1_500);
  cluster.crash('n2');
  world.node('n2').directory.setPace({ syncMs: 1, readMs: 0 });
  deepEqual(scenario.detections.splice(0), ['n2']);
  await scenario.start('n2');
  await world.runFor(200);
  cluster.crash('n1');
  await scenario.start('n3');
  await scenario.assertNothingIsLost(token);
});

test('a restored node does not vote before a slow witness has been heard', async () => {
  const scenario = await Scenario.begin();
  const { world } = scenario;
  const restore = scenario.snapshot();
  await scenario.writeWithoutN3();
  restore();
  for (const name of ['n2', 'n3']) world.network.setLink('n1', name, { delayMsMin: 200 });
  await scenario.start('n2', 'n3');
  await world.runUntil(() => scenario.cluster.wouldSendTo('n3', 'n2'));
  notEqual(await scenario.read('n3'), 'old');
  world.network.healAll();
  equal(await scenario.read('n3'), 'new');
});

test('a restored voter does not help to decide a topology twice', async () => {
  const scenario = await Scenario.begin();
  const { cluster, world } = scenario;
  const diskIds = await world.settle(scenario.node('n1').proposer.fetchDiskIds([0, 1, 2]));
  const voters = [...diskIds].map(([member, birth]) => ({ member, birth }));
  const decide = async (name: string, text: string) => {
    const proposal = { epoch: 2, value: Buffer.from(text), voters };
    const decision = await world.settle(scenario.node(name).proposer.decide(proposal, 3_000));
    return decision.kind === 'decided' ? String(decision.value) : decision.kind;
  };
  const restore = scenario.snapshot();
  cluster.crash('n3');
  equal(await decide('n1', 'first'), 'first');
  restore();
  await scenario.start('n2');
  await world.runFor(200);
  cluster.crash('n1');
  // The vote stays withdrawn after a further restart.
  cluster.crash('n2');
  await scenario.start('n2', 'n3');
  equal(await decide('n3', 'second'), 'no-majority');
  await scenario.start('n1');
  equal(await decide('n3', 'second'), 'first');
});

test('a restored voter learns the topology that it forgot, and is appointed again', async () => {
  const scenario = await Scenario.begin();
  const { cluster, world } = scenario;
  const addLibrary = async (name: string, code: string) => {
    const changing = scenario.node(name).changeTopology((topology) => {
      return withLibraries(topology, (libraries) => [...libraries, code]);
    });
    const outcome = await world.settle(changing);
    return outcome.kind;
  };
  equal(await addLibrary('n1', 'a'), 'decided');
  await world.runFor(1_000);
  const restore = scenario.snapshot();
  equal(await addLibrary('n1', 'b'), 'decided');
  await world.runFor(1_000);
  restore();
  await scenario.start('n2');
  await world.runFor(5_000);
  deepEqual(scenario.detections, ['n2']);
  cluster.crash('n1');
  equal(await addLibrary('n2', 'c'), 'decided');
  deepEqual(scenario.node('n2').libraries, ['a', 'b', 'c']);
});

for (const disk of ['restored', 'empty']) {
  for (const hasLeader of [true, false]) {
    const group = `an idle group ${hasLeader ? 'with' : 'without'} a leader`;
    test(`a node whose disk is ${disk} catches up with ${group}`, async () => {
      const scenario = await Scenario.begin();
      const { cluster, world } = scenario;
      const restore = scenario.snapshot();
      await scenario.writeWithoutN3();
      await world.runFor(1_000);
      restore();
      if (disk === 'empty') world.node('n2').wipeDisk();
      if (!hasLeader) {
        cluster.crash('n1');
        await scenario.start('n1');
      }
      await scenario.start('n2', 'n3');
      await world.runFor(1_000);
      await world.runUntil(() => cluster.isRebuilt());
      cluster.crash('n1');
      equal(await scenario.read('n3'), 'new');
    });
  }
}

test('an intact disk and a new disk are not taken for restored', async () => {
  const scenario = await Scenario.begin();
  const { cluster, world } = scenario;
  cluster.crash('n3');
  for (const [round, skewMs] of [0, -30_000, 30_000, -30_000, 0].entries()) {
    world.node('n2').quartz.setSkew(skewMs);
    void scenario.node('n1').write({ keyspace, key: KEY, change: putOf('interrupted') });
    await world.runFor(round);
    cluster.crash('n2');
    await scenario.start('n2');
    await world.runFor(500);
  }
  await world.runFor(60_000);
  cluster.crash('n2');
  world.node('n2').wipeDisk();
  await scenario.start('n2');
  await world.runFor(500);
  await scenario.start('n3');
  await world.runUntil(() => cluster.isRebuilt());
  deepEqual(scenario.detections, []);
});

test('idle nodes stop recording the disk states of each other', async () => {
  const scenario = await Scenario.begin();
  const syncs = () => scenario.cluster.running().map((node) => node.metrics().engine.syncs);
  await scenario.world.runFor(2_000);
  const before = syncs();
  await scenario.world.runFor(5_000);
  deepEqual(syncs(), before);
});
