// Asks a server for the search indexes of a database. Kvorum returns their definitions as they are.
// For Redis, they are derived from FT.INFO.

import { escapeControls, toBytes } from '../../../base/byte-text.ts';
import { hasCode } from '../../../base/errors.ts';
import { refuseUnsupported } from '../../../parts/search/option-reader.ts';
import { isUnknownCommand } from '../../client/failure.ts';
import type { RespValue } from '../../client/reply-parser.ts';
import { defineIndex, type FoundIndex } from '../entries/moved-index.ts';
import { parseIndexInfo, toItems, toWords } from './index-info.ts';

/** Sends a command that only reads. Rejects with a KvorumError for an error reply. */
export type Ask = (...words: (Buffer | string)[]) => Promise<RespValue>;

export interface ServerIndexes {
  readonly indexes: readonly FoundIndex[];
  /** The number of further indexes, whose keys the user may not read. */
  readonly hiddenCount: number;
  /** Whether the server has indexes, but does not tell their aliases. */
  readonly mayLackAliases: boolean;
}

/** Rejects if the server has search, but does not list its indexes. */
export async function readIndexes(ask: Ask): Promise<ServerIndexes> {
  const reply = await askIfKnown(ask, 'KV.INDEXES');
  if (reply === undefined) return await describeIndexes(ask, await listIndexNames(ask));
  const all = toItems(reply);
  const visible = all.filter((each) => each !== null);
  const indexes = visible.map((each) => {
    const [words = [], aliases = []] = toItems(each).map(toWords);
    return defineIndex(words[0] ?? '', () => ({ words, aliases }));
  });
  return { indexes, hiddenCount: all.length - visible.length, mayLackAliases: false };
}

/** A server without search has no indexes. */
export async function listIndexNames(ask: Ask): Promise<string[]> {
  return toWords(await askIfKnown(ask, 'FT._LIST')).sort();
}

export async function describeIndexes(ask: Ask, names: readonly string[]): Promise<ServerIndexes> {
  const indexes: FoundIndex[] = [];
  let mayLackAliases = false;
  for (const name of names) {
    const askAbout = (command: string) => ask(command, toBytes(name)).catch(toRefusal);
    const [info, aliases, synonyms] = await Promise.all([
      askAbout('FT.INFO'),
      askAbout('FT.ALIASLIST'),
      askAbout('FT.SYNDUMP'),
    ]);
    if (info instanceof Error) {
      indexes.push({ name, obstacle: `FT.INFO has failed: ${escapeControls(info.message)}` });
      continue;
    }
    mayLackAliases ||= aliases instanceof Error;
    const index = defineIndex(name, () => {
      if (!(synonyms instanceof Error) && toItems(synonyms).length > 0) refuseSynonyms();
      const words = parseIndexInfo(name, info);
      return { words, aliases: aliases instanceof Error ? [] : toWords(aliases) };
    });
    indexes.push(index);
  }
  return { indexes, hiddenCount: 0, mayLackAliases };
}

export function refuseSynonyms(): never {
  return refuseUnsupported('synonyms', 'Create the index without them.');
}

/** Returns an error reply that would recur, and throws any other error. */
export function toRefusal(error: unknown): Error {
  const codes = [
    'BAD_OPTION',
    'NO_SUCH_KEYSPACE',
    'NOT_PERMITTED',
    'NOT_UPGRADED',
    'OUT_OF_MEMORY',
    'VALUE_TOO_LARGE',
  ] as const;
  if (codes.some((code) => hasCode(error, code))) return error as Error;
  throw error;
}

async function askIfKnown(ask: Ask, command: string): Promise<RespValue | undefined> {
  try {
    return await ask(command);
  } catch (error) {
    if (isUnknownCommand(error)) return undefined;
    throw error;
  }
}
