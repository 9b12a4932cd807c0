// Decides whether a keyspace with `partition = "auto"` should be spread over all nodes or gathered
// in one replica group. Either way it keeps its transactions; only their cost differs.
//
//   gather   spreading costs its clients more than it brings (spreading-cost.ts), it fits on the
//            disks, and the gain soon pays for the move
//   gather   it is small, and for 10 s many transactions across slots have shared one slot
//   spread   it is large, and the disks of its nodes are filling up
//   spread   it was gathered for its clients, and its present clients gain from further nodes
//   spread   it was gathered only for transactions, and is large, or has overloaded its nodes for
//            a minute with work that further nodes can share
//
// A contended keyspace spreads only for its disks. A commit across groups holds its locks for
// several round trips, which slows down a job queue, whose transactions all need the same keys.
//
// The decision does not flap: each threshold for gathering is far from its counterpart, an idle
// keyspace keeps the mode of its last clients, contention is remembered for ten minutes, and each
// change needs longer evidence than the change before. The topology counts these changes, so a
// new controller loses only the evidence that its predecessor has collected.

import {
  estimatePaybackMs,
  findBetterMode,
  gainsBySpreading,
  isMostlyLeaderWork,
  type KeyspaceLoad,
  type LoadOnCluster,
} from './spreading-cost.ts';
import type { PartitionChoice } from './topology.ts';

export interface PartitionRules {
  /** A keyspace is large above this size, and small up to half of it. */
  readonly bytesMax: number;
  /** How long a keyspace must overload its nodes. */
  readonly overloadMs: number;
}

/** The disk of a machine. Other files and the reserve of the engine count as neither part. */
export interface DiskUse {
  readonly dataBytes: number;
  readonly freeBytes: number;
}

export interface ObservedKeyspace extends LoadOnCluster {
  /** The cluster time, which is also that of `choice`. */
  readonly nowMs: number;
  readonly choice: PartitionChoice | undefined;
  /** Whether every node has all its keys in either mode, so that a change moves no data. */
  readonly isOnAllNodes: boolean;
  /** The capacity factor after the autoscaler's largest step; undefined without autoscaling. */
  readonly grownCapacityFactor?: number | undefined;
  /** The size of one copy; undefined if it has not been measured. */
  readonly bytes: number | undefined;
  /** An upper bound for the size of one copy, which needs no measurement. */
  readonly bytesBound: number;
  /** The disks of all machines, because any of them may get the gathered keyspace. */
  readonly disks: readonly DiskUse[];
  /** Its fraction of the requests of all keyspaces. */
  readonly requestShare: number;
  /** The highest utilization and disk usage among its nodes, as fractions. */
  readonly busy: number;
  readonly full: number;
}

export interface PartitionMemory {
  /** The times since which each condition has held without a break. */
  readonly contendedSinceMs?: number | undefined;
  readonly overloadedSinceMs?: number | undefined;
  /** Until this time the keyspace is kept together for its contention. */
  readonly keptUntilMs: number;
  readonly evidence?: Evidence;
}

/** For how long the load has contradicted a choice. */
interface Evidence {
  readonly choiceAtMs: number | undefined;
  readonly sampledAtMs: number;
  readonly durationMs: number;
}

export type PartitionChange = Pick<PartitionChoice, 'partition' | 'reason' | 'changeCount'>;

export interface PartitionDecision {
  readonly change: PartitionChange | undefined;
  /** Whether the keyspace will soon spread if its load lasts. */
  readonly isAboutToSpread: boolean;
  /** Whether the next decision depends on the size. */
  readonly needsSize: boolean;
  readonly memory: PartitionMemory;
}

/**
 * A keyspace is contended if its most popular slot has this many transactions across slots per
 * second, and these shares of such transactions and of all requests.
 */
const CONTENTION = { rate: 20, shareOfTransactions: 0.1, shareOfRequests: 0.02 } as const;
/** Slow commits reach no such rate. It suffices that they occupy the slot for half of the time. */
const OCCUPIED_MS_PER_SECOND = 500;
/** Contention ends only at this fraction of its thresholds. */
const CONTENTION_END = 0.25;
const CONTENDED_MS = 10_000;
const STAY_MS = 10 * 60_000;
/** The thresholds at which the autoscaler grows, and at which it aims (scaling.ts). */
const BUSY = { begins: 0.7, ends: 0.55 } as const;
/** With a smaller share of the requests, a keyspace is not what keeps its nodes busy. */
const REQUEST_SHARE_MIN = 0.25;
/** All are below the disk usage at which the autoscaler grows. */
const FULL = { spreads: 0.6, gathersInPlace: 0.55, gathers: 0.4 } as const;
/** A small keyspace may go to a fuller disk, if it takes at most this share of the free space. */
const SMALL_SHARE_MAX = 0.25;
/** Up to these shares of the free space, a keyspace is not what fills a disk. */
const NEGLIGIBLE_SHARE = { gathers: 0.01, stays: 0.02 } as const;
/** The evidence that a change needs, by the number of changes before it. */
const EVIDENCE_MS = [3_000, 6_000, 60_000, STAY_MS] as const;
const CHANGE_COUNT_MAX = EVIDENCE_MS.length - 1;
/** An older choice has at least this count, and a much older choice has exactly this count. */
const SETTLED = { changeCount: 2, afterMs: 5 * 60_000, forgetsAfterMs: 60 * 60_000 } as const;
/** A sample counts for no more than this time, so that a single sample changes nothing. */
const SAMPLE_MS_MAX = 2_500;
/** Evidence fades this many times as fast as it grows, so a load must prevail to gain any. */
const FADING_FACTOR = 2;
const PAYBACK_MS_MAX = 30 * 60_000;
/** A load is expected to last this many times as long as it has lasted. */
const FORECAST_FACTOR = 10;

/** Duration of a plan that moves almost no data, measured with `npm run bench -- rebuild`. */
export const BASE_DURATION_MS = 4_000;
/** The rate at which an idle node receives tables; see `npm run bench -- transfer`. */
export const COPIED_BYTES_PER_SECOND = 50_000_000;

/** `before` comes from this controller's previous decision for the keyspace. */
export function decidePartition(
  before: PartitionMemory | undefined,
  observed: ObservedKeyspace,
  rules: PartitionRules,
): PartitionDecision {
  const keyspace = anticipateGrowth(before, observed);
  const memory = remember(before ?? firstMemoryOf(keyspace), keyspace);
  const decide = keyspace.choice?.partition === 'none' ? decideToSpread : decideToGather;
  return decide(memory, keyspace, rules);
}

/** Whether the keyspace stays gathered at any size, because spreading would slow its clients. */
export function isGatheredForClients(choice: PartitionChoice | undefined): boolean {
  return choice?.partition === 'none' && choice.changeCount !== undefined;
}

/** Whether a disk can take the data of a plan without making the gathered keyspaces spread. */
export function canTakeOver(
  disk: DiskUse,
  { gatheredBytes, spreadBytes }: { readonly gatheredBytes: number; readonly spreadBytes: number },
  rules: Pick<PartitionRules, 'bytesMax'>,
): boolean {
  const dataBytes = disk.dataBytes + spreadBytes;
  const freeBytes = disk.freeBytes - spreadBytes;
  return hasRoom({ dataBytes, freeBytes }, { bytes: gatheredBytes, fullMax: FULL.spreads }, rules);
}

/** Whether the disks of the keyspace are so full that estimateShare() depends on its size. */
export function isSizeRelevant({ full }: ObservedKeyspace): boolean {
  return full > FULL.gathers;
}

/** Returns the keyspace's share of all requests or of its nodes' data, whichever is larger. */
export function estimateShare(keyspace: ObservedKeyspace): number {
  const { bytes = Infinity, bytesBound, requestShare } = keyspace;
  if (!isSizeRelevant(keyspace)) return requestShare;
  const isKnown = bytes < bytesBound && Number.isFinite(bytesBound);
  return isKnown ? Math.max(requestShare, bytes / bytesBound) : 1;
}

/** Whether the keyspace keeps its nodes busy with work for leaders. */
export function hasBusyLeader(keyspace: ObservedKeyspace): boolean {
  return keepsNodesBusy(keyspace, BUSY.ends) && isMostlyLeaderWork(keyspace);
}

export const SPREAD_FOR_DISK: PartitionChange = {
  partition: 'slots',
  reason: 'disk',
  changeCount: CHANGE_COUNT_MAX,
};

/**
 * The autoscaler adds no nodes for a gathered keyspace. So if neither mode is better for an
 * overloaded keyspace, it is judged by the nodes that it would get after spreading.
 */
function anticipateGrowth(
  before: PartitionMemory | undefined,
  keyspace: ObservedKeyspace,
): ObservedKeyspace {
  const { choice, grownCapacityFactor } = keyspace;
  if (grownCapacityFactor === undefined || choice?.partition !== 'none') return keyspace;
  if (!overloadsNodes(before, keyspace) || findBetterMode(keyspace) !== undefined) return keyspace;
  const grown = { ...keyspace, capacityFactor: grownCapacityFactor };
  return findBetterMode(grown) === 'slots' ? grown : keyspace;
}

function overloadsNodes(before: PartitionMemory | undefined, keyspace: ObservedKeyspace): boolean {
  const busyMin = before?.overloadedSinceMs === undefined ? BUSY.begins : BUSY.ends;
  return keepsNodesBusy(keyspace, busyMin);
}

function keepsNodesBusy({ busy, requestShare }: ObservedKeyspace, busyMin: number): boolean {
  return busy > busyMin && requestShare >= REQUEST_SHARE_MIN;
}

/** A new controller cannot know when the contention has ended. */
function firstMemoryOf({ choice, nowMs }: ObservedKeyspace): PartitionMemory {
  return { keptUntilMs: choice?.reason === 'contention' ? nowMs + STAY_MS : 0 };
}

function remember(before: PartitionMemory, keyspace: ObservedKeyspace): PartitionMemory {
  const { choice, nowMs } = keyspace;
  const isKept = choice?.partition === 'none' && nowMs < before.keptUntilMs;
  const isContended = contentionOf(keyspace) >= (isKept ? CONTENTION_END : 1);
  const contendedSinceMs = isContended ? (before.contendedSinceMs ?? nowMs) : undefined;
  const isOverloaded = overloadsNodes(before, keyspace) && gainsBySpreading(keyspace);
  const isLasting = hasLasted(contendedSinceMs, CONTENDED_MS, nowMs);
  return {
    contendedSinceMs,
    overloadedSinceMs: isOverloaded ? (before.overloadedSinceMs ?? nowMs) : undefined,
    keptUntilMs: isLasting ? nowMs + STAY_MS : before.keptUntilMs,
    evidence: collectEvidence(before.evidence, keyspace),
  };
}

function collectEvidence(before: Evidence | undefined, keyspace: ObservedKeyspace): Evidence {
  const { choice, nowMs } = keyspace;
  const empty = { choiceAtMs: choice?.atMs, sampledAtMs: nowMs, durationMs: 0 };
  if (before === undefined || before.choiceAtMs !== choice?.atMs) return empty;
  const passedMs = Math.max(0, nowMs - before.sampledAtMs);
  const supportedMs = contradictsChoice(keyspace) ? Math.min(passedMs, SAMPLE_MS_MAX) : 0;
  const fadedMs = supportedMs > 0 ? 0 : FADING_FACTOR * passedMs;
  return { ...empty, durationMs: Math.max(0, before.durationMs + supportedMs - fadedMs) };
}

function contradictsChoice(keyspace: ObservedKeyspace): boolean {
  const otherMode = isGatheredForClients(keyspace.choice) ? 'slots' : 'none';
  return findBetterMode(keyspace) === otherMode;
}

function hasEvidence(memory: PartitionMemory, keyspace: ObservedKeyspace, ms: number): boolean {
  return contradictsChoice(keyspace) && (memory.evidence?.durationMs ?? 0) >= ms;
}

function countRecentChanges({ choice, nowMs }: ObservedKeyspace): number {
  if (choice?.changeCount === undefined) return 0;
  if (hasLasted(choice.atMs, SETTLED.forgetsAfterMs, nowMs)) return SETTLED.changeCount;
  const countMin = hasLasted(choice.atMs, SETTLED.afterMs, nowMs) ? SETTLED.changeCount : 0;
  return Math.max(countMin, choice.changeCount);
}

function countNextChange(keyspace: ObservedKeyspace): number {
  return Math.min(CHANGE_COUNT_MAX, countRecentChanges(keyspace) + 1);
}

function findBackoffMs(keyspace: ObservedKeyspace): number {
  return EVIDENCE_MS[countRecentChanges(keyspace)] ?? STAY_MS;
}

/** Returns 1 or more if the load reaches all thresholds of contention. */
function contentionOf(load: KeyspaceLoad): number {
  const { coordinatedMs, hottestTransactions, requests, transactions } = load;
  if (transactions === 0) return 0;
  const { shareOfRequests, shareOfTransactions } = CONTENTION;
  const meanMs = coordinatedMs / transactions;
  const rate = Math.min(CONTENTION.rate, OCCUPIED_MS_PER_SECOND / meanMs);
  const needed = Math.max(rate, shareOfTransactions * transactions, shareOfRequests * requests);
  return hottestTransactions / needed;
}

function decideToSpread(
  memory: PartitionMemory,
  keyspace: ObservedKeyspace,
  rules: PartitionRules,
): PartitionDecision {
  const { bytes, choice, full, isOnAllNodes, nowMs } = keyspace;
  const { contendedSinceMs, keptUntilMs, overloadedSinceMs } = memory;
  const isContended = contendedSinceMs !== undefined || nowMs < keptUntilMs;
  const isLarge = bytes !== undefined && bytes > rules.bytesMax;
  // A keyspace that an earlier release has let grow must not move because of the upgrade alone.
  const isInherited = choice?.by === 'request' && choice.reason === undefined;
  const mayMove = !isInherited || isOnAllNodes;
  const isFilling = full > FULL.spreads;
  const needsDisks = isLarge && isFilling && !isNegligible(keyspace, NEGLIGIBLE_SHARE.stays);
  const isForClients = isGatheredForClients(choice);
  const isContradicted = contradictsChoice(keyspace);
  const maySpread = !isContended && (isForClients ? isContradicted : !isContradicted);
  let change: PartitionChange | undefined;
  if (needsDisks && mayMove) change = SPREAD_FOR_DISK;
  else if (!isForClients && hasEvidence(memory, keyspace, EVIDENCE_MS[0])) {
    change = { partition: 'none', reason: choice?.reason ?? 'standalone', changeCount: 1 };
  } else if (!maySpread) change = undefined;
  else if (isForClients) change = spreadForClients(memory, keyspace, rules);
  else if (isLarge && mayMove) change = { partition: 'slots', reason: 'size' };
  else if (hasLasted(overloadedSinceMs, rules.overloadMs, nowMs)) {
    change = { partition: 'slots', reason: 'load', changeCount: CHANGE_COUNT_MAX };
  } else if (isInherited && bytes !== undefined && !isLarge) {
    change = { partition: 'none', reason: 'transactions' };
  }
  const isDueSoon =
    !isForClients || hasEvidence(memory, keyspace, findBackoffMs(keyspace) - rules.overloadMs);
  // Growth ends the inheritance (partitions.ts), so the autoscaler may count on it for full disks.
  const isAboutToSpread = needsDisks || (maySpread && isDueSoon && overloadedSinceMs !== undefined);
  const needsSize = isFilling || (maySpread && !(isForClients && isOnAllNodes));
  return { change, isAboutToSpread, needsSize, memory };
}

/** The load must last as long as the move would take, unless it overloads the nodes. */
function spreadForClients(
  memory: PartitionMemory,
  keyspace: ObservedKeyspace,
  { overloadMs }: PartitionRules,
): PartitionChange | undefined {
  // Without further nodes there is no hurry, and a short bulk load should not decide the next join.
  const patienceMs = keyspace.isOnAllNodes ? overloadMs : estimateCopyMs(keyspace);
  const isUrgent = hasLasted(memory.overloadedSinceMs, overloadMs, keyspace.nowMs);
  const neededMs = Math.max(findBackoffMs(keyspace), isUrgent ? 0 : patienceMs);
  if (!hasEvidence(memory, keyspace, neededMs)) return undefined;
  return { partition: 'slots', reason: 'scalable', changeCount: countNextChange(keyspace) };
}

function decideToGather(
  memory: PartitionMemory,
  keyspace: ObservedKeyspace,
  rules: PartitionRules,
): PartitionDecision {
  const { bytes, choice, isOnAllNodes, nowMs } = keyspace;
  const { contendedSinceMs } = memory;
  const mayReturn = choice === undefined || hasLasted(choice.atMs, STAY_MS, nowMs);
  const isCheap = isOnAllNodes || (bytes !== undefined && bytes <= rules.bytesMax / 2);
  let change: PartitionChange | undefined;
  if (!fitsOnDisks(keyspace, rules)) change = undefined;
  else if (hasEvidence(memory, keyspace, findGatheringDelayMs(keyspace))) {
    const reason = contendedSinceMs === undefined ? 'standalone' : 'contention';
    change = { partition: 'none', reason, changeCount: countNextChange(keyspace) };
  } else if (mayReturn && isCheap && hasLasted(contendedSinceMs, CONTENDED_MS, nowMs)) {
    change = { partition: 'none', reason: 'contention' };
  }
  // Most keyspaces are gathered by the bound of their size, before any scan.
  const isHeldBack = change === undefined && hasEvidence(memory, keyspace, EVIDENCE_MS[0]);
  const needsSize = isHeldBack || (mayReturn && contendedSinceMs !== undefined);
  return { change, isAboutToSpread: false, needsSize, memory };
}

/** Returns the evidence that gathering needs, which is infinite if the move does not soon pay. */
function findGatheringDelayMs(keyspace: ObservedKeyspace): number {
  // This change is free only until the next node joins.
  if (keyspace.isOnAllNodes) return EVIDENCE_MS[0];
  const paybackMs = estimatePaybackMs(keyspace, BASE_DURATION_MS + estimateCopyMs(keyspace));
  if (paybackMs > PAYBACK_MS_MAX) return Infinity;
  return Math.max(findBackoffMs(keyspace), paybackMs / FORECAST_FACTOR);
}

/** Each node of a gathered keyspace receives or hands over all but its own share. */
function estimateCopyMs(keyspace: ObservedKeyspace): number {
  const copiedBytes = estimateBytes(keyspace) * (1 - 1 / keyspace.capacityFactor);
  return (1_000 * copiedBytes) / COPIED_BYTES_PER_SECOND;
}

function estimateBytes({ bytes = Infinity, bytesBound }: ObservedKeyspace): number {
  return Math.min(bytes, bytesBound);
}

function isNegligible(keyspace: ObservedKeyspace, shareMax: number): boolean {
  return keyspace.disks.every(({ freeBytes }) => estimateBytes(keyspace) <= shareMax * freeBytes);
}

function fitsOnDisks(keyspace: ObservedKeyspace, rules: PartitionRules): boolean {
  const { bytes = Infinity, choice, disks, full, isOnAllNodes } = keyspace;
  if (isOnAllNodes) {
    if (isNegligible(keyspace, NEGLIGIBLE_SHARE.gathers)) return true;
    const fullMax = choice?.reason === 'disk' ? FULL.gathers : FULL.gathersInPlace;
    return full < fullMax || bytes <= rules.bytesMax / 2;
  }
  const demand = { bytes: estimateBytes(keyspace), fullMax: FULL.gathers };
  return disks.every((disk) => hasRoom(disk, demand, rules));
}

function hasRoom(
  { dataBytes, freeBytes }: DiskUse,
  { bytes, fullMax }: { readonly bytes: number; readonly fullMax: number },
  { bytesMax }: Pick<PartitionRules, 'bytesMax'>,
): boolean {
  if (bytes <= NEGLIGIBLE_SHARE.gathers * freeBytes) return true;
  if (bytes <= Math.min(bytesMax / 2, SMALL_SHARE_MAX * freeBytes)) return true;
  return dataBytes + bytes <= fullMax * (dataBytes + freeBytes);
}

function hasLasted(sinceMs: number | undefined, durationMs: number, nowMs: number): boolean {
  return sinceMs !== undefined && nowMs - sinceMs >= durationMs;
}
