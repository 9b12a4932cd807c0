// Counts of several nodes that add up. When a network is split, both sides may go on counting on
// one key. Of two plain values the newer one would stay, and with it the increments of one side
// only. So the value of a counter has a small table beside it: what each actor has added in all.
//
// The value that clients read is always the sum: base + all that was added − all that a later SET
// had seen. Two tables are merged without losing or doubling anything. Of each actor the later
// share counts, for it contains the earlier one:
//
//   one side     base 10   n1 added 3   n2 added 1   14
//   the other    base 10   n1 added 2   n2 added 5   17
//   merged       base 10   n1 added 3   n2 added 5   18
//
// - SET and DEL write another base. What its writer had seen is marked as `seen` and counts no
//   more. Of two bases the later one stays.
// - The base, the expiry and each share have an origin (origin.ts). A share that is ordered before
//   a blind base does not count, as in the serial order "INCR, then SET". A share that grew long
//   after the SET, on the other side of a partition, counts on top of the new base.
// - A change of the expiry alone leaves the base as it is. Of two the later one stays.
// - An entry that a copy lacks although its context covers it was dropped there: see
//   withoutOldActors(). So no merge brings it back.
//
// This holds under the conflict rule `latest` only, where an object has one sibling. The table is a
// function of the writes that the context covers, as everything else in an object.
//
// Source: Shapiro, Preguiça, Baquero, Zawirski: "A comprehensive study of Convergent and
// Commutative Replicated Data Types" (2011), section 3.1.3, the PN-counter; the resets follow
// Weber, Bieniusa, Poetzsch-Heffter: "The problem with embedded CRDT counters and a solution"
// (PaPoC 2016).

import { compareDots, type Dot, nodeNumberOf } from './dot.ts';
import type { HybridTime } from './hybrid-clock.ts';
import {
  compareOrigins,
  laterOrigin,
  NO_NODE,
  NO_ORIGIN,
  type Origin,
  originOf,
} from './origin.ts';
import { trimmed } from './pruning.ts';
import type { Counter, CounterOrder, Share, Sibling, StoredObject } from './stored-object.ts';
import { isStub, STUB_EXPIRY } from './stub.ts';
import { covers, descends, mergeVectors, type VersionVector } from './version-vector.ts';

/** A longer text is no sum of ours. */
export const INTEGER_BYTES_MAX = 40;
const INTEGER = /^(0|-?[1-9]\d*)$/;
const NO_VALUE = Buffer.alloc(0);
const NO_ORDER: CounterOrder = { baseNode: NO_NODE, expiryOrigin: NO_ORIGIN, expiryNode: NO_NODE };

/** What a write does to the value before: replaces it, changes its expiry only, or adds to it. */
export type Effect = 'replace' | 'expire' | bigint;

export interface CountedWrite {
  readonly dot: Dot;
  readonly time: HybridTime;
  /** Undefined for a blind write. */
  readonly origin?: Origin | undefined;
  readonly expiresAt: number;
  readonly effect: Effect;
  /** When the value before had expired, as a hybrid time; undefined if it had not. */
  readonly expired: HybridTime | undefined;
}

/** The table of the sibling that the write leaves; `before` is the sibling that it replaces. */
export function counterAfter(
  before: Sibling | undefined,
  write: CountedWrite,
): Counter | undefined {
  const table = tableAfter(before, write);
  if (table === undefined || write.origin === undefined) return table;
  const node = nodeNumberOf(write.dot.actor);
  const old = before === undefined ? NO_ORDER : counterOrderOf(before);
  const baseNode = write.effect === 'replace' ? node : old.baseNode;
  const isNewExpiry = table.expiryTime === write.time;
  const expiry = isNewExpiry ? { expiryOrigin: write.origin, expiryNode: node } : old;
  const { expiryOrigin, expiryNode } = expiry;
  return { ...table, order: { baseNode, expiryOrigin, expiryNode } };
}

function tableAfter(before: Sibling | undefined, write: CountedWrite): Counter | undefined {
  const { time, expiresAt, effect, expired } = write;
  const known = before?.counter;
  if (typeof effect !== 'bigint') {
    if (known === undefined) return undefined;
    if (effect === 'expire') return { ...known, expiryTime: time };
    return { baseTime: time, hasBase: true, expiryTime: time, shares: known.shares.map(asSeen) };
  }
  const old = known ?? {
    baseTime: before?.time ?? 0,
    hasBase: before !== undefined,
    expiryTime: before?.time ?? 0,
    shares: [],
  };
  const { baseTime, expiryTime } = old;
  if (expired !== undefined) {
    // The value was gone when it expired. Nobody can say so in time, so the next write does.
    // A stub has lost the time of its expiry, and its end must still be ordered after its base.
    const goneTime = Math.max(baseTime + 1, Math.min(expired, time));
    const shares = withAdded(old.shares.map(asSeen), { ...write, effect }, NO_ORIGIN);
    return { baseTime: goneTime, hasBase: false, expiryTime: time, shares };
  }
  const base = before === undefined ? NO_ORIGIN : baseOriginOf(before);
  const shares = withAdded(old.shares, { ...write, effect }, base);
  if (before !== undefined && !before.isTombstone) return { ...old, shares };
  // Only a new expiry is one: of two nodes that begin to count, the other may have set one.
  return { baseTime, hasBase: false, expiryTime: expiresAt === 0 ? expiryTime : time, shares };
}

function asSeen({ actor, from, last, sum }: Share): Share {
  return { actor, from, last, sum, seen: last, seenSum: sum };
}

/** `base` is the origin of the base. Increments that it has overwritten must not count again. */
function withAdded(
  shares: readonly Share[],
  { dot: { actor, counter }, origin, effect }: CountedWrite & { readonly effect: bigint },
  base: Origin,
): Share[] {
  const own = shares.find((share) => share.actor === actor);
  const others = shares.filter((share) => share !== own);
  const start = own ?? { actor, from: counter, last: 0, sum: 0n, seen: 0, seenSum: 0n };
  const { from, sum, seen, seenSum } = shareCounts(start, base) ? start : asSeen(start);
  const next = { actor, from, last: counter, sum: sum + effect, seen, seenSum };
  return [...others, origin === undefined ? next : { ...next, origin }].sort(byActor);
}

/** The origin of the write that set the base of a counter, or of any other sibling itself. */
export function baseOriginOf(sibling: Sibling): Origin {
  return sibling.origin ?? impliedOrigin(sibling, sibling.counter?.baseTime);
}

function counterOrderOf(sibling: Sibling): CounterOrder {
  const { counter, dot } = sibling;
  if (counter?.order !== undefined) return counter.order;
  const node = nodeNumberOf(dot.actor);
  if (counter === undefined) {
    return { baseNode: node, expiryOrigin: originOf(sibling), expiryNode: node };
  }
  const expiryOrigin = impliedOrigin(sibling, counter.expiryTime);
  return { baseNode: baseOriginOf(sibling).node, expiryOrigin, expiryNode: expiryOrigin.node };
}

/**
 * The origin of a part of a sibling that stores none. Only the newest write has a known node. The
 * others get the lowest number, so that they never follow a write that was derived from them.
 */
function impliedOrigin(sibling: Sibling, time = sibling.time): Origin {
  if (time === sibling.time) return originOf(sibling);
  return time === 0 ? NO_ORIGIN : { time, node: NO_NODE + 1 };
}

/** The latest origin of any part of the sibling, which a derived write inherits. */
export function newestOriginIn(sibling: Sibling): Origin {
  if (sibling.origin === undefined) return originOf(sibling);
  let newest = laterOrigin(sibling.origin, counterOrderOf(sibling).expiryOrigin);
  for (const { origin } of sibling.counter?.shares ?? []) {
    if (origin !== undefined) newest = laterOrigin(newest, origin);
  }
  return newest;
}

function byActor(a: Share, b: Share): number {
  return a.actor - b.actor;
}

/**
 * Drops the shares of actors that have no entry of their own in the context any more, since it is
 * closed: see pruning.ts. Their numbers are part of the base from now on.
 */
export function withoutOldActors(sibling: Sibling, context: VersionVector): Sibling {
  const { counter } = sibling;
  if (counter === undefined) return sibling;
  const isOld = ({ actor }: Share) => !context.some((each) => each.actor === actor);
  const old = counter.shares.filter(isOld);
  if (old.length === 0) return sibling;
  const shares = counter.shares.filter((share) => !isOld(share));
  const base = baseOriginOf(sibling);
  const hasBase = counter.hasBase || old.some((share) => shareCounts(share, base));
  return { ...sibling, counter: { ...counter, hasBase, shares } };
}

export function hasCounter(object: { readonly siblings: readonly object[] }): boolean {
  for (const sibling of object.siblings) {
    if ((sibling as Partial<Sibling>).counter !== undefined) return true;
  }
  return false;
}

/** Merges two objects of which at least one has a counter. */
export function mergeCounted(a: StoredObject, b: StoredObject): StoredObject {
  if (descends(a.context, b.context)) return a;
  if (descends(b.context, a.context)) return b;
  const parts = [...partsOf(a, b), ...partsOf(b, a)];
  const siblings = parts.length === 0 ? [] : [siblingOf(parts.reduce(joined))];
  const context = trimmed(mergeVectors(a.context, b.context), siblings);
  return { context, siblings };
}

/** A sibling taken apart: what it shows is computed from this. */
interface Parts extends CounterOrder {
  readonly dot: Dot;
  readonly time: HybridTime;
  /** With `time` and `dot`, the place of the sibling in the order of writes. */
  readonly newestOrigin: Origin;
  /** Whether the sibling stores its origins, which are otherwise implied by its times. */
  readonly hasOrigins: boolean;
  readonly baseOrigin: Origin;
  readonly baseTime: HybridTime;
  /** Undefined if the key was deleted. */
  readonly base: bigint | Buffer | undefined;
  /** Whether the base was a text that has expired and was stripped (expired-values.ts). */
  readonly isStripped: boolean;
  readonly deleted: Origin | undefined;
  readonly expiryTime: HybridTime;
  readonly expiresAt: number;
  readonly shares: readonly Share[];
}

/** What the siblings of `own` bring into a merge with `other`. */
function partsOf(own: StoredObject, other: StoredObject): Parts[] {
  return own.siblings.flatMap((sibling) => {
    const { dot, time, expiresAt, counter } = sibling;
    const all = counter?.shares ?? [];
    const shares = all.filter(({ actor, from, last }) => {
      if (!covers(other.context, { actor, counter: last })) return true;
      return other.siblings.some(({ counter: known }) => {
        return known?.shares.some((share) => share.actor === actor && share.from === from);
      });
    });
    // Where the other copy has nothing, it has erased what it knew of.
    const isErased = other.siblings.length === 0 && covers(other.context, dot);
    const origin = baseOriginOf(sibling);
    if (isErased && !shares.some((share) => shareCounts(share, origin))) return [];
    // If the other copy is closed, the shares that it lacks are part of its base, and so of this.
    const parts: Parts = {
      dot,
      time,
      newestOrigin: newestOriginIn(sibling),
      hasOrigins: sibling.origin !== undefined,
      baseOrigin: isErased ? NO_ORIGIN : origin,
      baseTime: isErased ? 0 : (counter?.baseTime ?? time),
      base: isErased ? undefined : baseOf(sibling, shares),
      isStripped: !isErased && isStub(sibling),
      deleted: isErased ? undefined : sibling.deleted,
      ...counterOrderOf(sibling),
      ...(isErased && { baseNode: NO_NODE }),
      expiryTime: counter?.expiryTime ?? time,
      // siblingOf() has overwritten the expiry of this counter, which must not end a later base.
      expiresAt: counter !== undefined && isStub(sibling) ? 0 : expiresAt,
      shares,
    };
    return [parts];
  });
}

function baseOf(sibling: Sibling, shares: readonly Share[]) {
  const { isTombstone, value, counter } = sibling;
  if (isTombstone || counter?.hasBase === false) return undefined;
  const number = integerIn(value);
  return number === undefined ? value : number - sumOf(shares, baseOriginOf(sibling));
}

export function integerIn(value: Buffer): bigint | undefined {
  if (value.length > INTEGER_BYTES_MAX) return undefined;
  const text = value.toString('latin1');
  return INTEGER.test(text) ? BigInt(text) : undefined;
}

function sumOf(shares: readonly Share[], base: Origin): bigint {
  return shares.reduce((sum, share) => {
    return shareCounts(share, base) ? sum + share.sum - share.seenSum : sum;
  }, 0n);
}

/** Whether the share adds to the value on top of a base with the origin `base`. */
export function shareCounts({ last, seen, origin }: Share, base: Origin): boolean {
  if (last <= seen) return false;
  return origin === undefined || base.node === NO_NODE || compareOrigins(origin, base) >= 0;
}

/** Whether `context` covers the write that left the sibling, and all that its value counts. */
export function isSeen(sibling: Sibling, context: VersionVector): boolean {
  const base = baseOriginOf(sibling);
  const added = sibling.counter?.shares.filter((share) => shareCounts(share, base)) ?? [];
  const dots = [sibling.dot, ...added.map(({ actor, last }) => ({ actor, counter: last }))];
  return dots.every((each) => covers(context, each));
}

function joined(a: Parts, b: Parts): Parts {
  const isNewer =
    compareOrigins(a.newestOrigin, b.newestOrigin) || a.time - b.time || compareDots(a.dot, b.dot);
  const isBase =
    compareOrigins(a.baseOrigin, b.baseOrigin) ||
    a.baseTime - b.baseTime ||
    a.baseNode - b.baseNode ||
    compareBases(a.base, b.base);
  const isExpiry =
    compareOrigins(a.expiryOrigin, b.expiryOrigin) ||
    a.expiryTime - b.expiryTime ||
    a.expiryNode - b.expiryNode ||
    a.expiresAt - b.expiresAt;
  const { dot, time, newestOrigin } = isNewer >= 0 ? a : b;
  const { base, baseOrigin, baseTime, baseNode, isStripped, deleted } = isBase >= 0 ? a : b;
  const { expiryOrigin, expiryTime, expiryNode, expiresAt } = isExpiry >= 0 ? a : b;
  return {
    ...{ dot, time, newestOrigin, hasOrigins: a.hasOrigins || b.hasOrigins },
    ...{ base, baseOrigin, baseTime, baseNode, isStripped, deleted },
    ...{ expiryOrigin, expiryTime, expiryNode, expiresAt },
    shares: unionOf(a.shares, b.shares),
  };
}

/** Any order will do: two bases of the same time were written by clocks that ran equally. */
function compareBases(a: Parts['base'], b: Parts['base']): number {
  if (typeof a === 'bigint' && typeof b === 'bigint') return a < b ? -1 : a > b ? 1 : 0;
  if (Buffer.isBuffer(a) && Buffer.isBuffer(b)) return Buffer.compare(a, b);
  const rank = (base: Parts['base']) => (base === undefined ? 0 : Buffer.isBuffer(base) ? 2 : 1);
  return rank(a) - rank(b);
}

function unionOf(a: readonly Share[], b: readonly Share[]): readonly Share[] {
  const all = new Map(a.map((share) => [share.actor, share]));
  for (const share of b) {
    const other = all.get(share.actor);
    all.set(share.actor, other === undefined ? share : laterOf(other, share));
  }
  return [...all.values()].sort(byActor);
}

/** Both are of one actor. If one has begun later, the other was erased before. */
function laterOf(a: Share, b: Share): Share {
  if (a.from !== b.from) return a.from > b.from ? a : b;
  const { last, sum, origin } = a.last >= b.last ? a : b;
  const { seen, seenSum } = a.seen >= b.seen ? a : b;
  const share = { actor: a.actor, from: a.from, last, sum, seen, seenSum };
  return origin === undefined || seen === last ? share : { ...share, origin };
}

function siblingOf(parts: Parts): Sibling {
  const { dot, time, base, baseOrigin, baseTime, deleted, expiryTime, shares } = parts;
  const { baseNode, expiryOrigin, expiryNode } = parts;
  const order = { baseNode, expiryOrigin, expiryNode };
  const table = { baseTime, hasBase: base !== undefined, expiryTime, shares };
  const facts = {
    ...{ dot, time, counter: table, ...(deleted && { deleted }) },
    ...(needsOrigins(parts) && { origin: baseOrigin, counter: { ...table, order } }),
  };
  if (base === undefined && !shares.some((share) => shareCounts(share, baseOrigin))) {
    return { ...facts, expiresAt: 0, isTombstone: true, value: NO_VALUE };
  }
  const number = typeof base === 'bigint' ? base : 0n;
  const sum = number + sumOf(shares, baseOrigin);
  const value = Buffer.isBuffer(base) ? base : Buffer.from(String(sum));
  // A later expiry of the counter must not make a stub look like a live, empty value.
  const expiresAt = parts.isStripped ? STUB_EXPIRY : parts.expiresAt;
  return { ...facts, expiresAt, isTombstone: false, value };
}

/** False if the newest write is blind and has replaced everything: it is its own origin. */
function needsOrigins(parts: Parts): boolean {
  const { dot, time, hasOrigins, baseOrigin, expiryOrigin, shares } = parts;
  const own = originOf({ dot, time });
  const isOwn = compareOrigins(baseOrigin, own) === 0 && compareOrigins(expiryOrigin, own) === 0;
  return hasOrigins && (!isOwn || shares.some(({ origin }) => origin !== undefined));
}
