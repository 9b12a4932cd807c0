// Selects the keys of some indexes from the change feed, and finds the indexes that cover a key.
// Neither takes longer with more indexes.

import type { ChunkValue } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { typeOfValue } from '../../../parts/datatypes/envelope.ts';
import type { IndexDefinition } from '../../../parts/search/definition.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { FeedReader } from '../feed/change-feed.ts';
import { PrefixSet } from '../feed/prefix-set.ts';
import { isTooLarge } from './documents.ts';
import { registrationOf } from './index-consumers.ts';

/**
 * Every pass sends the prefixes to every member. Beyond these limits it sends shorter prefixes, so
 * the members may list keys that are then not read.
 */
const SENT_PREFIXES = { count: 256, bytes: 256 };

export class IndexRoutes<Index extends { readonly definition: IndexDefinition }> {
  readonly reader: FeedReader;
  readonly #byPrefix = new Map<string, Index[]>();
  /** The lengths of the prefixes, in ascending order. */
  readonly #lengths: readonly number[];

  constructor(map: ClusterMap, database: number, indexes: Iterable<Index>) {
    for (const index of indexes) {
      // A key has at most one prefix of such a set.
      for (const prefix of new PrefixSet(index.definition.prefixes).prefixes) {
        this.#byPrefix.getOrInsert(prefix, []).push(index);
      }
    }
    const all = [...this.#byPrefix.keys()];
    this.#lengths = [...new Set(all.map(({ length }) => length))].sort((a, b) => a - b);
    const covered = new PrefixSet(all);
    const sent = new PrefixSet(all.map((prefix) => prefix.slice(0, SENT_PREFIXES.bytes)));
    this.reader = {
      ...registrationOf(map, database),
      prefix: sent.widen(1).toBuffers()[0] ?? Buffer.alloc(0),
      prefixes: sent.widen(SENT_PREFIXES.count).toBuffers(),
      hasValues: true,
      isUrgent: true,
      skipsDamagedKeys: true,
      isWanted: (value, key) => this.hasIndexFor(key, value) && !isTooLarge(value),
      mayRead: (key) => covered.covers(key.toString('latin1')),
    };
  }

  /** Returns the indexes that have a prefix of the key, whatever their type. */
  find(key: string): Index[] {
    const found: Index[] = [];
    for (const length of this.#lengths) {
      if (length > key.length) break;
      for (const index of this.#byPrefix.get(key.slice(0, length)) ?? []) found.push(index);
    }
    return found;
  }

  /** Whether an index covers the key, and has the type of the value. */
  hasIndexFor(key: Buffer, value: ChunkValue): boolean {
    const type = typeOfValue(value);
    return this.find(key.toString('latin1')).some(({ definition }) => definition.keyType === type);
  }
}
