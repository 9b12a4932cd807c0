// How far the slots that move are on their way, as this node sees it.
//
// A plan moves copies of all keyspaces. They are counted by the keyspace with the most copies,
// whose primaries change wherever those of others do.

import type { Clock } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { PreferenceTable } from '../../ring/preference-list.ts';
import type { EngineStats } from '../../storage/engine.ts';
import { ARRIVED, areSameOwners, FILLING, type PlacedTopology } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';

/** Slots on their way to other nodes. */
export interface Moves {
  readonly slotsTotal: number;
  readonly slotsLeft: number;
  /** An estimate from what this node has in its slots; undefined if it has none. */
  readonly bytesLeft: number | undefined;
  /** So much has moved in a second since this node heard of the plan, by the same estimate. */
  readonly bytesPerSecond: number | undefined;
  /** If it goes on as it did since this node heard of the plan; undefined at the beginning. */
  readonly leftMs: number | undefined;
  /** How many of those left wait for members that are down, and the names of these. */
  readonly slotsWaiting: number;
  readonly waitsFor: readonly string[];
}

/** What a plan would move. */
export interface MovePreview {
  readonly slots: number;
  /** An estimate from what this node has in its slots; undefined if it has none. */
  readonly bytes: number | undefined;
  /** A rough estimate for nodes that have little else to do; undefined if it cannot be told. */
  readonly durationMs: number | undefined;
  /** How many of them would wait for members that are down, and the names of these. */
  readonly slotsWaiting: number;
  readonly waitsFor: readonly string[];
  /** What would be wrong afterwards, and is not yet. */
  readonly warnings: readonly string[];
  /** Which copies the change would give up. If there are any, it must be confirmed. */
  readonly copyLoss: readonly string[];
}

/** What a plan takes that moves hardly any data: `npm run bench -- rebuild`. */
const STEPS_MS = 6_000;
/** So much a node takes over in a second if values have 100 bytes. Larger ones are faster. */
const COPIED_BYTES_PER_SECOND = 10_000_000;

interface Sized {
  stats(): Pick<EngineStats, 'liveBytes' | 'memoryBytes' | 'valueLiveBytes'>;
}

interface Plan {
  readonly owners: Uint16Array;
  /** When this node heard of it, and what was left then. */
  readonly sinceMs: number;
  readonly slotsThen: number;
  readonly copiesThen: number;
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

  /** Call this whenever the topology has changed. */
  follow(): void {
    const { topology } = this.#map;
    const owners = topology.placement.moving?.owners;
    if (owners === undefined) this.#plan = undefined;
    else if (this.#plan === undefined || !areSameOwners(this.#plan.owners, owners)) {
      const moves = movesIn(topology);
      const [slotsThen, copiesThen] = [slotsLeftOf(moves), copiesLeftOf(moves)];
      this.#plan = { owners, sinceMs: this.#clock.monotonicMs(), slotsThen, copiesThen };
    }
  }

  /** Undefined while all slots rest. */
  get moves(): Moves | undefined {
    if (this.#plan === undefined) return undefined;
    const { copiesThen, sinceMs, slotsThen } = this.#plan;
    const moves = movesIn(this.#map.topology);
    const [slotsLeft, copiesLeft] = [slotsLeftOf(moves), copiesLeftOf(moves)];
    const { slotBytes } = this;
    const tookMs = this.#clock.monotonicMs() - sinceMs;
    const done = slotsThen - slotsLeft;
    return {
      ...waitingIn(moves, this.#map.topology),
      slotsTotal: slotsIn(moves),
      slotsLeft,
      bytesLeft: slotBytes === undefined ? undefined : Math.round(copiesLeft * slotBytes),
      bytesPerSecond:
        slotBytes === undefined || done <= 0
          ? undefined
          : Math.round((1_000 * (copiesThen - copiesLeft) * slotBytes) / tookMs),
      leftMs: done > 0 ? Math.round((tookMs * slotsLeft) / done) : undefined,
    };
  }

  /** What would move by the plan of a topology that nobody has decided. */
  previewOf(topology: PlacedTopology): Omit<MovePreview, 'warnings' | 'copyLoss'> {
    const moves = movesIn(topology);
    const { slotBytes } = this;
    const bytes = slotBytes && Math.round(copiesLeftOf(moves) * slotBytes);
    const waiting = waitingIn(moves, topology);
    const takers = new Set(moves.flatMap(({ newcomers }) => newcomers)).size;
    const copyMs = takers === 0 ? 0 : (1_000 * (bytes ?? 0)) / takers / COPIED_BYTES_PER_SECOND;
    const isKnown = bytes !== undefined && waiting.slotsWaiting === 0;
    const durationMs = isKnown ? Math.round(STEPS_MS + copyMs) : undefined;
    return { slots: slotsIn(moves), bytes, durationMs, ...waiting };
  }

  /** Average size of a slot on this node; undefined if it has none. */
  get slotBytes(): number | undefined {
    const { self, topology } = this.#map;
    const widest = widestOf(topology.configured);
    const held = topology.heldBy(widest, self).size;
    if (held === 0) return undefined;
    const { liveBytes, memoryBytes, valueLiveBytes } = this.#engine.stats();
    return (liveBytes + memoryBytes + valueLiveBytes) / held;
  }
}

/** Slots that move alike, from the same nodes to the same ones. */
interface Move {
  readonly slots: number;
  readonly stage: number;
  /** The nodes that get a copy and have none yet. */
  readonly newcomers: readonly MemberIndex[];
  /** Members that are down, without which it cannot go on. */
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

/** The slots whose copies stand on other nodes after the plan. */
function movesIn(topology: PlacedTopology): Move[] {
  const [now, next] = tablesOf(topology);
  if (now === undefined || next === undefined) return [];
  const moves: Move[] = [];
  for (const { fromSlot: slot, toSlot } of topology.spans) {
    const [before, after] = [now.primaries(slot), next.primaries(slot)];
    const newcomers = after.filter((member) => !before.includes(member));
    const stage = topology.stageOf(slot);
    const holdingUp = stage < ARRIVED ? topology.holdingUp(slot) : [];
    const move = { slots: toSlot + 1 - slot, stage, newcomers, holdingUp };
    if (newcomers.length > 0 || after.length < before.length) moves.push(move);
  }
  return moves;
}

/** The preference lists before and after the plan. */
function tablesOf({ configured, layouts }: PlacedTopology): PreferenceTable[] {
  const widest = widestOf(configured);
  return layouts.map((layout) => layout.tableOf(widest));
}

function widestOf(keyspaces: readonly Keyspace[]): Keyspace {
  return keyspaces.reduce((a, b) => (b.n > a.n ? b : a));
}
