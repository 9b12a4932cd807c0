// Reports each change of the local copies to all components that follow such changes: read leases,
// the guard for abandoned writes, the indexes of live, dead and expiring keys, client-side caching,
// blocked clients, flushes, size limits and the sweeper of pages. Only the two writers call it, in
// the step in which the engine has accepted the change.
//
// A change has one of three forms: an object, an encoded object of the fast path, or whole slots.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import {
  type CollectionId,
  idUnlessFieldsExpire,
  NO_PAGES,
} from '../../../parts/datatypes/envelope.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import type { Actor, Dot } from '../../causality/dot.ts';
import { hasCollection } from '../../causality/object-format.ts';
import type { PlainObject } from '../../causality/plain-object.ts';
import { deadFrom, EMPTY_OBJECT, type ObjectVersion } from '../../causality/siblings.ts';
import { isMerged, type StoredObject } from '../../causality/stored-object.ts';
import { covers, EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import { anchoredIdAt, isPage, isPageSpan } from '../../protocol/page-keys.ts';
import type { ChangeSource } from '../register/change-source.ts';
import { KeyListeners } from './key-listeners.ts';
import type { LeaseTable } from './leases/lease-table.ts';
import { type ObjectCounters, ObjectSizeMonitor } from './object-size-monitor.ts';
import type { ReplicaContext } from './replica-context.ts';
import type { StaleWriteGuard } from './stale-write-guard.ts';
import type { WrittenSlots } from './written-slots.ts';

/** Describes a change to a local copy. */
export interface CopyChange {
  readonly keyspace: KeyspaceNumber;
  /** The changed key. Valid only during the callback. */
  readonly key: Buffer;
  /**
   * `actor` and `counter` are the dot of the write that produced the copy. Both are 0 if no single
   * write produced it.
   */
  readonly actor: number;
  readonly counter: number;
}

/**
 * Is notified of each change to a local copy after the engine has accepted it
 * (eviction/size-limits.ts).
 */
export interface SizeListener {
  noteObject(at: KeyAt, before: StoredObject, after: StoredObject): void;
  /**
   * Reports a fast-path write. Only the numeric fields of `before` are valid, because its bytes may
   * have been overwritten.
   */
  recordFastPathWrite(at: KeySpan, before: PlainObject | undefined, after: PlainObject): void;
}

/** Is notified of the changes that may leave pages unused (maintenance/sweeper.ts). */
export interface PageListener {
  /** Reports a change of a key that was or has become a collection; see concernsPagesOrFields(). */
  noteHead(at: KeyAt, before: StoredObject, after: StoredObject): void;
  /** Reports a written page. `anchorOf` is the id of its collection if the page is an anchor. */
  notePage(at: SlotAt, anchorOf: CollectionId | undefined): void;
}

/** What a table adds to a slot. */
export interface TableSlot {
  readonly slot: Slot;
  readonly hasPages: boolean;
  /** When the first of its objects has no live value, or undefined if none expires. */
  readonly deadFromMs: number | undefined;
  /** See ExpiringKeys.noteTable(). */
  readonly expiries: readonly number[];
}

interface Objects {
  readonly before: StoredObject;
  readonly after: StoredObject;
}

interface EncodedObjects {
  readonly before: PlainObject | undefined;
  readonly after: PlainObject;
  readonly source: ChangeSource;
}

interface Followers {
  readonly guard: StaleWriteGuard;
  readonly leases: LeaseTable;
  readonly writtenSlots: WrittenSlots;
}

export class CopyObservers {
  /**
   * Called synchronously for every change that clients can see, whatever its cause. An `undefined`
   * argument means all keys. Unset while there are no listeners.
   */
  onChange: ((change: CopyChange | undefined) => void) | undefined;
  readonly listeners = new KeyListeners();
  readonly #context: ReplicaContext;
  readonly #guard: StaleWriteGuard;
  readonly #leases: LeaseTable;
  readonly #writtenSlots: WrittenSlots;
  readonly #sizeMonitor: ObjectSizeMonitor;
  #pages: PageListener | undefined;
  /** The listener that enforces size limits. Undefined while no keyspace has a size limit. */
  #sizes: SizeListener | undefined;

  constructor(context: ReplicaContext, { guard, leases, writtenSlots }: Followers) {
    this.#context = context;
    this.#guard = guard;
    this.#leases = leases;
    this.#writtenSlots = writtenSlots;
    this.#sizeMonitor = new ObjectSizeMonitor(context.log);
  }

  get counters(): ObjectCounters {
    return this.#sizeMonitor.counters;
  }

  reportSizesTo(listener: SizeListener | undefined): void {
    this.#sizes = listener;
  }

  reportPagesTo(listener: PageListener): void {
    this.#pages = listener;
  }

  /** Reports a new object of a key. It is EMPTY_OBJECT if the key has been erased. */
  noteObject(at: KeyAt, objects: Objects, source: ChangeSource): void {
    const { before, after } = objects;
    this.#noteKey(at, source);
    this.#sizeMonitor.note(this.#context.view.keyspace(at.keyspace), at, before, after);
    if (this.listeners.hasSlot(at)) this.listeners.notify(at, at.key);
    if (this.onChange !== undefined && !isPage(at)) {
      const { actor = 0, counter = 0 } = findOnlyWrite(objects) ?? {};
      this.onChange({ keyspace: at.keyspace, key: at.key, actor, counter });
    }
    this.#updateIndexes(at, objects);
  }

  /** Reports the erasure of a copy without a live value, which clients cannot see. */
  notePurged(at: KeyAt, object: StoredObject): void {
    this.#updateIndexes(at, { before: object, after: EMPTY_OBJECT });
  }

  /** Reports the removal of a copy that this node has only kept for other nodes. */
  noteHandedOff(at: KeyAt, object: StoredObject): void {
    this.#context.expiring.note(at, object, EMPTY_OBJECT);
  }

  #updateIndexes(at: KeyAt, { before, after }: Objects): void {
    const { dead, expiring, fieldExpirer, liveIndex } = this.#context;
    const deadFromMs = deadFrom(after);
    if (after === EMPTY_OBJECT) this.#guard.noteErased(at, before);
    else if (deadFromMs !== Number.POSITIVE_INFINITY) dead.note(at, deadFromMs);
    expiring.note(at, before, after);
    liveIndex.noteWrite(at, deadFromMs);
    if (isPage(at)) {
      if (after.siblings.length > 0) this.#pages?.notePage(at, anchoredIdAt(at.key, 0));
      return;
    }
    this.#sizes?.noteObject(at, before, after);
    if (!hasCollection(before) && !hasCollection(after)) return;
    this.#pages?.noteHead(at, before, after);
    fieldExpirer.noteHead(at, before, after);
  }

  /** Whether a change must be reported by noteObject(), because noteEncoded() would not suffice. */
  needsDecoded(before: PlainObject | undefined, after: PlainObject): boolean {
    const { ended } = this.#context.expiring;
    if (before?.expiresAt && ended.needsDecoded(before)) return true;
    if ((after.isTombstone || after.expiresAt !== 0) && ended.needsDecoded(after)) return true;
    if (!before?.isCollection && !after.isCollection) return false;
    return this.#sizes !== undefined || concernsPagesOrFields(before, after);
  }

  /** Reports a write of the fast path. */
  noteEncoded(at: KeySpan, { before, after, source }: EncodedObjects): void {
    const { dead, expiring, liveIndex } = this.#context;
    const { expiresAt, isTombstone } = after;
    const dies = isTombstone || expiresAt !== 0;
    this.#noteKey(at, source);
    liveIndex.noteWrite(at, isTombstone ? 0 : expiresAt || Infinity);
    if (isPageSpan(at)) this.#pages?.notePage(at, anchoredIdAt(at.bytes, at.from));
    else {
      if (this.listeners.hasSlot(at)) this.listeners.notify(at, at.view());
      this.#sizes?.recordFastPathWrite(at, before, after);
      const { dotActor: actor, dotCounter: counter } = after;
      this.onChange?.({ keyspace: at.keyspace, key: at.view(), actor, counter });
    }
    if (dies) dead.note(at, isTombstone ? 0 : expiresAt);
    if (dies || (before !== undefined && before.expiresAt !== 0)) {
      expiring.note(at, versionBefore.read(before), versionAfter.read(after));
    }
  }

  #noteKey(at: KeyAt | KeySpan, source: ChangeSource): void {
    this.#leases.noteChange(at, source);
    this.#writtenSlots.note(at);
  }

  /** Reports that the slots have lost all their keys. */
  noteDropped(keyspace: KeyspaceNumber, slots: SlotSet, source: ChangeSource): void {
    for (const slot of slots) this.#context.dead.clear({ keyspace, slot });
    this.noteRemovedKeys(keyspace, slots, source);
  }

  /** Reports that the slots may have lost any of their keys. */
  noteRemovedKeys(keyspace: KeyspaceNumber, slots: SlotSet, source: ChangeSource): void {
    this.#context.expiring.recount(keyspace);
    this.#noteSlots(keyspace, slots, source);
  }

  /** Reports that the slots ignore a damaged file, which may have hidden some of their keys. */
  noteRepaired(keyspace: KeyspaceNumber, slots: readonly Slot[]): void {
    const { expiring, fieldExpirer } = this.#context;
    expiring.noteRepaired(keyspace, slots);
    for (const slot of slots) fieldExpirer.rescan({ keyspace, slot });
    this.#noteSlots(keyspace, SlotSet.of(slots), 'damage');
  }

  /** Reports that slots have received objects in a table. */
  noteTable(keyspace: KeyspaceNumber, slots: readonly TableSlot[], source: ChangeSource): void {
    const { expiring, liveIndex } = this.#context;
    for (const { deadFromMs, expiries, hasPages, slot } of slots) {
      const at = { keyspace, slot };
      liveIndex.forget(at);
      if (deadFromMs !== undefined) expiring.ended.noteUnindexed(at, deadFromMs);
      if (expiries.length > 0) expiring.noteTable(at, expiries);
      this.#writtenSlots.noteAllKeys(at);
      if (hasPages) this.#pages?.notePage(at, undefined);
      this.listeners.notifySlot(at);
    }
    this.#noteSlots(keyspace, SlotSet.of(slots.map(({ slot }) => slot)), source);
  }

  #noteSlots(keyspace: KeyspaceNumber, slots: SlotSet, source: ChangeSource): void {
    this.#leases.noteChangeOfSlots(keyspace, slots, source);
    // The other sources change no value that clients can read.
    if (source === 'flush' || source === 'load') this.onChange?.(undefined);
  }
}

/**
 * Returns the write that has produced a copy. A merge of concurrent increments or elements changes
 * the value under a dot that readers already know.
 */
function findOnlyWrite({ before, after }: Objects): Dot | undefined {
  const [only, ...others] = after.siblings;
  if (only === undefined || others.length > 0) return undefined;
  return isMerged(after) && covers(before.context, only.dot) ? undefined : only.dot;
}

/**
 * Whether the change of a head concerns the sweeper or the expiry of fields. Most writes of a
 * collection keep its pages, and concern neither.
 */
function concernsPagesOrFields(before: PlainObject | undefined, after: PlainObject): boolean {
  const oldId = idOfCopy(before);
  const newId = idOfCopy(after);
  if (oldId === undefined || newId === undefined) return true;
  const abandonsPages = oldId !== NO_PAGES && oldId !== newId;
  const hasExpiringPages = newId !== NO_PAGES && after.expiresAt !== 0;
  return abandonsPages || hasExpiringPages;
}

/** Returns undefined for a hash with expiring fields, and for a head that has lost its bytes. */
function idOfCopy(copy: PlainObject | undefined): CollectionId | undefined {
  if (!copy?.isCollection) return NO_PAGES;
  return copy.valueLength === 0 ? undefined : idUnlessFieldsExpire(copy.bytes, copy.valueFrom);
}

/** The version of a copy for ExpiringKeys, which does not retain it. */
class ReusedVersion {
  readonly #facts = {
    dot: { actor: 0 as Actor, counter: 0 },
    time: 0,
    expiresAt: 0,
    isTombstone: false,
  };
  readonly #version = { context: EMPTY_VECTOR, siblings: [this.#facts] };

  read(copy: PlainObject | undefined): ObjectVersion {
    if (copy === undefined) return EMPTY_OBJECT;
    const facts = this.#facts;
    facts.dot.actor = copy.dotActor as Actor;
    facts.dot.counter = copy.dotCounter;
    facts.time = copy.time;
    facts.expiresAt = copy.expiresAt;
    facts.isTombstone = copy.isTombstone;
    return this.#version;
  }
}

const versionBefore = new ReusedVersion();
const versionAfter = new ReusedVersion();
