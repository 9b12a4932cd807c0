// The search indexes of the source of an import, by keyspace and name.

import type { FoundIndex, PlacedIndex } from './moved-index.ts';

/** The indexes are immutable, so an index that a command has changed is a new object. */
export class SourceIndexes {
  readonly #byKeyspace = new Map<string, Map<string, PlacedIndex>>();

  list(): PlacedIndex[] {
    return [...this.#byKeyspace.values()].flatMap((byName) => [...byName.values()]);
  }

  /** Finds an index by its name, or else by an alias. */
  find(keyspace: string, name: string): PlacedIndex | undefined {
    const byName = this.#byKeyspace.get(keyspace);
    const hasAlias = (index: FoundIndex) => 'aliases' in index && index.aliases.includes(name);
    return byName?.get(name) ?? byName?.values().find(hasAlias);
  }

  /** Adds or replaces an index. */
  put(keyspace: string, index: FoundIndex): void {
    this.#byKeyspace.getOrInsert(keyspace, new Map()).set(index.name, { ...index, keyspace });
  }

  delete({ keyspace, name }: PlacedIndex): void {
    this.#byKeyspace.get(keyspace)?.delete(name);
  }

  /** Deletes the indexes of one keyspace, or of all keyspaces. */
  clear(keyspace?: string): void {
    if (keyspace === undefined) this.#byKeyspace.clear();
    else this.#byKeyspace.delete(keyspace);
  }
}
