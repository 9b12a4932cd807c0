// The progress of slot migration, as this node sees it.
//
// A plan moves replicas of all keyspaces. Progress is measured on the keyspace with the most
// replicas, whose primaries change wherever those of any other partitioned keyspace do. A keyspace
// that is unpartitioned before or after the plan moves differently, so its slots count separately.
// So do those of a keyspace whose quorums change.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { SlotSet, type SlotSpan } from '../../../base/slot-set.ts';
import type { Clock } from '../../../host/host.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import { type Keyspace, quorumsOf } from '../../../protocol/keyspace.ts';
import { isSameAssignment, type SlotAssignment } from '../../../ring/ring.ts';
import type { Engine, EngineStats } from '../../../storage/engine.ts';
import { BASE_DURATION_MS, COPIED_BYTES_PER_SECOND } from '../../../topology/partition-decision.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import { computeTrancheSize, type Progress } from '../../../topology/steps.ts';
import { ARRIVED, FILLING } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { PartitionReport } from './partition-report.ts';

/** The progress of the current slot migration. */
export interface MigrationProgress {
  readonly slotsTotal: number;
  readonly slotsLeft: number;
  /** Bytes left to copy, estimated from this node's slots; undefined if it has no slots. */
  readonly bytesLeft: number | undefined;
  /** Estimated transfer rate since this node learned of the plan. */
  readonly bytesPerSecond: number | undefined;
  /** Time remaining at the rate since this node learned of the plan; undefined at the beginning. */
  readonly leftMs: number | undefined;
  /**
   * Number of remaining slots that are blocked by members that are down, and those members' names.
   */
  readonly slotsWaiting: number;
  readonly waitsFor: readonly string[];
}

/** An estimate of what a plan would migrate. */
export interface MovePreview {
  readonly slots: number;
  /** Bytes to copy, estimated from this node's slots; undefined if it has no slots. */
  readonly bytes: number | undefined;
  /** A rough duration for mostly idle nodes; undefined if it cannot be estimated. */
  readonly durationMs: number | undefined;
  /** Number of slots that would be blocked by members that are down, and those members' names. */
  readonly slotsWaiting: number;
  readonly waitsFor: readonly string[];
  /** New problems that the change would cause. */
  readonly warnings: readonly string[];
  /** The replicas that the change would discard. If there are any, the change must be confirmed. */
  readonly copyLoss: readonly string[];
  /** The keyspaces with a chosen mode, and their nodes after the plan. */
  readonly partitions: readonly PartitionReport[];
  /** The keyspaces of which an added node would hold keys. */
  readonly keyspacesOnNewNode?: readonly string[];
}

interface Sized extends Pick<Engine, 'countOf' | 'digests'> {
  stats(): Pick<EngineStats, 'liveBytes' | 'memoryBytes' | 'valueLiveBytes'>;
}

interface Plan {
  readonly target: SlotAssignment;
  /** The time at which this node learned of the plan, and the work that was left then. */
  readonly sinceMs: number;
  readonly initialMoves: readonly Move[];
}

export class MoveProgress {
  readonly #map: Pick<ClusterMap, 'self' | 'topology'>;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #engine: Sized;
  #plan: Plan | undefined;

  constructor(
    map: Pick<ClusterMap, 'self' | 'topology'>,
    clock: Pick<Clock, 'monotonicMs'>,
    engine: Sized,
  ) {
    this.#map = map;
    this.#clock = clock;
    this.#engine = engine;
    this.follow();
  }

  /** Updates the tracked migration plan. Call this whenever the topology has changed. */
  follow(): void {
    const { topology } = this.#map;
    const target = topology.placement.moving;
    if (target === undefined) this.#plan = undefined;
    else if (this.#plan === undefined || !isSameAssignment(this.#plan.target, target)) {
      this.#plan = { target, sinceMs: this.#clock.monotonicMs(), initialMoves: movesIn(topology) };
    }
  }

  /** The migration progress; undefined if no slot is migrating. */
  get moves(): MigrationProgress | undefined {
    if (this.#plan === undefined) return undefined;
    const { initialMoves, sinceMs } = this.#plan;
    const { topology } = this.#map;
    const moves = movesIn(topology);
    const slotsLeft = slotsLeftOf(moves);
    const sizes = this.#slotSizes(topology);
    const initialBytes = bytesLeftOf(initialMoves, sizes);
    const bytesLeft = bytesLeftOf(moves, sizes);
    const bytesDone = initialBytes && initialBytes - (bytesLeft ?? 0);
    const tookMs = this.#clock.monotonicMs() - sinceMs;
    const done = slotsLeftOf(initialMoves) - slotsLeft;
    return {
      ...waitingIn(moves, topology),
      slotsTotal: slotsIn(moves),
      slotsLeft,
      bytesLeft,
      bytesPerSecond:
        bytesDone === undefined || done <= 0 ? undefined : Math.round((1_000 * bytesDone) / tookMs),
      leftMs: done > 0 ? Math.round((tookMs * slotsLeft) / done) : undefined,
    };
  }

  /** Estimates what the plan of a hypothetical topology would migrate. */
  previewOf(topology: PlacedTopology): Omit<MovePreview, 'warnings' | 'copyLoss' | 'partitions'> {
    const moves = movesIn(topology);
    const bytes = bytesLeftOf(moves, this.#slotSizes(topology));
    const waiting = waitingIn(moves, topology);
    const receivers = new Set(moves.flatMap(({ newcomers }) => newcomers)).size;
    const copyMs =
      receivers === 0 ? 0 : (1_000 * (bytes ?? 0)) / receivers / COPIED_BYTES_PER_SECOND;
    const isKnown = bytes !== undefined && waiting.slotsWaiting === 0;
    const durationMs = isKnown ? Math.round(BASE_DURATION_MS + copyMs) : undefined;
    return { slots: slotsIn(moves), bytes, durationMs, ...waiting };
  }

  /** Returns how the current plan is divided into tranches. */
  planTranches(): Pick<Progress, 'tranche' | 'unchanged'> {
    const { topology } = this.#map;
    const changing = movesIn(topology).reduce((all, { keyspace, span }) => {
      const isOne = topology.movesAsOne(keyspace.number);
      return all.union(isOne ? SlotSet.ALL.first(1) : SlotSet.ALL.within(span));
    }, SlotSet.NONE);
    const slotBytes = this.slotBytes ?? Number.POSITIVE_INFINITY;
    return {
      tranche: computeTrancheSize({ slots: changing.size, slotBytes }),
      unchanged: SlotSet.ALL.without(changing),
    };
  }

  /**
   * Average size of a slot on this node, in the keyspaces that migrate in tranches; undefined if
   * the node has no slots.
   */
  get slotBytes(): number | undefined {
    const { topology } = this.#map;
    const sizes = this.#slotSizes(topology);
    if (sizes.size === 0) return undefined;
    const inTranches = [...sizes].filter(([keyspace]) => !topology.movesAsOne(keyspace.number));
    const total = inTranches.reduce((sum, [, bytes]) => sum + bytes, 0);
    const { moving } = topology.placement;
    if (moving === undefined || !isSameAssignment(topology.placement, moving)) return total;
    // The plan only gathers, spreads or changes some keyspaces.
    const moved = new Set(movesIn(topology).map(({ keyspace }) => keyspace));
    return [...moved]
      .filter(({ number }) => !topology.movesAsOne(number))
      .reduce((sum, keyspace) => sum + (sizes.get(keyspace) ?? total), 0);
  }

  /**
   * Returns the average size of a slot for each measured keyspace of `planned` of which this node
   * has slots. The engine knows only its total size, which is divided by numbers of keys.
   */
  #slotSizes(planned: PlacedTopology): SlotSizes {
    const { self, topology } = this.#map;
    const groups = measuredKeyspaces(planned).map(({ keyspace, represented }, _, all) => {
      const keys = all.length === 1 ? 1 : this.#countKeys(represented);
      return { keyspace, keys, held: topology.heldBy(keyspace, self).size };
    });
    const { liveBytes, memoryBytes, valueLiveBytes } = this.#engine.stats();
    const keysTotal = groups.reduce((sum, { keys }) => sum + keys, 0);
    const bytesPerKey = (liveBytes + memoryBytes + valueLiveBytes) / Math.max(1, keysTotal);
    const own = groups.filter(({ held }) => held > 0);
    return new Map(own.map(({ keyspace, keys, held }) => [keyspace, (keys * bytesPerKey) / held]));
  }

  #countKeys(keyspaces: readonly Keyspace[]): number {
    let keys = 0;
    for (const { number } of keyspaces) {
      if (this.#engine.digests(number) === undefined) continue;
      for (let slot = 0; slot < SLOT_COUNT; slot++)
        keys += this.#engine.countOf(number, slot as Slot);
    }
    return keys;
  }
}

type SlotSizes = ReadonlyMap<Keyspace, number>;

/** A group of slots that migrate from the same nodes to the same nodes. */
interface Move {
  readonly keyspace: Keyspace;
  readonly span: SlotSpan;
  readonly slots: number;
  readonly stage: number;
  /** The nodes that will get a replica and have none yet. */
  readonly newcomers: readonly MemberIndex[];
  /** Members that are down and block this migration. */
  readonly holdingUp: readonly MemberIndex[];
}

function waitingIn(moves: readonly Move[], { members }: PlacedTopology) {
  const waiting = moves.filter(({ holdingUp }) => holdingUp.length > 0);
  const awaited = new Set(waiting.flatMap(({ holdingUp }) => holdingUp));
  const waitsFor = [...awaited].map((member) => members[member]?.name ?? '');
  return { slotsWaiting: slotsIn(waiting), waitsFor };
}

function slotsIn(moves: readonly Move[]): number {
  return moves.reduce((sum, { slots }) => sum + slots, 0);
}

function slotsLeftOf(moves: readonly Move[]): number {
  return slotsIn(moves.filter(({ stage }) => stage !== ARRIVED));
}

/** Returns undefined if this node has no slots of a keyspace that has yet to be copied. */
function bytesLeftOf(moves: readonly Move[], sizes: SlotSizes): number | undefined {
  const open = moves.filter(({ stage }) => stage <= FILLING);
  if (open.some(({ keyspace }) => !sizes.has(keyspace))) return undefined;
  const bytes = open.reduce((sum, { keyspace, newcomers, slots }) => {
    return sum + newcomers.length * slots * (sizes.get(keyspace) ?? 0);
  }, 0);
  return Math.round(bytes);
}

/** Returns the groups of slots whose replicas are on different nodes after the plan. */
function movesIn(topology: PlacedTopology): Move[] {
  const moves: Move[] = [];
  for (const { keyspace } of measuredKeyspaces(topology)) {
    const [now, next] = topology.layouts.map((layout) => layout.tableOf(keyspace));
    if (now === undefined || next === undefined) return [];
    const isOne = topology.movesAsOne(keyspace.number);
    for (const span of topology.spans) {
      const { fromSlot: slot, toSlot } = span;
      const before = now.primaries(slot);
      const after = next.primaries(slot);
      const newcomers = after.filter((member) => !before.includes(member));
      const stage = topology.stageOf(keyspace.number, slot);
      const holdingUp = stage < ARRIVED ? topology.blockingMembers(isOne ? (0 as Slot) : slot) : [];
      const move = { keyspace, span, slots: toSlot + 1 - slot, stage, newcomers, holdingUp };
      const isResized = newcomers.length > 0 || after.length < before.length;
      if (isResized || topology.changesLevels(keyspace.number)) moves.push(move);
    }
  }
  return moves;
}

/** Returns the keyspaces on which progress is measured, each with the keyspaces it stands for. */
function measuredKeyspaces({ configured, layouts, placement }: PlacedTopology) {
  const hasHome = ({ number }: Keyspace) =>
    layouts.some(({ homes }) => homes[number] !== undefined);
  const partitioned = configured.filter((keyspace) => !hasHome(keyspace));
  const byChange = Map.groupBy(partitioned, ({ number }) => {
    const pins = [placement, placement.moving].map((side) => side?.quorums?.[number]);
    const quorums = layouts.map((layout) => quorumsOf(layout.keyspace(number)));
    return pins.some((pin) => pin !== undefined) ? JSON.stringify(quorums) : '';
  });
  const groups = [
    ...byChange.values(),
    ...configured.filter(hasHome).map((keyspace) => [keyspace]),
  ];
  return groups
    .filter((group) => group.length > 0)
    .map((represented) => ({ keyspace: keyspaceWithMostReplicas(represented), represented }));
}

function keyspaceWithMostReplicas(keyspaces: readonly Keyspace[]): Keyspace {
  return keyspaces.reduce((a, b) => (b.n > a.n ? b : a));
}
