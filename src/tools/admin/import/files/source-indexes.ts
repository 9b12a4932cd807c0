// Recognizes the search indexes of a source. An import copies their documents, which are ordinary
// keys. It does not copy their definitions, which each module stores in a private format, and says
// so.

import { describeOmittedIndexes } from '../../entries/omitted-indexes.ts';
import type { LoggedCommand } from './logged-command.ts';

/** The note for an RDB file, in which only the module can find the names. */
export const INDEXES_NOTE = describeOmittedIndexes('The source', []);

/** The names under which RediSearch and valkey-search store definitions in an RDB file. */
export const INDEX_MODULES: readonly string[] = ['ft_index0', 'Vk-Search'];

/** RediSearch replicates variants of the commands, such as FT._CREATEIFNX. */
const DEFINITION_COMMAND = /^_?ft\._?(create|alter|drop(index)?|alias(add|del|update))(ifn?x)?$/;

/** Returns the note for a command that changes only an index, unless it removes something. */
export function describeIndexChange({ name, words }: LoggedCommand): string | undefined {
  if (/drop|aliasdel/.test(name)) return undefined;
  const at = name.includes('alias') ? 2 : 1;
  return describeOmittedIndexes('The source', words.slice(at, at + 1));
}

/** Whether a logged command changes the definition of an index, and no key. */
export function changesOnlyIndex({ name, words }: LoggedCommand): boolean {
  if (!DEFINITION_COMMAND.test(name)) return false;
  const option = words[2]?.toString('latin1').toUpperCase() ?? '';
  if (name.includes('dropindex')) return option !== 'DD';
  return !name.includes('drop') || option.endsWith('KEEPDOCS');
}
