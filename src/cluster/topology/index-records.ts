// The definitions of the search indexes (FT.CREATE). They are part of the topology, like function
// libraries, so every node knows them. An index belongs to a database number, and so stays with
// that number when SWAPDB exchanges the keys.

import { badBytes } from '../../base/bytes.ts';

export interface IndexRecord {
  readonly database: number;
  /** The arguments of FT.CREATE, beginning with the name, with one character for each byte. */
  readonly words: readonly string[];
}

/** Parses the field of an encoded topology. Throws BAD_BYTES. */
export function parseIndexes(json: unknown): { indexes?: readonly IndexRecord[] } {
  if (json === undefined) return {};
  if (Array.isArray(json) && json.every(isIndexRecord)) return { indexes: json };
  throw badBytes('a search index of a topology is invalid');
}

export function nameOfIndex({ words }: IndexRecord): string {
  return words[0] as string;
}

/** Returns a text that is the same for two records if and only if they are equal. */
export function formatIndexRecord({ database, words }: IndexRecord): string {
  return JSON.stringify([database, words]);
}

function isIndexRecord(json: unknown): json is IndexRecord {
  const { database, words } = Object(json);
  if (!Number.isSafeInteger(database) || database < 0 || !Array.isArray(words)) return false;
  return words.length > 0 && words.every((word) => typeof word === 'string');
}
