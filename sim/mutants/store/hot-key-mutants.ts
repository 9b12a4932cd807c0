// Mutants of the conditions under which reads share their work, and use the kept copy of a hot key.

import type { Mutant } from '../mutant.ts';

export const HOT_KEY_MUTANTS: readonly Mutant[] = [
  {
    name: 'a GET joins a remote read that has been sent',
    file: 'src/replication/fast-path/reads/remote-reads.ts',
    text: 'hot && openReads.get(hot)',
    becomes:
      'hot && (hot.last?.isOpen ? hot.last : ' +
      '(hot.last = new RemoteRead(this.#dependencies, key, primaries, hot)))',
  },
  {
    name: 'a kept copy stands for any version',
    file: 'src/replication/fast-path/reads/remote-read.ts',
    text: ' && hasVersion(this.#content, copy.version)',
    becomes: '',
  },
  {
    name: 'a kept copy stands for an absent key',
    file: 'src/replication/fast-path/reads/remote-read.ts',
    text: 'return copy && ',
    becomes:
      'if (copy && this.#versionLength === 0) return ++this.#versionLength;\nreturn copy && ',
  },
  {
    name: 'a remote read returns an expired value',
    file: 'src/replication/fast-path/reads/outcomes.ts',
    text: '{ expiresAt, isTombstone, time, valueFrom, valueLength } = copy;',
    becomes: '{ isTombstone, time, valueFrom, valueLength } = copy, expiresAt = 0;',
  },
  {
    name: 'one replica confirms a kept copy',
    file: 'src/replication/fast-path/reads/remote-reads.ts',
    text: 'key, primaries, wanted',
    becomes:
      'key, hot ? { ...primaries, members: primaries.members.slice(0, 1) } : primaries, wanted',
  },
  {
    name: 'a GET joins a remote read instead of following its own write',
    file: 'src/replication/fast-path/fast-path.ts',
    text: 'this.remoteReads : this.#forwarding',
    becomes: 'this.remoteReads : this.remoteReads',
  },
  {
    name: 'only the first read of a differing item is retried',
    file: 'src/replication/fast-path/reads/get-batch.ts',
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
    file: 'src/replication/hot-keys/hot-key-cache.ts',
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
    name: 'a remote read waits for the transfer of another version',
    file: 'src/replication/hot-keys/object-fetches.ts',
    text: ' && version.equals(wanted.version)',
    becomes: '',
  },
  {
    name: 'a fetched object may have an unconfirmed version',
    file: 'src/replication/hot-keys/object-fetches.ts',
    text: '!hasVersion(span, version)',
    becomes: 'false',
  },
];
