// The pages that the leaders on this node have used last, as decoded objects. A batch that finds a
// page here makes no name or key, asks no storage and decodes nothing.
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
// Pages enter the young generation. When that is full, it replaces the old generation. Both are
// maps from a hash of the address, so a page displaces another page with the same hash.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import { positionIn } from '../../../dynamo/causality/position.ts';
import { EMPTY_OBJECT } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { VersionVector } from '../../../dynamo/causality/version-vector.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import { hashWords } from '../../../dynamo/protocol/key-digest.ts';
import type { PageAt } from '../../../dynamo/protocol/page-keys.ts';
import type { MemoryBudget } from '../../../parts/storage/engine.ts';
import { bytesOfPage } from './anchor.ts';

/** The growth of the cache is reported to the memory budget in steps of this size. */
const REPORT_STEP_BYTES = 1024 * 1024;
/** The memory of an entry's objects, name and key. */
const ENTRY_BYTES = 768;

/** A page with its name in a batch and its key in storage. */
export interface NamedPage extends PageAt {
  readonly name: string;
  readonly at: KeyAt;
}

/** Its version is replaced when the page is logged again. */
export interface HotPage extends NamedPage {
  object: StoredObject;
  /** Approximate size of the encoded object. */
  bytes: number;
}

/** The part of the cache that belongs to one leadership. */
export interface LeaderPages {
  get(page: PageAt): Readonly<HotPage> | undefined;
  /** Records the version of a page that this leadership has logged last. */
  set(page: NamedPage, object: StoredObject, bytes: number): void;
}

interface Entry extends HotPage {
  readonly owner: LeaderPages;
  /** The generation in which the entry has last been counted. */
  generation: number;
}

interface HotPagesDependencies {
  readonly engine: { readonly memory: Pick<MemoryBudget, 'hotPagesBytesMax' | 'setUsage'> };
  readonly view: { readonly epoch: number };
  readonly watermarks: { keyspaceWatermarkOf(keyspace: KeyspaceNumber): VersionVector };
}

export class HotPages {
  readonly #dependencies: HotPagesDependencies;
  #young = new Map<number, Entry>();
  #old = new Map<number, Entry>();
  /** The buffers that the young generation keeps alive. Most pages are views of a larger buffer. */
  #buffers = new WeakSet<ArrayBufferLike>();
  #generation = 1;
  #youngBytes = 0;
  #reportedBytes = 0;
  #epoch = 0;

  constructor(dependencies: HotPagesDependencies) {
    this.#dependencies = dependencies;
  }

  /** Returns the pages of a leadership that begins. There are none at first. */
  open(): LeaderPages {
    const owner: LeaderPages = {
      get: (page) => this.#get(owner, page),
      set: (page, object, bytes) => {
        const entry = this.#find(owner, page) ?? createEntry(owner, page);
        entry.object = object;
        entry.bytes = bytes;
        this.#keep(entry);
      },
    };
    return owner;
  }

  #get(owner: LeaderPages, page: PageAt): HotPage | undefined {
    const entry = this.#find(owner, page);
    if (entry === undefined) return undefined;
    const flushed = positionIn(
      this.#dependencies.watermarks.keyspaceWatermarkOf(entry.at.keyspace),
    );
    if (flushed > 0 && positionIn(entry.object.context) <= flushed) return undefined;
    if (entry.generation !== this.#generation) this.#keep(entry);
    return entry;
  }

  #find(owner: LeaderPages, at: PageAt): Entry | undefined {
    this.#followTopology();
    const hash = hashOfAddress(at);
    const entry = this.#young.get(hash) ?? this.#old.get(hash);
    if (entry === undefined || entry.owner !== owner) return undefined;
    return entry.page === at.page && entry.id === at.id && entry.slot === at.slot
      ? entry
      : undefined;
  }

  /** Adds an entry, or its new version, to the young generation. */
  #keep(entry: Entry): void {
    const buffer = bytesOfPage(entry.object)?.buffer;
    const bytesMax = this.#dependencies.engine.memory.hotPagesBytesMax / 2;
    // No command reads a freed page, and an oversized page would displace all others.
    if (buffer === undefined || buffer.byteLength > bytesMax / 2) {
      this.#young.delete(hashOfAddress(entry));
      this.#old.delete(hashOfAddress(entry));
      return;
    }
    if (this.#youngBytes + ENTRY_BYTES + buffer.byteLength > bytesMax) {
      this.#beginGeneration();
      this.#report(2 * bytesMax);
    } else if (this.#youngBytes > this.#reportedBytes + REPORT_STEP_BYTES) {
      this.#report(this.#youngBytes);
    }
    if (!this.#buffers.has(buffer)) {
      this.#buffers.add(buffer);
      this.#youngBytes += buffer.byteLength;
    }
    if (entry.generation === this.#generation) return;
    entry.generation = this.#generation;
    this.#youngBytes += ENTRY_BYTES;
    this.#young.set(hashOfAddress(entry), entry);
  }

  #report(bytes: number): void {
    this.#reportedBytes = bytes;
    this.#dependencies.engine.memory.setUsage('page-cache', bytes);
  }

  #beginGeneration(): void {
    this.#generation += 1;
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

function createEntry(owner: LeaderPages, { slot, id, page, name, at: pooled }: NamedPage): Entry {
  // A key from the pool of Node.js would keep its whole block in memory.
  const key = Buffer.alloc(pooled.key.length);
  key.set(pooled.key);
  const at = { keyspace: pooled.keyspace, slot, key };
  return { owner, slot, id, page, name, at, object: EMPTY_OBJECT, bytes: 0, generation: 0 };
}

/** The result has 30 bits, so that V8 stores it as a small integer. */
function hashOfAddress({ slot, id, page }: PageAt): number {
  return hashWords(hashWords(0, slot, page | 0), id | 0, 0) >>> 2;
}
