// Decides whether a keyspace with `partition = "auto"` should be spread over all nodes or gathered
// in one replica group. Either way it keeps its transactions; only their cost differs.
//
//   gather   it is small, and for 10 s many transactions across slots have shared one slot
//   spread   it is large, and it is not contended
//   spread   for a minute it has overloaded its nodes, it is not contended, and the further nodes
//            outweigh the cost of order across groups
//   spread   it is large, and the disks of its nodes are filling up
//
// A commit across groups holds its locks for several round trips. That slows down the transactions
// of a job queue, which all need the same keys, most of all over slow links. Transactions and
// pipelines on random keys rarely wait, but take more processor time.
//
// The decision does not flap: each threshold for gathering is far from its counterpart, contention
// is remembered for ten minutes, and a keyspace that has spread stays spread for as long.

import type { PartitionChoice, PartitionReason } from './topology.ts';

export interface PartitionRules {
  /** A keyspace is large above this size, and small up to half of it. */
  readonly bytesMax: number;
  /** How long a keyspace must overload its nodes. */
  readonly overloadMs: number;
}

/** Rates are per second, and cover the whole cluster. */
export interface KeyspaceLoad {
  readonly requests: number;
  /** The transactions that have used several slots. */
  readonly transactions: number;
  /** The part of these transactions that have used the most popular slot. */
  readonly hottestTransactions: number;
  /** The pipelined commands that must take effect after a command of another slot. */
  readonly slotChanges: number;
  /** The sum of the durations of the transactions that were committed across groups. */
  readonly coordinatedMs: number;
}

export interface ObservedKeyspace extends KeyspaceLoad {
  /** The cluster time, which is also that of `choice`. */
  readonly nowMs: number;
  readonly choice: PartitionChoice | undefined;
  /** Whether every node has all its keys in either mode, so that a change moves no data. */
  readonly isOnAllNodes: boolean;
  /** How many times as many nodes serve the keyspace when it is spread. */
  readonly capacityFactor: number;
  /** Whether round trips, and not processors, limit the requests with order across groups. */
  readonly hasSlowLinks: boolean;
  /** The size of one copy; undefined if it has not been measured. */
  readonly bytes: number | undefined;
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
}

export interface PartitionDecision {
  readonly change: Pick<PartitionChoice, 'partition' | 'reason'> | undefined;
  /** Whether the keyspace will spread if its load lasts. */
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
/** A request with order across groups costs about as much as this many in a gathered keyspace. */
const ORDER_COST = 5;
/** Further nodes shorten no round trip, so over slow links only this share may be ordered. */
const SLOW_ORDERED_SHARE_MAX = 0.01;
/** Contention ends only at this fraction of its thresholds. */
const CONTENTION_END = 0.25;
const CONTENDED_MS = 10_000;
const STAY_MS = 10 * 60_000;
/** The thresholds at which the autoscaler grows, and at which it aims (scaling.ts). */
const BUSY = { begins: 0.7, ends: 0.55 } as const;
/** With a smaller share of the requests, a keyspace is not what keeps its nodes busy. */
const REQUEST_SHARE_MIN = 0.25;
/** Both are below the disk usage at which the autoscaler grows. */
const FULL = { spreads: 0.6, gathers: 0.4 } as const;

/** `before` comes from this controller's previous decision for the keyspace. */
export function decidePartition(
  before: PartitionMemory | undefined,
  keyspace: ObservedKeyspace,
  rules: PartitionRules,
): PartitionDecision {
  const memory = remember(before ?? firstMemoryOf(keyspace), keyspace);
  const decide = keyspace.choice?.partition === 'none' ? decideToSpread : decideToGather;
  return decide(memory, keyspace, rules);
}

/** A new controller cannot know when the contention has ended. */
function firstMemoryOf({ choice, nowMs }: ObservedKeyspace): PartitionMemory {
  return { keptUntilMs: choice?.reason === 'contention' ? nowMs + STAY_MS : 0 };
}

function remember(before: PartitionMemory, keyspace: ObservedKeyspace): PartitionMemory {
  const { busy, choice, nowMs, requestShare } = keyspace;
  const isKept = choice?.partition === 'none' && nowMs < before.keptUntilMs;
  const isContended = contentionOf(keyspace) >= (isKept ? CONTENTION_END : 1);
  const contendedSinceMs = isContended ? (before.contendedSinceMs ?? nowMs) : undefined;
  const busyMin = before.overloadedSinceMs === undefined ? BUSY.begins : BUSY.ends;
  const isOverloaded =
    busy > busyMin && requestShare >= REQUEST_SHARE_MIN && gainsBySpreading(keyspace);
  const isLasting = hasLasted(contendedSinceMs, CONTENDED_MS, nowMs);
  return {
    contendedSinceMs,
    overloadedSinceMs: isOverloaded ? (before.overloadedSinceMs ?? nowMs) : undefined,
    keptUntilMs: isLasting ? nowMs + STAY_MS : before.keptUntilMs,
  };
}

function gainsBySpreading(keyspace: ObservedKeyspace): boolean {
  const { capacityFactor, requests, slotChanges, transactions } = keyspace;
  const orderedShare = Math.min(1, (transactions + slotChanges) / Math.max(1, requests));
  if (keyspace.hasSlowLinks && orderedShare > SLOW_ORDERED_SHARE_MAX) return false;
  return capacityFactor > 1 + (ORDER_COST - 1) * orderedShare;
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
  { bytes, choice, full, isOnAllNodes, nowMs }: ObservedKeyspace,
  { bytesMax, overloadMs }: PartitionRules,
): PartitionDecision {
  const { contendedSinceMs, keptUntilMs, overloadedSinceMs } = memory;
  const isContended = contendedSinceMs !== undefined || nowMs < keptUntilMs;
  const isLarge = bytes !== undefined && bytes > bytesMax;
  // A keyspace that an earlier release has let grow must not move because of the upgrade alone.
  const isInherited = choice?.by === 'request' && choice.reason === undefined;
  const mayMove = !isInherited || isOnAllNodes;
  const isFilling = full > FULL.spreads;
  let change: PartitionDecision['change'];
  if (isLarge && mayMove && isFilling) change = spreadFor('disk');
  else if (isContended) change = undefined;
  else if (isLarge && mayMove) change = spreadFor('size');
  else if (hasLasted(overloadedSinceMs, overloadMs, nowMs)) change = spreadFor('load');
  else if (isInherited && bytes !== undefined && !isLarge) {
    change = { partition: 'none', reason: 'transactions' };
  }
  // Growth ends the inheritance (partitions.ts), so the autoscaler may count on it for full disks.
  const isAboutToSpread =
    (isLarge && isFilling) || (!isContended && overloadedSinceMs !== undefined);
  return { change, isAboutToSpread, needsSize: isFilling || !isContended, memory };
}

function decideToGather(
  memory: PartitionMemory,
  { bytes, choice, full, isOnAllNodes, nowMs }: ObservedKeyspace,
  { bytesMax }: PartitionRules,
): PartitionDecision {
  const { contendedSinceMs } = memory;
  const mayReturn = choice === undefined || hasLasted(choice.atMs, STAY_MS, nowMs);
  const isSmall = bytes !== undefined && bytes <= bytesMax / 2;
  const fits = isSmall || (isOnAllNodes && full < FULL.gathers);
  const gathers = mayReturn && fits && hasLasted(contendedSinceMs, CONTENDED_MS, nowMs);
  return {
    change: gathers ? { partition: 'none', reason: 'contention' } : undefined,
    isAboutToSpread: false,
    needsSize: mayReturn && contendedSinceMs !== undefined,
    memory,
  };
}

function spreadFor(reason: PartitionReason): PartitionDecision['change'] {
  return { partition: 'slots', reason };
}

function hasLasted(sinceMs: number | undefined, durationMs: number, nowMs: number): boolean {
  return sinceMs !== undefined && nowMs - sinceMs >= durationMs;
}
