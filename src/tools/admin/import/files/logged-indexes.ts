// Applies the commands of an append-only file or a replication stream to the indexes of a source.
// Each shard of a cluster sends the same commands, so a repeated command changes nothing.

import {
  addFields,
  parseRecordedDefinition,
  splitDefinition,
} from '../../../../parts/search/definition.ts';
import {
  countAddedFields,
  defineIndex,
  isMovable,
  type MovedIndex,
  type PlacedIndex,
} from '../../entries/moved-index.ts';
import type { SourceIndexes } from '../../entries/source-indexes.ts';
import type { LoggedCommand } from './logged-command.ts';

/** Redis replicates variants of the commands, such as FT._CREATEIFNX. */
const DEFINITION_COMMAND =
  /^_?ft\._?(create|alter|drop(?:index)?|alias(?:add|del|update))(?:ifn?x)?$/;
const UNKNOWN_DEFINITION = 'the source has changed it, but its definition could not be read';

interface DatabaseCommand {
  readonly command: LoggedCommand;
  readonly database: string;
}

/** Whether a logged command changes the definition of an index, and no key. */
export function changesOnlyIndex(command: LoggedCommand): boolean {
  const action = DEFINITION_COMMAND.exec(command.name)?.[1];
  if (action === 'dropindex') return command.keyword(2) !== 'dd';
  return action === 'drop' ? command.keyword(2).endsWith('keepdocs') : action !== undefined;
}

/** Applies a flush, or a command that changes only an index. Throws BAD_BYTES. */
export function changeIndexes(indexes: SourceIndexes, logged: DatabaseCommand): void {
  const { command, database } = logged;
  const action = DEFINITION_COMMAND.exec(command.name)?.[1] ?? command.name;
  if (action === 'flushall') indexes.clear();
  else if (action === 'flushdb') indexes.clear(database);
  else if (action === 'create') createIndex(indexes, logged);
  else if (action === 'alter') alterIndex(indexes, logged);
  else if (action.startsWith('drop')) {
    const known = findIndex(indexes, logged, 1);
    if (known !== undefined) indexes.delete(known);
  } else {
    deleteAlias(indexes, logged);
    if (action !== 'aliasdel') addAlias(indexes, logged);
  }
}

function createIndex(indexes: SourceIndexes, { command, database }: DatabaseCommand): void {
  const words = omitSkipping(readWords(command, 1));
  const index = defineIndex(readWord(command, 1), () => ({ words, aliases: [] }));
  const known = indexes.find(database, index.name);
  const isRepeated =
    known?.name === index.name &&
    isMovable(known) &&
    isMovable(index) &&
    countAddedFields(index, known) !== undefined;
  if (!isRepeated) indexes.put(database, index);
}

function alterIndex(indexes: SourceIndexes, logged: DatabaseCommand): void {
  const { command } = logged;
  const known = requireIndex(indexes, logged, 1);
  if (!isMovable(known)) return;
  const added = readWords(command, command.keyword(2) === 'skipinitialscan' ? 5 : 4);
  const alter = () => {
    return hasFields(known, added) ? known : { ...known, words: addFields(known.words, added) };
  };
  indexes.put(known.keyspace, defineIndex(known.name, alter));
}

/** Whether the index has fields with the names of these fields. Throws SearchError. */
function hasFields({ words }: MovedIndex, added: readonly string[]): boolean {
  const { fieldsByName } = parseRecordedDefinition(words);
  const { fields } = parseRecordedDefinition([...splitDefinition(words).head, ...added]);
  return fields.every(({ name }) => fieldsByName.has(name));
}

function deleteAlias(indexes: SourceIndexes, logged: DatabaseCommand): void {
  const alias = readWord(logged.command, 1);
  const owner = findIndex(indexes, logged, 1);
  if (owner === undefined || !isMovable(owner)) return;
  const aliases = owner.aliases.filter((each) => each !== alias);
  indexes.put(owner.keyspace, { ...owner, aliases });
}

function addAlias(indexes: SourceIndexes, logged: DatabaseCommand): void {
  const owner = requireIndex(indexes, logged, 2);
  if (!isMovable(owner)) return;
  const aliases = [...owner.aliases, readWord(logged.command, 1)];
  indexes.put(owner.keyspace, { ...owner, aliases });
}

/** In Redis, a client of any database can change the indexes of database 0. */
function findIndex(indexes: SourceIndexes, { command, database }: DatabaseCommand, at: number) {
  const name = readWord(command, at);
  return indexes.find(database, name) ?? indexes.find('0', name);
}

/** Like findIndex(), but records an index that the snapshot has not shown as unsupported. */
function requireIndex(indexes: SourceIndexes, logged: DatabaseCommand, at: number): PlacedIndex {
  const known = findIndex(indexes, logged, at);
  if (known !== undefined) return known;
  const unknown = { name: readWord(logged.command, at), obstacle: UNKNOWN_DEFINITION };
  indexes.put(logged.database, unknown);
  return { ...unknown, keyspace: logged.database };
}

function readWord(command: LoggedCommand, at: number): string {
  return command.bytes(at).toString('latin1');
}

function readWords({ words }: LoggedCommand, from: number): string[] {
  return words.slice(from).map((word) => word.toString('latin1'));
}

/** Leaves out SKIPINITIALSCAN, which Redis ignores too when it loads a snapshot. */
function omitSkipping(words: readonly string[]): string[] {
  const schemaAt = words.findIndex((word, at) => at > 0 && word.toUpperCase() === 'SCHEMA');
  return words.filter(
    (word, at) => at === 0 || at > schemaAt || word.toUpperCase() !== 'SKIPINITIALSCAN',
  );
}
