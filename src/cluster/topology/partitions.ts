// Partitioned and unpartitioned keyspaces. A transaction is cheapest if all its slots have the same
// replicas. An unpartitioned keyspace has that property at every cluster size: all its slots use
// the replicas of one home slot.
//
// The topology records two things. A *choice* says what a keyspace should be, and why. The *homes*
// of a layout say what it is. The controller makes the homes follow the choices: at once if every
// node already holds every slot, otherwise by an ordinary slot migration.

import { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { sumOf } from '../../base/lists/sums.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';
import { haveSameSlots, ownersIn } from '../../dynamo/ring/ring.ts';
import type { Layout } from './layout.ts';
import { PlacedTopology } from './placed-topology.ts';
import { planNewCopysets, planSlots } from './slot-plans.ts';
import { isBalanced, withMigrationTo, withNextEpoch } from './steps.ts';
import type { AgreedTopology, Homes, Migration, PartitionChoice, Placement } from './topology.ts';

/** `gathering` and `spreading` last from a choice until the end of the migration that it causes. */
export const PARTITION_STATES = ['partitioned', 'gathering', 'unpartitioned', 'spreading'] as const;

export type PartitionState = (typeof PARTITION_STATES)[number];

export function findChoice(
  { partitions = [] }: AgreedTopology,
  number: KeyspaceNumber,
): PartitionChoice | undefined {
  return partitions.find(({ keyspace }) => keyspace === number);
}

/** Whether the cluster may choose the mode of the keyspace. */
export function isAutomatic(
  topology: AgreedTopology,
  { number, partition = 'auto' }: Keyspace,
): boolean {
  return partition === 'auto' && findChoice(topology, number)?.by !== 'operator';
}

export function partitionStateOf(topology: PlacedTopology, number: KeyspaceNumber): PartitionState {
  const hasHome = topology.layouts.map(({ homes }) => homes[number] !== undefined);
  if (findChoice(topology, number)?.partition === 'none') {
    return hasHome.includes(false) ? 'gathering' : 'unpartitioned';
  }
  return hasHome.includes(true) ? 'spreading' : 'partitioned';
}

/** Whether all slots of the keyspace have the same replicas, and will change them together. */
export function isOneGroup(topology: PlacedTopology, keyspace: Keyspace): boolean {
  return topology.movesAsOne(keyspace.number) || isOnAllOwners(topology.layouts, keyspace);
}

/** Whether the ring itself puts every slot of the keyspace on the same members in these layouts. */
export function isOnAllOwners(layouts: readonly Layout[], keyspace: Keyspace): boolean {
  const sets = layouts.map((layout) => layout.ringTableOf(keyspace).commonPrimaries);
  return sets.every((set) => set !== undefined && String(set) === String(sets[0]));
}

/**
 * Returns the next topology with this choice, or `topology` itself if the keyspace already has the
 * chosen mode. A choice by a request never replaces another choice. The configuration takes over
 * the same choice of anyone else. So does an operator, unless the `partition` setting still calls
 * for that choice.
 */
export function withChoice(
  topology: AgreedTopology,
  choice: PartitionChoice,
  keyspaces: readonly Keyspace[],
): AgreedTopology {
  const known = findChoice(topology, choice.keyspace);
  const { partition = 'auto' } = keyspaces.find(({ number }) => number === choice.keyspace) ?? {};
  const isConfigured = known?.by === 'configuration' && partition !== 'auto';
  const isSettled =
    known?.partition === choice.partition && (known.by === choice.by || isConfigured);
  if (isSettled || (known !== undefined && choice.by === 'request')) return topology;
  return withRevisedChoice(topology, choice, keyspaces);
}

/** Returns the next topology, in which this choice replaces any other choice for its keyspace. */
export function withRevisedChoice(
  topology: AgreedTopology,
  choice: PartitionChoice,
  keyspaces: readonly Keyspace[],
): AgreedTopology {
  const others = (topology.partitions ?? []).filter((each) => each.keyspace !== choice.keyspace);
  const partitions = [...others, choice].sort((a, b) => a.keyspace - b.keyspace);
  const next = { ...withNextEpoch(topology), partitions };
  return { ...next, placement: withFreeChanges(placed(topology, keyspaces), next) };
}

/** Like withRevisedChoice() for an idle topology, but may also start a necessary migration. */
export function withPlannedChoice(
  topology: PlacedTopology,
  choice: PartitionChoice,
): AgreedTopology {
  const { configured } = topology;
  const chosen = withRevisedChoice(topology, choice, configured);
  // The change feed needs the disk histories, which the controller adds to its own plan.
  if (chosen.consumers?.length || !needsPlan(chosen, configured)) return chosen;
  return { ...withPlan(chosen, configured), epoch: chosen.epoch };
}

/** Returns the choices that the `partition` settings call for and that the topology is missing. */
export function findConfiguredChoices(topology: PlacedTopology, atMs: number): PartitionChoice[] {
  return topology.configured.flatMap(({ number: keyspace, partition = 'auto' }) => {
    const { by = 'configuration', partition: chosen = 'slots' } =
      findChoice(topology, keyspace) ?? {};
    if (partition === 'auto' || (partition === chosen && by === 'configuration')) return [];
    return { keyspace, partition, by: 'configuration', atMs } as const;
  });
}

/** Throws BAD_OPTION if the controller would undo an operator's choice. */
export function refuseAgainstConfiguration(
  { name, partition = 'auto' }: Keyspace,
  wanted: PartitionChoice['partition'],
): void {
  if (partition === 'auto' || partition === wanted) return;
  // The setting `slots` would spread the keyspace too, but reject its transactions across slots.
  const fix = `First change that setting: kvorum keyspace alter ${name} --partition auto`;
  const why = `keyspace "${name}" is configured with partition = "${partition}"`;
  throw new KvorumError('BAD_OPTION', why, fix);
}

/** Whether an idle topology needs a migration: to balance slots, or for a choice or new quorums. */
export function needsPlan(topology: AgreedTopology, keyspaces: readonly Keyspace[]): boolean {
  if (topology.placement.quorums !== undefined) return true;
  return findUnfollowed(topology, keyspaces).length > 0 || !isBalanced(topology);
}

/**
 * Returns the next topology for a topology that needsPlan(). Changes that move no data come first,
 * so that a keyspace is never scattered by the migration that is meant to keep it together. Takes
 * up to a second of CPU time. Throws PLACEMENT_IMPOSSIBLE or LEVEL_IMPOSSIBLE.
 */
export function withPlan(topology: AgreedTopology, keyspaces: readonly Keyspace[]): AgreedTopology {
  const current = placed(topology, keyspaces);
  const placement = withFreeChanges(current, topology);
  const ready = { ...withNextEpoch(topology), placement };
  if (!needsPlan(ready, keyspaces)) return ready;
  const planned = withMigrationTo(ready, isBalanced(ready) ? placement : planSlots(current));
  return { ...withChosenHomes(planned, keyspaces, current), epoch: ready.epoch };
}

/**
 * Returns the next topology, which places the slots in the copysets of a new cluster, or undefined
 * if that would gain nothing. It starts no migration if all slots keep their owners and primaries.
 * Throws BAD_OPTION during a migration, and otherwise like withPlan().
 */
export function withCopysets(
  topology: AgreedTopology,
  keyspaces: readonly Keyspace[],
): AgreedTopology | undefined {
  if (topology.placement.moving !== undefined) {
    const fix = 'Wait until kvorum status shows that the migration has finished.';
    throw new KvorumError('BAD_OPTION', 'slots are migrating already', fix);
  }
  const current = placed(topology, keyspaces);
  const plan = planNewCopysets(current);
  if (plan === undefined) return undefined;
  const { assignment, copies } = plan;
  const { placement } = topology;
  const isInPlace = copies === 0 && haveSameSlots(assignment.owners, placement.owners);
  if (isInPlace && !needsPlan(topology, keyspaces)) {
    return { ...withNextEpoch(topology), placement: { ...placement, ...assignment } };
  }
  return withChosenHomes(withMigrationTo(topology, assignment), keyspaces, current);
}

function withChosenHomes(
  planned: AgreedTopology,
  keyspaces: readonly Keyspace[],
  current: PlacedTopology,
): AgreedTopology {
  const homes = chooseHomes(new PlacedTopology({ ...planned, keyspaces }, current));
  const moving = { ...(planned.placement.moving as Migration), homes };
  const isGrowing = ownersIn(moving.owners).size > ownersIn(planned.placement.owners).size;
  const adopts = isGrowing && current.hasTwoPhaseCommit;
  const partitions = adopts ? planned.partitions?.map(withReason) : planned.partitions;
  return { ...planned, partitions, placement: { ...planned.placement, moving } };
}

/** Lets a keyspace that an earlier release has kept together spread (partition-decision.ts). */
function withReason(choice: PartitionChoice): PartitionChoice {
  const isInherited = choice.by === 'request' && choice.partition === 'none';
  return isInherited ? { reason: 'transactions', ...choice } : choice;
}

function placed(topology: AgreedTopology, keyspaces: readonly Keyspace[]): PlacedTopology {
  return topology instanceof PlacedTopology
    ? topology
    : new PlacedTopology({ ...topology, keyspaces });
}

/** Returns the keyspaces whose homes differ from their choices once the migration has finished. */
function findUnfollowed(topology: AgreedTopology, keyspaces: readonly Keyspace[]): Keyspace[] {
  const { homes = {} } = topology.placement.moving ?? topology.placement;
  return keyspaces.filter(({ number }) => {
    return (findChoice(topology, number)?.partition === 'none') !== (homes[number] !== undefined);
  });
}

/** Returns the placement with those choices of `chosen` applied that change no slot's replicas. */
function withFreeChanges(current: PlacedTopology, chosen: AgreedTopology): Placement {
  let { placement } = current;
  for (const keyspace of findUnfollowed(chosen, current.configured)) {
    if (!isOnAllOwners(current.layouts, keyspace)) continue;
    const { number } = keyspace;
    const home = findChoice(chosen, number)?.partition === 'none' ? (0 as Slot) : undefined;
    const { homes, moving } = placement;
    placement = {
      ...placement,
      homes: withHome(homes, number, home),
      ...(moving && { moving: { ...moving, homes: withHome(moving.homes, number, home) } }),
    };
  }
  return placement;
}

function withHome(homes: Homes | undefined, number: KeyspaceNumber, home: Slot | undefined): Homes {
  const { [number]: _, ...others } = homes ?? {};
  return home === undefined ? others : { ...others, [number]: home };
}

/**
 * Chooses the homes of the next layout. An unpartitioned keyspace gets the members with the fewest
 * other unpartitioned keyspaces. Each new replica copies the whole keyspace, so a keyspace keeps as
 * many replicas as the new ring allows, unless the cluster grows and a move evens out the members.
 */
function chooseHomes(planned: PlacedTopology): Homes {
  const [now, next] = planned.layouts as [Layout, Layout];
  const isGrowing = ownersIn(next.owners).size > ownersIn(now.owners).size;
  const newReplicaCost = isGrowing ? NEW_REPLICA_COST_WHEN_GROWING : NEW_REPLICA_COST;
  const isChosen = ({ number }: Keyspace) => findChoice(planned, number)?.partition === 'none';
  const hasHome = ({ number }: Keyspace) => now.homes[number] !== undefined;
  const heldNow = (keyspace: Keyspace) => now.tableOf(keyspace).commonPrimaries ?? [];
  const chosen = planned.configured.filter(isChosen);
  const kept = chosen.filter(hasHome);
  const replicas = new Map(kept.map((keyspace) => [keyspace, heldNow(keyspace)]));
  // A keyspace that is missing from this node's configuration keeps its home.
  const homes: Record<number, Slot> = { ...next.homes };
  for (const { number } of planned.configured) delete homes[number];
  // The last keyspaces move first, so that the default keyspace tends to stay.
  for (const keyspace of [...kept.toReversed(), ...chosen.filter((each) => !hasHome(each))]) {
    replicas.delete(keyspace);
    const held = heldNow(keyspace);
    const costs = planned.members.map((_, member) => {
      const others = [...replicas.values()].filter((each) => each.includes(member)).length;
      return others + (held.includes(member) ? 0 : newReplicaCost);
    });
    const ring = next.ringTableOf(keyspace);
    const candidates = planned.spans.map(({ fromSlot: slot }) => {
      const cost = sumOf(ring.primaries(slot), (each) => costs[each] as number);
      return { slot, cost };
    });
    const { slot } = candidates.reduce((best, each) => (each.cost < best.cost ? each : best));
    replicas.set(keyspace, ring.primaries(slot));
    homes[keyspace.number] = slot;
  }
  return homes;
}

/** A new replica costs more than any number of unpartitioned keyspaces on all replicas together. */
const NEW_REPLICA_COST = 10_000;
/** Less than one keyspace, so a replica moves exactly if its new member has fewer of them. */
const NEW_REPLICA_COST_WHEN_GROWING = 0.75;
