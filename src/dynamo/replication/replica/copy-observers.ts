// Reports each change of a local copy to the components that follow such changes: client-side
// caching, blocked clients, flushes, size limits and the sweeper of pages. The fast path writes
// encoded objects (fast-path-copies.ts), so a change is reported in one of two forms.

import type { Log } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import type { PlainObject } from '../../causality/plain-object.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { anchoredIdAt, isPage, isPageSpan } from '../../protocol/page-keys.ts';
import {
  type CopyWriter,
  type ObjectChange,
  type ObjectCounters,
  ObjectSizeMonitor,
  type PageListener,
  type SizeListener,
} from './copy-writer.ts';
import { KeyListeners } from './key-listeners.ts';
import type { LeaseTable } from './leases/lease-table.ts';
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

interface Followers {
  readonly writtenSlots: WrittenSlots;
  readonly leases: LeaseTable;
}

export class CopyObservers {
  /**
   * Called synchronously for every change to a local copy, whatever its cause. An `undefined`
   * argument means all keys (a flush). Unset while there are no listeners.
   */
  onChange: ((change: CopyChange | undefined) => void) | undefined;
  readonly listeners = new KeyListeners();
  readonly #writer: CopyWriter;
  readonly #writtenSlots: WrittenSlots;
  readonly #leases: LeaseTable;
  readonly #sizeMonitor: ObjectSizeMonitor;

  constructor(log: Log, writer: CopyWriter, { leases, writtenSlots }: Followers) {
    this.#writer = writer;
    this.#writtenSlots = writtenSlots;
    this.#leases = leases;
    this.#sizeMonitor = new ObjectSizeMonitor(log);
  }

  get counters(): ObjectCounters {
    return this.#sizeMonitor.counters;
  }

  reportSizesTo(listener: SizeListener | undefined): void {
    this.#writer.sizes = listener;
  }

  reportPagesTo(listener: PageListener): void {
    this.#writer.pages = listener;
  }

  /** Whether a change must go through Replica, because noteWritten() would not suffice. */
  needsDecoded(before: PlainObject | undefined, after: PlainObject): boolean {
    return this.#writer.needsDecoded(before, after);
  }

  /** Reports a write of the fast path. */
  noteWritten(at: KeySpan, before: PlainObject | undefined, written: PlainObject): void {
    this.#writtenSlots.note(at);
    if (isPageSpan(at)) {
      this.#writer.pages?.notePage(at, anchoredIdAt(at.bytes, at.from));
      return;
    }
    if (this.listeners.hasSlot(at)) this.listeners.notify(at, at.view());
    this.#writer.sizes?.recordFastPathWrite(at, before, written);
    const { dotActor: actor, dotCounter: counter } = written;
    this.onChange?.({ keyspace: at.keyspace, key: at.view(), actor, counter });
  }

  /** Reports that a slot has received keys in a table. Their writes were reported elsewhere. */
  noteUnknownKeys(at: SlotAt, hasPages: boolean): void {
    this.#writtenSlots.noteAllKeys(at);
    this.#leases.noteChange(at, 'other');
    if (hasPages) this.#writer.pages?.notePage(at, undefined);
  }

  /** Reports a change that is about to be written. */
  noteDecoded(keyspace: Keyspace, at: KeyAt, { before, after }: ObjectChange): void {
    this.#writtenSlots.note(at);
    this.#sizeMonitor.note(keyspace, at, before, after);
    if (this.listeners.hasSlot(at)) this.listeners.notify(at, at.key);
    if (this.onChange === undefined || isPage(at)) return;
    const [last, ...others] = after.siblings;
    const { actor = 0, counter = 0 } = others.length > 0 ? {} : (last?.dot ?? {});
    this.onChange({ keyspace: at.keyspace, key: at.key, actor, counter });
  }
}
