// Pure functions that compute the next topology. The controller
// (node/control/decisions/controller.ts) proposes their result, and the voters of the current
// topology decide it (consensus/).
//
// Members may join and leave at any time. They gain and lose slots according to a plan, and a new
// plan is made only while no slots are migrating. Slots start filling in tranches, so that a new
// node serves its first slots early and few slots are stored on both sides at a time.
//
// A plan is cancelled by swapping its two layouts: a slot that was switching in one direction is
// filling in the other. A slot that was only filling is back at once, because its old primaries
// have served all its reads, and have taken part in all its writes. The other slots do not wait for
// a replica that their quorums can do without (missing-replicas.ts).

import { assert } from '../../base/assert.ts';
import { KvorumError } from '../../base/errors.ts';
import { type NodeId, SLOT_COUNT } from '../../base/ids.ts';
import {
  countMachines,
  isFirstProcess,
  isSameMachine,
  machineOf,
} from '../../base/process-names.ts';
import { SlotSet, uniformSpans } from '../../base/slot-set.ts';
import { NODE_NUMBER_MAX } from '../../dynamo/causality/dot.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { haveSameQuorums, quorumsOf } from '../../dynamo/protocol/keyspace.ts';
import { quotaRanges } from '../../dynamo/ring/quota.ts';
import { ownersIn, type SlotAssignment, slotsOwned } from '../../dynamo/ring/ring.ts';
import { checkMembers } from '../../dynamo/ring/ring-checks.ts';
import { markDeletions, USER_DELETION_RELEASE, type UserRecord } from '../../parts/access/user.ts';
import { isReader } from './consumer-records.ts';
import { applyPins, withPin } from './keyspace-records.ts';
import {
  type Addresses,
  type AgreedTopology,
  ARRIVED,
  type CapacityReduction,
  type ClusterMember,
  FILLING,
  isPresent,
  isStandby,
  isStaying,
  type Membership,
  type Migration,
  numberOf,
  type PartitionChoice,
  type Placement,
  RESTING,
  SWITCHING,
  toleratesMissingReplicas,
} from './topology.ts';
import { chooseVoters } from './voters.ts';

/** The progress of a slot migration, as reported by the nodes. */
export interface Progress {
  /** Slots whose new primaries have all received the data of the old primaries. */
  readonly handedOver: SlotSet;
  /** Slots that are blocked because one of their current or future replicas is down. */
  readonly heldUp: SlotSet;
  /**
   * Returns the write incarnation of a member that has no slots left; undefined while it still
   * stores any data.
   */
  lastOf(member: MemberIndex): number | undefined;
  /** Maximum number of changing slots that may be filling at a time; see computeTrancheSize(). */
  readonly tranche: number;
  /** Slots that keep their replicas and quorums, and so take their steps at no cost. */
  readonly unchanged?: SlotSet;
  /** Whether the next step waits for all slots, and not only for half of them. */
  readonly waitsForAll?: boolean;
  /** Whether the switching slots go on without the filling slots, which may need their space. */
  readonly isOverdue?: boolean;
  /** Slots whose receivers have no room. Other slots go first, because they may free some. */
  readonly crowded?: SlotSet;
  /** For each member that is short of disk space, the slots that it gives up. */
  readonly relieving?: readonly SlotSet[];
}

/** Maximum number of tranches. Each costs a topology and a comparison beside the copying. */
const TRANCHES_MAX = 16;
/**
 * Size of a tranche, unless that would make too many. It takes about ten seconds to copy, which
 * outweighs its fixed costs: a topology, a flush on each sender, and a comparison.
 */
const TRANCHE_BYTES = 1024 * 1024 * 1024;

interface PlanSize {
  /** The number of slots whose replicas or quorums change. */
  readonly slots: number;
  /** The average size on one node of a slot whose replicas or quorums change. */
  readonly slotBytes: number;
}

/** Returns how many slots should be copied at the same time; with little data, that is all. */
export function computeTrancheSize({ slots, slotBytes }: PlanSize): number {
  const count = Math.round((slots * slotBytes) / TRANCHE_BYTES);
  return count > 1 ? Math.max(Math.ceil(slots / count), computeSmallestTranche(slots)) : SLOT_COUNT;
}

/** Returns the size of the tranches that free disk space soonest, for a plan of so many slots. */
export function computeSmallestTranche(slots: number): number {
  return Math.ceil(slots / TRANCHES_MAX);
}

/**
 * Returns the next topology of the current plan, or undefined if there is nothing to do yet. Called
 * once all nodes with slots have applied `topology`. Each topology interrupts the comparisons that
 * hand slots over, so one step advances a tranche, finishes the one before, and starts the next.
 */
export function nextMigrationStep(
  topology: AgreedTopology,
  progress: Progress,
): AgreedTopology | undefined {
  const { moving } = topology.placement;
  if (moving === undefined) return withoutDrainedMembers(topology, progress);
  const members = renewDownMarks(topology);
  if (slotsAt(moving.stages, ARRIVED).size === SLOT_COUNT) {
    return next(topology, { members, placement: finalPlacement(topology) });
  }
  const stages = moving.stages.slice();
  for (const stage of listDueStages(stages, progress)) {
    const all = slotsAt(moving.stages, stage).without(progress.heldUp);
    setStage(stages, all.intersection(progress.handedOver), stage + 1);
  }
  beginToFill(stages, progress);
  if (Buffer.compare(stages, moving.stages) === 0) return undefined;
  const placement = { ...topology.placement, moving: { ...moving, stages } };
  return next(topology, { members, placement });
}

/**
 * Returns the members for the next step. A member may have learned of its mark and still be cut off
 * from the controller. If its slots advance, it must not go on to serve them by an earlier stage.
 */
function renewDownMarks(topology: AgreedTopology): readonly ClusterMember[] {
  if (!toleratesMissingReplicas(topology)) return topology.members;
  return topology.members.map((member) => {
    return member.awayIn === undefined ? member : { ...member, awayIn: topology.epoch + 1 };
  });
}

/** Returns the stages whose slots may advance, because enough slots have been handed over. */
function listDueStages(stages: Uint8Array, progress: Progress): number[] {
  const filling = findActiveSlots(stages, FILLING, progress);
  const switching = findActiveSlots(stages, SWITCHING, progress);
  const isReady = (slots: SlotSet) => {
    return slots.without(progress.handedOver).size <= (progress.waitsForAll ? 0 : slots.size / 2);
  };
  if (isReady(filling.size > 0 ? filling : switching)) return [FILLING, SWITCHING];
  return progress.isOverdue && isReady(switching) ? [SWITCHING] : [];
}

/** Returns the slots of a stage that change and are not blocked. */
function findActiveSlots(stages: Uint8Array, stage: number, progress: Progress): SlotSet {
  const { crowded = SlotSet.NONE, handedOver, heldUp, unchanged = SlotSet.NONE } = progress;
  const paused = stage === FILLING ? crowded.without(handedOver) : SlotSet.NONE;
  return slotsAt(stages, stage).without(heldUp).without(unchanged).without(paused);
}

/** Returns the placement that is in effect once the current migration, if any, has finished. */
export function finalPlacement({ placement }: Pick<AgreedTopology, 'placement'>): Placement {
  const { owners, copysets, homes, quorums } = placement.moving ?? placement;
  return {
    owners,
    ...(copysets && { copysets }),
    ...(homes && { homes }),
    ...(quorums && { quorums }),
  };
}

/**
 * Starts filling the next slots, if there is room for half a tranche. The members that are short of
 * disk space get equal shares of it, and the rest follows the order of the ring.
 */
function beginToFill(stages: Uint8Array, progress: Progress): void {
  const { crowded = SlotSet.NONE, heldUp, relieving = [], unchanged = SlotSet.NONE } = progress;
  const countRoom = () => progress.tranche - findActiveSlots(stages, FILLING, progress).size;
  if (countRoom() < progress.tranche / 2) return;
  const resting = () => findActiveSlots(stages, RESTING, progress).without(crowded);
  const needy = relieving.filter((slots) => slots.intersection(resting()).size > 0);
  const share = Math.floor(countRoom() / needy.length);
  for (const slots of needy) setStage(stages, resting().intersection(slots).first(share), FILLING);
  const room = countRoom();
  setStage(stages, resting().first(room), FILLING);
  setStage(stages, slotsAt(stages, RESTING).without(heldUp).intersection(unchanged), FILLING);
}

function slotsAt(stages: Uint8Array, stage: number): SlotSet {
  return SlotSet.ofSpans(uniformSpans(stages).filter(({ fromSlot }) => stages[fromSlot] === stage));
}

function setStage(stages: Uint8Array, slots: SlotSet, stage: number): void {
  for (const { fromSlot, toSlot } of slots.spans()) stages.fill(stage, fromSlot, toSlot + 1);
}

/**
 * Returns the next topology, in which exactly these members are marked as down. Slots of other
 * members continue to migrate without them.
 */
export function withDownMembers(
  topology: AgreedTopology,
  away: ReadonlySet<MemberIndex>,
): AgreedTopology {
  const members = topology.members.map((member, index): ClusterMember => {
    const { awayIn, ...there } = member;
    return away.has(index) ? { ...there, awayIn: topology.epoch + 1 } : there;
  });
  return next(topology, { members });
}

function withoutDrainedMembers(
  topology: AgreedTopology,
  progress: Progress,
): AgreedTopology | undefined {
  const owning = ownersIn(topology.placement.owners);
  const members = topology.members.map((member, index) => {
    if (member.membership !== 'leaving' || owning.has(index)) return member;
    const lastIncarnation = progress.lastOf(index);
    if (lastIncarnation === undefined) return member;
    return { ...withMembership(member, 'gone'), lastIncarnation };
  });
  if (members.every((member, index) => member === topology.members[index])) return undefined;
  return next(topology, { members });
}

/**
 * Returns whether each staying member has about the slots that its capacity calls for, and no other
 * member has any.
 */
export function isBalanced({ members, placement }: AgreedTopology): boolean {
  const owned = slotsOwned({ members, owners: placement.owners });
  const staying = members.filter(isStaying);
  const quotas = quotaRanges(staying.map(withEffectiveCapacity));
  return members.every((member, index) => {
    const quota = quotas[staying.indexOf(member)];
    const has = owned[index] as number;
    return quota === undefined ? has === 0 : has >= quota.low && has <= quota.high;
  });
}

/** Returns the slots that should stay with their owners; see load-shedding.ts. */
export function findHotSlots({ members, placement }: AgreedTopology): number[] {
  return members.flatMap(({ relief }, member) => {
    return relief?.slots.filter((slot) => placement.owners[slot] === member) ?? [];
  });
}

/** Starts a migration to this assignment and to the defined quorums. No slot takes a step yet. */
export function withMigrationTo(
  topology: AgreedTopology,
  { owners, copysets }: SlotAssignment,
): AgreedTopology {
  const { homes } = finalPlacement(topology);
  const stages = new Uint8Array(SLOT_COUNT);
  const layout = { owners, ...(copysets && { copysets }), ...(homes && { homes }) };
  const moving: Migration = { ...layout, stages, isOriginal: true };
  return next(topology, { placement: { ...topology.placement, moving } });
}

/**
 * Assigns one contiguous slot range to each staying member. Throws PLACEMENT_IMPOSSIBLE like
 * planSlots() in slot-plans.ts.
 */
export function assignContiguousOwners(members: readonly ClusterMember[]): Uint16Array {
  const staying = members.filter(isStaying);
  checkMembers(staying.map(withEffectiveCapacity));
  const owners = new Uint16Array(SLOT_COUNT);
  for (const [at, member] of staying.entries()) {
    owners.fill(members.indexOf(member), Math.floor((at * SLOT_COUNT) / staying.length));
  }
  return owners;
}

/** Returns the member with its effective capacity, which is reduced if it has hot slots. */
export function withEffectiveCapacity(member: ClusterMember): ClusterMember {
  return { ...member, capacity: member.capacity * (1 - (member.relief?.share ?? 0)) };
}

/** Returns the next topology with a new hot-node capacity reduction for a member. */
export function withCapacityReduction(
  topology: AgreedTopology,
  id: NodeId,
  relief: CapacityReduction,
): AgreedTopology {
  const members = topology.members.map((member) => {
    return member.id === id ? { ...member, relief } : member;
  });
  return next(topology, { members });
}

/**
 * Reverses the current migration. Members that were leaving stay, and members that were getting
 * their first slots leave. Keyspaces that were being gathered or spread get their earlier mode
 * back, and altered keyspaces their earlier quorums. Throws BAD_OPTION.
 */
export function withCancelledMigration(topology: AgreedTopology): AgreedTopology {
  const { moving, owners } = topology.placement;
  if (moving === undefined) {
    const fix = 'Run `kvorum status` to see which node owns which slots.';
    throw new KvorumError('BAD_OPTION', 'no slots are moving, so there is nothing to cancel', fix);
  }
  const members = topology.members.map((member, index) => {
    if (!isPresent(member) || isStandby(member)) return member;
    return withMembership(member, owners.includes(index) ? 'in' : 'leaving');
  });
  if (!isBalanced({ ...topology, members, placement: { owners } })) {
    const why =
      'cancelling would start another migration, because a member was lost or its capacity ' +
      'has changed';
    const fix =
      'Wait for the migration to finish, then change the members. To undo a capacity change, ' +
      'first restore the old capacity: kvorum plan --capacity n1=1 --yes';
    throw new KvorumError('BAD_OPTION', why, fix);
  }
  return next(topology, {
    members,
    ...revertQuorums(topology, reverseMigration(topology.placement)),
    partitions: topology.partitions?.flatMap((choice) => revertChoice(choice, topology.placement)),
    wanted: wantedCountAfterChange(topology, members, 'cancelled'),
  });
}

/** Swaps the two layouts of a placement that is migrating. */
export function reverseMigration(placement: Placement): Placement & { readonly moving: Migration } {
  const { moving, ...earlier } = placement;
  assert(moving !== undefined, 'only a migration can be reversed');
  const stages = moving.stages.map((stage) => {
    return stage === FILLING && moving.isOriginal ? ARRIVED : ARRIVED - stage;
  });
  return { ...finalPlacement({ placement }), moving: { ...earlier, stages } };
}

/** Redefines the keyspaces whose quorums a cancelled migration was changing. */
function revertQuorums(
  topology: AgreedTopology,
  reversed: Placement & { readonly moving: Migration },
): Pick<AgreedTopology, 'definitions' | 'placement'> {
  let abandoned = reversed.quorums;
  let restored = reversed.moving.quorums;
  const definitions = topology.definitions?.map((record) => {
    const from = applyPins(record.keyspace, abandoned);
    const to = applyPins(record.keyspace, restored);
    if (haveSameQuorums(from, to)) return record;
    abandoned = withPin(abandoned, from.number, from);
    restored = withPin(restored, to.number, undefined);
    return { ...record, keyspace: { ...record.keyspace, ...quorumsOf(to) } };
  });
  if (definitions === undefined) return { placement: reversed };
  const moving = { ...reversed.moving, quorums: restored };
  return { definitions, placement: { ...reversed, quorums: abandoned, moving } };
}

/**
 * Returns what replaces a choice if the migration is cancelled. The choice of a request stays if
 * an application relies on it, as beside release 0.1.0. Throws BAD_OPTION.
 */
function revertChoice(choice: PartitionChoice, { homes, moving }: Placement): PartitionChoice[] {
  const { keyspace, partition, by } = choice;
  const had = homes?.[keyspace] !== undefined;
  const gets = moving?.homes?.[keyspace] !== undefined;
  if (had === gets || gets !== (partition === 'none')) return [choice];
  if (by === 'request') {
    if (choice.reason === undefined) return [choice];
    // The cluster would make its own choice again.
    return [{ keyspace, partition: had ? 'none' : 'slots', by: 'operator', atMs: choice.atMs }];
  }
  if (by === 'operator') return had ? [{ ...choice, partition: 'none' }] : [];
  const why = `the migration follows partition = "${partition}" of keyspace ${keyspace}`;
  throw new KvorumError('BAD_OPTION', why, 'Change the configuration instead of cancelling.');
}

/**
 * Adds a member, which gets slots with the next plan. If a member with its id has left, that entry
 * is reused; if it is still present, it gets the new addresses (see withKnownPlacement). Throws
 * BAD_OPTION.
 */
export function withJoinedMember(topology: AgreedTopology, member: ClusterMember): AgreedTopology {
  const { members } = topology;
  const namesake = members.find(({ id, name }) => id !== member.id && name === member.name);
  if (namesake !== undefined) throw duplicateNameError(member, namesake);
  const position = members.findIndex(({ id }) => id === member.id);
  const known = members[position];
  if (known?.membership === 'lost') throw lostMemberError(member);
  const first = isFirstProcess(member) ? undefined : firstProcessOf(topology, member);
  const isMachineLeaving = first !== undefined && !isStaying(first) && !isStandby(first);
  if (known !== undefined) {
    const { awayIn, historyLostIn, membership, number } = known;
    const isBack = known.membership === 'gone';
    if (isBack && isMachineLeaving) return topology;
    // A returning member loses its capacity reduction, because it will not get its former hot
    // slots.
    const relief = isBack ? undefined : known.relief;
    const historyStart = isBack ? undefined : known.historyStart;
    const kept = { awayIn, membership, number, relief, historyStart, historyLostIn };
    const back = { ...withKnownPlacement(topology, member), ...kept };
    const changed = members.with(position, isBack ? withMembership(back, 'in') : back);
    return next(topology, {
      members: changed,
      wanted: wantedCountAfterChange(topology, changed, 'joined'),
    });
  }
  if (isMachineLeaving) {
    const why = `"${machineOf(member.name)}" is leaving or has left, so it cannot add processes`;
    throw new KvorumError('BAD_OPTION', why, 'Start it with its previous number of processes.');
  }
  const numbers = new Set(members.map(numberOf));
  let number = numberOf(member);
  while (numbers.has(number)) number = 1 + (number % NODE_NUMBER_MAX);
  const grown = [...members, { ...withKnownPlacement(topology, member), number }];
  return next(topology, {
    members: grown,
    wanted: wantedCountAfterChange(topology, grown, 'joined'),
  });
}

/**
 * Returns a member's self-description, with two overrides. A member with slots keeps its host, rack
 * and data center, because changing them would immediately assign primaries that have no data. A
 * member also keeps a capacity set by an operator until its configured capacity changes.
 *
 * A further process of a machine always has the location and capacity of the first process, so that
 * the two never hold replicas of the same key. Throws BAD_OPTION.
 */
export function withKnownPlacement<
  Reported extends Pick<ClusterMember, 'id' | 'name' | 'capacity'>,
>(
  topology: AgreedTopology,
  reported: Reported,
): Reported & Pick<ClusterMember, 'configuredCapacity'> {
  if (!isFirstProcess(reported)) {
    const { capacity, dataCenter, host, rack } = firstProcessOf(topology, reported);
    return { ...reported, capacity, dataCenter, host, rack };
  }
  const { members, placement } = topology;
  const index = members.findIndex(({ id }) => id === reported.id);
  const known = members[index];
  if (known === undefined) return reported;
  const { capacity, configuredCapacity, dataCenter, host, rack } = known;
  const share =
    reported.capacity === configuredCapacity
      ? { capacity, configuredCapacity }
      : { configuredCapacity: undefined };
  const hasSlots = [placement, placement.moving].some((side) => side?.owners.includes(index));
  const isShared = members.some((each) => {
    return each !== known && isSameMachine(each, known) && isPresent(each);
  });
  return { ...reported, ...share, ...(hasSlots || isShared ? { dataCenter, host, rack } : {}) };
}

/** Returns the first process of a node's machine. Throws BAD_OPTION. */
function firstProcessOf(
  { members }: AgreedTopology,
  { name }: Pick<ClusterMember, 'name'>,
): ClusterMember {
  const first = members.find((member) => member.name === machineOf(name));
  if (first !== undefined) return first;
  const why = `"${name}" is a process of "${machineOf(name)}", which is not a member`;
  throw new KvorumError('BAD_OPTION', why, 'Start further processes with --processes.');
}

/**
 * Returns the members that prevent a member from renaming its host. Placement depends only on which
 * members share a host, so a machine that is alone on its old and on its new host moves no replica.
 */
export function findHostSharers(
  { members, placement }: AgreedTopology,
  id: NodeId,
  host: string,
): ClusterMember[] {
  const self = members.find((member) => member.id === id) as ClusterMember;
  if (self.host === host) return [];
  return members.filter((other, index) => {
    if (isSameMachine(other, self)) return false;
    if (other.host !== host && other.host !== self.host) return false;
    const hasSlots = [placement, placement.moving].some((side) => side?.owners.includes(index));
    const isElsewhere = other.rack !== self.rack || other.dataCenter !== self.dataCenter;
    return isPresent(other) || hasSlots || isElsewhere;
  });
}

/**
 * Adds a member that replaces another. Both changes are in one topology, so the next plan moves the
 * slots directly from the old member to the new. An existing member replaces nobody, because the
 * request may be repeated after the plan was cancelled. The successor of a standby member stands
 * by too. Throws BAD_OPTION.
 */
export function withReplacedMember(
  topology: AgreedTopology,
  member: ClusterMember,
  { id, to }: { readonly id: NodeId; readonly to: 'leaving' | 'lost' },
): AgreedTopology {
  const isMember = topology.members.some((each) => each.id === member.id && isPresent(each));
  const grown = withJoinedMember(topology, member);
  if (isMember) return next(topology, { members: grown.members });
  const old = topology.members.find((each) => each.id === id) as ClusterMember;
  const standsBy = isStandby(old) && old.dataCenter === member.dataCenter;
  const joined = standsBy ? withChangedMember(grown, member.id, { membership: 'standby' }) : grown;
  return next(topology, { members: withChangedMember(joined, id, { membership: to }).members });
}

/**
 * Returns the unchanged topology with the next epoch, so that its voters are chosen again
 * (withVoters).
 */
export function withNextEpoch(topology: AgreedTopology): AgreedTopology {
  return next(topology, {});
}

/** Sets a member's capacity, overriding its configuration. */
export function withCapacity(
  topology: AgreedTopology,
  id: NodeId,
  capacity: number,
): AgreedTopology {
  const known = topology.members.find((member) => member.id === id);
  const configuredCapacity = known?.configuredCapacity ?? known?.capacity;
  return withChangedMember(topology, id, { capacity, configuredCapacity });
}

/**
 * Returns the next topology with a changed membership, capacity or addresses of one member. The
 * other processes of a machine follow the membership, capacity and host of its first process.
 * Throws BAD_OPTION.
 */
export function withChangedMember(
  topology: AgreedTopology,
  id: NodeId,
  to:
    | Pick<ClusterMember, 'membership'>
    | Pick<ClusterMember, 'capacity' | 'configuredCapacity'>
    | (Addresses & Partial<Pick<ClusterMember, 'host'>>),
): AgreedTopology {
  const machine = topology.members.find((member) => member.id === id)?.name;
  const members = topology.members.map((member): ClusterMember => {
    if (member.id === id) return { ...member, ...to };
    if (machineOf(member.name) !== machine) return member;
    const { capacity, host, membership } = { ...member, ...to };
    return { ...member, capacity, host, ...(isPresent(member) && membership && { membership }) };
  });
  if (!members.some(isStaying)) {
    const fix = 'To shut down the cluster, stop its nodes.';
    throw new KvorumError('BAD_OPTION', 'the last member cannot leave', fix);
  }
  const { membership } = { membership: undefined, ...to };
  return next(topology, { members, wanted: wantedCountAfterChange(topology, members, membership) });
}

/**
 * Returns the topology with the best voters for its members. `diskIds` has the acceptor disk ids of
 * the members that responded; only those can become new voters.
 */
export function withVoters(
  topology: AgreedTopology,
  diskIds: ReadonlyMap<MemberIndex, number>,
): AgreedTopology {
  const { members } = topology;
  const known = new Map(topology.voters.map(({ member, birth }) => [member, birth]));
  const canVote = (index: MemberIndex) => diskIds.has(index) || (known.get(index) ?? 0) > 0;
  if (!members.some((member, index) => isPresent(member) && canVote(index))) return topology;
  const voters = chooseVoters(members, canVote).map((member) => {
    return { member, birth: diskIds.get(member) ?? (known.get(member) as number) };
  });
  return { ...topology, voters };
}

/**
 * Returns the next topology, in which these members are lost. If only leaving members survive, they
 * stay. Autoscaling replaces lost members, but not a whole data center.
 */
export function withLostMembers(
  topology: AgreedTopology,
  lost: ReadonlySet<NodeId>,
): AgreedTopology {
  const declared = topology.members.map((member) => {
    return lost.has(member.id) ? withMembership(member, 'lost') : member;
  });
  const members = declared.some(isStaying)
    ? declared
    : declared.map((member) => (isPresent(member) ? withMembership(member, 'in') : member));
  const left = new Set(members.filter(isPresent).map(({ dataCenter }) => dataCenter));
  const losesDataCenter = members.some(({ dataCenter, id }) => {
    return lost.has(id) && !left.has(dataCenter);
  });
  const wanted = wantedCountAfterChange(topology, members, losesDataCenter ? 'leaving' : 'lost');
  return next(topology, { members, wanted });
}

/** Epoch jump on recovery, far beyond any epoch that the lost voters may still have decided. */
const RECOVERY_EPOCHS = 1_000_000;

/**
 * Returns `wanted`, which follows `topology`, as the recovery topology of a cluster that has lost a
 * majority of its voters.
 */
export function withRecovery(topology: AgreedTopology, wanted: AgreedTopology): AgreedTopology {
  const epoch = (Math.floor(topology.epoch / RECOVERY_EPOCHS) + 1) * RECOVERY_EPOCHS;
  return { ...wanted, epoch };
}

/**
 * Sets the last incarnation of each lost member, which cannot be queried, to a value that it has
 * certainly not reached. The cluster agrees on the value once. If each flush derived it from its
 * node's clock, a flush could cover less than an earlier one, and replicas would forget what they
 * knew.
 */
export function withLastIncarnations(topology: AgreedTopology, beyond: number): AgreedTopology {
  const members = topology.members.map((member) => {
    const isOpen = member.membership === 'lost' && member.lastIncarnation === undefined;
    return isOpen ? { ...member, lastIncarnation: beyond } : member;
  });
  return { ...topology, members };
}

function withMembership(member: ClusterMember, membership: Membership): ClusterMember {
  return { ...member, membership };
}

function next(topology: AgreedTopology, change: Partial<AgreedTopology>): AgreedTopology {
  const { clusterId, copies, epoch, members, placement, voters, wanted } = topology;
  const { closing, definitions, libraries, partitions, users } = topology;
  const optional = {
    ...(closing && { closing }),
    ...(topology.consumers && { consumers: topology.consumers }),
    ...(topology.indexes && { indexes: topology.indexes }),
    ...(definitions && { definitions }),
  };
  const kept = { clusterId, copies, libraries, members, placement, users, voters, wanted };
  return { ...kept, partitions, ...optional, ...change, epoch: epoch + 1 };
}

/**
 * Returns the next topology with a new wanted node count, which machines and members then follow.
 * Returns `topology` itself if its count is not `from`, because another node or an operator has
 * changed it.
 */
export function withWantedNodeCount(
  topology: AgreedTopology,
  { from, to }: { readonly from: number | undefined; readonly to: number },
): AgreedTopology {
  return topology.wanted === from ? next(topology, { wanted: to }) : topology;
}

/**
 * Returns the next topology in which a member leaves, or `topology` itself if there are no more
 * staying members than wanted.
 */
export function withSurplusMemberLeaving(topology: AgreedTopology, id: NodeId): AgreedTopology {
  const staying = topology.members.filter(isStaying);
  const isWanted = topology.wanted === undefined || countMachines(staying) <= topology.wanted;
  if (isWanted || !staying.some((member) => member.id === id)) return topology;
  return withChangedMember(topology, id, { membership: 'leaving' });
}

/**
 * Returns the next topology with changed users, or `topology` itself if they are unchanged. The
 * feed consumers of a deleted user are removed, because a later user could get the same name.
 */
export function withUsers(
  topology: AgreedTopology,
  change: (users: readonly UserRecord[]) => readonly UserRecord[],
): AgreedTopology {
  const { epoch, release = 0, users: before = [] } = topology;
  const changed = change(before);
  const users =
    release >= USER_DELETION_RELEASE
      ? markDeletions(changed, { before, epoch: epoch + 1 })
      : changed;
  if (isSame(users, before)) return topology;
  const deleted = new Set(users.flatMap(({ name, rules }) => (rules === undefined ? name : [])));
  const consumers = topology.consumers?.filter(
    (each) => !isReader(each) || !deleted.has(each.user),
  );
  return next(topology, { users, ...(consumers && { consumers }) });
}

/**
 * Returns the next topology with changed function libraries, or `topology` itself if they are
 * unchanged.
 */
export function withLibraries(
  topology: AgreedTopology,
  change: (libraries: readonly string[]) => readonly string[],
): AgreedTopology {
  const { libraries = [] } = topology;
  const changed = change(libraries);
  return isSame(changed, libraries) ? topology : next(topology, { libraries: changed });
}

function isSame(list: readonly unknown[], other: readonly unknown[]): boolean {
  return JSON.stringify(list) === JSON.stringify(other);
}

/**
 * Returns the wanted node count after an operator's join, leave or cancellation, so that the
 * autoscaler does not undo it. A lost member does not change the count, so that it is replaced.
 */
function wantedCountAfterChange(
  { members: before, wanted }: AgreedTopology,
  members: readonly ClusterMember[],
  change: 'joined' | 'cancelled' | Membership | undefined,
): number | undefined {
  if (wanted === undefined) return undefined;
  const count = (all: readonly ClusterMember[]) => countMachines(all.filter(isStaying));
  const staying = count(members);
  if (change === 'cancelled') return staying === count(before) ? wanted : staying;
  if (change === 'joined') return Math.max(wanted, staying);
  return change === 'leaving' ? Math.min(wanted, staying) : wanted;
}

export function lostMemberError({ name }: Pick<ClusterMember, 'name'>): KvorumError {
  const why = `"${name}" was declared lost, and the cluster ignores it`;
  const fix =
    'Start it as a new node, with another name and an empty directory. It may keep its name if ' +
    'its whole data center was given up.';
  return new KvorumError('BAD_OPTION', why, fix);
}

function duplicateNameError({ name }: ClusterMember, { id }: ClusterMember): KvorumError {
  const why = `the cluster already has a different node named "${name}" (${id})`;
  return new KvorumError('BAD_OPTION', why, 'Give this node a different name.');
}
