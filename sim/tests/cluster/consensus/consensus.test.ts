// Real nodes make topology decisions over the simulated network and persist their votes on disk.
// The safety properties are tested in models/consensus.long.test.ts.

import { deepEqual, equal, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Voter } from '../../../../src/cluster/consensus/proposer.ts';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { withWantedNodeCount } from '../../../../src/cluster/topology/steps.ts';
import { SimCluster } from '../../../cluster/cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const MEMBERS = [0, 1, 2];
const NAMES = ['n1', 'n2', 'n3'] as const;
const LIMIT_MS = 3_000;

class Scenario {
  readonly world = new SimWorld(7);
  readonly cluster = new SimCluster(this.world, 3);

  async start(...names: readonly string[]): Promise<this> {
    await this.world.settle(Promise.all(names.map((name) => this.cluster.start(name))));
    await this.world.runFor(2_000);
    return this;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  member(name: string): number {
    const { members } = this.node('n1').cluster.status();
    return members.findIndex((each) => each.name === name);
  }

  /**
   * Proposes `text` for epoch 2. Returns the decided value, or the reason why nothing was decided.
   */
  async decide(name: string, text: string, voters: readonly Voter[]): Promise<string> {
    const proposal = { epoch: 2, value: Buffer.from(text), voters };
    const decision = await this.world.settle(this.node(name).proposer.decide(proposal, LIMIT_MS));
    return decision.kind === 'decided' ? `${decision.epoch}: ${decision.value}` : decision.kind;
  }

  async voters(): Promise<Voter[]> {
    const diskIds = await this.world.settle(this.node('n1').proposer.fetchDiskIds(MEMBERS));
    return MEMBERS.map((member) => ({ member, birth: diskIds.get(member) ?? 0 }));
  }
}

test('all proposers learn the same decision, even after a power cut', async () => {
  const scenario = await new Scenario().start(...NAMES);
  const voters = await scenario.voters();
  ok(voters.every(({ birth }) => birth > 0));
  equal(await scenario.decide('n2', 'one', voters), '2: one');
  equal(await scenario.decide('n3', 'two', voters), '2: one');
  for (const name of NAMES) scenario.cluster.crash(name);
  await scenario.start(...NAMES);
  deepEqual(await scenario.voters(), voters);
  equal(await scenario.decide('n1', 'three', voters), '2: one');
  await scenario.world.settle(scenario.cluster.closeAll());
});

test('a node with an empty disk no longer counts as the same voter', async () => {
  const scenario = await new Scenario().start(...NAMES);
  const voters = await scenario.voters();
  const n3 = scenario.member('n3');
  scenario.cluster.crash('n2');
  equal(await scenario.decide('n1', 'one', voters), '2: one');
  for (const name of ['n1', 'n3']) scenario.cluster.crash(name);
  scenario.world.node('n3').wipeDisk();
  await scenario.start('n2', 'n3');
  equal(await scenario.decide('n2', 'two', voters), 'no-majority');
  await scenario.start('n1');
  equal(await scenario.decide('n3', 'three', voters), '2: one');
  notEqual((await scenario.voters())[n3]?.birth, voters[n3]?.birth);
  await scenario.world.settle(scenario.cluster.closeAll());
});

test('decided topology changes survive a power cut, and later changes succeed', async () => {
  for (let afterMs = 1; afterMs <= 8; afterMs++) {
    const world = new SimWorld(1);
    const cluster = new SimCluster(world, 1, { storage: {} });
    const change = (to: number) => {
      return cluster.change((latest) => withWantedNodeCount(latest, { from: latest.wanted, to }));
    };
    const wanted = () => cluster.node('n1')?.topology.wanted ?? 0;
    const start = async () => {
      ok(await world.settle(cluster.start('n1')));
      await world.runFor(1_000);
    };
    await start();
    equal((await world.settle(change(1))).kind, 'decided');
    let lastDecided = 1;
    const changeOften = async () => {
      while ((await change(lastDecided + 1)).kind === 'decided') lastDecided += 1;
    };
    changeOften();
    await world.runFor(afterMs);
    cluster.crash('n1');
    await start();
    ok(
      wanted() >= lastDecided,
      `after ${afterMs} ms: found ${wanted()}, but ${lastDecided} was decided`,
    );
    equal((await world.settle(change(100), 20_000)).kind, 'decided', `after ${afterMs} ms`);
    equal(wanted(), 100);
    await world.settle(cluster.closeAll());
  }
});

test('voters finish a change whose proposer has crashed after they accepted it', async () => {
  let leftOpen = 0;
  for (let afterMs = 1; afterMs <= 12 && leftOpen === 0; afterMs += 0.5) {
    const scenario = await new Scenario().start(...NAMES);
    const { cluster, world } = scenario;
    cluster.change((latest) => withWantedNodeCount(latest, { from: latest.wanted, to: 5 }));
    await world.runFor(afterMs);
    for (const name of NAMES) cluster.crash(name);
    const disks = await world.settle(Promise.all(NAMES.map((name) => cluster.contents(name))));
    if (!disks.some(({ accepted }) => accepted)) continue;
    if (disks.every(({ topology }) => topology.epoch === 1)) leftOpen += 1;
    await scenario.start(...NAMES);
    await world.runFor(15_000);
    deepEqual(
      NAMES.map((name) => scenario.node(name).topology.wanted),
      [5, 5, 5],
    );
    await world.settle(cluster.closeAll());
  }
  equal(leftOpen, 1, 'a crash occurred after the votes and before the topology was adopted');
});

test('all voters must be up while their disk ids are unknown', async () => {
  const scenario = await new Scenario().start(...NAMES);
  const voters = MEMBERS.map((member) => ({ member, birth: 0 }));
  scenario.cluster.crash('n3');
  equal(await scenario.decide('n1', 'one', voters), 'no-majority');
  await scenario.start('n3');
  equal(await scenario.decide('n2', 'two', voters), '2: two');
  await scenario.world.settle(scenario.cluster.closeAll());
});
