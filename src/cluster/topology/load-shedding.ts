// Hot-node rebalancing: decides whether a node should have fewer slots because hot keys make it
// busier than the others. Its capacity is then reduced by an eighth or a quarter, so the next plan
// moves slots away from it. The hot slots stay, because they would only overload another node.
//
//   shed     for `afterMs` the node is busy more than half of the time and 1.3 times as much as
//            the mean of its data center, and its requests are mostly for its own slots
//   restore  for three times as long, it would be no busier than the others even with all its slots
//   wait     while slots migrate or a node is down, because the load will differ afterwards
//
// Each node decides for itself. More replicas of a hot slot would not help, because they make its
// writes and reads more expensive.

export interface NodeLoadSample {
  /** The current time on the monotonic clock. */
  readonly nowMs: number;
  /** Event-loop utilization of this node, and the mean of its data center, from 0 to 1. */
  readonly own: number;
  readonly mean: number;
  /**
   * The fraction of this node's requests that are for its own slots, and its fraction of all slots.
   */
  readonly ownRequests: number;
  readonly ownSlots: number;
  /** The fraction by which the node's capacity is already reduced. */
  readonly relief: number;
  /** Whether slots are migrating or a node is down. */
  readonly isChanging: boolean;
}

export interface LoadSheddingDecision {
  readonly relief: number;
  /** The state to pass to the next decision. */
  readonly memory: LoadSheddingState;
}

/** The time since which the node has been hot or cool, and the time of the last sample. */
export interface LoadSheddingState {
  readonly seenMs?: number;
  readonly hotMs?: number | undefined;
  readonly coolMs?: number | undefined;
}

const REDUCTION_STEP = 1 / 8;
const REDUCTION_MAX = 1 / 4;
/**
 * Minimum utilization of a hot node. Below it a node has enough headroom, however idle the others
 * are.
 */
const BUSY_MIN = 0.5;
const HOT_FACTOR = 1.3;
const COOL_FACTOR = 1.1;
/**
 * If clients send all keys to a node, its fraction of own-slot requests equals its fraction of the
 * slots. A node is hot because of its slots only if the request fraction exceeds the slot fraction
 * by this part of the distance to 1.
 */
const OWN_SLOT_BIAS = 1 / 4;
/**
 * After a gap between samples of this fraction of `afterMs`, such as a process pause, earlier
 * samples are discarded.
 */
const PAUSE_FRACTION = 1 / 6;
/** Minimum gap that discards earlier samples. Shorter gaps are normal on a busy node. */
const PAUSE_MS_MIN = 30_000;
/**
 * Factor by which restoring slots waits longer than shedding them, because it costs as much and is
 * not urgent.
 */
const RESTORE_DELAY_FACTOR = 3;

export function decideLoadShedding(
  before: LoadSheddingState,
  { nowMs, own, mean, ownRequests, ownSlots, relief, isChanging }: NodeLoadSample,
  afterMs: number,
): LoadSheddingDecision {
  if (isChanging) return { relief, memory: {} };
  const pauseMs = Math.max(PAUSE_MS_MIN, PAUSE_FRACTION * afterMs);
  const isFresh = nowMs - (before.seenMs ?? nowMs) < pauseMs;
  const { hotMs, coolMs } = isFresh ? before : {};
  const hasOwnSlotBias = ownRequests > ownSlots + OWN_SLOT_BIAS * (1 - ownSlots);
  const isHot = own > BUSY_MIN && own > HOT_FACTOR * mean && hasOwnSlotBias;
  const isCool = relief > 0 && own / (1 - relief) < COOL_FACTOR * mean;
  const memory = {
    seenMs: nowMs,
    hotMs: isHot ? (hotMs ?? nowMs) : undefined,
    coolMs: isCool ? (coolMs ?? nowMs) : undefined,
  };
  if (isHot && relief < REDUCTION_MAX && nowMs - (hotMs ?? nowMs) >= afterMs) {
    return { relief: relief + REDUCTION_STEP, memory: {} };
  }
  if (isCool && nowMs - (coolMs ?? nowMs) >= RESTORE_DELAY_FACTOR * afterMs) {
    return { relief: relief - REDUCTION_STEP, memory: {} };
  }
  return { relief, memory };
}
