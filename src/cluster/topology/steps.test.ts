import { deepEqual, equal, notDeepEqual, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import {
  type Address,
  type ClusterId,
  type KeyspaceNumber,
  type NodeId,
  SLOT_COUNT,
  type Slot,
} from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import { DEFAULT_KEYSPACE } from '../../dynamo/protocol/keyspace.ts';
import { withPlan } from './partitions.ts';
import { PlacedTopology } from './placed-topology.ts';
import {
  computeTrancheSize,
  findHostSharers,
  nextMigrationStep,
  type Progress,
  withCancelledMigration,
  withCapacity,
  withChangedMember,
  withJoinedMember,
  withReplacedMember,
  withSurplusMemberLeaving,
  withVoters,
  withWantedNodeCount,
} from './steps.ts';
import {
  type AgreedTopology,
  ARRIVED,
  type ClusterMember,
  FILLING,
  SWITCHING,
} from './topology.ts';
import { decodeTopology, encodeTopology } from './topology-codec.ts';

const CLUSTER = 'c0ffee'.padEnd(32, '0') as ClusterId;
const MIB = 1024 * 1024;

function member(index: number): ClusterMember {
  const name = `n${index}`;
  const where = { host: name, rack: 'r1', dataCenter: 'dc1', capacity: 1 };
  const address = (port: number) => `${name}:${port}` as Address;
  return {
    ...{ id: String(index).repeat(40) as NodeId, name, ...where },
    ...{ clientAddress: address(7), httpAddress: address(8), peerAddress: address(9) },
  };
}

/** Returns a topology of three nodes with a migration planned to a fourth. */
function joining(): AgreedTopology {
  const members = [1, 2, 3].map(member);
  const configured = { clusterId: CLUSTER, epoch: 1, members, keyspaces: [DEFAULT_KEYSPACE] };
  return withPlan(withJoinedMember(new PlacedTopology(configured), member(4)), [DEFAULT_KEYSPACE]);
}

function slotsIn(stage: number, { placement }: AgreedTopology): number {
  return placement.moving?.stages.filter((each) => each === stage).length ?? 0;
}

/**
 * Returns all topologies of a migration in which each slot is handed over as soon as it starts
 * filling.
 */
function migrationSteps(progress: Partial<Progress>): AgreedTopology[] {
  const all = {
    handedOver: SlotSet.ALL,
    heldUp: SlotSet.NONE,
    lastOf: () => 1,
    tranche: SLOT_COUNT,
    ...progress,
  };
  const found = [joining()];
  for (;;) {
    const next = nextMigrationStep(found.at(-1) as AgreedTopology, all);
    if (next === undefined) return found;
    found.push(next);
  }
}

test('with little data all slots move at the same time, in four steps', () => {
  equal(computeTrancheSize({ slots: SLOT_COUNT, slotBytes: 0 }), SLOT_COUNT);
  equal(computeTrancheSize({ slots: 1_200, slotBytes: MIB }), SLOT_COUNT);
  const steps = migrationSteps({});
  deepEqual(
    steps.map((each) => [FILLING, SWITCHING, ARRIVED].map((stage) => slotsIn(stage, each))),
    [
      [0, 0, 0],
      [SLOT_COUNT, 0, 0],
      [0, SLOT_COUNT, 0],
      [0, 0, SLOT_COUNT],
      [0, 0, 0],
    ],
  );
  deepEqual(steps.at(-1)?.placement.owners, steps[0]?.placement.moving?.owners);
});

test("a replacement node gets the old member's replicas, and nothing else moves", () => {
  const keyspaces = [DEFAULT_KEYSPACE];
  const members = [1, 2, 3, 4, 5].map(member);
  const first = new PlacedTopology({ clusterId: CLUSTER, epoch: 1, members, keyspaces });
  const old = first.members.findIndex(({ name }) => name === 'n2');
  const { id } = first.members[old] as ClusterMember;
  for (const to of ['leaving', 'lost'] as const) {
    const change = withReplacedMember({ ...first, wanted: 5 }, member(6), { id, to });
    deepEqual([change.epoch, change.wanted], [2, 5]);
    const placed = new PlacedTopology({ ...withPlan(change, [DEFAULT_KEYSPACE]), keyspaces });
    const [before, after] = placed.layouts.map((layout) => layout.tableOf(DEFAULT_KEYSPACE));
    for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
      const expected = before?.primaries(slot).map((each) => (each === old ? 5 : each));
      deepEqual(after?.primaries(slot), expected);
    }
  }
});

test('a member with slots that starts in another rack changes no primaries', () => {
  const keyspaces = [DEFAULT_KEYSPACE];
  const members = [1, 2, 3, 4, 5].map(member);
  const first = new PlacedTopology({ clusterId: CLUSTER, epoch: 1, members, keyspaces });
  const moved = { ...member(1), host: 'h2', rack: 'r2', peerAddress: 'h2:9' as Address };
  const placed = new PlacedTopology({ ...withJoinedMember(first, moved), keyspaces });
  equal(placed.members[0]?.peerAddress, 'h2:9');
  for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
    const primaries = first.primaries(DEFAULT_KEYSPACE, slot);
    deepEqual(placed.primaries(DEFAULT_KEYSPACE, slot), primaries);
  }
  const gone = first.members.map((each, index) => {
    return index === 0 ? ({ ...each, membership: 'gone' } as const) : each;
  });
  const owners = first.placement.owners.map((owner) => owner || 1);
  const back = withJoinedMember({ ...first, members: gone, placement: { owners } }, moved);
  equal(back.members[0]?.rack, 'r2');
});

test('a capacity set by an operator stays until the configuration changes', () => {
  const members = [1, 2, 3].map(member);
  const keyspaces = [DEFAULT_KEYSPACE];
  const { id } = member(1);
  let topology: AgreedTopology = new PlacedTopology({
    ...{ clusterId: CLUSTER, epoch: 1, members, keyspaces },
  });
  const afterStartWith = (capacity: number) => {
    topology = decodeTopology(
      encodeTopology(withJoinedMember(topology, { ...member(1), capacity })),
    );
    return topology.members[0]?.capacity;
  };
  topology = withCapacity(withCapacity(topology, id, 2), id, 3);
  deepEqual([1, 1, 4, 1].map(afterStartWith), [3, 3, 4, 1]);
  topology = withCapacity(topology, id, 2);
  deepEqual([2, 1].map(afterStartWith), [2, 1], 'the configuration followed, then changed again');
});

function wanting(topology: AgreedTopology, to: number): AgreedTopology {
  return withWantedNodeCount(topology, { from: topology.wanted, to });
}

test('a decision on the node count applies only to the state it was based on', () => {
  const known = wanting(joining(), 4);
  const grown = wanting(known, 8);
  equal(withWantedNodeCount(known, { from: 4, to: 5 }).wanted, 5);
  equal(withWantedNodeCount(grown, { from: 4, to: 5 }), grown, 'another node has decided');
  const { id } = member(4);
  equal(withSurplusMemberLeaving(known, id), known, 'all four are wanted');
  const fewer = withSurplusMemberLeaving(wanting(known, 3), id);
  equal(fewer.members.find((each) => each.id === id)?.membership, 'leaving');
  equal(withSurplusMemberLeaving(fewer, member(3).id), fewer, 'one has left already');
});

test('a returning member loses its hot-node capacity reduction', () => {
  const { members, ...rest } = joining();
  const as = (membership: 'in' | 'gone') => {
    const relief = { share: 1 / 4, slots: [7 as Slot] };
    const known = members.map((each) =>
      each.name === 'n4' ? { ...each, membership, relief } : each,
    );
    return withJoinedMember({ ...rest, members: known }, member(4)).members.at(-1)?.relief?.share;
  };
  deepEqual([as('in'), as('gone')], [1 / 4, undefined]);
});

test('cancelling a change also cancels the wanted node count that caused it', () => {
  const grown = joining();
  equal(withCancelledMigration(wanting(grown, 5)).wanted, 3, 'no more machines start');
  const { moving } = grown.placement;
  const four = { ...grown, placement: { owners: moving?.owners ?? grown.placement.owners } };
  const fewer = withChangedMember(wanting(four, 3), member(4).id, { membership: 'leaving' });
  equal(
    withCancelledMigration(withPlan(fewer, [DEFAULT_KEYSPACE])).wanted,
    4,
    'it does not have to leave again',
  );
  const other = withReplacedMember(wanting(four, 6), member(5), {
    id: member(4).id,
    to: 'leaving',
  });
  equal(
    withCancelledMigration(withPlan(other, [DEFAULT_KEYSPACE])).wanted,
    6,
    'a replacement does not change the count',
  );
});

test('repeating a replacement after it was cancelled removes no other member', () => {
  const grown = joining();
  const four = { ...grown, placement: { owners: grown.placement.moving?.owners as Uint16Array } };
  const old = { id: member(4).id, to: 'leaving' } as const;
  const back = withCancelledMigration(
    withPlan(withReplacedMember(four, member(5), old), [DEFAULT_KEYSPACE]),
  );
  const { members } = withReplacedMember(back, member(5), old);
  const leaving = members.filter(({ membership }) => membership === 'leaving');
  deepEqual(
    leaving.map(({ name }) => name),
    ['n5'],
  );
});

test('a capacity change can be cancelled once the old capacity is set again', () => {
  const four = {
    ...joining(),
    placement: { owners: joining().placement.moving?.owners as Uint16Array },
  };
  const { id } = member(4);
  const moving = withPlan(withCapacity(four, id, 2), [DEFAULT_KEYSPACE]);
  throws(() => withCancelledMigration(moving), {
    code: 'BAD_OPTION',
    fix: /first restore the old capacity/,
  });
  const back = withCancelledMigration(withCapacity(moving, id, 1)).placement.moving?.owners;
  deepEqual(back, four.placement.owners);
});

test("reusing the previous topology's tables gives the same placement", () => {
  const keyspaces = [DEFAULT_KEYSPACE];
  let before: PlacedTopology | undefined;
  for (const each of migrationSteps({ tranche: SLOT_COUNT / 4 })) {
    const placed = new PlacedTopology({ ...each, keyspaces }, before);
    const fresh = new PlacedTopology({ ...each, keyspaces });
    for (let at = 0; at < SLOT_COUNT; at += 64) {
      const slot = at as Slot;
      for (const list of ['primaries', 'fallbacks', 'replicas'] as const) {
        deepEqual(placed[list](DEFAULT_KEYSPACE, slot), fresh[list](DEFAULT_KEYSPACE, slot));
      }
    }
    deepEqual(placed.slotCounts, fresh.slotCounts);
    deepEqual([...placed.slotOwners].sort(), [...fresh.slotOwners].sort());
    before = placed;
  }
});

test('all slots of a span have the same stage and replicas as its first slot', () => {
  const pair = { ...DEFAULT_KEYSPACE, number: 1 as KeyspaceNumber, name: 'pair', n: 2, r: 1, w: 2 };
  const keyspaces = [DEFAULT_KEYSPACE, pair];
  for (const each of migrationSteps({ tranche: SLOT_COUNT / 4 })) {
    const placed = new PlacedTopology({ ...each, keyspaces });
    let calls = 0;
    const describe = (slot: Slot) => {
      calls += 1;
      const sides = keyspaces.map((keyspace) => {
        return [placed.replicas(keyspace, slot), placed.otherSide(keyspace, slot)?.primaries];
      });
      return JSON.stringify([placed.stageOf(DEFAULT_KEYSPACE.number, slot), sides]);
    };
    const slots = [...SlotSet.ALL];
    const bySpan = placed.spans.flatMap(({ fromSlot, toSlot }) => {
      return new Array<string>(toSlot + 1 - fromSlot).fill(describe(fromSlot));
    });
    ok(calls < 500, `${calls} spans`);
    deepEqual(bySpan, slots.map(describe));
  }
});

test('with much data slots migrate in tranches, and the first ones arrive early', () => {
  equal(computeTrancheSize({ slots: 3_000, slotBytes: MIB }), 1_000);
  const tranche = computeTrancheSize({ slots: SLOT_COUNT, slotBytes: 6 * MIB });
  equal(tranche, SLOT_COUNT / 16);
  const steps = migrationSteps({ tranche });
  ok(steps.every((each) => slotsIn(FILLING, each) <= tranche));
  ok(steps.length <= 16 + 4, `${steps.length} topologies`);
  ok(slotsIn(ARRIVED, steps[4] as AgreedTopology) >= tranche);
  equal(steps.at(-1)?.placement.moving, undefined);
});

test('a cancellation returns filling slots at once, unless they had switched before', () => {
  const tranche = 1_000;
  const underway = migrationSteps({ tranche }).find((each) => slotsIn(SWITCHING, each) > 0);
  const back = withCancelledMigration(decodeTopology(encodeTopology(underway as AgreedTopology)));
  equal(slotsIn(FILLING, back), tranche);
  equal(slotsIn(ARRIVED, back), SLOT_COUNT - tranche);
  equal(slotsIn(SWITCHING, withCancelledMigration(back)), tranche);
});

test('a tranche relieves all members that are short of space, and spares a paused receiver', () => {
  const range = (from: number) => SlotSet.ALL.first(from + 2_000).without(SlotSet.ALL.first(from));
  const relieving = [range(0), range(8_000)];
  const progress = { heldUp: SlotSet.NONE, handedOver: SlotSet.NONE, lastOf: () => 1, relieving };
  const step = (topology: AgreedTopology, crowded: SlotSet) => {
    return nextMigrationStep(topology, { ...progress, crowded, tranche: 1_000 }) as AgreedTopology;
  };
  const countFilling = ({ placement }: AgreedTopology) => {
    const isFilling = (slot: Slot) => placement.moving?.stages[slot] === FILLING;
    return relieving.map((slots) => [...slots].filter(isFilling).length);
  };
  const first = step(joining(), SlotSet.NONE);
  deepEqual(countFilling(first), [500, 500]);
  deepEqual(countFilling(step(first, range(0))), [500, 1_000]);
});

test('slots advance, and others start, when half of the filling slots are handed over', () => {
  const tranche = 1_000;
  let handedOver = 0;
  const step = (topology: AgreedTopology, waitsForAll = false, isOverdue = false) =>
    nextMigrationStep(topology, {
      waitsForAll,
      isOverdue,
      handedOver: SlotSet.ALL.first(handedOver),
      heldUp: SlotSet.NONE,
      lastOf: () => 1,
      tranche,
    });
  const filling = step(joining()) as AgreedTopology;
  equal(slotsIn(FILLING, filling), tranche);
  equal(step(filling), undefined);
  handedOver = 499;
  equal(step(filling), undefined);
  handedOver = 500;
  equal(step(filling, true), undefined);
  const next = step(filling) as AgreedTopology;
  deepEqual([slotsIn(SWITCHING, next), slotsIn(FILLING, next)], [500, tranche]);
  equal(step(next), undefined, 'switching slots do not interrupt the filling slots');
  const freed = step(next, false, true) as AgreedTopology;
  equal(slotsIn(ARRIVED, freed), 500, 'but they do not wait for ever');
  handedOver = 1_500;
  const later = step(next, true) as AgreedTopology;
  const counts = [ARRIVED, SWITCHING, FILLING].map((stage) => slotsIn(stage, later));
  deepEqual(counts, [500, tranche, tranche]);
  equal(step(later), undefined);
});

test('slots that keep their replicas fill no tranche, and cause no step', () => {
  const unchanged = SlotSet.ALL.first(SLOT_COUNT - 2_000);
  const steps = migrationSteps({ tranche: 1_000, unchanged });
  deepEqual(
    steps.map((each) => slotsIn(FILLING, each)),
    [0, unchanged.size + 1_000, 1_000, 0, 0, 0],
  );
  const progress = { heldUp: SlotSet.NONE, lastOf: () => 1, tranche: 1_000, unchanged };
  const filling = steps[1] as AgreedTopology;
  equal(nextMigrationStep(filling, { ...progress, handedOver: unchanged }), undefined);
});

test('a leaving member keeps voting until enough others have reported disk ids', () => {
  const members = [1, 2, 3, 4].map(member);
  const configured = { clusterId: CLUSTER, epoch: 1, members, keyspaces: [DEFAULT_KEYSPACE] };
  const first = new PlacedTopology(configured);
  const { id } = first.members[0] as ClusterMember;
  const leaving = withChangedMember(first, id, { membership: 'leaving' });
  const votersWith = (answering: readonly number[]) => {
    const diskIds = new Map(answering.map((index) => [index, 100 + index]));
    return withVoters({ ...leaving, voters: [] }, diskIds).voters.map((voter) => voter.member);
  };
  deepEqual(votersWith([0, 1, 2]), [0, 1, 2]);
  deepEqual(votersWith([0, 1, 2, 3]), [1, 2, 3]);
  deepEqual(votersWith([0, 1]), [1]);
});

test('a host may be renamed exactly if no other member shares the old or the new host', () => {
  const members = [1, 2, 3, 4, 5].map(member).with(4, { ...member(5), host: 'n4' });
  const keyspaces = [DEFAULT_KEYSPACE];
  const before = new PlacedTopology({ clusterId: CLUSTER, epoch: 1, members, keyspaces });
  const sharers = (index: number, host: string) => {
    return findHostSharers(before, member(index).id, host).map(({ name }) => name);
  };
  const replicasAfter = (index: number, host: string) => {
    const { id, clientAddress, httpAddress, peerAddress } = member(index);
    const renamed = withChangedMember(before, id, {
      clientAddress,
      httpAddress,
      peerAddress,
      host,
    });
    const [layout] = new PlacedTopology({ ...renamed, keyspaces }).layouts;
    return [...(layout?.listsOf(DEFAULT_KEYSPACE) ?? [])].map(({ primaries }) => primaries);
  };
  const replicas = replicasAfter(1, 'n1');
  deepEqual([sharers(1, 'zebra'), replicasAfter(1, 'zebra')], [[], replicas]);
  deepEqual([sharers(1, 'n2'), sharers(5, 'zebra'), sharers(5, 'n4')], [['n2'], ['n4'], []]);
  notDeepEqual(replicasAfter(1, 'n2'), replicas);
  notDeepEqual(replicasAfter(5, 'zebra'), replicas);
});
