// Computes the next ring of a cluster that has not been converted to copysets. First it moves as
// few slots as possible to bring every member back to its quota (handOver). Then it varies which
// slots move, until the replica loads are balanced again (polish.ts).
//
// A member that joins S equal ones receives 16,384 / (S + 1) slots. Between the other members
// nothing moves, except for a few per cent of that number where their replica loads would become
// unequal.

import { assert } from '../../../base/assert.ts';
import { SLOT_COUNT } from '../../../base/ids.ts';
import { bisect } from '../../../base/lists/bisect.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { createSeededRng, type Quota, RUNS_PER_MEMBER, type SeededRng } from '../quota.ts';
import type { Member, Ring } from '../ring.ts';
import { checkMembers, checkRing } from '../ring-checks.ts';
import { CandidateRing, type Transfer } from './candidate-ring.ts';
import type { PlacementOptions } from './placement.ts';
import { polish } from './polish.ts';

/** Additional moves that may be spent on balanced replica loads, relative to the minimum. */
const EXTRA_MOVES = 0.04;
const POLISH_ATTEMPTS = 5_000;
/**
 * Maximum number of plans tried with different seeds, until one has an error of at most ERROR_MAX.
 */
const PLANS_MAX = 4;
/** Largest accepted deviation of a replica load from its ideal. */
const ERROR_MAX = 0.045;
/**
 * If the best of two plans deviates this much, hosts or racks are too unequal for a better plan.
 */
const ERROR_HOPELESS = 0.1;

/**
 * Returns the ring of the next epoch for exactly these members, which are matched to those of
 * `ring` by their ids. Throws PLACEMENT_IMPOSSIBLE, see checkMembers.
 */
export function rebalance(
  ring: Ring,
  members: readonly Member[],
  { n, seed = 1 }: PlacementOptions,
): Ring {
  checkRing(ring);
  checkMembers(members);
  const everyone = [...members, ...leaving(ring, members)];
  const owners = ownersAmong(ring, everyone);
  let best: CandidateRing | undefined;
  let error = Number.POSITIVE_INFINITY;
  for (let plan = 0; plan < PLANS_MAX && error > ERROR_MAX; plan++) {
    const candidate = new CandidateRing({
      members: everyone,
      stayingCount: members.length,
      owners,
      n,
    });
    replan(candidate, owners, createSeededRng(seed + PLANS_MAX * ring.epoch + plan));
    if (candidate.worst.error < error) {
      best = candidate;
      error = candidate.worst.error;
    }
    if (plan > 0 && error > ERROR_HOPELESS) break;
  }
  assert(best !== undefined, 'at least one plan is made');
  return { epoch: ring.epoch + 1, members, owners: best.runs.toOwners() };
}

function replan(candidate: CandidateRing, owners: Uint16Array, rng: SeededRng): void {
  handOver(candidate, rng);
  const planned = candidate.runs.toOwners();
  const moves = planned.reduce((sum, owner, slot) => sum + Number(owner !== owners[slot]), 0);
  const movesMax = Math.floor(moves * (1 + EXTRA_MOVES));
  const existing = { owners, movesMax };
  if (moves > 0) polish(candidate, { rng, attempts: POLISH_ATTEMPTS, existing });
}

function leaving(ring: Ring, members: readonly Member[]): Member[] {
  const staying = new Set(members.map(({ id }) => id));
  return ring.members.filter(({ id }) => !staying.has(id));
}

/** Returns the current owners as indices in another member list. */
function ownersAmong(ring: Ring, members: readonly Member[]): Uint16Array {
  const indexOf = new Map(members.map(({ id }, index) => [id, index]));
  const indices = ring.members.map(({ id }) => indexOf.get(id) as number);
  return ring.owners.map((owner) => indices[owner] as number);
}

// The hand-over brings every member back to its quota with as few moves as possible. First, members
// below their quota take pieces from others. Then, members above their quota and leaving members
// give pieces away.
//
// A piece is about as long as a run. For each transfer up to forty random candidates are compared
// (fewer if the whole cluster changes), at the start, the end and in the middle of runs, and the
// cheapest is made. Half of the candidates favour long runs, so that the runs of the first members
// are divided as the cluster grows.
//
// To keep the number of moves minimal, members within their range give only what those above their
// range cannot supply.

const TRIALS_MAX = 40;
const TRIALS_MIN = 8;
/** Total number of candidates compared in one hand-over. Each takes about 50 µs. */
const TRIALS_TOTAL = 4_000;
/** The remainder of a run is transferred too if it is shorter than this fraction of a piece. */
const SHORT_REMAINDER_FRACTION = 1 / 3;

/** The constraints for one transfer: how many slots each member may give or receive. */
interface Offer {
  /** Number of candidates to compare before one is chosen. */
  readonly trials: number;
  /** Number of slots that a member may give. */
  spare(member: number): number;
  /** Number of slots that a member may receive. */
  room(member: number): number;
  /** Picks a member that has room, possibly at random. */
  receiver(): number;
}

export function handOver(candidate: CandidateRing, rng: SeededRng): void {
  const trials = trialsFor(candidate);
  fillDeficits(candidate, trials, rng);
  giveAway(candidate, trials, rng);
}

function trialsFor({ runs, owned, quotas }: CandidateRing): number {
  const toGive = quotas.reduce((sum, { share }, i) => sum + Math.max(0, at(owned, i) - share), 0);
  const runLength = SLOT_COUNT / runs.firsts().length;
  const transfers = 1 + toGive / runLength;
  return Math.round(Math.max(TRIALS_MIN, Math.min(TRIALS_MAX, TRIALS_TOTAL / transfers)));
}

/** Gives slots to every member below its range, until it has its share, rounded down. */
function fillDeficits(candidate: CandidateRing, trials: number, rng: SeededRng): void {
  const { owned, quotas } = candidate;
  const quota = (member: number) => quotas[member] as Quota;
  const has = (member: number) => owned[member] as number;
  const receivers = [...quotas.keys()].filter((member) => has(member) < quota(member).low);
  const receiverSet = new Set(receivers);
  const deficit = (member: number) => Math.floor(quota(member).share) - has(member);
  for (;;) {
    const wanting = receivers.filter((member) => deficit(member) > 0);
    if (wanting.length === 0) return;
    const emptiest = wanting.reduce((a, b) =>
      deficit(b) / quota(b).share > deficit(a) / quota(a).share ? b : a,
    );
    const totalDeficit = sumOf(wanting, (member) => deficit(member));
    const excess = (member: number) => Math.max(0, has(member) - quota(member).high);
    const free = Math.max(0, totalDeficit - sumOf([...quotas.keys()], excess));
    makeBestTransfer(candidate, rng, {
      trials,
      spare: (member) =>
        receiverSet.has(member)
          ? 0
          : Math.min(has(member) - quota(member).low, excess(member) + free),
      room: deficit,
      receiver: () => emptiest,
    });
  }
}

/** Takes slots from every member above its range. The range of a member that leaves ends at 0. */
function giveAway(candidate: CandidateRing, trials: number, rng: SeededRng): void {
  const { owned, quotas } = candidate;
  const quota = (member: number) => quotas[member] as Quota;
  const has = (member: number) => owned[member] as number;
  const fullness = (member: number) => has(member) / quota(member).share;
  for (;;) {
    if (!quotas.keys().some((member) => has(member) > quota(member).high)) return;
    const withRoom = [...quotas.keys()]
      .filter((member) => has(member) < quota(member).high)
      .sort((a, b) => fullness(a) - fullness(b));
    makeBestTransfer(candidate, rng, {
      trials,
      spare: (member) => has(member) - quota(member).high,
      room: (member) => quota(member).high - has(member),
      receiver: () => {
        const among = rng(2) === 0 ? withRoom.length : Math.min(4, withRoom.length);
        return withRoom[rng(among)] as number;
      },
    });
  }
}

function makeBestTransfer(candidate: CandidateRing, rng: SeededRng, offer: Offer): void {
  const { runs, quotas } = candidate;
  const sources = runs.firsts().filter((first) => offer.spare(runs.owner[first] as number) > 0);
  const ends = cumulativeSums(sources.map((first) => runs.length(first)));
  const currentCost = candidate.cost;
  let best: Transfer | undefined;
  let bestCost = Number.POSITIVE_INFINITY;
  for (let trial = 0; trial < offer.trials; trial++) {
    const pick = trial % 2 === 0 ? rng(sources.length) : pickByLength(ends, rng);
    const to = offer.receiver();
    const piece = Math.max(1, Math.round((quotas[to] as Quota).share / RUNS_PER_MEMBER));
    for (const transfer of transfersFrom(
      candidate,
      sources[pick] as number,
      to,
      piece,
      offer,
      rng,
    )) {
      // Longer pieces leave less to do, so a whole piece is worth a cost increase of 1.
      const cost = candidate.costWith(transfer) - currentCost - transfer.length / piece;
      if (cost < bestCost) {
        best = transfer;
        bestCost = cost;
      }
    }
  }
  assert(best !== undefined, 'if a member has too few slots, another member has a surplus');
  candidate.apply(best);
}

/** Returns the candidate transfers within the run at `first`. */
function transfersFrom(
  { runs }: CandidateRing,
  first: number,
  to: number,
  piece: number,
  offer: Offer,
  rng: SeededRng,
): Transfer[] {
  const from = runs.owner[first] as number;
  const all = runs.length(first);
  const lengthMax = Math.min(offer.spare(from), offer.room(to), all);
  const length =
    all <= lengthMax && all < piece * (1 + SHORT_REMAINDER_FRACTION)
      ? all
      : Math.min(piece, lengthMax);
  const starts = [first];
  if (length < all) starts.push(first + all - length);
  if (2 * length < all) starts.push(first + rng(all - length));
  return starts.map((start) => ({ first: start, length, from, to }));
}

/** Returns the cumulative sums of the lengths. */
function cumulativeSums(lengths: readonly number[]): number[] {
  let sum = 0;
  return lengths.map((length) => (sum += length));
}

/** Picks a random index, with a probability proportional to its length. */
function pickByLength(ends: readonly number[], rng: SeededRng): number {
  const point = rng(ends.at(-1) as number);
  return bisect(ends.length - 1, (index) => at(ends, index) <= point);
}

function at(numbers: ArrayLike<number>, index: number): number {
  return numbers[index] as number;
}
