// The definitions of the search indexes (FT.CREATE). They are part of the topology, like function
// libraries, so every node knows them. An index belongs to a database number, and so stays with
// that number when SWAPDB exchanges the keys.

export interface IndexRecord {
  readonly database: number;
  /** The arguments of FT.CREATE, beginning with the name, with one character for each byte. */
  readonly words: readonly string[];
  /** The other names of the index, sorted. Absent if it has none. No name is used twice. */
  readonly aliases?: readonly string[];
  /** Who has changed the definition last, if the cluster had several users. It grants no right. */
  readonly user?: string;
}

export function nameOfIndex({ words }: IndexRecord): string {
  return words[0] as string;
}

/** Whether this is the name of the index, or one of its aliases. */
export function isKnownAs(record: IndexRecord, name: string): boolean {
  return nameOfIndex(record) === name || (record.aliases?.includes(name) ?? false);
}

/** Gives an alias to the index `owner`, or to no index, and takes it from any other index. */
export function withAlias(
  records: readonly IndexRecord[],
  alias: string,
  owner: IndexRecord | undefined,
): IndexRecord[] {
  return records.map((record) => {
    const { aliases: former = [], ...definition } = record;
    if (former.includes(alias) === (record === owner)) return record;
    const aliases = record === owner ? [...former, alias] : former.filter((each) => each !== alias);
    return aliases.length === 0 ? definition : { ...definition, aliases: aliases.sort() };
  });
}

/** Returns a text that is the same for two records if and only if only their aliases differ. */
export function formatIndexRecord({ database, words }: IndexRecord): string {
  return JSON.stringify([database, words]);
}
