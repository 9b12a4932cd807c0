// Tests which conditions each node lists, and what follows from them for readiness and for stops.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { describeReported } from '../../../../../src/cluster/node/conditions/reported-conditions.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { ACCIDENTS, type AccidentName } from '../../../../faults/accidents.ts';
import { NOTICED_MS } from '../../../../oracles/health-oracle.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';
import { SimDisk } from '../../../../world/sim-disk.ts';

/** Lets the accident happen at each of the named nodes. An accident of one link concerns n2. */
async function beginWith(accident: AccidentName, ...names: readonly string[]) {
  const s = await RedisScenario.begin({ antiEntropyMs: 10_000 });
  for (const name of names) ACCIDENTS[accident](s.cluster, name, 'n2');
  await s.world.runFor(NOTICED_MS);
  const node = (name: string) => s.cluster.node(name) as Node;
  return {
    s,
    node,
    listOn: (name: string) =>
      node(name)
        .conditions()
        .map((each) => `${each.kind} ${each.name}`),
    listYielding: () => s.cluster.names.filter((name) => node(name).findReasonToYield()),
    whyNot: async (name: string, on = 'n3') => {
      return (await s.world.settle(node(on).members.reserveStop(name))).why;
    },
  };
}

for (const [accident, kind] of [
  ['read-only disk', 'disk-read-only'],
  ['failing disk', 'disk-failing'],
  ['frozen disk', 'disk-frozen'],
] as const) {
  test(`all nodes list the ${accident} of an idle node, and only that node may stop`, async () => {
    const { s, node, listOn, listYielding, whyNot } = await beginWith(accident, 'n1');
    for (const name of s.cluster.names) deepEqual(listOn(name), [`${kind} n1`]);
    equal(node('n2').metrics().health.get('n1')?.fault, kind);
    deepEqual(listYielding(), ['n1']);
    // The hint for n1 cannot be delivered, so it must not keep n1 from being repaired.
    equal(await s.send('n2', 'SET', 'key', 'value'), 'OK');
    await s.world.runFor(5_000);
    match((await whyNot('n2')) ?? '', /too few replicas.*the disk of n1/);
    equal(await whyNot('n1'), undefined);
  });
}

test('no node gives up its clients if all disks are unusable', async () => {
  const { listOn, listYielding, node } = await beginWith('read-only disk', 'n1', 'n2', 'n3');
  deepEqual(listYielding(), []);
  equal(listOn('n1')[0], 'requests-refused n1');
  const extents = { reads: 'all', writes: 'none' };
  deepEqual(node('n1').served(), { ...extents, majority: extents, hasQuorum: true });
});

test('no node gives up its clients to a machine that is still starting', async () => {
  const starting = new Set(['n3']);
  const s = await RedisScenario.begin({
    listProcessConditions: (name) =>
      starting.has(name) ? [describeReported('starting', name)] : [],
  });
  for (const name of ['n1', 'n2']) s.world.node(name).directory.setFault('read-only');
  await s.world.runFor(NOTICED_MS);
  const findReason = () => (s.cluster.node('n1') as Node).findReasonToYield()?.kind;
  equal(findReason(), undefined);
  starting.clear();
  await s.world.runFor(5_000);
  equal(findReason(), 'disk-read-only');
});

test('a node with a full disk keeps its clients, but counts as no copy', async () => {
  const { listOn, listYielding, whyNot } = await beginWith('full disk', 'n1');
  deepEqual(listOn('n3'), ['disk-full n1']);
  deepEqual(listYielding(), []);
  match((await whyNot('n2')) ?? '', /down or full: n1$/);
});

for (const accident of ['small MTU in one direction', 'cut link'] as const) {
  test(`a third node knows of a ${accident}, and only one of its ends may stop`, async () => {
    const { node, whyNot } = await beginWith(accident, 'n1');
    const problems = node('n3')
      .conditions()
      .map(({ problem }) => problem);
    deepEqual(problems, ['n1 is running, but cannot exchange data with n2']);
    match((await whyNot('n3')) ?? '', /n1 cannot exchange data with n2/);
    equal(await whyNot('n1'), undefined);
    match((await whyNot('n2')) ?? '', /n1 may stop at any moment/);
  });
}

test('the broken links of one node are one condition, and that node serves nothing', async () => {
  const { listOn, node, whyNot } = await beginWith('small MTU of a node', 'n3');
  deepEqual(listOn('n1'), ['broken-link n3']);
  deepEqual(listOn('n3'), ['requests-refused n3', 'minority n3', 'broken-link n3']);
  const extents = { reads: 'none', writes: 'none' };
  deepEqual(node('n3').served(), { ...extents, majority: extents, hasQuorum: false });
  match((await whyNot('n2', 'n1')) ?? '', /n3 cannot exchange data with n1/);
  equal(await whyNot('n3', 'n1'), undefined);
});

test('a member that was stopped is down, and a node in a minority does not say so', async () => {
  const { s, listOn } = await beginWith('crash');
  await s.world.settle(s.cluster.stop('n3'));
  await s.world.runFor(5_000);
  deepEqual(listOn('n1'), ['down n3']);
  s.cluster.crash('n2');
  await s.world.runFor(5_000);
  deepEqual(listOn('n1'), [
    'requests-refused n1',
    'minority n1',
    'unreachable n2',
    'unreachable n3',
  ]);
});

test('a disk without free inodes is listed before a write fails', async (t) => {
  const s = await RedisScenario.begin({});
  const space = { freeBytes: 2 ** 36, totalBytes: 2 ** 36, freeInodes: 0 };
  const listKinds = () => (s.cluster.node('n1') as Node).conditions().map(({ kind }) => kind);
  t.mock.method(SimDisk.prototype, 'space', async () => ({ ...space }));
  await s.world.runFor(NOTICED_MS);
  deepEqual(listKinds(), ['disk-low', 'disk-low', 'disk-low']);
  space.freeInodes = 1_000;
  await s.world.runFor(NOTICED_MS);
  deepEqual(listKinds(), []);
});
