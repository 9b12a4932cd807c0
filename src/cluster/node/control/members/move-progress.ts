// The progress of slot migration and of rebuilds, estimated from the reports of the nodes
// (transfer-survey.ts). The bytes come from move-bytes.ts.
//
// A plan moves replicas of all keyspaces. Its slots are counted in the keyspace with the most
// replicas, whose primaries change wherever those of any other partitioned keyspace do. A keyspace
// that is unpartitioned before or after the plan moves differently, so its slots count separately.
// So do those of a keyspace whose quorums change.

import type { Clock } from '../../../../base/host/host.ts';
import { sum } from '../../../../base/lists/sums.ts';
import { SlotSet } from '../../../../base/slot-set.ts';
import { type Keyspace, quorumsOf } from '../../../../dynamo/protocol/keyspace.ts';
import { isSameAssignment, type SlotAssignment } from '../../../../dynamo/ring/ring.ts';
import { BASE_DURATION_MS, COPIED_BYTES_PER_SECOND } from '../../../topology/partition-decision.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import { computeTrancheSize, type Progress } from '../../../topology/steps.ts';
import { ARRIVED, FILLING, RESTING } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import {
  estimateMigration,
  estimatePlannedBytes,
  estimateRebuild,
  estimateSlotSize,
  listCopies,
  sumOver,
} from './move-bytes.ts';
import type { PartitionReport } from './partition-report.ts';
import { listMoves, type Move } from './slot-moves.ts';
import type { TransferReport, TransferSurvey } from './transfer-survey.ts';

/** Estimates, each of which is undefined while the nodes have reported too little. */
export interface TransferProgress {
  readonly bytesDone?: number | undefined;
  readonly bytesLeft: number | undefined;
  /** The recent rate of all receivers together. */
  readonly bytesPerSecond: number | undefined;
  readonly leftMs: number | undefined;
}

/** The progress of a node that is rebuilding lost data. */
export interface RebuildProgress extends TransferProgress {
  readonly node: string;
}

/** The progress of the current slot migration. */
export interface MigrationProgress extends TransferProgress {
  readonly slotsTotal: number;
  /** An estimate of the slots whose data has not been copied. */
  readonly slotsLeft: number;
  /**
   * Number of remaining slots that are blocked by members that are down, and those members' names.
   */
  readonly slotsWaiting: number;
  readonly waitsFor: readonly string[];
}

/** An estimate of what a plan would migrate. */
export interface MovePreview {
  readonly slots: number;
  /** Bytes to copy; undefined if no node has reported the size of the slots. */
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

type Survey = Pick<TransferSurvey, 'listReports' | 'refresh'>;

interface Plan {
  readonly target: SlotAssignment;
  /** The time at which this node learned of the plan, and its topology then. */
  readonly sinceMs: number;
  readonly initialTopology: PlacedTopology;
}

export class MoveProgress {
  readonly #map: Pick<ClusterMap, 'topology'>;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #survey: Survey;
  #plan: Plan | undefined;

  constructor(
    map: Pick<ClusterMap, 'topology'>,
    clock: Pick<Clock, 'monotonicMs'>,
    survey: Survey,
  ) {
    this.#map = map;
    this.#clock = clock;
    this.#survey = survey;
    this.follow();
  }

  /** Updates the tracked migration plan. Call this whenever the topology has changed. */
  follow(): void {
    const { topology } = this.#map;
    const target = topology.placement.moving;
    if (target === undefined) this.#plan = undefined;
    else if (this.#plan === undefined || !isSameAssignment(this.#plan.target, target)) {
      this.#plan = { target, sinceMs: this.#clock.monotonicMs(), initialTopology: topology };
    }
  }

  /** Collects the reports of the other nodes, on which the estimates of the next seconds rest. */
  refresh(): Promise<void> {
    return this.#survey.refresh();
  }

  /** The migration progress; undefined if no slot is migrating. */
  get moves(): MigrationProgress | undefined {
    if (this.#plan === undefined) return undefined;
    const { initialTopology, sinceMs } = this.#plan;
    const { topology } = this.#map;
    const reports = this.#survey.listReports();
    const moves = listReportedMoves(topology);
    const bytes = estimateMigration(topology, reports);
    const receivers = reports.filter((report) => sumOver(report, 'filling', 'slots') > 0);
    // Without a rate from the receivers, the slots that have advanced give an average.
    const tookMs = Math.max(1, this.#clock.monotonicMs() - sinceMs);
    const unfinished = slotsLeftOf(moves);
    const slotsDone = slotsLeftOf(listReportedMoves(initialTopology)) - unfinished;
    const copied = (bytes?.done ?? 0) - (estimateMigration(initialTopology, reports)?.done ?? 0);
    const average = slotsDone > 0 && copied > 0 ? Math.round((1_000 * copied) / tookMs) : undefined;
    const bytesPerSecond = sum(receivers.map((report) => report.bytesPerSecond)) || average;
    const slotsLeftMs = slotsDone > 0 ? Math.round((tookMs * unfinished) / slotsDone) : undefined;
    const waiting = waitingIn(moves, topology);
    const leftMs = estimateLeftMs(bytes?.left, bytesPerSecond) ?? slotsLeftMs;
    // Nobody knows when a member that is down will return, or when a disk will have room.
    const isStopped = waiting.slotsWaiting > 0 || receivers.some(({ isPaused }) => isPaused);
    return {
      ...waiting,
      slotsTotal: slotsIn(moves),
      slotsLeft: estimateSlotsLeft(moves, bytes?.filledShare ?? 0),
      bytesDone: bytes?.done,
      bytesLeft: bytes?.left,
      bytesPerSecond,
      leftMs: isStopped ? undefined : leftMs,
    };
  }

  /** The nodes that are rebuilding slots with data. */
  get rebuilds(): RebuildProgress[] {
    const reports = this.#survey.listReports();
    const rebuilding = reports.filter((report) => sumOver(report, 'rebuilding', 'slots') > 0);
    return rebuilding
      .map((report) => describeRebuild(report, reports))
      .filter(({ bytesDone, bytesLeft }) => bytesDone || bytesLeft);
  }

  /** Estimates what the plan of a hypothetical topology would migrate. */
  previewOf(topology: PlacedTopology): Omit<MovePreview, 'warnings' | 'copyLoss' | 'partitions'> {
    const reports = this.#survey.listReports();
    const moves = listReportedMoves(topology);
    const copies = listCopies(topology);
    const bytes = estimatePlannedBytes(copies, reports);
    const waiting = waitingIn(moves, topology);
    const receivers = [...new Set(copies.flatMap(({ newcomers }) => newcomers))];
    const copyTimesMs = receivers.map((member) => {
      const incoming = copies
        .filter(({ newcomers }) => newcomers.includes(member))
        .map((move) => ({ ...move, newcomers: [member] }));
      const rate = predictRate(topology.members[member]?.name, reports);
      return (1_000 * (estimatePlannedBytes(incoming, reports) ?? 0)) / rate;
    });
    const isKnown = bytes !== undefined && waiting.slotsWaiting === 0;
    const durationMs = Math.round(BASE_DURATION_MS + Math.max(0, ...copyTimesMs));
    return {
      slots: slotsIn(moves),
      bytes,
      durationMs: isKnown ? durationMs : undefined,
      ...waiting,
    };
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

  /** Average size of a slot in the keyspaces that migrate in tranches; undefined if unknown. */
  get slotBytes(): number | undefined {
    const { topology } = this.#map;
    const sizes = estimateSlotSizes(topology, this.#survey.listReports());
    if (sizes.size === 0) return undefined;
    const inTranches = [...sizes].filter(([keyspace]) => !topology.movesAsOne(keyspace.number));
    const total = sum(inTranches.map(([, bytes]) => bytes));
    const { moving } = topology.placement;
    if (moving === undefined || !isSameAssignment(topology.placement, moving)) return total;
    // The plan only gathers, spreads or changes some keyspaces.
    const moved = new Set(movesIn(topology).map(({ keyspace }) => keyspace));
    const inTurn = [...moved].filter(({ number }) => !topology.movesAsOne(number));
    return sum(inTurn.map((keyspace) => sizes.get(keyspace) ?? total));
  }
}

function describeRebuild(own: TransferReport, reports: readonly TransferReport[]): RebuildProgress {
  const { bytesDone, bytesLeft } = estimateRebuild(own, reports);
  const bytesPerSecond = own.bytesPerSecond || undefined;
  const leftMs = own.isPaused ? undefined : estimateLeftMs(bytesLeft, bytesPerSecond);
  return { node: own.node, bytesDone, bytesLeft, bytesPerSecond, leftMs };
}

function estimateLeftMs(bytes: number | undefined, bytesPerSecond: number | undefined) {
  return bytes && bytesPerSecond ? Math.round((1_000 * bytes) / bytesPerSecond) : undefined;
}

/** Returns the rate at which a node would receive data. A new node has this node's limit. */
function predictRate(node: string | undefined, reports: readonly TransferReport[]): number {
  const own = reports.find((report) => report.node === node);
  const measured = reports.flatMap((report) => report.measuredBytesPerSecond ?? []);
  const usual = measured.length > 0 ? sum(measured) / measured.length : COPIED_BYTES_PER_SECOND;
  const limit = (own ?? reports[0])?.bytesPerSecondMax ?? Number.POSITIVE_INFINITY;
  return Math.min(own?.measuredBytesPerSecond ?? usual, limit);
}

/** Returns the average size of a slot for each measured keyspace of which a node has reported. */
function estimateSlotSizes(planned: PlacedTopology, reports: readonly TransferReport[]) {
  const sizes = new Map<Keyspace, number>();
  for (const { keyspace, represented } of measuredKeyspaces(planned)) {
    const known = represented.flatMap(({ number }) => estimateSlotSize(number, reports) ?? []);
    if (known.length > 0) sizes.set(keyspace, sum(known));
  }
  return sizes;
}

function waitingIn(moves: readonly Move[], { members }: PlacedTopology) {
  const waiting = moves.filter(({ holdingUp }) => holdingUp.length > 0);
  const awaited = new Set(waiting.flatMap(({ holdingUp }) => holdingUp));
  const waitsFor = [...awaited].map((member) => members[member]?.name ?? '');
  return { slotsWaiting: slotsIn(waiting), waitsFor };
}

function slotsIn(moves: readonly Move[]): number {
  return sum(moves.map(({ slots }) => slots));
}

/**
 * A tranche takes its steps as a whole, and may be the whole plan. So its slots count as moved in
 * proportion to their bytes that have arrived. The last slot is left until all have arrived.
 */
function estimateSlotsLeft(moves: readonly Move[], filledShare: number): number {
  const left = moves.map(({ holdingUp, slots, stage }) => {
    if (stage === RESTING || holdingUp.length > 0) return slots;
    return stage === FILLING ? slots * (1 - filledShare) : 0;
  });
  return Math.max(Math.ceil(sum(left)), Math.min(1, slotsLeftOf(moves)));
}

function slotsLeftOf(moves: readonly Move[]): number {
  return slotsIn(moves.filter(({ stage }) => stage !== ARRIVED));
}

/** Returns the moves by which slots are counted. */
function movesIn(topology: PlacedTopology): Move[] {
  return measuredKeyspaces(topology).flatMap(({ keyspace }) => listMoves(topology, keyspace));
}

/**
 * Like movesIn(). A plan may only reorder the nodes of each slot, which moves nothing but the
 * keyspaces with fewer copies. The keyspace with the fewest is then reported.
 */
function listReportedMoves(topology: PlacedTopology): Move[] {
  const moves = movesIn(topology);
  if (moves.length > 0) return moves;
  return measuredKeyspaces(topology).flatMap(({ represented }) => {
    return listMoves(topology, keyspaceWithFewestReplicas(represented));
  });
}

/** Groups keyspaces that migrate alike, and picks one per group on which to measure progress. */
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

function keyspaceWithFewestReplicas(keyspaces: readonly Keyspace[]): Keyspace {
  return keyspaces.reduce((a, b) => (b.n < a.n ? b : a));
}
