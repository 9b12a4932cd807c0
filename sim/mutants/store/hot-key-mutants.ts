// Mutants of the conditions under which reads share their work, and use the kept copy of a hot key.

import type { Mutant } from '../mutant.ts';

export const HOT_KEY_MUTANTS: readonly Mutant[] = [
  {
    name: 'a read joins a round that has been sent',
    file: 'src/replication/fast-path/shared-reads.ts',
    text:
      'this.#dependencies.openRounds.delete(this.#hot);\n' +
      '    return this.#readCount;\n' +
      '  }\n' +
      '\n' +
      '  complete(ended: EndedReads, options: DirectBatchOptions): boolean {',
    becomes:
      'return this.#readCount;\n' +
      '  }\n' +
      '\n' +
      '  complete(ended: EndedReads, options: DirectBatchOptions): boolean {\n' +
      ' this.#dependencies.openRounds.delete(this.#hot);',
  },
  {
    name: 'a kept copy stands for any version',
    file: 'src/replication/fast-path/shared-reads.ts',
    text: ' && hasVersion(agreed, copy.version)',
    becomes: '',
  },
  {
    name: 'a kept copy stands for an absent key',
    file: 'src/replication/fast-path/shared-reads.ts',
    text: 'if (kept !== undefined) return this.',
    becomes:
      'if (this.versionLength === 0 && this.#known) {\n' +
      ' this.versionLength = 1; return this.#endWith(this.#known.object, ended);\n' +
      ' } else if (kept !== undefined) return this.',
  },
  {
    name: 'a direct read returns an expired value',
    file: 'src/replication/fast-path/direct-reads.ts',
    text: ' && !hasExpired(expiresAt, wallMs)',
    becomes: '',
  },
  {
    name: 'one replica confirms a kept copy',
    file: 'src/replication/fast-path/remote-requests.ts',
    text: '{ hot, readers, startMs }',
    becomes: '{ hot, readers: { ...readers, members: readers.members.slice(0, 1) }, startMs }',
  },
  {
    name: 'a read joins a round instead of following its own write',
    file: 'src/replication/fast-path/remote-requests.ts',
    text: 'joined === undefined && this.#readDirectly',
    becomes: 'this.#readDirectly',
  },
  {
    name: 'only the first read of a differing item is retried',
    file: 'src/replication/fast-path/get-batch.ts',
    text: 'this.#itemIndexes?.[read] ?? read',
    becomes: 'read',
  },
  {
    name: 'reads of different versions share an item',
    file: 'src/replication/hot-keys/repeated-items.ts',
    text: ' && items.lastEquals(earlier)',
    becomes: '',
  },
  {
    name: 'a read shares an item of an earlier batch',
    file: 'src/replication/hot-keys/repeated-items.ts',
    text: 'this.#batches[bucket] === batch',
    becomes: 'this.#batches[bucket] !== 0',
  },
  {
    name: 'keys with the same hash share their reads',
    file: 'src/replication/hot-keys/hot-keys.ts',
    text: 'if (!isSameKey(hot.key, key)) return undefined;',
    becomes: '',
  },
  {
    name: 'a replica serves the kept copy of a replaced value',
    file: 'src/replication/hot-keys/large-copies.ts',
    text: ' && hasVersion(stored, hot.copy.version)',
    becomes: '',
  },
  {
    name: 'a round waits for the transfer of another version',
    file: 'src/replication/hot-keys/object-fetches.ts',
    text: ' && version.equals(wanted.version)',
    becomes: '',
  },
  {
    name: 'a fetched object may have an unconfirmed version',
    file: 'src/replication/hot-keys/object-fetches.ts',
    text: '!hasVersion(span, version) || ',
    becomes: '',
  },
];
