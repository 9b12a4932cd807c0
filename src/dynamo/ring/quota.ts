// The number of slots that each member should own, in proportion to its capacity.
//
// A new ring follows the exact quotas (largest remainder method). When a ring changes, a member may
// deviate from its share by half a run. If quotas had to be exact then, a node that joins a hundred
// others would take one or two slots from each of them. The ring would fragment with every change,
// and clients would finally read one row for each slot.

import { SLOT_COUNT } from '../../base/ids.ts';
import { sumOf } from '../../base/lists/sums.ts';
import type { Member } from './ring.ts';

/** Average number of runs for each member, and so of its rows in the output of CLUSTER SLOTS. */
export const RUNS_PER_MEMBER = 16;

export interface Quota {
  /** The exact, fractional share of the 16,384 slots; 0 for a member that is leaving. */
  readonly share: number;
  /** Invariant: low <= share <= high. */
  readonly low: number;
  readonly high: number;
}

export const NO_QUOTA: Quota = { share: 0, low: 0, high: 0 };

/** Returns quotas that sum to 16,384, each being the exact share rounded down or up. */
export function exactQuotas(members: readonly Member[]): Int32Array {
  const shares = sharesOf(members);
  const quotas = Int32Array.from(shares, Math.floor);
  const extras = SLOT_COUNT - quotas.reduce((sum, quota) => sum + quota, 0);
  const remainder = (i: number) => (shares[i] as number) % 1;
  const order = shares.map((_, i) => i).sort((a, b) => remainder(b) - remainder(a) || a - b);
  for (const i of order.slice(0, extras)) quotas[i] = (quotas[i] as number) + 1;
  return quotas;
}

/**
 * Returns the range of slot counts that each member may own: its share, plus or minus half a run.
 */
export function quotaRanges(members: readonly Member[]): Quota[] {
  return sharesOf(members).map((share) => {
    const tolerance = share / (2 * RUNS_PER_MEMBER);
    const low = Math.max(1, Math.floor(share - tolerance));
    return { share, low, high: Math.ceil(share + tolerance) };
  });
}

/**
 * Returns the number of slots that each member should own next, given the number that it owns. In a
 * large ring, few members give or take many slots each, so that the runs stay long.
 */
export function nextQuotas(members: readonly Member[], owned: readonly number[]): number[] {
  const quotas = quotaRanges(members).map(({ share, low, high }, index) => {
    const slots = Math.min(high, Math.max(low, owned[index] || Math.round(share)));
    return { share, low, high, slots };
  });
  let surplus = sumOf(quotas, ({ slots }) => slots) - SLOT_COUNT;
  const isUnchanged = surplus === 0 && quotas.every(({ slots }, index) => slots === owned[index]);
  if (!isUnchanged && members.length <= RUNS_PER_MEMBER) return [...exactQuotas(members)];
  const emptiestFirst = quotas.toSorted((a, b) => a.slots / a.share - b.slots / b.share);
  for (const quota of surplus > 0 ? emptiestFirst.toReversed() : emptiestFirst) {
    const slots = Math.min(quota.high, Math.max(quota.low, quota.slots - surplus));
    surplus -= quota.slots - slots;
    quota.slots = slots;
  }
  return quotas.map(({ slots }) => slots);
}

function sharesOf(members: readonly Member[]): number[] {
  const total = sumOf(members, (member) => member.capacity);
  return members.map((member) => (SLOT_COUNT * member.capacity) / total);
}

/** A random number generator that returns an integer from 0 to `below` - 1. */
export type SeededRng = (below: number) => number;

/**
 * Creates the planner's pseudo-random number generator. Its output depends on the seed alone, so
 * every node can verify a plan by recomputing it. The mixing function is that of mulberry32, after
 * Steele and Vigna.
 */
export function createSeededRng(seed: number): SeededRng {
  let state = seed >>> 0;
  return (below) => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32) * below);
  };
}
