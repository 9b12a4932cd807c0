// Builds the writes that this node coordinates: it decides a request on the local copy (change.ts),
// and gives the new version its dot, its time and its order (next-object.ts). It stores nothing.
// The caller holds the key lock, and stores the result without a pause.
//
// No write is prepared while this node's actor must be replaced (own-actor.ts).

import { KvorumError } from '../../../base/errors.ts';
import { isPagedString } from '../../../parts/datatypes/envelope.ts';
import type { Stored } from '../../../parts/storage/engine-key.ts';
import { hasCounter } from '../../causality/counter.ts';
import { type Dot, isSameDot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import { trimmed } from '../../causality/pruning.ts';
import { EMPTY_OBJECT, hiddenSiblings, liveSiblings } from '../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import {
  descends,
  EMPTY_VECTOR,
  type VersionVector,
  withDot,
} from '../../causality/version-vector.ts';
import {
  type Decision,
  decide,
  decideOnStaleCopy,
  orderOf,
  type ReadCoverage,
  usesPreviousValue,
} from '../../objects/change.ts';
import { withEndedHashExpired } from '../../objects/expiring-head.ts';
import {
  type Author,
  encodeChecked,
  mayOrder,
  type NextObject,
  nextObject,
  replacement,
} from '../../objects/next-object.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { IssuedWrite, LiveValue } from '../../protocol/request.ts';
import type { Issuer } from '../../protocol/write-guard.ts';
import { readsMajority } from '../register/split-rules.ts';
import type { ObjectChange } from './copy-writer.ts';
import { DirectCopy } from './direct-copy.ts';
import type { OwnActor } from './own-actor.ts';
import type { PurgeWatermarks } from './purge-watermarks.ts';
import type { RunningLoads } from './recovery/running-loads.ts';
import type { ReplicaClock } from './replica-clock.ts';
import type { ReplicaContext } from './replica-context.ts';
import type { GuardedWrite, StaleWriteGuard } from './stale-write-guard.ts';
import type { PendingPut } from './tentative-puts.ts';
import type { WrittenSlots } from './written-slots.ts';

/** A write that has been decided but not stored yet, with its resulting object. */
export interface PreparedWrite {
  readonly kind: 'ready';
  readonly dot: Dot;
  readonly previous: LiveValue | undefined;
  readonly step: ObjectChange;
}

/** A write that this node coordinated and applied to its local copy. */
export interface LocallyAppliedWrite {
  readonly kind: 'minted';
  readonly dot: Dot;
  readonly context: VersionVector;
  /** The whole encoded object after the write, as sent to the other primaries. */
  readonly object: Buffer;
  readonly previous: LiveValue | undefined;
  /** Resolves when the write is as durable as the keyspace requires; see Written.durable. */
  readonly durable: Promise<void>;
}

export type Refusal = Extract<Decision, { kind: 'condition-failed' }>;

/** The features that a write may use, and the read guarantees that it may rely on. */
export interface VersionOptions {
  /** Whether the write may make the value a counter. */
  readonly mayCount?: boolean;
  /** Whether the write may get an origin (causality/origin.ts). Otherwise it is ordered by time. */
  readonly mayDerive?: boolean;
  /** The coverage of the read that preceded the write. Defaults to `all`. */
  readonly coverage?: ReadCoverage;
  /** The result of that read with the bytes of its paged strings (strings/string-assembly.ts). */
  readonly assembled?: StoredObject;
  /** The verdict that a repeated put must exceed, however far ahead of this node's clock. */
  readonly afterTime?: HybridTime | undefined;
  /** See isExclusivePut() in register/put-rules.ts. */
  readonly isExclusive?: boolean;
  /** The local copy is tentative until this outcome is known. */
  readonly tentativeUntil?: PendingPut;
}

interface ReplicaParts {
  readonly hybridClock: ReplicaClock;
  readonly loads: RunningLoads;
  readonly guard: StaleWriteGuard;
  readonly writtenSlots: WrittenSlots;
}

const NEEDS_MAJORITY = new KvorumError(
  'NOT_ENOUGH_REPLICAS',
  'a collection can be changed only while a majority of its replicas is reachable',
  'Nothing was written. It is safe to retry.',
);

const STRING_CHANGED = new KvorumError(
  'NOT_ENOUGH_REPLICAS',
  'a leader that this node cannot reach is editing the string',
  'Nothing was written. It is safe to retry.',
);

export class WriteBuilder {
  readonly #view: ClusterView;
  readonly #actor: OwnActor;
  readonly #watermarks: PurgeWatermarks;
  readonly #clock: ReplicaClock;
  readonly #loads: RunningLoads;
  readonly #guard: StaleWriteGuard;
  readonly #writtenSlots: WrittenSlots;
  readonly #author: Author = {
    nextDot: () => this.#actor.nextDot(),
    nextTime: () => this.#clock.next(),
  };
  /** Gives the successor of a version the smallest time that follows that version. */
  readonly #successorAuthor: Author = { nextDot: this.#author.nextDot, nextTime: () => 0 };

  constructor(context: ReplicaContext, parts: ReplicaParts) {
    const { guard, hybridClock, loads, writtenSlots } = parts;
    this.#view = context.view;
    this.#actor = context.actor;
    this.#watermarks = context.watermarks;
    this.#clock = hybridClock;
    this.#loads = loads;
    this.#guard = guard;
    this.#writtenSlots = writtenSlots;
  }

  /** Decides a write and builds the resulting object without storing it. Throws STALE_WRITE. */
  prepare(
    keyspace: Keyspace,
    at: KeyAt,
    request: IssuedWrite,
    stored: Stored | undefined,
    options: VersionOptions,
  ): PreparedWrite | Refusal | undefined {
    const { mayCount = false, mayDerive = false, coverage = 'all', assembled, afterTime } = options;
    const known = this.#watermarks.objectOf(at, stored?.value);
    if (this.#actor.learn(known.context)) return undefined;
    const decideOn = coverage === 'all' ? decide : decideOnStaleCopy;
    const whole = assembled === undefined ? known : withAssembledStrings(known, assembled);
    const shown = withEndedHashExpired(whole, this.#view.wallMs());
    const decision = decideOn(keyspace, shown, request, this.#view.wallMs());
    const { previous } = decision;
    const isPaged = previous !== undefined && isPagedString(previous);
    // The log has written the string after the read.
    if (isPaged && usesPreviousValue(request)) throw STRING_CHANGED;
    if (decision.kind === 'condition-failed') return decision;

    // The merge of counters keeps either text of one base, so the bytes of a head need a new base.
    const effect = whole !== known && hasCounter(known) ? undefined : decision.effect;
    // Only a write with a context may leave siblings in place.
    const replaced = request.context === undefined ? shown : known;
    // This copy may be stale, and an old head must never be written again.
    const rewritten = request.context === undefined || known.siblings.length === 1 ? whole : known;
    const isHeadUsed =
      effect === 'expire'
        ? liveSiblings(rewritten, this.#view.wallMs()).some((each) => each.isCollection)
        : previous?.isCollection && !isPaged;
    if (isHeadUsed && request.change.kind !== 'put') throw NEEDS_MAJORITY;
    // An expiry change carries the old value, so it must lose to whatever a leader has written.
    const yieldsToLeader = decision.effect === 'expire' && readsMajority(keyspace);
    const author = this.#authorOf(at, { keyspace, request, known, afterTime }, request.issuer);
    // The client has read a version that this copy is missing, and a derived write would lose to
    // that version.
    const isInputMissing = effect === undefined && isVersionMissing(known, request.context);
    const wanted = orderOf(request, previous, coverage);
    const order = isInputMissing ? 'blind' : wanted;
    if (wanted === 'derived' && previous !== undefined && !decision.isTombstone) {
      this.#writtenSlots.noteDerivedWrite(at.keyspace);
    }
    const write = effect === decision.effect ? decision : { ...decision, effect };
    const { dot, object } = nextObject(keyspace, replaced, write, {
      afterTime,
      author: yieldsToLeader ? this.#successorAuthor : author,
      order: mayOrder(keyspace, known, mayDerive) ? order : undefined,
      mayCount,
      isExclusive: options.isExclusive,
      purgedTime: this.#watermarks.coveredTime(at),
      loads: this.#loads,
      nowMs: this.#view.wallMs(),
    });
    if (yieldsToLeader) for (const { time } of object.siblings) this.#clock.observe(time);
    const bytes = whole === known ? (stored?.value.length ?? 0) : encodeObject(whole).length;
    const sizeBefore = { siblings: known.siblings.length, bytes };
    const encoded = encodeChecked(keyspace, object, sizeBefore);
    const before = stored === undefined ? EMPTY_OBJECT : known;
    return { kind: 'ready', dot, previous, step: { before, after: object, encoded } };
  }

  /** Returns the copy for a batch of direct writes, unless this actor must be replaced first. */
  openDirectCopy(
    keyspace: Keyspace,
    at: KeyAt,
    stored: Stored | undefined,
  ): DirectCopy | undefined {
    const known = this.#watermarks.objectOf(at, stored?.value);
    if (this.#actor.learn(known.context) || this.#actor.isStale) return undefined;
    return new DirectCopy(known, {
      keyspace,
      nowMs: this.#view.wallMs(),
      authorOf: (write) => this.#authorOf(at, write, write.issuer),
    });
  }

  /** Throws STALE_WRITE. */
  #authorOf(at: KeyAt, write: Omit<GuardedWrite, 'issuer' | 'erasedTime'>, issuer: Issuer): Author {
    if (issuer.cutoff === undefined) return this.#author;
    const erasedTime = this.#guard.erasedTimeOf(write.keyspace, at);
    return this.#guard.admit({ ...write, issuer, erasedTime }, this.#author);
  }

  /** Builds the tombstone for Replica.evict(). */
  prepareEviction(
    keyspace: Keyspace,
    at: KeyAt,
    stored: Stored,
    mayEvict: (object: StoredObject) => boolean,
  ): PreparedWrite | undefined {
    const before = decodeObject(stored.value);
    if (this.#actor.learn(before.context) || this.#actor.isStale) return undefined;
    if (!mayEvict(before)) return undefined;
    const { dot, object } = nextObject(keyspace, before, replacement(before, undefined), {
      author: this.#successorAuthor,
      order: mayOrder(keyspace, before, true) ? 'derived' : undefined,
      mayCount: false,
      purgedTime: this.#watermarks.coveredTime(at),
      nowMs: this.#view.wallMs(),
    });
    for (const { time } of object.siblings) this.#clock.observe(time);
    const step = { before, after: object, encoded: encodeObject(object) };
    return { kind: 'ready', dot, previous: undefined, step };
  }

  /** Builds the object for Replica.discard(). */
  prepareDiscard(
    at: KeyAt,
    stored: Stored | undefined,
    dots: readonly Dot[],
  ): PreparedWrite | undefined {
    const before = this.#watermarks.objectOf(at, stored?.value);
    const discarded = this.#discard(before, dots);
    if (discarded === undefined) return undefined;
    const { dot, object: after } = discarded;
    const step = { before, after, encoded: encodeObject(after) };
    return { kind: 'ready', dot, previous: undefined, step };
  }

  /** Returns the object without its hidden siblings, unless this actor must be replaced first. */
  discardHidden(object: StoredObject): StoredObject {
    const dots = hiddenSiblings(object).map(({ dot }) => dot);
    return dots.length === 0 ? object : (this.#discard(object, dots)?.object ?? object);
  }

  /**
   * Builds the object for Replica.unmarkExclusive(). The sibling keeps its dot and its time, so it
   * does not return if another replica has already replaced it.
   */
  prepareUnmarking(before: StoredObject, dot: Dot): ObjectChange | undefined {
    const marked = before.siblings.find((sibling) => isSameDot(sibling.dot, dot));
    if (!marked?.isExclusive) return undefined;
    const unmarked = { ...marked, isExclusive: undefined };
    const siblings = before.siblings.map((sibling) => (sibling === marked ? unmarked : sibling));
    const after = this.#withSiblings(before, siblings)?.object;
    return after && { before, after, encoded: encodeObject(after) };
  }

  #discard(before: StoredObject, dots: readonly Dot[]): NextObject | undefined {
    const siblings = before.siblings.filter(({ dot }) => !dots.some((d) => isSameDot(d, dot)));
    return this.#withSiblings(before, siblings);
  }

  /** The context gets a new dot, because copies with equal contexts must have equal siblings. */
  #withSiblings(before: StoredObject, siblings: readonly Sibling[]): NextObject | undefined {
    if (siblings.length === 0 || this.#actor.isStale) return undefined;
    const dot = this.#actor.nextDot();
    return { dot, object: { context: trimmed(withDot(before.context, dot), siblings), siblings } };
  }
}

function withAssembledStrings(known: StoredObject, assembled: StoredObject): StoredObject {
  const siblings = known.siblings.map((sibling) => {
    const whole = assembled.siblings.find(({ dot }) => isSameDot(dot, sibling.dot));
    if (whole === undefined || !isPagedString(sibling)) return sibling;
    return { ...sibling, value: whole.value, isCollection: undefined };
  });
  return { context: known.context, siblings };
}

function isVersionMissing(known: StoredObject, read: VersionVector = EMPTY_VECTOR): boolean {
  return known.siblings.length > 0 && !descends(known.context, read);
}
