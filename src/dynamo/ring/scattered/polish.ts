// Improves a planned ring by local search with small random changes. A change that does not lower
// the cost is reverted.
//
//   exchange   two runs, or equally long parts of them, swap owners
//   shift      the border between two neighbouring runs moves, or one run absorbs the other
//
// If the plan starts from an existing ring, the number of moves (slots that change owner) is
// limited. Reassigning a slot that moves anyway is free, and is tried most often.

import { SLOT_COUNT } from '../../../base/ids.ts';
import type { Quota, SeededRng } from '../quota.ts';
import type { CandidateRing, Transfer } from './candidate-ring.ts';

/** If no replica load deviates more than this from its ideal, polishing ends. */
const ERROR_GOOD_ENOUGH = 0.02;
/** With deviations up to this, polishing ends after a quarter of the attempts. */
const ERROR_ACCEPTABLE = 0.035;
/** Polishing also ends after this many attempts without a significant gain. */
const STALLED_ATTEMPTS_MAX = 1_000;
/** Smallest significant gain, relative to the cost. */
const GAIN_MIN = 0.0005;
/** Number of attempts between two checks for the member with the worst load. */
const ATTEMPTS_PER_PASS = 64;

export interface PolishOptions {
  readonly rng: SeededRng;
  readonly attempts: number;
  /**
   * The ring that the plan starts from. For a new ring it is undefined, and every member must keep
   * its number of slots.
   */
  readonly existing?: ExistingRing;
}

/** The current ring, and the maximum number of slots that may change owner. */
export interface ExistingRing {
  readonly owners: Uint16Array;
  readonly movesMax: number;
}

export function polish(candidate: CandidateRing, { rng, attempts, existing }: PolishOptions): void {
  const { runs } = candidate;
  const changed = existing === undefined ? [] : changedSlots(candidate, existing.owners);
  let moves = changed.length;
  let worstRuns: number[] = [];
  let lastGain = 0;
  for (let attempt = 0; attempt < attempts; attempt++) {
    if (attempt % ATTEMPTS_PER_PASS === 0) {
      const { member, error } = candidate.worst;
      if (error <= ERROR_GOOD_ENOUGH && !(existing && candidate.hasManyRows)) return;
      if (error <= ERROR_ACCEPTABLE && attempt >= attempts / 4) return;
      if (attempt - lastGain > STALLED_ATTEMPTS_MAX) return;
      worstRuns = runs.firsts().filter((first) => runs.owner[first] === member);
    }
    const a = runs.firstOf(
      pickSlot(rng, rng(3) === 0 ? pickRunNearWorst(candidate, worstRuns, rng) : changed),
    );
    const b = runs.firstOf(pickSlot(rng, rng(2) === 0 ? changed : []));
    const isShift = existing !== undefined && rng(2) === 0;
    const transfers = isShift ? shiftAt(candidate, a, rng) : exchangeOf(candidate, a, b, rng);
    const extra = existing === undefined ? 0 : extraMoves(transfers, existing.owners);
    if (existing !== undefined && moves + extra > existing.movesMax) continue;
    const cost = candidate.cost;
    if (!applyIfCheaper(candidate, transfers)) continue;
    moves += extra;
    if (candidate.cost < cost * (1 - GAIN_MIN)) lastGain = attempt;
  }
}

/**
 * Picks a random element of `slots`, or any slot of the ring occasionally and if the list is empty.
 */
function pickSlot(rng: SeededRng, slots: readonly number[]): number {
  if (slots.length === 0 || rng(4) === 0) return rng(SLOT_COUNT);
  return slots[rng(slots.length)] as number;
}

/**
 * Picks a run of the worst member, or one of the two preceding runs, which that member replicates.
 */
function pickRunNearWorst(
  candidate: CandidateRing,
  worstRuns: readonly number[],
  rng: SeededRng,
): number[] {
  if (worstRuns.length === 0) return [];
  let first = candidate.runs.firstOf(worstRuns[rng(worstRuns.length)] as number);
  for (let steps = rng(3); steps > 0; steps--) first = candidate.runs.previous[first] as number;
  return [first];
}

/**
 * Applies the transfers, and reverts them unless they lower the cost. Returns whether they were
 * kept.
 */
function applyIfCheaper(candidate: CandidateRing, transfers: readonly Transfer[]): boolean {
  const cost = candidate.cost;
  for (const transfer of transfers) candidate.apply(transfer);
  // The margin covers rounding errors, which could make two equally good rings alternate forever.
  if (
    candidate.cost < cost - 1e-9 &&
    transfers.every((transfer) => keepsQuotas(candidate, transfer))
  )
    return true;
  for (const transfer of transfers.toReversed()) candidate.undo(transfer);
  return false;
}

function keepsQuotas(candidate: CandidateRing, { from, to }: Transfer): boolean {
  const { low } = candidate.quotas[from] as Quota;
  const { high } = candidate.quotas[to] as Quota;
  return (candidate.owned[from] as number) >= low && (candidate.owned[to] as number) <= high;
}

/** Swaps the shorter run, or a part of it, with an equally long part of the other run. */
function exchangeOf({ runs }: CandidateRing, a: number, b: number, rng: SeededRng): Transfer[] {
  const ownerA = runs.owner[a] as number;
  const ownerB = runs.owner[b] as number;
  if (ownerA === ownerB) return [];
  const lengthMax = Math.min(runs.length(a), runs.length(b));
  const length = rng(4) === 0 ? 1 + rng(lengthMax) : lengthMax;
  const atEnd = rng(2);
  const startIn = (first: number) => first + atEnd * (runs.length(first) - length);
  return [
    { first: startIn(a), length, from: ownerA, to: ownerB },
    { first: startIn(b), length, from: ownerB, to: ownerA },
  ];
}

/** Moves the border before the run at `right` to either side. */
function shiftAt({ runs }: CandidateRing, right: number, rng: SeededRng): Transfer[] {
  const left = runs.previous[right] as number;
  const ownerLeft = runs.owner[left] as number;
  const ownerRight = runs.owner[right] as number;
  if (ownerLeft === ownerRight) return [];
  const source = rng(2) === 0 ? right : left;
  const all = runs.length(source);
  const length = rng(2) === 0 ? all : 1 + rng(all);
  if (source === right) return [{ first: right, length, from: ownerRight, to: ownerLeft }];
  return [{ first: left + all - length, length, from: ownerLeft, to: ownerRight }];
}

function extraMoves(transfers: readonly Transfer[], currentOwners: Uint16Array): number {
  let extra = 0;
  for (const { first, length, from, to } of transfers) {
    for (let slot = first; slot < first + length; slot++) {
      extra += Number(currentOwners[slot] !== to) - Number(currentOwners[slot] !== from);
    }
  }
  return extra;
}

function changedSlots(candidate: CandidateRing, currentOwners: Uint16Array): number[] {
  const changed: number[] = [];
  for (const [slot, owner] of candidate.runs.toOwners().entries()) {
    if (owner !== currentOwners[slot]) changed.push(slot);
  }
  return changed;
}
