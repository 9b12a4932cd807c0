// Builds the object that results from a write. A coordinator calls this under the key lock with its
// own dots, and the leader of a log with positions as dots.

import type { KeyspaceNumber } from '../../base/ids.ts';
import { isIncrement } from '../causality/counter.ts';
import type { Dot } from '../causality/dot.ts';
import type { HybridTime } from '../causality/hybrid-clock.ts';
import { encodeObject, hasOrigins } from '../causality/object-format.ts';
import { originOf } from '../causality/origin.ts';
import { limitPosition, positionIn } from '../causality/position.ts';
import { liveSiblings, writeSibling } from '../causality/siblings.ts';
import { hasTable, type Sibling, type StoredObject } from '../causality/stored-object.ts';
import { type SuccessorOptions, successorOf, type WriteOrder } from '../causality/successor.ts';
import { covers, EMPTY_VECTOR } from '../causality/version-vector.ts';
import { writeActive } from '../crdt/active-write.ts';
import { applyConflictRule, type Keyspace } from '../protocol/keyspace.ts';
import { checkObjectGrowth, type Decision, type ObjectSize } from './change.ts';

const NO_VALUE = Buffer.alloc(0);

export type DecidedWrite = Extract<Decision, { kind: 'write' }> & Pick<Sibling, 'isCollection'>;

/** The source of dots and timestamps. */
export interface Author {
  nextDot(): Dot;
  /** Returns the timestamp of the write with the last dot. */
  nextTime(): HybridTime;
  /** Replaces the purged time of the slot for a backdated write, which must not follow that. */
  readonly purgedTime?: HybridTime;
}

export interface NextObjectOptions {
  readonly author: Author;
  /** A time that the write must exceed. */
  readonly afterTime?: HybridTime | undefined;
  /** Undefined if the write must not get an origin, so that it is ordered by its time. */
  readonly order: WriteOrder | undefined;
  /** See SuccessorOptions. */
  readonly mayCount: boolean;
  /** See unhiddenSiblings(). */
  readonly isExclusive?: boolean | undefined;
  readonly purgedTime: HybridTime;
  /** Needed only for increments. See replica/recovery/running-loads.ts. */
  readonly loads?: { isHeld(keyspace: KeyspaceNumber): boolean };
  readonly nowMs: number;
}

export interface NextObject {
  readonly dot: Dot;
  readonly object: StoredObject;
}

/** Whether a write over `known` may get an origin (causality/origin.ts). */
export function mayOrder({ conflictRule }: Keyspace, known: StoredObject, mayDerive: boolean) {
  return conflictRule !== 'merge' && (mayDerive || hasOrigins(known));
}

/** Returns the write that replaces all siblings with a value, or deletes them. */
export function replacement(
  { context: seen }: StoredObject,
  put: Pick<Sibling, 'value' | 'expiresAt' | 'isCollection'> | undefined,
): DecidedWrite {
  const { value = NO_VALUE, expiresAt = 0, isCollection } = put ?? {};
  const isTombstone = put === undefined;
  return { kind: 'write', seen, isTombstone, value, expiresAt, previous: undefined, isCollection };
}

export function nextObject(
  keyspace: Keyspace,
  known: StoredObject,
  decision: DecidedWrite,
  options: NextObjectOptions,
): NextObject {
  const { afterTime, author, mayCount, nowMs, order = 'blind' } = options;
  const purgedTime = author.purgedTime ?? options.purgedTime;
  const { effect, expiresAt, isTombstone, value } = decision;
  const rewritesOthers = effect === 'expire' && known.siblings.length > 1;
  const kept = rewritesOthers ? rewriteOlderSiblings(known, decision, options) : known;
  const dot = author.nextDot();
  const ownTime = author.nextTime();
  const time = afterTime === undefined ? ownTime : Math.max(ownTime, afterTime + 1);
  const isCollection =
    effect === 'expire' ? decision.previous?.isCollection : decision.isCollection;
  if (keyspace.isActiveActive) {
    const { changes } = decision;
    const active = { changes, effect, expiresAt, isCollection, isTombstone, value };
    return { dot, object: writeActive(known, active, { dot, time, nowMs }) };
  }
  const write = {
    dot,
    time,
    expiresAt,
    isTombstone,
    value,
    origin: undefined,
    deleted: undefined,
    isCollection,
    counter: undefined,
    isExclusive: options.isExclusive || undefined,
  };
  const keepsLatest = keyspace.conflictRule === 'latest';
  const successor = { order, effect, mayCount, keepsLatest, purgedTime, nowMs };
  const startsCounter = mayCount && decision.previous === undefined && isIncrement(effect);
  const mayMeetTable = startsCounter && options.loads?.isHeld(keyspace.number);
  const base = mayMeetTable ? withDeletedBase(known, write, successor) : known;
  const sibling = successorOf(base, write, successor);
  // With `latest`, the writer counts as having seen only this copy: keepLatest explains why. A
  // client's context must never cover logged writes that are still to come.
  const seen = keepsLatest
    ? known.context
    : limitPosition(decision.seen, positionIn(known.context));
  const object = applyConflictRule(keyspace, writeSibling(withoutTable(kept), seen, sibling));
  return { dot, object };
}

/** A table belongs to an only sibling. It is left over if the keyspace was once active-active. */
function withoutTable(object: StoredObject): StoredObject {
  if (!hasTable(object)) return object;
  return { ...object, siblings: object.siblings.map(({ table: _, ...sibling }) => sibling) };
}

/**
 * Returns the object as if a delete had come just before `write`. A counter that starts during a
 * load gets that delete as its base, because a table that is on its way would otherwise supply it.
 */
function withDeletedBase(known: StoredObject, write: Sibling, options: SuccessorOptions) {
  const deletion = { ...write, isTombstone: true, value: NO_VALUE, expiresAt: 0 };
  const tombstone = successorOf(known, deletion, { ...options, effect: 'replace' });
  return { context: known.context, siblings: [tombstone] };
}

/** Encodes the result of a client's write. Throws the errors of checkObjectGrowth(). */
export function encodeChecked(
  keyspace: Keyspace,
  object: StoredObject,
  before: ObjectSize,
): Buffer {
  const encoded = encodeObject(object);
  const isExclusive = object.siblings.every((sibling) => sibling.isExclusive);
  const after = { siblings: object.siblings.length, bytes: encoded.length, isExclusive };
  checkObjectGrowth(keyspace, before, after);
  return encoded;
}

/**
 * Returns the object with every value except the newest rewritten with the new expiry. These values
 * then survive the rewrite of the newest value, which supersedes all previous siblings.
 */
function rewriteOlderSiblings(
  known: StoredObject,
  { seen, expiresAt }: DecidedWrite,
  { author, nowMs, order }: NextObjectOptions,
): StoredObject {
  const [, ...others] = liveSiblings(known, nowMs);
  const replaced = others.filter(({ dot }) => covers(seen, dot)).reverse();
  return replaced.reduce((object, old) => {
    const dot = author.nextDot();
    const time = author.nextTime();
    const sibling = { dot, time, expiresAt, isTombstone: false, value: old.value };
    const kind = old.isCollection && { isCollection: old.isCollection };
    const origin = order !== undefined && { origin: originOf(old) };
    return writeSibling(object, EMPTY_VECTOR, { ...sibling, ...origin, ...kind });
  }, known);
}
