// Compares and writes the search indexes of the target of an import, by the same rules as keys.
// Only commands of Redis change them, so the target may be a Redis server.

import { escapeControls, printable, toBytes } from '../../../../base/byte-text.ts';
import { groupFields, splitDefinition } from '../../../../parts/search/definition.ts';
import { isUnknownCommand } from '../../../client/failure.ts';
import {
  countAddedFields,
  type FoundIndex,
  isMovable,
  type MovedIndex,
  type PlacedIndex,
} from '../../entries/moved-index.ts';
import { readIndexName } from '../../indexes/index-info.ts';
import { readIndexes, toRefusal } from '../../indexes/server-indexes.ts';
import { retryIfIndeterminate } from '../../retry.ts';
import type { ImportTarget } from './import-target.ts';

export interface IndexOutcome {
  readonly keyspace: string;
  readonly kind: 'index' | 'alias';
  /** The name in printable form. */
  readonly name: string;
  readonly result: 'written' | 'same' | 'extended' | 'replaced' | 'skipped';
  /** Why it was skipped. */
  readonly reason?: string;
}

type Verdict = Pick<IndexOutcome, 'reason' | 'result'>;

const DIFFERENT = 'the target has a different index with this name (see --overwrite)';
const ALIAS_IN_USE = 'it names another index in the target (see --overwrite)';

/** The keyspace of each index is that of the target. Rejects if the target is unreachable. */
export async function writeIndexes(
  indexes: readonly PlacedIndex[],
  target: ImportTarget,
  options: { readonly overwrites: boolean },
): Promise<IndexOutcome[]> {
  const outcomes: IndexOutcome[] = [];
  for (const [keyspace, own] of Map.groupBy(indexes, (index) => index.keyspace)) {
    const existing = new TargetIndexes(target, { keyspace, ...options });
    for (const index of own) outcomes.push(...(await existing.write(index)));
  }
  return outcomes;
}

/** Returns a sentence for an outcome that the user must know of. */
export function describeOutcome(outcome: IndexOutcome): string | undefined {
  const { keyspace, kind, name, reason = '', result } = outcome;
  const subject = `The ${kind} ${name} of keyspace ${escapeControls(keyspace)}`;
  if (result === 'skipped') return `${subject} is left out: ${reason.replace(/\.?$/, '.')}`;
  if (result === 'extended') return `${subject} lacked some fields, which are added.`;
  return result === 'replaced' ? `${subject} was different, and is replaced.` : undefined;
}

/** The indexes of one keyspace. */
export class TargetIndexes {
  readonly #target: ImportTarget;
  readonly #keyspace: string;
  readonly #overwrites: boolean;
  /** The indexes of the target by name. Undefined until they are read. */
  #existing: Map<string, FoundIndex> | undefined;

  constructor(
    target: ImportTarget,
    options: { readonly keyspace: string; readonly overwrites: boolean },
  ) {
    this.#target = target;
    this.#keyspace = options.keyspace;
    this.#overwrites = options.overwrites;
  }

  /** Returns the outcomes of the index and of its aliases. */
  async write(index: FoundIndex): Promise<IndexOutcome[]> {
    const describe = (kind: IndexOutcome['kind'], name: string, verdict: Verdict) => {
      return { keyspace: this.#keyspace, kind, name: printable(name), ...verdict };
    };
    if (!isMovable(index)) return [describe('index', index.name, skip(index.obstacle))];
    const verdict = await this.#writeDefinition(index);
    const outcomes = [describe('index', index.name, verdict)];
    for (const alias of index.aliases) {
      const isLeftOut = verdict.result === 'skipped';
      const own = isLeftOut ? skip('so is its index') : await this.#writeAlias(alias, index.name);
      outcomes.push(describe('alias', alias, own));
    }
    return outcomes;
  }

  /** Whether the target has this index and its aliases. For an unsupported index, any will do. */
  async has(index: FoundIndex): Promise<boolean> {
    const existing = await this.#readExisting().catch(toRefusal);
    const known = existing instanceof Error ? undefined : existing.get(index.name);
    if (!isMovable(index)) return known !== undefined;
    if (known === undefined || !isMovable(known) || countAddedFields(known, index) !== 0) {
      return false;
    }
    for (const alias of index.aliases) {
      if ((await this.#findOwner(alias)) !== index.name) return false;
    }
    return true;
  }

  /** Names the index, or an alias of it, that write() would create; undefined if there is none. */
  async describeAbsent(index: FoundIndex): Promise<string | undefined> {
    if (!isMovable(index)) return undefined;
    const known = (await this.#readExisting()).get(index.name);
    if (known === undefined) return `the index ${printable(index.name)}`;
    if (!isMovable(known) || countAddedFields(known, index) !== 0) return undefined;
    for (const alias of index.aliases) {
      if ((await this.#findOwner(alias)) === undefined) return `the alias ${printable(alias)}`;
    }
    return undefined;
  }

  /** Drops an index and keeps its documents. Does nothing if the target lacks it. */
  async drop(name: string): Promise<void> {
    if ((await this.#readExisting()).delete(name)) await this.#send('FT.DROPINDEX', name);
  }

  /** Does nothing if the alias does not name this index. */
  async deleteAlias(alias: string, name: string): Promise<void> {
    if ((await this.#findOwner(alias)) === name) await this.#send('FT.ALIASDEL', alias);
    this.#existing = undefined;
  }

  async #attempt(write: () => Promise<Verdict>): Promise<Verdict> {
    const outcome = await retryIfIndeterminate((isRetry) => {
      if (isRetry) this.#existing = undefined;
      return write();
    }).catch(toRefusal);
    if (!(outcome instanceof Error)) return outcome;
    this.#existing = undefined;
    if (isUnknownCommand(outcome)) return skip('the target lacks the commands for it');
    return skip(`the target has refused it (${escapeControls(outcome.message)})`);
  }

  /** A retry after a lost reply finds the work half done, so the first look gives the verdict. */
  #writeDefinition(index: MovedIndex): Promise<Verdict> {
    let first: { readonly former: FoundIndex | undefined } | undefined;
    return this.#attempt(async () => {
      const existing = await this.#readExisting();
      first ??= { former: existing.get(index.name) };
      const { former } = first;
      if (former === undefined) return await this.#complete(index, 'written');
      const addedCount = isMovable(former) ? countAddedFields(former, index) : undefined;
      if (addedCount === 0) return { result: 'same' };
      if (!this.#overwrites) return skip(DIFFERENT);
      // An index that could not be created again is never dropped.
      if (!isMovable(former)) return skip(`the target has a different index (${former.obstacle})`);
      if (addedCount === undefined) return await this.#replace(former, index);
      return await this.#complete(index, 'extended');
    });
  }

  /** Creates the index, or adds the fields that it lacks. */
  async #complete(index: MovedIndex, result: Verdict['result']): Promise<Verdict> {
    const existing = await this.#readExisting();
    const known = existing.get(index.name);
    if (known === undefined) {
      await this.#create(index);
      existing.set(index.name, { ...index, aliases: [] });
      return { result };
    }
    if (!isMovable(known)) return skip(DIFFERENT);
    const addedCount = countAddedFields(known, index);
    if (addedCount === undefined) return skip(DIFFERENT);
    const added = splitDefinition(index.words).fields.slice(-addedCount);
    if (addedCount > 0) await this.#addFields(index.name, groupFields(added));
    existing.set(index.name, { ...index, aliases: known.aliases });
    return { result };
  }

  /** If the target refuses the new definition, the former is put back. Its aliases stay. */
  async #replace(former: MovedIndex, index: MovedIndex): Promise<Verdict> {
    await this.drop(index.name);
    const outcome = await this.#complete(index, 'replaced').catch(toRefusal);
    if (outcome instanceof Error) await this.#create(former);
    for (const alias of former.aliases) await this.#send('FT.ALIASUPDATE', alias, index.name);
    this.#existing = undefined;
    if (outcome instanceof Error) throw outcome;
    return outcome;
  }

  async #create({ name, words }: MovedIndex): Promise<void> {
    const { head, fields } = splitDefinition(words);
    const [first = [], ...others] = groupFields(fields);
    await this.#send('FT.CREATE', ...head, ...first);
    const refusal = await this.#addFields(name, others).catch(toRefusal);
    if (refusal === undefined) return;
    await this.#send('FT.DROPINDEX', name);
    throw refusal;
  }

  async #addFields(name: string, groups: readonly (readonly string[])[]): Promise<void> {
    for (const group of groups) await this.#send('FT.ALTER', name, 'SCHEMA', 'ADD', ...group);
  }

  #writeAlias(alias: string, name: string): Promise<Verdict> {
    let result: Verdict['result'] = 'same';
    return this.#attempt(async () => {
      const owner = await this.#findOwner(alias);
      if (owner === name) return { result };
      if (owner !== undefined && !this.#overwrites) return skip(ALIAS_IN_USE);
      result = owner === undefined ? 'written' : 'replaced';
      await this.#send(owner === undefined ? 'FT.ALIASADD' : 'FT.ALIASUPDATE', alias, name);
      this.#existing = undefined;
      return { result };
    });
  }

  /** Returns the name of the index that has this alias. */
  async #findOwner(alias: string): Promise<string | undefined> {
    const existing = await this.#readExisting();
    const owner = existing.values().find((each) => isMovable(each) && each.aliases.includes(alias));
    if (owner !== undefined) return owner.name;
    // Before 8.10, Redis does not list aliases.
    const info = await this.#ask('FT.INFO', toBytes(alias)).catch(toRefusal);
    return info instanceof Error ? undefined : readIndexName(info);
  }

  async #readExisting(): Promise<Map<string, FoundIndex>> {
    if (this.#existing !== undefined) return this.#existing;
    await this.#target.open(this.#keyspace);
    const listed = await readIndexes(this.#ask).catch(toRefusal);
    let indexes = listed instanceof Error ? [] : listed.indexes;
    // In every database, Redis lists the indexes of database 0, which must not be touched.
    if (indexes.length > 0 && this.#keyspace !== '0' && (await this.#target.isRedis()))
      indexes = [];
    this.#existing = new Map(indexes.map((index) => [index.name, index]));
    return this.#existing;
  }

  readonly #ask = (...words: (Buffer | string)[]) => {
    return this.#target.send(this.#keyspace, { key: undefined, words, isRead: true });
  };

  async #send(command: string, ...args: string[]): Promise<void> {
    const words = [command, ...args.map(toBytes)];
    await this.#target.send(this.#keyspace, { key: undefined, words, isRead: false });
  }
}

function skip(reason: string): Verdict {
  return { result: 'skipped', reason };
}
