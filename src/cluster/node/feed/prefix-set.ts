// A set of key prefixes, with one character for each byte. The test of a key is a binary search, so
// it costs about the same for a hundred prefixes as for one.

import { bisect } from '../../../base/lists/bisect.ts';

export class PrefixSet {
  /** In ascending order. No prefix begins with another prefix. */
  readonly prefixes: readonly string[];

  constructor(prefixes: Iterable<string>) {
    const kept: string[] = [];
    for (const prefix of [...prefixes].sort()) {
      const previous = kept.at(-1);
      if (previous === undefined || !prefix.startsWith(previous)) kept.push(prefix);
    }
    this.prefixes = kept;
  }

  static ofBuffers(prefixes: readonly Buffer[]): PrefixSet {
    return new PrefixSet(prefixes.map((prefix) => prefix.toString('latin1')));
  }

  toBuffers(): Buffer[] {
    return this.prefixes.map((prefix) => Buffer.from(prefix, 'latin1'));
  }

  covers(key: string): boolean {
    const { prefixes } = this;
    const count = bisect(prefixes.length, (index) => (prefixes[index] as string) <= key);
    return count > 0 && key.startsWith(prefixes[count - 1] as string);
  }

  /**
   * Returns at most `countMax` prefixes that cover the same keys, and further keys. It replaces the
   * neighbours that have most in common with their common part.
   */
  widen(countMax: number): PrefixSet {
    const { prefixes } = this;
    if (prefixes.length <= countMax) return this;
    const shared = prefixes.slice(1).map((each, index) => findCommonPart(prefixes[index]!, each));
    shared.sort((first, second) => second.length - first.length);
    return new PrefixSet([...prefixes, ...shared.slice(0, prefixes.length - countMax)]);
  }
}

function findCommonPart(first: string, second: string): string {
  let length = 0;
  while (length < first.length && first[length] === second[length]) length += 1;
  return first.slice(0, length);
}
