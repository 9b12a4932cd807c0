// The pages that the leaders on this node have used last, as decoded objects. A batch that finds a
// page here makes no key, asks no storage and decodes nothing.
//
// Only the log writes pages, so a page stays as its leader has logged it until that leader logs it
// again. The cache gets the writes of an entry in the step that appends the entry, and never sees a
// command that is undone or a batch that runs again. Three events end a leader's knowledge:
//
// - The leadership ends, and its last entries may never commit. A page is therefore found only by
//   the leadership that has added it.
// - The topology changes, and another group may write the slot. A new epoch empties the cache.
// - A flush drops the page without the log. A page below the flush's watermark is not found.
//
// Pages enter the young generation. When that is full, it replaces the old generation.

import type { KeyspaceNumber } from '../../base/ids.ts';
import { positionIn } from '../../causality/position.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { MemoryBudget } from '../../storage/engine.ts';
import { bytesOfPage } from './anchor.ts';

/** The growth of the cache is reported to the memory budget in steps of this size. */
const REPORT_STEP_BYTES = 1024 * 1024;
/** The memory of an entry's objects, name and key. */
const ENTRY_BYTES = 512;

export interface CachedPage {
  readonly at: KeyAt;
  readonly object: StoredObject;
  /** Approximate size of the encoded object. */
  readonly bytes: number;
}

/** The part of the cache that belongs to one leadership. Names are BatchReads.nameOfPage(). */
export interface LeaderPages {
  get(name: string): CachedPage | undefined;
  /** Records the version of a page that this leadership has logged last. */
  set(name: string, page: CachedPage): void;
}

interface Entry {
  readonly owner: LeaderPages;
  readonly page: CachedPage;
}

interface PageCacheDependencies {
  readonly engine: { readonly memory: Pick<MemoryBudget, 'hotPagesBytesMax' | 'setUsage'> };
  readonly view: { readonly epoch: number };
  readonly watermarks: { keyspaceWatermarkOf(keyspace: KeyspaceNumber): VersionVector };
}

export class PageCache {
  readonly #dependencies: PageCacheDependencies;
  #young = new Map<string, Entry>();
  #old = new Map<string, Entry>();
  /** The buffers that the young generation keeps alive. Most pages are views of a larger buffer. */
  #buffers = new WeakSet<ArrayBufferLike>();
  #youngBytes = 0;
  #reportedBytes = 0;
  #epoch = 0;

  constructor(dependencies: PageCacheDependencies) {
    this.#dependencies = dependencies;
  }

  /** Returns the pages of a leadership that begins. There are none at first. */
  open(): LeaderPages {
    const owner: LeaderPages = {
      get: (name) => this.#get(owner, name),
      set: (name, page) => this.#set(name, { owner, page }),
    };
    return owner;
  }

  #get(owner: LeaderPages, name: string): CachedPage | undefined {
    this.#followTopology();
    const young = this.#young.get(name);
    const entry = young ?? this.#old.get(name);
    if (entry === undefined || entry.owner !== owner) return undefined;
    const { at, object } = entry.page;
    const flushed = positionIn(this.#dependencies.watermarks.keyspaceWatermarkOf(at.keyspace));
    if (positionIn(object.context) <= flushed) return undefined;
    if (young === undefined) this.#set(name, entry);
    return entry.page;
  }

  #set(name: string, entry: Entry): void {
    this.#followTopology();
    const { at, object } = entry.page;
    const value = bytesOfPage(object);
    const { memory } = this.#dependencies.engine;
    const bytesMax = memory.hotPagesBytesMax / 2;
    // No command reads a freed page, and an oversized page would displace all others.
    if (value === undefined || value.buffer.byteLength > bytesMax / 2) {
      this.#young.delete(name);
      this.#old.delete(name);
      return;
    }
    this.#count(value, at.key);
    if (this.#youngBytes > bytesMax) {
      this.#beginGeneration();
      this.#count(value, at.key);
      this.#report(2 * bytesMax);
    } else if (this.#youngBytes > this.#reportedBytes + REPORT_STEP_BYTES) {
      this.#report(this.#youngBytes);
    }
    this.#young.set(name, entry);
  }

  #report(bytes: number): void {
    this.#reportedBytes = bytes;
    this.#dependencies.engine.memory.setUsage('page-cache', bytes);
  }

  #count(value: Buffer, key: Buffer): void {
    this.#youngBytes += ENTRY_BYTES + this.#retain(value) + this.#retain(key);
  }

  /** Returns the bytes that the young generation keeps alive in addition because of `view`. */
  #retain({ buffer }: Buffer): number {
    if (this.#buffers.has(buffer)) return 0;
    this.#buffers.add(buffer);
    return buffer.byteLength;
  }

  #beginGeneration(): void {
    this.#old = this.#young;
    this.#young = new Map();
    this.#buffers = new WeakSet();
    this.#youngBytes = 0;
  }

  #followTopology(): void {
    const { epoch } = this.#dependencies.view;
    if (epoch === this.#epoch) return;
    this.#epoch = epoch;
    this.#young.clear();
    this.#beginGeneration();
  }
}
