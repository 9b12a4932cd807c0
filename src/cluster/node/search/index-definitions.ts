// Looks up and changes the definitions of the search indexes, which the topology holds.
// Aliases are resolved here, and nowhere else.

import { KvorumError } from '../../../base/errors.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { findKeyspace } from '../../../dynamo/protocol/keyspace.ts';
import { DEFINITIONS_BYTES_MAX } from '../../../dynamo/protocol/messages/definition-limit.ts';
import { describeExceededShare, exceedsShare } from '../../../parts/access/user-shares.ts';
import { type IndexRecord, isKnownAs, nameOfIndex } from '../../topology/index-records.ts';
import { withNextEpoch } from '../../topology/steps.ts';
import type { AgreedTopology } from '../../topology/topology.ts';
import type { SearchDependencies } from './search-context.ts';

/** What the encoding adds to a word. */
const WORD_OVERHEAD_BYTES = 3;

const TOO_MANY = new KvorumError(
  'VALUE_TOO_LARGE',
  `the definitions of all indexes would exceed ${DEFINITIONS_BYTES_MAX} bytes`,
  'Drop an index that is not needed.',
);
const OVER_SHARE = new KvorumError(
  'VALUE_TOO_LARGE',
  describeExceededShare('the room for index definitions'),
  'Drop an index that is not needed.',
);
/** The first release whose index records name a user. */
const INDEX_USER_RELEASE = 8;
const UNKNOWN = new KvorumError(
  'NO_ANSWER',
  'too few voters responded to tell which indexes exist',
  'Try again; "kvorum status" shows which nodes are down.',
);
const UNDECIDED = new KvorumError(
  'INDETERMINATE',
  'too few voters agreed on the indexes in time',
  'The command is safe to retry.',
);

export interface IndexName {
  readonly database: number;
  /** The name or an alias, with one character for each byte. */
  readonly name: string;
}

type Dependencies = Pick<SearchDependencies, 'controller' | 'log' | 'map'>;
/** Returns the same records if it changes nothing. It may be called several times. */
type Change = (records: readonly IndexRecord[]) => readonly IndexRecord[];

interface DropWatch {
  readonly record: IndexRecord;
  readonly onDrop: () => void;
}

/** If too few voters respond, the methods reject with NO_ANSWER or INDETERMINATE. */
export class IndexDefinitions {
  readonly #dependencies: Dependencies;
  readonly #dropWatches = new Set<DropWatch>();

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
  }

  /** The definitions that this node knows. */
  get known(): readonly IndexRecord[] {
    return this.#dependencies.map.topology.indexes ?? [];
  }

  /** Returns the latest definitions. */
  async list(): Promise<readonly IndexRecord[]> {
    if (!(await this.#dependencies.controller.fetchLatest())) throw UNKNOWN;
    return this.known;
  }

  findKnown(wanted: IndexName): IndexRecord | undefined {
    return this.known.find((record) => hasName(record, wanted));
  }

  /** Asks the members before it denies that an index exists, since this node may have been away. */
  async find(wanted: IndexName): Promise<IndexRecord | undefined> {
    return this.findKnown(wanted) ?? (await this.list()).find((each) => hasName(each, wanted));
  }

  /** Calls `onDrop` when this node learns that the index is dropped. Returns the cancellation. */
  watchDrop(record: IndexRecord, onDrop: () => void): () => void {
    const watch = { record, onDrop };
    this.#dropWatches.add(watch);
    return () => void this.#dropWatches.delete(watch);
  }

  /** Call it when the topology has changed. */
  reportDrops(): void {
    const verdicts = new Map<IndexRecord, boolean>();
    const isDropped = (record: IndexRecord) => {
      const latest = this.findKnown({ database: record.database, name: nameOfIndex(record) });
      // FT.ALTER only appends words.
      return record.words.some((word, at) => word !== latest?.words[at]);
    };
    for (const watch of this.#dropWatches) {
      if (!verdicts.getOrInsertComputed(watch.record, isDropped)) continue;
      this.#dropWatches.delete(watch);
      watch.onDrop();
    }
  }

  /**
   * Replaces the words of an index with the result of `change`, which is undefined for no index.
   * The aliases stay and end with the index. Rejects like updateAllIn().
   */
  async update(
    { database, name }: IndexName,
    change: (words: IndexRecord['words'] | undefined) => IndexRecord['words'] | undefined,
    user?: string,
  ): Promise<void> {
    const changeAll: Change = (records) => {
      const known = records.find((each) => isKnownAs(each, name));
      const words = change(known?.words);
      const others = records.filter((each) => each !== known);
      if (words === known?.words) return records;
      return words === undefined ? others : [...others, { ...known, database, words }];
    };
    await this.updateAllIn(database, changeAll, user);
  }

  /**
   * Changes the indexes of a database in one step. Rejects with NO_SUCH_KEYSPACE, VALUE_TOO_LARGE,
   * and the errors of `change`. The new and changed definitions count towards the share of `user`.
   */
  async updateAllIn(database: number, change: Change, user?: string): Promise<void> {
    const { map } = this.#dependencies;
    await this.list();
    await this.#change((all) => {
      const before = all.filter((each) => each.database === database);
      const after = change(before);
      const added = after.filter((each) => !before.includes(each));
      if (added.length === 0 && after.length === before.length) return all;
      const next = [...all.filter((each) => each.database !== database), ...after];
      if (added.length === 0) return next;
      findKeyspace(map.topology.served, String(database));
      if (countDefinitionBytes(next) > DEFINITIONS_BYTES_MAX) throw TOO_MANY;
      if (user === undefined || !map.hasRelease(INDEX_USER_RELEASE)) return next;
      const held = countDefinitionBytes(all.filter((each) => each.user === user));
      const free = DEFINITIONS_BYTES_MAX - countDefinitionBytes(next);
      const isGrowing = countDefinitionBytes(after) > countDefinitionBytes(before);
      if (isGrowing && exceedsShare({ held, free })) throw OVER_SHARE;
      return next.map((each) => (added.includes(each) ? { ...each, user } : each));
    });
  }

  /** Drops the indexes of some databases. If this node knows none, it sends no message. */
  async dropAllIn(databases: readonly number[]): Promise<void> {
    const isKept = ({ database }: IndexRecord) => !databases.includes(database);
    if (this.known.every(isKept)) return;
    await this.#change((records) => (records.every(isKept) ? records : records.filter(isKept)));
  }

  /** Like dropAllIn(), for a flush whose reply cannot report a failure. The indexes then stay. */
  async dropAfterCommit(databases: readonly number[]): Promise<void> {
    try {
      await this.dropAllIn(databases);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      this.#dependencies.log.warn('indexes not dropped after a flush', { why: error.message });
    }
  }

  async #change(change: Change): Promise<void> {
    const outcome = await this.#dependencies.controller.change((latest): AgreedTopology => {
      const { indexes: records = [] } = latest;
      const indexes = change(records);
      return indexes === records ? latest : { ...withNextEpoch(latest), indexes };
    });
    if (outcome.kind !== 'decided') throw UNDECIDED;
  }
}

function hasName(record: IndexRecord, { database, name }: IndexName): boolean {
  return record.database === database && isKnownAs(record, name);
}

export function countDefinitionBytes(records: readonly IndexRecord[]): number {
  const words = records.flatMap(({ aliases = [], words }) => [...words, ...aliases]);
  return sumOf(words, ({ length }) => length + WORD_OVERHEAD_BYTES);
}
