// Keeps the large values of hot keys in memory on their replicas. Otherwise each read would copy
// such a value out of the memtable, or read and verify it in a value file, which has no cache.

import { ByteSpan } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import { lengthOfVersion } from '../../causality/object-format.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { FastPathCopies } from '../replica/fast-path-copies.ts';
import { PagedCopy } from '../strings/paged-copy.ts';
import { type HotKey, type HotKeyCache, hasVersion } from './hot-key-cache.ts';

/** A smaller value in memory is copied into each reply anyway. */
const IN_MEMORY_BYTES_MIN = 32 * 1024;

interface Dependencies {
  readonly context: ReplicationContext;
  readonly copies: FastPathCopies;
  readonly hotKeys: HotKeyCache;
}

export class LargeCopies {
  readonly #dependencies: Dependencies;
  /** Only one value is loaded at a time, because no budget counts it until it has arrived. */
  #isLoading = false;

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * Counts a read of the live value that FastPathCopies.peek() has just found. Returns the whole
   * object if it is kept in that version.
   */
  find(key: KeySpan): Buffer | undefined {
    const { copies, hotKeys } = this.#dependencies;
    const { copy, isValueOmitted, stored } = copies;
    if (!isValueOmitted && copy.valueLength <= IN_MEMORY_BYTES_MIN) return undefined;
    const hot = hotKeys.recordRead(key);
    if (hot === undefined) return undefined;
    if (hot.copy !== undefined && hasVersion(stored, hot.copy.version)) return hot.copy.object;
    hotKeys.dropCopy(hot);
    if (!isValueOmitted) hotKeys.keep(hot, stored, copy.versionEnd - copy.from);
    else if (!this.#isLoading && hotKeys.makeRoom(hot, copy.length)) void this.#load(hot);
    return hot.copy?.object;
  }

  /**
   * Counts a read of a whole paged string, and returns its bytes if they are kept. The head
   * determines them, so they outlast a change of the expiry.
   */
  findString(key: KeySpan, paged: PagedCopy, versionLength: number): Buffer | undefined {
    const { context, hotKeys } = this.#dependencies;
    const hot = hotKeys.recordRead(key);
    if (hot === undefined) return undefined;
    const kept = hot.copy && PagedCopy.decode(hot.copy.object);
    if (kept?.value !== undefined && kept.head.value.equals(paged.head.value)) return kept.value;
    hotKeys.dropCopy(hot);
    if (!hotKeys.makeRoom(hot, paged.completeLength)) return undefined;
    const complete = paged.complete(context.engine, key);
    if (complete !== undefined) hotKeys.adopt(hot, complete, versionLength);
    return complete?.subarray(paged.stored.length);
  }

  async #load(hot: HotKey): Promise<void> {
    const { context, hotKeys } = this.#dependencies;
    const { keyspace, slot, bytes: key } = hot.key;
    this.#isLoading = true;
    // The caller still needs the bytes of peek(), which the next call of the engine invalidates.
    await Promise.resolve();
    try {
      const stored = await context.engine.get({ keyspace, slot, key });
      if (stored === undefined) return;
      const object = new ByteSpan();
      object.pointAt(stored.value);
      hotKeys.keep(hot, object, lengthOfVersion(stored.value));
    } catch (error) {
      // The reads of the key meet the same error, and turn to other replicas or report it.
      if (!(error instanceof KvorumError)) throw error;
    } finally {
      this.#isLoading = false;
    }
  }
}
