// Decides what a write request does to the object that the coordinator has: which siblings it
// replaces, what it adds, or why nothing changes. A value is live if it is neither deleted nor
// expired. If several siblings are live, the newest one is the value that conditions refer to.

import { KvorumError } from '../../base/errors.ts';
import type { Effect, ElementChanges } from '../../base/write-effect.ts';
import { type Edit, type EditName, evaluateEdit } from '../../parts/datatypes/strings/edit.ts';
import { isSeen } from '../causality/counter.ts';
import { liveSiblings, newestLive } from '../causality/siblings.ts';
import type { StoredObject } from '../causality/stored-object.ts';
import type { WriteOrder } from '../causality/successor.ts';
import { descends, EMPTY_VECTOR, type VersionVector } from '../causality/version-vector.ts';
import { exclusiveBytesMaxOf, type Keyspace } from '../protocol/keyspace.ts';
import type { Change, LiveValue, PutExpiry, WriteRequest } from '../protocol/request.ts';

export type Decision =
  | {
      readonly kind: 'write';
      /** The version vector that covers the siblings which this write replaces. */
      readonly seen: VersionVector;
      readonly isTombstone: boolean;
      readonly value: Buffer;
      /** Expiry time in Unix milliseconds; 0 means no expiry. */
      readonly expiresAt: number;
      readonly previous: LiveValue | undefined;
      /**
       * The write's effect on the previous value. Undefined if the write simply replaces that
       * value.
       */
      readonly effect?: Effect | undefined;
      /** Only for an active-active keyspace. Undefined if `effect` describes the write. */
      readonly changes?: ElementChanges | undefined;
    }
  | { readonly kind: 'condition-failed'; readonly previous: LiveValue | undefined };

/**
 * Which acknowledged writes the read before a write is certain to have seen. `all-but-sloppy`: all
 * except writes for which fallbacks counted. `some`: the read quorum need not intersect the write
 * quorums, as with `local-quorum`, W = 1 or too few live replicas.
 */
export type ReadCoverage = 'all' | 'all-but-sloppy' | 'some';

const NO_VALUE = Buffer.alloc(0);
/** A string is one element without a name. An effect can describe only an integer's increment. */
const INCREMENT: ElementChanges = {
  isCleared: false,
  elements: [{ kind: 'incremented', name: NO_VALUE }],
};

/**
 * Whether the outcome depends on the old value, so that the coordinator must do a quorum read
 * first. This includes a request with a context, because the coordinator must know the siblings
 * that the context covers.
 */
export function needsRead(request: WriteRequest): boolean {
  const { change, condition, context, returnPrevious } = request;
  if (condition !== undefined || context !== undefined || returnPrevious === true) return true;
  return change.kind !== 'put' || change.expiresAt === 'keep';
}

/**
 * Whether the write is an unconditional put that depends on no existing value. A fallback may
 * coordinate such a write when no primary is reachable.
 */
export function isUnconditionalPut({
  change,
  condition,
  returnPrevious,
  before,
}: WriteRequest): boolean {
  const isPut = change.kind === 'put' && change.expiresAt !== 'keep';
  return isPut && condition === undefined && returnPrevious !== true && before === undefined;
}

/** Whether the write computes its value from the previous value, or returns that value. */
export function usesPreviousValue({ change, returnPrevious }: WriteRequest): boolean {
  return change.kind === 'edit' || change.kind === 'expire' || returnPrevious === true;
}

function isConditionMet(
  request: WriteRequest,
  known: StoredObject,
  previous: LiveValue | undefined,
  nowMs: number,
): boolean {
  const { before, condition, context, returnPrevious, replacesAnyType } = request;
  if (previous?.isCollection && returnPrevious && !replacesAnyType) return false;
  if (before !== undefined && hasSiblingAfter(known, before)) return false;
  switch (condition) {
    case undefined:
      return true;
    case 'absent':
      return previous === undefined;
    case 'present':
      return previous !== undefined;
    case 'unchanged':
      if (context === undefined) return known.siblings.length === 0;
      return isUnchanged(known, context) && !hasExpiredSinceRead(known, request, nowMs);
  }
}

/** A copy that lacks the writes which the writer has seen can have fewer values for that reason. */
function hasExpiredSinceRead(
  known: StoredObject,
  { context = EMPTY_VECTOR, valueCount = 0 }: WriteRequest,
  nowMs: number,
): boolean {
  return liveSiblings(known, nowMs).length < valueCount && descends(known.context, context);
}

function hasSiblingAfter({ siblings }: StoredObject, time: number): boolean {
  return siblings.some((sibling) => sibling.time > time);
}

/**
 * Whether the key is unmodified since a read returned `context`. The context of an absent key is
 * the purge watermark of its slot. A watermark that has advanced may hide a delete, of the value
 * that was read or of a later value, so the key then counts as changed.
 */
export function isUnchanged({ context: known, siblings }: StoredObject, context: VersionVector) {
  if (siblings.length === 0) return descends(context, known);
  return siblings.every((sibling) => isSeen(sibling, context));
}

/**
 * Decides the write on a copy that may be missing acknowledged writes. A delete that finds no value
 * still writes a tombstone, because the value may arrive later.
 */
export function decideOnStaleCopy(
  keyspace: Keyspace,
  known: StoredObject,
  request: WriteRequest,
  nowMs: number,
): Decision {
  const decision = decide(keyspace, known, request, nowMs);
  const { change, condition, context } = request;
  const isMiss = decision.kind === 'condition-failed' && decision.previous === undefined;
  if (!isMiss || change.kind !== 'delete' || condition !== undefined) return decision;
  if (!isConditionMet(request, known, undefined, nowMs)) return decision;
  const seen = context ?? known.context;
  // In a keyspace that keeps siblings, a tombstone replaces only the siblings that its context
  // covers.
  if (keyspace.conflictRule !== 'latest' && descends(known.context, seen)) return decision;
  const previous = undefined;
  return { kind: 'write', seen, isTombstone: true, value: NO_VALUE, expiresAt: 0, previous };
}

/**
 * Returns how the write is ordered against writes that its coordinator has not seen
 * (causality/origin.ts). A write that depends on the old value loses to them. An unconditional
 * delete does not, because a deleted key must not reappear even if the value was written with W =
 * 1.
 */
export function orderOf(
  { change, condition, returnPrevious }: WriteRequest,
  previous: LiveValue | undefined,
  coverage: ReadCoverage,
): WriteOrder {
  if (condition !== undefined) return 'derived';
  if (change.kind === 'put') {
    return returnPrevious === true || change.expiresAt === 'keep' ? 'derived' : 'blind';
  }
  if (change.kind !== 'delete') return 'derived';
  // A delete that found no value is normally derived, because sloppy writes are rarer than races,
  // and the client is told that nothing was deleted.
  if (previous === undefined) return coverage === 'some' ? 'blind' : 'derived';
  return returnPrevious === true ? 'derived' : 'blind-delete';
}

export function decide(
  keyspace: Keyspace,
  known: StoredObject,
  request: WriteRequest,
  nowMs: number,
): Decision {
  const previous = newestLive(known, nowMs);
  if (!isConditionMet(request, known, previous, nowMs))
    return { kind: 'condition-failed', previous };

  const seen = request.context ?? known.context;
  const { change } = request;
  if (change.kind === 'put') {
    const expiresAt = putExpiry(change.expiresAt, previous, defaultExpiry(keyspace, nowMs));
    const { changes, value } = change;
    return { kind: 'write', seen, isTombstone: false, value, expiresAt, previous, changes };
  }
  if (change.kind === 'edit') return decideEdit(keyspace, change, seen, previous, nowMs);
  if (previous === undefined) return { kind: 'condition-failed', previous };
  if (change.kind === 'delete') {
    const { changes } = change;
    const value = NO_VALUE;
    return { kind: 'write', seen, isTombstone: true, value, expiresAt: 0, previous, changes };
  }
  const { expiresAt } = change;
  const { value } = previous;
  const effect = 'expire';
  return { kind: 'write', seen, isTombstone: false, value, expiresAt, previous, effect };
}

/**
 * Applies a read-modify-write to the previous value. Throws VALUE_TOO_LARGE before allocating an
 * oversized result.
 */
function decideEdit(
  keyspace: Keyspace,
  change: Edit,
  seen: VersionVector,
  previous: LiveValue | undefined,
  nowMs: number,
): Decision {
  const { next } = evaluateEdit(change, previous);
  if (next === undefined) return { kind: 'condition-failed', previous };
  if (next === 'deleted') {
    return { kind: 'write', seen, isTombstone: true, value: NO_VALUE, expiresAt: 0, previous };
  }
  const objectBytesMax = exclusiveBytesMaxOf(keyspace);
  if (next.length > objectBytesMax && next.length > (previous?.value.length ?? 0)) {
    const message =
      `the value would have ${next.length} bytes, but the limit of ` + `"${keyspace.name}" is `;
    const fix = 'Split it over several keys.';
    throw new KvorumError('VALUE_TOO_LARGE', `${message}${objectBytesMax}`, fix);
  }
  const expiresAt = putExpiry(next.expiresAt ?? 'keep', previous, defaultExpiry(keyspace, nowMs));
  const value = next.make();
  const { effect } = next;
  const changes = keyspace.isActiveActive && change.name === 'add-float' ? INCREMENT : undefined;
  return { kind: 'write', seen, isTombstone: false, value, expiresAt, previous, effect, changes };
}

/**
 * Returns the put or delete that has the result of an edit, for a replica that cannot apply the
 * edit itself. Returns undefined if there is nothing to write. Throws like decide().
 */
export function resolveEdit(
  keyspace: Keyspace,
  edit: Edit,
  previous: LiveValue | undefined,
  nowMs: number,
): Change | undefined {
  const decision = decideEdit(keyspace, edit, EMPTY_VECTOR, previous, nowMs);
  if (decision.kind !== 'write') return undefined;
  const { expiresAt, isTombstone, value } = decision;
  return isTombstone ? { kind: 'delete' } : { kind: 'put', value, expiresAt };
}

export function defaultExpiry({ ttlMs }: Keyspace, nowMs: number): number {
  return ttlMs === 0 ? 0 : Math.min(nowMs + ttlMs, Number.MAX_SAFE_INTEGER);
}

/**
 * Returns the expiry of a put in Unix milliseconds, or 0 for no expiry. `byDefault` applies if the
 * request specifies none.
 */
function putExpiry(wanted: PutExpiry, previous: LiveValue | undefined, byDefault: number): number {
  if (wanted === 'keep' && previous !== undefined) return previous.expiresAt;
  return typeof wanted === 'number' ? wanted : byDefault;
}

/** The size of an object, as checked against the limits of its keyspace. */
export interface ObjectSize {
  readonly siblings: number;
  /** Size of the encoded object. */
  readonly bytes: number;
  /** Whether the object has only the value of an exclusive write. */
  readonly isExclusive?: boolean;
}

/**
 * Rejects a client write that grows an object beyond the limits of its keyspace. A write that
 * shrinks an object is always accepted. Merge, read repair and hinted handoff are exempt, because
 * the object could otherwise never be repaired. Throws TOO_MANY_SIBLINGS or VALUE_TOO_LARGE.
 */
export function checkObjectGrowth(keyspace: Keyspace, before: ObjectSize, after: ObjectSize): void {
  const { limits } = keyspace;
  const { siblingsMax } = limits;
  const objectBytesMax = after.isExclusive ? exclusiveBytesMaxOf(keyspace) : limits.objectBytesMax;
  if (after.siblings > siblingsMax && after.siblings > before.siblings) {
    const message = `the key has ${before.siblings} siblings, the limit of "${keyspace.name}"`;
    const fix = 'Read it, merge its values, and write the result with the context of that read.';
    throw new KvorumError('TOO_MANY_SIBLINGS', message, fix);
  }
  if (after.bytes > objectBytesMax && after.bytes > before.bytes) {
    const message =
      `the object would have ${after.bytes} bytes including its ${after.siblings} siblings, ` +
      `but the limit of "${keyspace.name}" is ${objectBytesMax}`;
    const fix = 'Resolve its siblings, or split the value over several keys.';
    throw new KvorumError('VALUE_TOO_LARGE', message, fix);
  }
}

const ADDING_EDITS: readonly EditName[] = ['add', 'add-float', 'append'];

/** Whether a write only adds to the value, and so overwrites nothing. */
export function isAddition({ change }: WriteRequest): boolean {
  return change.kind === 'edit' && ADDING_EDITS.includes(change.name);
}
