import { deepEqual, equal, notDeepEqual, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import {
  type Address,
  type ClusterId,
  type NodeId,
  SLOT_COUNT,
  type Slot,
} from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import {
  DEFAULT_KEYSPACE,
  type Keyspace,
  SIBLINGS_KEYSPACE,
} from '../../dynamo/protocol/keyspace.ts';
import {
  findChoice,
  findConfiguredChoices,
  isAutomatic,
  isOneGroup,
  needsPlan,
  partitionStateOf,
  refuseAgainstConfiguration,
  withChoice,
  withPlan,
  withPlannedChoice,
} from './partitions.ts';
import { PlacedTopology } from './placed-topology.ts';
import {
  nextMigrationStep,
  withCancelledMigration,
  withChangedMember,
  withJoinedMember,
} from './steps.ts';
import type { AgreedTopology, ClusterMember, PartitionChoice } from './topology.ts';
import { decodeTopology, encodeTopology } from './topology-codec.ts';

const [JOBS, OTHER] = [DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE];
const KEYSPACES = [JOBS, OTHER];
const IN_TRANCHES = {
  handedOver: SlotSet.ALL,
  heldUp: SlotSet.NONE,
  lastOf: () => 1,
  tranche: 6_000,
};

function member(index: number): ClusterMember {
  const name = `n${index}`;
  const address = (port: number) => `${name}:${port}` as Address;
  return {
    ...{ id: String(index).repeat(40) as NodeId, name, host: name, rack: 'r1', dataCenter: 'dc1' },
    ...{ capacity: 1, clientAddress: address(7), httpAddress: address(8), peerAddress: address(9) },
  };
}

function cluster(size: number, keyspaces: readonly Keyspace[] = KEYSPACES): PlacedTopology {
  const members = Array.from({ length: size }, (_, index) => member(index + 1));
  const clusterId = 'c0ffee'.padEnd(32, '0') as ClusterId;
  return new PlacedTopology({ clusterId, epoch: 1, members, keyspaces });
}

/** Adopts a topology as a node does: from its encoding. */
function adopt(next: AgreedTopology, before: PlacedTopology): PlacedTopology {
  equal(next.epoch, before.epoch + 1);
  const agreed = decodeTopology(encodeTopology(next));
  return new PlacedTopology({ ...agreed, keyspaces: before.configured }, before);
}

function choose(
  topology: PlacedTopology,
  partition: PartitionChoice['partition'],
  by: PartitionChoice['by'] = 'operator',
  { number: keyspace } = JOBS,
): PlacedTopology {
  return adopt(withChoice(topology, { keyspace, partition, by, atMs: 1 }, KEYSPACES), topology);
}

/** Returns the topologies that the controller proposes until it has no work, after `first`. */
function stepsFrom(first: PlacedTopology): PlacedTopology[] {
  const steps = [first];
  for (let last = first; ; steps.push(last)) {
    const isDue = last.placement.moving === undefined && needsPlan(last, KEYSPACES);
    const next = isDue ? withPlan(last, KEYSPACES) : nextMigrationStep(last, IN_TRANCHES);
    if (next === undefined) return steps;
    last = adopt(next, last);
  }
}

function settled(topology: PlacedTopology): PlacedTopology {
  return stepsFrom(topology).at(-1) as PlacedTopology;
}

/** Returns the distinct replica groups of a keyspace, each with the other side of its migration. */
function groupsOf(topology: PlacedTopology, keyspace: Keyspace): string[] {
  const groups = topology.spans.map(({ fromSlot }) => {
    const others = topology.otherSide(keyspace, fromSlot)?.primaries ?? [];
    return `${topology.primaries(keyspace, fromSlot).toSorted()}|${others.toSorted()}`;
  });
  return [...new Set(groups)];
}

test('on three nodes a keyspace becomes unpartitioned without any change of routing', () => {
  const before = cluster(3);
  const after = choose(before, 'none', 'request');
  equal(partitionStateOf(after, JOBS.number), 'unpartitioned');
  equal(partitionStateOf(after, OTHER.number), 'partitioned');
  equal(needsPlan(after, KEYSPACES), false);
  for (const { fromSlot } of before.spans) {
    deepEqual(after.primaries(JOBS, fromSlot), before.primaries(JOBS, fromSlot));
  }
});

test('an unpartitioned keyspace stays on its nodes while the others spread', () => {
  const three = choose(cluster(3), 'none', 'request');
  const steps = stepsFrom(adopt(withJoinedMember(three, member(4)), three));
  for (const each of steps) {
    equal(each.heldBy(JOBS, 3).size, 0);
    equal(groupsOf(each, JOBS).length, 1);
  }
  const four = steps.at(-1) as PlacedTopology;
  equal(groupsOf(four, OTHER).length, 4);
  const contacts = new Set(four.spans.map(({ fromSlot }) => four.primaries(JOBS, fromSlot)[0]));
  equal(contacts.size, 3, 'cluster clients still use all three nodes');
});

test('when a node leaves, all slots of an unpartitioned keyspace take each step together', () => {
  const five = settled(choose(cluster(5), 'none'));
  const [leaver, ...staying] = five.primaries(JOBS, 0 as Slot) as [number, ...number[]];
  const id = five.members[leaver]?.id as NodeId;
  const steps = stepsFrom(adopt(withChangedMember(five, id, { membership: 'leaving' }), five));
  for (const each of steps) {
    equal(groupsOf(each, JOBS).length, 1);
    ok(isOneGroup(each, JOBS));
    for (const kept of staying) equal(each.heldBy(JOBS, kept).size, SLOT_COUNT);
  }
  equal(steps.at(-1)?.heldBy(JOBS, leaver).size, 0);
  ok(steps.some((each) => new Set(each.placement.moving?.stages).size > 1));
});

test('gathering and spreading move one keyspace, and the second undoes the first', () => {
  const spread = cluster(6);
  const steps = stepsFrom(choose(spread, 'none'));
  const gathered = steps.pop() as PlacedTopology;
  for (const each of steps) {
    deepEqual([partitionStateOf(each, JOBS.number), isOneGroup(each, JOBS)], ['gathering', false]);
    deepEqual(each.heldBy(OTHER, 0).spans(), spread.heldBy(OTHER, 0).spans());
  }
  equal(groupsOf(gathered, JOBS).length, 1);
  const both = settled(choose(gathered, 'none', 'operator', OTHER));
  deepEqual(groupsOf(both, JOBS), groupsOf(gathered, JOBS));
  notDeepEqual(groupsOf(both, OTHER), groupsOf(both, JOBS), 'the second goes to other nodes');

  const spreading = choose(gathered, 'slots');
  equal(partitionStateOf(spreading, JOBS.number), 'spreading');
  deepEqual(groupsOf(settled(spreading), JOBS), groupsOf(spread, JOBS));
});

test('unpartitioned keyspaces move apart when the cluster grows, and no further', () => {
  let topology = choose(choose(cluster(3), 'none', 'request'), 'none', 'request', OTHER);
  const replicasOf = (keyspace: Keyspace) => topology.primaries(keyspace, 0 as Slot).toSorted();
  const shared = () => replicasOf(JOBS).filter((each) => replicasOf(OTHER).includes(each)).length;
  for (const size of [4, 5, 6]) {
    const steps = stepsFrom(adopt(withJoinedMember(topology, member(size)), topology));
    ok(steps.every((each) => isOneGroup(each, JOBS) && isOneGroup(each, OTHER)));
    topology = steps.at(-1) as PlacedTopology;
    equal(shared(), 6 - size, `${size} nodes`);
  }
  const apart = KEYSPACES.map(replicasOf);
  topology = settled(adopt(withJoinedMember(topology, member(7)), topology));
  deepEqual(KEYSPACES.map(replicasOf), apart);
});

test('a plan keeps the home of a keyspace that the controller has not configured', () => {
  const gathered = settled(choose(cluster(5), 'none', 'request', OTHER));
  const joined = decodeTopology(encodeTopology(withJoinedMember(gathered, member(6))));
  const { homes, moving } = withPlan(joined, [JOBS]).placement;
  ok(homes?.[OTHER.number] !== undefined);
  deepEqual(moving?.homes, homes);
});

test('a slot is led since the epoch in which its keyspace got other primaries', () => {
  const steps = stepsFrom(choose(cluster(5), 'none')).slice(1, -1);
  const last = steps.at(-1) as PlacedTopology;
  for (const { fromSlot: slot } of last.spans) {
    const setIn = (each: PlacedTopology) => String(each.primaries(JOBS, slot).toSorted());
    const first = steps.find((each) => setIn(each) === setIn(last)) as PlacedTopology;
    equal(last.ledSince(JOBS, slot), first === steps[0] ? 0 : first.epoch);
    equal(last.ledSince(OTHER, slot), 0);
  }
});

test("cancelling reverts an operator's choice, but not that of the configuration", () => {
  const spread = cluster(5);
  const cancel = (chosen: PlacedTopology) => {
    const underway = stepsFrom(chosen)[3] as PlacedTopology;
    return settled(adopt(withCancelledMigration(underway), underway));
  };
  const back = cancel(choose(spread, 'none'));
  deepEqual(groupsOf(back, JOBS), groupsOf(spread, JOBS));
  equal(findChoice(back, JOBS.number), undefined);
  const gathered = settled(choose(spread, 'none'));
  deepEqual(groupsOf(cancel(choose(gathered, 'slots')), JOBS), groupsOf(gathered, JOBS));
  throws(() => cancel(choose(spread, 'none', 'configuration')), /partition = "none"/);
});

test('an operator can fix the mode that a former setting has chosen', () => {
  for (const partition of ['none', 'slots'] as const) {
    const configured = choose(cluster(5), partition, 'configuration');
    const choice = { keyspace: JOBS.number, partition, by: 'operator', atMs: 2 } as const;
    equal(withChoice(configured, choice, [{ ...JOBS, partition }, OTHER]), configured);
    // In KEYSPACES, the setting is back at `auto`.
    ok(isAutomatic(configured, JOBS));
    equal(isAutomatic(withChoice(configured, choice, KEYSPACES), JOBS), false);
  }
});

test("a request does not undo an operator's choice, but the configuration does", () => {
  const pinned = choose(cluster(3), 'slots');
  const choice = { keyspace: JOBS.number, partition: 'none', by: 'request', atMs: 1 } as const;
  equal(withChoice(pinned, choice, KEYSPACES), pinned);
  const keyspaces = [
    { ...JOBS, partition: 'none' },
    { ...OTHER, partition: 'slots' },
  ] as const;
  deepEqual(findConfiguredChoices(new PlacedTopology({ ...pinned, keyspaces }), 1), [
    { ...choice, by: 'configuration' },
  ]);
});

test('a topology without choices is encoded as earlier releases encode it', () => {
  const fields = Object.keys(JSON.parse(encodeTopology(cluster(3)).toString()));
  deepEqual(
    fields.filter((field) => /homes|partitions/i.test(field)),
    [],
  );
  const json = JSON.parse(encodeTopology(choose(cluster(3), 'none')).toString());
  for (const damage of [{ homes: { 0: SLOT_COUNT } }, { homes: { x: 1 } }, { partitions: [{}] }]) {
    const bytes = Buffer.from(JSON.stringify({ ...json, ...damage }));
    throws(() => decodeTopology(bytes), { code: 'BAD_BYTES' });
  }
});

test('a refused spread advises a setting that keeps transactions across slots', () => {
  const gathered: Keyspace = { ...DEFAULT_KEYSPACE, partition: 'none' };
  throws(() => refuseAgainstConfiguration(gathered, 'slots'), { fix: /--partition auto$/ });
});

test('a choice leaves its migration to the controller if the change feed has consumers', () => {
  const topology = cluster(4);
  const choice = { keyspace: JOBS.number, partition: 'none', by: 'request', atMs: 1 } as const;
  ok(withPlannedChoice(topology, choice).placement.moving);
  const consumers = [{ id: 1, name: 'index', user: 'default', retentionMs: 1, registeredMs: 1 }];
  const withFeed = new PlacedTopology({ ...topology, consumers, keyspaces: KEYSPACES });
  const chosen = withPlannedChoice(withFeed, choice);
  equal(chosen.placement.moving, undefined);
  ok(needsPlan(chosen, KEYSPACES));
});
