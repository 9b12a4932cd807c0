// Estimates the bytes of migrations and rebuilds from the reports of the nodes. For each slot it
// takes the best figure that is available:
//
//   1. what the receiver has learned from the sender, and has received so far
//   2. the average of the slots that move at the same stage, as their primaries have measured it
//   3. the average of all slots of the keyspace
//
// The last would be far off if a few large values or collections make up most of a keyspace.

import { sum } from '../../../../base/lists/sums.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import { FILLING, RESTING } from '../../../topology/topology.ts';
import { listMoves, type Move } from './slot-moves.ts';
import type { StoredSlots } from './slot-sizes.ts';
import type { TransferReport } from './transfer-survey.ts';

type Reports = readonly TransferReport[];
type Part = 'filling' | 'rebuilding';

export interface MigrationBytes {
  readonly done: number;
  readonly left: number;
  /** The share of the filling slots' bytes that has arrived. */
  readonly filledShare: number;
}

/** Returns the moves of all keyspaces that copy data. */
export function listCopies(topology: PlacedTopology): Move[] {
  const moves = topology.configured.flatMap((keyspace) => listMoves(topology, keyspace));
  return moves.filter(({ newcomers }) => newcomers.length > 0);
}

/** Estimates a plan that the nodes do not know; undefined if the size of a keyspace is unknown. */
export function estimatePlannedBytes(
  copies: readonly Move[],
  reports: Reports,
): number | undefined {
  const bytes = [...Map.groupBy(copies, ({ keyspace }) => keyspace.number)].map(([number, own]) => {
    return countCopies(own) * (estimateSlotSize(number, reports) ?? Number.NaN);
  });
  return roundIfKnown(sum(bytes));
}

/** Returns undefined if the size of a keyspace is unknown. */
export function estimateMigration(
  topology: PlacedTopology,
  reports: Reports,
): MigrationBytes | undefined {
  const current = reports.filter(({ epoch }) => epoch === topology.epoch);
  const receivers = current.filter((report) => sumOver(report, 'filling', 'slots') > 0);
  const received = sum(receivers.map((report) => countReceived(report, 'filling')));
  let resting = 0;
  let filling = sum(receivers.map(countSurveyedLeft));
  let copied = 0;
  const groups = Map.groupBy(listCopies(topology), ({ keyspace, stage }) => {
    return `${keyspace.number} ${stage}`;
  });
  for (const copies of groups.values()) {
    const { keyspace, stage } = copies[0] as Move;
    const { number } = keyspace;
    const measured = current.flatMap(({ keyspaces }) => keyspaces[number]?.moving?.[stage] ?? []);
    const slotBytes = averageOf(measured) ?? estimateSlotSize(number, reports);
    if (slotBytes === undefined) return undefined;
    const slots = countCopies(copies);
    if (stage === RESTING) resting += slots * slotBytes;
    else if (stage > FILLING) copied += slots * slotBytes;
    else filling += estimateUnsurveyed(receivers, { number, part: 'filling', slots, slotBytes });
  }
  return {
    done: Math.round(copied + received),
    left: Math.round(resting + filling),
    filledShare: received > 0 ? received / (received + filling) : 0,
  };
}

export function estimateRebuild(own: TransferReport, reports: Reports) {
  const unsurveyed = Object.entries(own.keyspaces).map(([name, keyspace]) => {
    const number = Number(name);
    const slots = keyspace?.rebuilding.slots ?? 0;
    const slotBytes = estimateSlotSize(number, reports) ?? Number.NaN;
    return estimateUnsurveyed([own], { number, part: 'rebuilding', slots, slotBytes });
  });
  return {
    bytesDone: countReceived(own, 'rebuilding'),
    bytesLeft: roundIfKnown(countSurveyedLeft(own) + sum(unsurveyed)),
  };
}

/** Returns the average size of a slot; undefined if no node has reported it. */
export function estimateSlotSize(keyspace: number, reports: Reports): number | undefined {
  return averageOf(reports.flatMap(({ keyspaces }) => keyspaces[keyspace]?.complete ?? []));
}

/** Adds up one figure of a report over all keyspaces. */
export function sumOver(report: TransferReport, part: Part, unit: keyof StoredSlots): number {
  return sum(Object.values(report.keyspaces).map((keyspace) => keyspace?.[part][unit] ?? 0));
}

/** The slots of one keyspace that are being received. */
interface IncomingSlots {
  readonly number: number;
  readonly part: Part;
  readonly slots: number;
  readonly slotBytes: number;
}

/** Returns the missing bytes of the slots for which the receivers have no figure from a sender. */
function estimateUnsurveyed(receivers: Reports, incoming: IncomingSlots): number {
  let { slots } = incoming;
  let stored = 0;
  for (const keyspace of receivers.flatMap(({ keyspaces }) => keyspaces[incoming.number] ?? [])) {
    const all = keyspace[incoming.part];
    const { unsurveyed = all } = keyspace;
    slots -= Math.max(0, all.slots - unsurveyed.slots);
    stored += unsurveyed.bytes;
  }
  return slots <= 0 ? 0 : Math.max(0, slots * incoming.slotBytes - stored);
}

/** A report that is not measured does not say for which slots its figure stands. */
function countSurveyedLeft({ bytesArrived, bytesLeft }: TransferReport): number {
  return bytesArrived === undefined ? 0 : bytesLeft;
}

function countReceived(report: TransferReport, part: Part): number {
  return sumOver(report, part, 'bytes') + (report.bytesArrived ?? 0);
}

function countCopies(moves: readonly Move[]): number {
  return sum(moves.map(({ newcomers, slots }) => newcomers.length * slots));
}

function averageOf(samples: readonly StoredSlots[]): number | undefined {
  const slots = sum(samples.map((sample) => sample.slots));
  return slots === 0 ? undefined : sum(samples.map(({ bytes }) => bytes)) / slots;
}

function roundIfKnown(bytes: number): number | undefined {
  return Number.isNaN(bytes) ? undefined : Math.round(bytes);
}
