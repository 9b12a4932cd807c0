// Counters whose increments on different nodes add up. During a network partition, both sides may
// keep incrementing the same key. With ordinary values the newer value would win, and the other
// side's increments would be lost. A counter therefore stores a small table with its value: the
// total that each actor has added (the actor's contribution).
//
// The value that clients read is always: base + all increments − the increments that a later SET
// had seen. Merging two tables neither loses nor double-counts an increment. For each actor the
// later contribution wins, because it includes the earlier increments:
//
//   one side     base 10   n1 added 3   n2 added 1   14
//   the other    base 10   n1 added 2   n2 added 5   17
//   merged       base 10   n1 added 3   n2 added 5   18
//
// - SET and DEL write a new base. The increments that their writer had seen are marked as `seen`
//   and stop counting. The later of two bases wins.
// - The base, the expiry and each contribution have an origin (origin.ts). A contribution that is
//   ordered before a blind base does not count, as in the serial order "INCR, then SET". If it grew
//   long after the SET, on the other side of a partition, it counts on top of the new base.
// - Changing only the expiry leaves the base unchanged. The later of two expiry changes wins.
// - A text (a value that is not an integer) that was written without a table never takes over the
//   expiry of a concurrent counter. If that expiry is the later one, the text counts as deleted and
//   the increments remain. A merge therefore never needs the bytes of an expired text, which a
//   replica may have removed (expired-values.ts).
// - Some increment must then remain, or the merge would lose every write. So a value that replaces
//   the increments wins over that text: a blind write by its origin, and a derived write, which may
//   have the origin of the text, as an overwrite. Closing a context keeps the last increment.
// - If an entry is missing from a copy whose context covers it, that copy has dropped the entry
//   (see withoutOldActors()), so a merge does not bring it back.
//
// Counters work this way only under the conflict rule `latest`, where an object has one sibling.
// Like everything else in an object, the table is a function of the writes that the context covers.
//
// Source: Shapiro, Preguiça, Baquero, Zawirski: "A comprehensive study of Convergent and
// Commutative Replicated Data Types" (2011), section 3.1.3, the PN-counter; the resets follow
// Weber, Bieniusa, Poetzsch-Heffter: "The problem with embedded CRDT counters and a solution"
// (PaPoC 2016).

import { NO_BYTES } from '../../base/bytes.ts';
import { addIntegers, type ExactInteger, parseExactInteger } from '../../base/exact-integer.ts';
import type { Effect } from '../../base/write-effect.ts';
import { compareDots, type Dot, nodeNumberOf } from './dot.ts';
import { decodeTable } from './entry-table-format.ts';
import type { HybridTime } from './hybrid-clock.ts';
import {
  compareOrigins,
  laterOrigin,
  NO_NODE,
  NO_ORIGIN,
  type Origin,
  originOf,
} from './origin.ts';
import { closed, trimmed } from './pruning.ts';
import {
  type Contribution,
  type Counter,
  type CounterOrder,
  hasTable,
  type Sibling,
  type StoredObject,
} from './stored-object.ts';
import { isStub } from './stub.ts';
import { covers, descends, mergeVectors, type VersionVector } from './version-vector.ts';

/** Maximum length of a value that is parsed as an integer. No counter sum is longer. */
export const INTEGER_BYTES_MAX = 40;
const NO_CONTRIBUTIONS: readonly Contribution[] = [];
/** The order of a counter that has only been incremented. */
export const NO_ORDER: CounterOrder = {
  baseNode: NO_NODE,
  isOverwrite: false,
  expiryOrigin: NO_ORIGIN,
  expiryNode: NO_NODE,
};

export function isIncrement(effect: Effect | undefined): effect is ExactInteger {
  return typeof effect === 'number' || typeof effect === 'bigint';
}

/**
 * Returns the counter table of the sibling `write`, whose origin is still that of the write itself.
 * `before` is the sibling that it replaces, and `expired` the time at which that expired, if it
 * has.
 */
export function counterAfter(
  before: Sibling | undefined,
  write: Sibling,
  effect: Effect,
  expired?: HybridTime,
): Counter | undefined {
  if (isIncrement(effect)) return counterAfterIncrement(before, write, effect, expired);
  if (before?.counter === undefined) return undefined;
  const { time } = write;
  const known = before.counter;
  const isReplaced = effect === 'replace';
  // If no increment counts, an expiry change rewrites the value, as it does without a table.
  const isNewBase =
    isReplaced || (write.origin !== undefined && (hasText(write) || !isCounting(before)));
  return {
    baseTime: isNewBase ? time : known.baseTime,
    hasBase: isReplaced || known.hasBase,
    expiryTime: time,
    order: orderAfter(before, write, isReplaced ? 'value' : isNewBase ? 'base' : 'expiry'),
    contributions: isReplaced ? known.contributions.map(asSeen) : known.contributions,
  };
}

function counterAfterIncrement(
  before: Sibling | undefined,
  write: Sibling,
  increment: ExactInteger,
  expired: HybridTime | undefined,
): Counter {
  const { time } = write;
  const known = before?.counter;
  let baseTime = known?.baseTime ?? before?.time ?? 0;
  let expiryTime = known?.expiryTime ?? before?.time ?? 0;
  let contributions = known?.contributions ?? NO_CONTRIBUTIONS;
  const hadValue = before !== undefined && !before.isTombstone && expired === undefined;
  if (expired !== undefined) {
    // No write records the expiry of a value when it happens, so the next write records it. A stub
    // has lost the time of its expiry, and its end must still be ordered after its base.
    baseTime = Math.max(baseTime + 1, Math.min(expired, time));
    expiryTime = time;
    contributions = contributions.map(asSeen);
  } else if (!hadValue && write.expiresAt !== 0) {
    // Without an expiry the time stays, because another node that concurrently starts the counter
    // may have set an expiry.
    expiryTime = time;
  }
  return {
    baseTime,
    hasBase: hadValue && (known?.hasBase ?? true),
    expiryTime,
    order: orderAfter(before, write, expiryTime === time ? 'expiry' : 'contributions'),
    contributions: withAdded(
      contributions,
      write,
      increment,
      before ? baseOriginOf(before) : NO_ORIGIN,
    ),
  };
}

/**
 * Returns the order of a counter after a write. `base`: the write has set the expiry, and written
 * the same base again. `value`: it has set the expiry, and replaced or deleted the base.
 */
function orderAfter(
  before: Sibling | undefined,
  write: Sibling,
  changed: 'contributions' | 'expiry' | 'base' | 'value',
): CounterOrder | undefined {
  const { dot, isTombstone, origin } = write;
  if (origin === undefined) return undefined;
  const old = before === undefined ? NO_ORDER : counterOrderOf(before);
  if (changed === 'contributions') return old;
  const node = nodeNumberOf(dot.actor);
  return {
    baseNode: changed === 'expiry' ? old.baseNode : node,
    isOverwrite: old.isOverwrite || (changed === 'value' && !isTombstone),
    expiryOrigin: origin,
    expiryNode: hasText(write) ? NO_NODE : node,
  };
}

function hasText({ isTombstone, value }: Sibling): boolean {
  return !isTombstone && parseIntegerValue(value) === undefined;
}

/** Whether any increment adds to the value of the sibling. */
function isCounting(sibling: Sibling): boolean {
  const base = baseOriginOf(sibling);
  for (const contribution of sibling.counter?.contributions ?? NO_CONTRIBUTIONS) {
    if (isContributionCounted(contribution, base)) return true;
  }
  return false;
}

function asSeen({ actor, from, last, sum }: Contribution): Contribution {
  return { actor, from, last, sum, seen: last, seenSum: sum, origin: undefined };
}

/**
 * Returns the contributions with the increment added. `base` is the origin of the base; increments
 * that the base has overwritten must not count again.
 */
function withAdded(
  contributions: readonly Contribution[],
  { dot: { actor, counter }, origin }: Sibling,
  increment: ExactInteger,
  base: Origin,
): Contribution[] {
  let index = 0;
  while (index < contributions.length && contributions[index]!.actor < actor) index++;
  const own = contributions[index];
  if (own === undefined || own.actor !== actor) {
    const first = {
      actor,
      from: counter,
      last: counter,
      sum: increment,
      seen: 0,
      seenSum: 0,
      origin,
    };
    return contributions.toSpliced(index, 0, first);
  }
  const { from, seen, seenSum } = isContributionCounted(own, base) ? own : asSeen(own);
  const sum = addIntegers(own.sum, increment);
  const next = contributions.slice();
  next[index] = { actor, from, last: counter, sum, seen, seenSum, origin };
  return next;
}

/**
 * Returns the origin of the write that set a counter's base, or the sibling's own origin if it has
 * no counter.
 */
export function baseOriginOf(sibling: Sibling): Origin {
  return sibling.origin ?? impliedOrigin(sibling, sibling.counter?.baseTime);
}

function counterOrderOf(sibling: Sibling): CounterOrder {
  const { counter, dot } = sibling;
  if (counter?.order !== undefined) return counter.order;
  const node = nodeNumberOf(dot.actor);
  if (counter === undefined) {
    return {
      baseNode: node,
      isOverwrite: false,
      expiryOrigin: originOf(sibling),
      expiryNode: node,
    };
  }
  const expiryOrigin = impliedOrigin(sibling, counter.expiryTime);
  const baseNode = baseOriginOf(sibling).node;
  return { baseNode, isOverwrite: false, expiryOrigin, expiryNode: expiryOrigin.node };
}

/**
 * Returns the origin of a component (base or expiry) of a sibling that stores no origins. Only the
 * node of the newest write is known. Older writes get the lowest node number, so that they are
 * never ordered after a write derived from them.
 */
function impliedOrigin(sibling: Sibling, time = sibling.time): Origin {
  if (time === sibling.time) return originOf(sibling);
  return time === 0 ? NO_ORIGIN : { time, node: NO_NODE + 1 };
}

/**
 * Returns the latest origin of any component of the sibling. A derived write inherits this origin.
 */
export function newestOriginIn(sibling: Sibling): Origin {
  if (sibling.origin === undefined) return originOf(sibling);
  if (sibling.counter === undefined) return sibling.origin;
  let newest = laterOrigin(sibling.origin, counterOrderOf(sibling).expiryOrigin);
  for (const { origin } of sibling.counter.contributions) {
    if (origin !== undefined) newest = laterOrigin(newest, origin);
  }
  return newest;
}

function byActor(a: Contribution, b: Contribution): number {
  return a.actor - b.actor;
}

/**
 * Closes the context of an object that all `primaries` have confirmed (pruning.ts). Returns the
 * object itself if there is nothing to close.
 *
 * The context of a table stays open. A crashed process's write may still arrive, and a closed
 * context would drop its entries, although the entries that they have replaced are gone too.
 */
export function withClosedContext(
  object: StoredObject,
  primaries: readonly number[],
): StoredObject {
  if (hasTable(object)) return object;
  const { siblings } = object;
  const context = closed(
    object.context,
    [...siblings, ...siblings.flatMap(lastIncrementIn)],
    primaries,
  );
  if (context === object.context) return object;
  return { context, siblings: siblings.map((sibling) => withoutOldActors(sibling, context)) };
}

/** Returns the concurrent writes that a sibling with a table combines. */
function versionsIn({ table, time }: Sibling): { readonly dot: Dot }[] {
  return table === undefined ? [] : decodeTable(table, time).versions.map((dot) => ({ dot }));
}

/**
 * Returns the increment that must not be folded into the base, because a concurrent text could
 * replace that base and then be deleted by the counter's later expiry (withoutOutdatedText()).
 */
function lastIncrementIn(sibling: Sibling): { readonly dot: Dot }[] {
  const { counter } = sibling;
  if (counter?.order === undefined || isOneWrite({ ...counter, ...counter.order })) return [];
  const counting = counter.contributions.filter((contribution) =>
    isContributionCounted(contribution, baseOriginOf(sibling)),
  );
  const latest = counting
    .sort((a, b) => compareOrigins(a.origin ?? NO_ORIGIN, b.origin ?? NO_ORIGIN))
    .at(-1);
  return latest === undefined ? [] : [{ dot: { actor: latest.actor, counter: latest.last } }];
}

/**
 * Drops the contributions of actors whose entries were removed when the context was closed (see
 * pruning.ts). Their sums become part of the base.
 */
function withoutOldActors(sibling: Sibling, context: VersionVector): Sibling {
  const { counter } = sibling;
  if (counter === undefined) return sibling;
  const isOld = ({ actor }: Contribution) => !context.some((each) => each.actor === actor);
  const old = counter.contributions.filter(isOld);
  if (old.length === 0) return sibling;
  const contributions = counter.contributions.filter((contribution) => !isOld(contribution));
  const base = baseOriginOf(sibling);
  const hasBase =
    counter.hasBase || old.some((contribution) => isContributionCounted(contribution, base));
  return { ...sibling, counter: { ...counter, hasBase, contributions } };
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
  const parts = [...componentsOf(a, b), ...componentsOf(b, a)];
  const siblings =
    parts.length === 0 ? [] : [buildSibling(withoutOutdatedText(parts.reduce(mergeComponents)))];
  const context = trimmed(mergeVectors(a.context, b.context), siblings);
  return { context, siblings };
}

/** A sibling decomposed into the components from which its visible value is computed. */
interface Components extends CounterOrder {
  readonly dot: Dot;
  readonly time: HybridTime;
  /** Together with `time` and `dot`, determines the sibling's position in the write order. */
  readonly newestOrigin: Origin;
  /** Whether the sibling stores its origins, which are otherwise implied by its times. */
  readonly hasOrigins: boolean;
  readonly baseOrigin: Origin;
  readonly baseTime: HybridTime;
  /** The counter's base value; undefined if the key was deleted. */
  readonly base: bigint | Buffer | undefined;
  /** Whether the base is the head of a collection, which otherwise behaves like a text. */
  readonly isCollection: boolean;
  /** Whether the base is a text that accepts only the expiry with which it was written. */
  readonly ownsExpiry: boolean;
  /** Whether the base is a text that expired and was stripped (expired-values.ts). */
  readonly isStripped: boolean;
  readonly deleted: Origin | undefined;
  readonly expiryTime: HybridTime;
  readonly expiresAt: number;
  readonly contributions: readonly Contribution[];
}

/** Returns the components that the siblings of `own` contribute to a merge with `other`. */
function componentsOf(own: StoredObject, other: StoredObject): Components[] {
  return own.siblings.flatMap((sibling) => {
    const { dot, time, expiresAt, counter } = sibling;
    const all = counter?.contributions ?? [];
    const contributions = all.filter(({ actor, from, last }) => {
      if (!covers(other.context, { actor, counter: last })) return true;
      return other.siblings.some(({ counter: known }) => {
        return known?.contributions.some(
          (contribution) => contribution.actor === actor && contribution.from === from,
        );
      });
    });
    // If the other copy has no siblings, it has purged every write that its context covers.
    const isErased = other.siblings.length === 0 && covers(other.context, dot);
    const origin = baseOriginOf(sibling);
    if (
      isErased &&
      !contributions.some((contribution) => isContributionCounted(contribution, origin))
    )
      return [];
    // If the other copy's context is closed, the contributions missing from it were folded into its
    // base, so they are folded into this base too.
    const base = isErased ? undefined : baseOf(sibling, contributions);
    const { baseTime = time, expiryTime = time } = counter ?? {};
    const order = counterOrderOf(sibling);
    const isText = Buffer.isBuffer(base);
    const parts: Components = {
      dot,
      time,
      newestOrigin: newestOriginIn(sibling),
      hasOrigins: sibling.origin !== undefined,
      baseOrigin: isErased ? NO_ORIGIN : origin,
      baseTime: isErased ? 0 : baseTime,
      base,
      isCollection: isText && sibling.isCollection === true,
      ownsExpiry: isText && isOneWrite({ baseTime, expiryTime, ...order }),
      isStripped: !isErased && isStub(sibling),
      deleted: isErased ? undefined : sibling.deleted,
      ...order,
      ...(isText && order.expiryNode === NO_NODE && { expiryNode: order.baseNode }),
      ...(isErased && { baseNode: NO_NODE, isOverwrite: false }),
      expiryTime,
      expiresAt,
      contributions,
    };
    return [parts];
  });
}

/** Whether the same write set the base and the expiry. */
function isOneWrite(parts: CounterOrder & Pick<Counter, 'baseTime' | 'expiryTime'>): boolean {
  return parts.baseTime === parts.expiryTime && parts.baseNode === parts.expiryNode;
}

/**
 * Deletes a text base if a concurrent counter has set a later expiry. Objects without origins keep
 * the text, as they do on nodes of an early build of 0.1.0, unless its bytes are gone.
 */
function withoutOutdatedText(parts: Components): Components {
  const { hasOrigins, isStripped, ownsExpiry } = parts;
  const isOutdated = (isStripped || (ownsExpiry && hasOrigins)) && !isOneWrite(parts);
  return isOutdated ? { ...parts, base: undefined } : parts;
}

function baseOf(sibling: Sibling, contributions: readonly Contribution[]) {
  const { isTombstone, value, counter } = sibling;
  if (isTombstone || counter?.hasBase === false) return undefined;
  const number = parseIntegerValue(value);
  return number === undefined
    ? value
    : BigInt(number) - sumOf(contributions, baseOriginOf(sibling));
}

export function parseIntegerValue(value: Buffer): ExactInteger | undefined {
  return parseExactInteger(value, INTEGER_BYTES_MAX);
}

function sumOf(contributions: readonly Contribution[], base: Origin): bigint {
  return contributions.reduce((sum, contribution) => {
    return isContributionCounted(contribution, base)
      ? sum + BigInt(contribution.sum) - BigInt(contribution.seenSum)
      : sum;
  }, 0n);
}

/** Whether the contribution adds to the value on top of a base with the origin `base`. */
export function isContributionCounted({ last, seen, origin }: Contribution, base: Origin): boolean {
  if (last <= seen) return false;
  return origin === undefined || base.node === NO_NODE || compareOrigins(origin, base) >= 0;
}

/**
 * Whether `context` covers the write that created the sibling and every concurrent write and
 * increment included in its value.
 */
export function isSeen(sibling: Sibling, context: VersionVector): boolean {
  const base = baseOriginOf(sibling);
  const added =
    sibling.counter?.contributions.filter((contribution) =>
      isContributionCounted(contribution, base),
    ) ?? [];
  const dots = [sibling.dot, ...added.map(({ actor, last }) => ({ actor, counter: last }))];
  dots.push(...versionsIn(sibling).map(({ dot }) => dot));
  return dots.every((each) => covers(context, each));
}

function mergeComponents(a: Components, b: Components): Components {
  const isNewer =
    compareOrigins(a.newestOrigin, b.newestOrigin) || a.time - b.time || compareDots(a.dot, b.dot);
  const isBase =
    compareOrigins(a.baseOrigin, b.baseOrigin) ||
    Number(a.isOverwrite) - Number(b.isOverwrite) ||
    a.baseTime - b.baseTime ||
    a.baseNode - b.baseNode ||
    compareBases(a.base, b.base);
  const isExpiry =
    compareOrigins(a.expiryOrigin, b.expiryOrigin) ||
    Number(hasExpiryOfOverwrite(a)) - Number(hasExpiryOfOverwrite(b)) ||
    a.expiryTime - b.expiryTime ||
    a.expiryNode - b.expiryNode ||
    a.expiresAt - b.expiresAt;
  const { dot, time, newestOrigin } = isNewer >= 0 ? a : b;
  const { base, baseOrigin, baseTime, baseNode, ownsExpiry, isStripped, deleted } =
    isBase >= 0 ? a : b;
  const { expiryOrigin, expiryTime, expiryNode, expiresAt } = isExpiry >= 0 ? a : b;
  return {
    dot,
    time,
    newestOrigin,
    hasOrigins: a.hasOrigins || b.hasOrigins,
    base,
    baseOrigin,
    baseTime,
    baseNode,
    ownsExpiry,
    isStripped,
    deleted,
    expiryOrigin,
    expiryTime,
    expiryNode,
    expiresAt,
    isCollection: (isBase >= 0 ? a : b).isCollection,
    isOverwrite: (isBase >= 0 ? a : b).isOverwrite,
    contributions: mergeContributionLists(a.contributions, b.contributions),
  };
}

/** An overwrite wins together with its expiry, so that it never gets the expiry of a stub. */
function hasExpiryOfOverwrite({ isOverwrite, baseOrigin, expiryOrigin }: Components): boolean {
  return isOverwrite && compareOrigins(baseOrigin, expiryOrigin) === 0;
}

/** Breaks the tie between two bases with equal timestamps. Any deterministic order works. */
function compareBases(a: Components['base'], b: Components['base']): number {
  if (typeof a === 'bigint' && typeof b === 'bigint') return a < b ? -1 : a > b ? 1 : 0;
  if (Buffer.isBuffer(a) && Buffer.isBuffer(b)) return Buffer.compare(a, b);
  const rank = (base: Components['base']) =>
    base === undefined ? 0 : Buffer.isBuffer(base) ? 2 : 1;
  return rank(a) - rank(b);
}

function mergeContributionLists(
  a: readonly Contribution[],
  b: readonly Contribution[],
): readonly Contribution[] {
  const all = new Map(a.map((contribution) => [contribution.actor, contribution]));
  for (const contribution of b) {
    const other = all.get(contribution.actor);
    all.set(
      contribution.actor,
      other === undefined ? contribution : mergeContributions(other, contribution),
    );
  }
  return [...all.values()].sort(byActor);
}

/**
 * Merges two contributions of the same actor. If one contribution starts later, the other
 * contribution was purged before it started.
 */
function mergeContributions(a: Contribution, b: Contribution): Contribution {
  if (a.from !== b.from) return a.from > b.from ? a : b;
  const { last, sum, origin } = a.last >= b.last ? a : b;
  const { seen, seenSum } = a.seen >= b.seen ? a : b;
  const { actor, from } = a;
  return { actor, from, last, sum, seen, seenSum, origin: seen === last ? undefined : origin };
}

function buildSibling(parts: Components): Sibling {
  const { dot, time, base, baseOrigin, baseTime, deleted, expiryTime, contributions } = parts;
  const { baseNode, isOverwrite, expiryOrigin, expiryNode, ownsExpiry } = parts;
  const hadTable = Buffer.isBuffer(base) && !ownsExpiry && isOneWrite(parts);
  const order = {
    baseNode,
    isOverwrite,
    expiryOrigin,
    expiryNode: hadTable ? NO_NODE : expiryNode,
  };
  const origin = needsOrigins(parts) ? baseOrigin : undefined;
  const hasBase = base !== undefined;
  const isTombstone =
    !hasBase &&
    !contributions.some((contribution) => isContributionCounted(contribution, baseOrigin));
  const isText = Buffer.isBuffer(base);
  const value = isText
    ? base
    : Buffer.from(String((base ?? 0n) + sumOf(contributions, baseOrigin)));
  return {
    dot,
    time,
    expiresAt: isTombstone ? 0 : parts.expiresAt,
    isTombstone,
    value: isTombstone ? NO_BYTES : value,
    origin,
    deleted,
    isCollection: isText && parts.isCollection ? true : undefined,
    counter: { baseTime, hasBase, expiryTime, order: origin && order, contributions },
  };
}

/**
 * Whether the counter must store origins. A blind write that has replaced everything is its own
 * origin, and needs none.
 */
function needsOrigins(parts: Components): boolean {
  const { dot, time, hasOrigins, baseOrigin, expiryOrigin, contributions } = parts;
  const own = originOf({ dot, time });
  const isOwn = compareOrigins(baseOrigin, own) === 0 && compareOrigins(expiryOrigin, own) === 0;
  return (
    hasOrigins &&
    (!isOwn || parts.isOverwrite || contributions.some(({ origin }) => origin !== undefined))
  );
}
