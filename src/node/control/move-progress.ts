// The progress of slot migration, as this node sees it.
//
// A plan moves replicas of all keyspaces. Progress is measured on the keyspace with the most
// replicas, whose primaries change wherever those of any other keyspace do.

import type { Clock } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { PreferenceTable } from '../../ring/preference-list.ts';
import type { EngineStats } from '../../storage/engine.ts';
import { ARRIVED, areSameOwners, FILLING, type PlacedTopology } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';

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
}

/** Duration of a plan that moves almost no data, measured with `npm run bench -- rebuild`. */
const BASE_DURATION_MS = 6_000;
/** The rate at which a node receives data if values have 100 bytes. Larger values are faster. */
const COPIED_BYTES_PER_SECOND = 10_000_000;

interface Sized {
  stats(): Pick<EngineStats, 'liveBytes' | 'memoryBytes' | 'valueLiveBytes'>;
}

interface Plan {
  readonly owners: Uint16Array;
  /** The time at which this node learned of the plan, and the work that was left then. */
  readonly sinceMs: number;
  readonly initialSlots: number;
  readonly initialCopies: number;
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
    const owners = topology.placement.moving?.owners;
    if (owners === undefined) this.#plan = undefined;
    else if (this.#plan === undefined || !areSameOwners(this.#plan.owners, owners)) {
      const moves = movesIn(topology);
      const [initialSlots, initialCopies] = [slotsLeftOf(moves), copiesLeftOf(moves)];
      this.#plan = { owners, sinceMs: this.#clock.monotonicMs(), initialSlots, initialCopies };
    }
  }

  /** The migration progress; undefined if no slot is migrating. */
  get moves(): MigrationProgress | undefined {
    if (this.#plan === undefined) return undefined;
    const { initialCopies, sinceMs, initialSlots } = this.#plan;
    const moves = movesIn(this.#map.topology);
    const [slotsLeft, copiesLeft] = [slotsLeftOf(moves), copiesLeftOf(moves)];
    const { slotBytes } = this;
    const tookMs = this.#clock.monotonicMs() - sinceMs;
    const done = initialSlots - slotsLeft;
    return {
      ...waitingIn(moves, this.#map.topology),
      slotsTotal: slotsIn(moves),
      slotsLeft,
      bytesLeft: slotBytes === undefined ? undefined : Math.round(copiesLeft * slotBytes),
      bytesPerSecond:
        slotBytes === undefined || done <= 0
          ? undefined
          : Math.round((1_000 * (initialCopies - copiesLeft) * slotBytes) / tookMs),
      leftMs: done > 0 ? Math.round((tookMs * slotsLeft) / done) : undefined,
    };
  }

  /** Estimates what the plan of a hypothetical topology would migrate. */
  previewOf(topology: PlacedTopology): Omit<MovePreview, 'warnings' | 'copyLoss'> {
    const moves = movesIn(topology);
    const { slotBytes } = this;
    const bytes = slotBytes && Math.round(copiesLeftOf(moves) * slotBytes);
    const waiting = waitingIn(moves, topology);
    const receivers = new Set(moves.flatMap(({ newcomers }) => newcomers)).size;
    const copyMs =
      receivers === 0 ? 0 : (1_000 * (bytes ?? 0)) / receivers / COPIED_BYTES_PER_SECOND;
    const isKnown = bytes !== undefined && waiting.slotsWaiting === 0;
    const durationMs = isKnown ? Math.round(BASE_DURATION_MS + copyMs) : undefined;
    return { slots: slotsIn(moves), bytes, durationMs, ...waiting };
  }

  /** Average size of a slot on this node; undefined if the node has no slots. */
  get slotBytes(): number | undefined {
    const { self, topology } = this.#map;
    const widest = keyspaceWithMostReplicas(topology.configured);
    const held = topology.heldBy(widest, self).size;
    if (held === 0) return undefined;
    const { liveBytes, memoryBytes, valueLiveBytes } = this.#engine.stats();
    return (liveBytes + memoryBytes + valueLiveBytes) / held;
  }
}

/** A group of slots that migrate from the same nodes to the same nodes. */
interface Move {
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

function copiesLeftOf(moves: readonly Move[]): number {
  const open = moves.filter(({ stage }) => stage <= FILLING);
  return open.reduce((sum, { newcomers, slots }) => sum + newcomers.length * slots, 0);
}

/** Returns the groups of slots whose replicas are on different nodes after the plan. */
function movesIn(topology: PlacedTopology): Move[] {
  const [now, next] = tablesOf(topology);
  if (now === undefined || next === undefined) return [];
  const moves: Move[] = [];
  for (const { fromSlot: slot, toSlot } of topology.spans) {
    const [before, after] = [now.primaries(slot), next.primaries(slot)];
    const newcomers = after.filter((member) => !before.includes(member));
    const stage = topology.stageOf(slot);
    const holdingUp = stage < ARRIVED ? topology.blockingMembers(slot) : [];
    const move = { slots: toSlot + 1 - slot, stage, newcomers, holdingUp };
    if (newcomers.length > 0 || after.length < before.length) moves.push(move);
  }
  return moves;
}

/** Returns the preference tables before and after the plan. */
function tablesOf({ configured, layouts }: PlacedTopology): PreferenceTable[] {
  const widest = keyspaceWithMostReplicas(configured);
  return layouts.map((layout) => layout.tableOf(widest));
}

function keyspaceWithMostReplicas(keyspaces: readonly Keyspace[]): Keyspace {
  return keyspaces.reduce((a, b) => (b.n > a.n ? b : a));
}
