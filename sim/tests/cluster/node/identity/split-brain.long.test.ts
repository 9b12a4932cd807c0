// Halves of a cluster that give each other up during a partition, and the nodes at the address of a
// lost member that are no such half.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { planClone } from '../../../../../src/cluster/node/identity/clone.ts';
import { copiesOf } from '../../../../../src/cluster/topology/keyspace-copies.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { member } from '../../../../cluster/cluster.ts';
import { CONFIRMED, LossScenario } from '../../../../scenarios/test-loss-scenario.ts';

const MINUTE_MS = 60_000;
/** Longer than several probes and a new connection. */
const QUIET_MS = 25_000;

class SplitScenario extends LossScenario {
  static async of(sites: Record<string, number>): Promise<SplitScenario> {
    const isSingle = Object.keys(sites).length === 1;
    const keyspace = isSingle ? { ...DEFAULT_KEYSPACE, copies: undefined } : {};
    const sim = new SplitScenario(1, { sites, keyspace, antiEntropyMs: 10_000 });
    await sim.start();
    return sim;
  }

  listSplits(name: string) {
    return this.node(name)
      .conditions()
      .filter(({ kind }) => kind === 'split-brain');
  }

  listReporting(): string[] {
    const running = this.cluster.names.filter((name) => this.cluster.node(name) !== undefined);
    return running.filter((name) => this.listSplits(name).length > 0);
  }

  async expectReporting(names: readonly string[]): Promise<void> {
    await this.world.pollUntil(() => this.listReporting().join() === names.join(), MINUTE_MS);
    for (const name of names) equal(this.listSplits(name).length, 1, 'one entry for the split');
  }

  async expectQuiet(): Promise<void> {
    await this.world.runFor(QUIET_MS);
    deepEqual(this.listReporting(), []);
    const reports = this.world.logLines().filter(({ event }) => event === 'split brain');
    deepEqual(reports, []);
  }

  async restart(names: readonly string[]): Promise<void> {
    for (const name of names) this.cluster.crash(name);
    await this.world.settle(Promise.all(names.map((name) => this.cluster.start(name))));
  }

  async run(command: Promise<unknown>): Promise<void> {
    await this.world.settle(command, MINUTE_MS);
  }
}

type Command = (sim: SplitScenario, asked: string, lost: string[]) => Promise<void>;

const COMMANDS = {
  'data-center remove --lost': (sim, asked, [lost = '']) => {
    const sites = [sim.siteOf(lost) as string];
    return sim.run(sim.node(asked).members.giveUpDataCenters(sites, CONFIRMED));
  },
  recover: (sim, asked, lost) => sim.run(sim.node(asked).members.recover(lost, CONFIRMED)),
  'leave --lost': async (sim, asked, lost) => {
    const { members } = sim.node(asked);
    for (const name of lost) await sim.run(members.leave(name, { isLost: true, ...CONFIRMED }));
  },
  '--replace': async (sim, asked, [replace = '']) => {
    const node = sim.node(asked);
    const dataCenter = sim.siteOf(asked) as string;
    const keyspaces = copiesOf(node.topology.configured);
    await sim.run(node.members.join({ ...member('n4', dataCenter), keyspaces, replace }));
    sim.world.network.partition(['n4'], [replace]);
    ok(await sim.world.settle(sim.cluster.join('n4', { dataCenter }, node)));
  },
} satisfies Record<string, Command>;

const ONE_SITE = { east: 3 };
const TWO_SITES = { east: 2, west: 1 };
const MAJORITY = ['n1', 'n2'];

/** Each row has the sites, the command of n1 and n2, and the command of n3. */
const COMBINATIONS = [
  [TWO_SITES, 'data-center remove --lost', 'data-center remove --lost'],
  [TWO_SITES, 'recover', 'data-center remove --lost'],
  [TWO_SITES, 'leave --lost', 'recover'],
  [ONE_SITE, 'leave --lost', 'recover'],
  [ONE_SITE, '--replace', 'recover'],
] as const;

for (const [sites, ofMajority, ofMinority] of COMBINATIONS) {
  const layout = Object.keys(sites).join(' and ');
  test(`all nodes of ${layout} report ${ofMajority} against ${ofMinority}`, async () => {
    const sim = await SplitScenario.of(sites);
    await sim.cutOff(['n3'], 'cut');
    await COMMANDS[ofMajority](sim, 'n1', ['n3']);
    await COMMANDS[ofMinority](sim, 'n3', MAJORITY);
    const isWritten = async (name: string) => (await sim.send(name, 'SET', 'k', name)) === 'OK';
    for (const name of ['n1', 'n3']) {
      for (let tries = 0; !(await isWritten(name)); tries++) {
        ok(tries < 30, `${name} accepts writes`);
        await sim.world.runFor(1_000);
      }
    }
    deepEqual(sim.listReporting(), []);
    sim.world.network.healAll();
    await sim.expectReporting(sim.cluster.names);
    for (const name of ['n1', 'n3']) equal(await sim.send(name, 'GET', 'k'), name);
  });
}

test('a split is reported after a long cut and restarts, until one half is gone', async () => {
  const sim = await SplitScenario.of({ east: 1, west: 1 });
  await sim.cutOff(['n2'], 'cut');
  await COMMANDS['data-center remove --lost'](sim, 'n1', ['n2']);
  await COMMANDS['data-center remove --lost'](sim, 'n2', ['n1']);
  await sim.restart(['n1', 'n2']);
  await sim.world.runFor(5 * MINUTE_MS);
  sim.world.network.healAll();
  await sim.expectReporting(['n1', 'n2']);
  match(sim.listSplits('n1')[0]?.problem ?? '', /one with n1, and one with n2$/);
  await sim.restart(['n1']);
  await sim.expectReporting(['n1', 'n2']);
  sim.cluster.crash('n2');
  await sim.expectReporting([]);
});

test('a node that reaches no node of the other half reports the split too', async () => {
  const sim = await SplitScenario.of(ONE_SITE);
  await sim.cutOff(['n3'], 'cut');
  await COMMANDS['leave --lost'](sim, 'n1', ['n3']);
  await COMMANDS.recover(sim, 'n3', MAJORITY);
  sim.world.network.healAll();
  sim.world.network.partition(['n2'], ['n3']);
  await sim.expectReporting(['n1', 'n2', 'n3']);
  match(sim.listSplits('n2')[0]?.problem ?? '', /as n1 has found/);
});

test('a recovery beside a majority that simply continues is a split', async () => {
  const sim = await SplitScenario.of(ONE_SITE);
  await sim.cutOff(['n3'], 'cut');
  await COMMANDS.recover(sim, 'n3', MAJORITY);
  sim.world.network.healAll();
  await sim.expectReporting(['n1', 'n2', 'n3']);
  match(sim.listSplits('n1')[0]?.problem ?? '', /one with n1, n2, and one with n3$/);
  const kinds = sim
    .node('n3')
    .conditions()
    .map(({ kind }) => kind);
  ok(!kinds.includes('lost-node'), 'no advice to discard the other half');
});

test('a recovery must name all silent nodes, which it would take from their half', async () => {
  const sim = await SplitScenario.of(ONE_SITE);
  await sim.cutOff(['n3'], 'cut');
  const { epoch } = sim.node('n3').topology;
  await rejects(COMMANDS.recover(sim, 'n3', ['n1']), /do not respond either: n2/);
  equal(sim.node('n3').topology.epoch, epoch);
});

test('a lost node that returns, with or without its disk, is no split', async () => {
  const sim = await SplitScenario.of(ONE_SITE);
  await sim.cutOff(['n3'], 'cut');
  await COMMANDS['leave --lost'](sim, 'n1', ['n3']);
  sim.world.network.healAll();
  await sim.expectQuiet();
  sim.cluster.crash('n3');
  sim.world.node('n3').wipeDisk();
  ok(await sim.world.settle(sim.cluster.start('n3')));
  await sim.expectQuiet();
});

test('a new member at the address of a lost member is no split', async () => {
  const sim = await SplitScenario.of(TWO_SITES);
  await sim.lose('west');
  await sim.giveUp(['west']);
  await sim.finishMigrations();
  sim.world.node('n3').wipeDisk();
  ok(await sim.world.settle(sim.cluster.join('n3', { dataCenter: 'west' }, sim.node('n1'))));
  await sim.expectQuiet();
});

test('a clone at the address of a lost member is no split', async () => {
  const sim = await SplitScenario.of(ONE_SITE);
  await sim.cutOff(['n3'], 'crash');
  await COMMANDS['leave --lost'](sim, 'n1', ['n3']);
  // The clone declares n1 and n2 lost, so only its UUID tells it from a half.
  const options = { machines: [member('n3')], locateProcess: () => undefined, isForced: false };
  await sim.run(planClone(sim.world.node('n3').boot(), options).then((plan) => plan?.apply()));
  sim.world.node('n3').crash();
  ok(await sim.world.settle(sim.cluster.start('n3')));
  await sim.expectQuiet();
});
