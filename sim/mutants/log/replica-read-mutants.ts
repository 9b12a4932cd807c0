// Mutants of the reads of collections without the leader.

import type { Mutant } from '../mutant.ts';

export const REPLICA_READ_MUTANTS: readonly Mutant[] = [
  {
    name: 'a replica read ignores a differing version',
    file: 'src/leader/replica-reads/own-copies.ts',
    text: 'if (!isConfirmed) this.#progress.refuse(index);',
    becomes: '',
  },
  {
    name: 'a replica read does not confirm that a key is absent',
    file: 'src/leader/replica-reads/own-copies.ts',
    text: 'this.#addVersion(key, index, 0);',
    becomes: '',
  },
  {
    name: 'a replica read confirms only the head',
    file: 'src/leader/replica-reads/own-copies.ts',
    text: 'this.#addVersion(key, index, copy.versionEnd - copy.from);',
    becomes: 'if (copy.isCollection) this.#addVersion(key, index, copy.versionEnd - copy.from);',
  },
  {
    name: 'a replica read ignores the marks of its own node',
    file: 'src/leader/replica-reads/own-copies.ts',
    text: "if (replica.marks.isMarked(key)) return 'unusable';",
    becomes: '',
  },
  {
    name: 'a replica read is content with R below a majority',
    file: 'src/replication/fast-path/majority-reads.ts',
    text: 'return r >= majority(keyspace.n);',
    becomes: 'return true;',
  },
  {
    name: 'a replica read serves a linearizable keyspace',
    file: 'src/replication/fast-path/majority-reads.ts',
    text: ' || keyspace.isLinearizable',
    becomes: '',
  },
  {
    name: 'a replica read uses a slot that is being rebuilt',
    file: 'src/replication/fast-path/majority-reads.ts',
    text: ' || rebuild.isRebuilding(key)',
    becomes: '',
  },
  {
    name: 'a replica read serves a migrating slot',
    file: 'src/replication/fast-path/majority-reads.ts',
    text: 'view.isMigrating && this.#isMigrating(key)',
    becomes: 'false',
  },
  {
    name: 'a replica read outlives the discovery of a restored disk',
    file: 'src/leader/replica-reads/confirmed-view.ts',
    text: 'rebuild.slotsIn(this.#keyspace) !== this.#rebuilding',
    becomes: 'false',
  },
  {
    name: 'a replica read outlives its topology',
    file: 'src/leader/replica-reads/confirmed-view.ts',
    text: 'view.isBehind || view.epoch !== this.#epoch',
    becomes: 'false',
  },
  {
    name: 'a replica read returns due fields',
    file: 'src/leader/replica-reads/head-rules.ts',
    text: 'expiries.nextMs <= nowMs',
    becomes: 'false',
  },
  {
    name: 'a replica read decides a close expiry by its own clock',
    file: 'src/leader/replica-reads/head-rules.ts',
    text: 'expiresAt - nowMs < EXPIRY_MARGIN_MS',
    becomes: 'expiresAt <= nowMs',
  },
  {
    name: 'a replica read decides an old expiry without the leader',
    file: 'src/leader/replica-reads/look-keys.ts',
    text: '!copy.isTombstone;',
    becomes: '!copy.isTombstone && !mayHaveExpired(copy.expiresAt, this.nowMs - 1e3);',
  },
  {
    name: 'a replica read returns an expired collection',
    file: 'src/leader/replica-reads/look-keys.ts',
    text: 'mayHaveExpired(copy.expiresAt, this.nowMs)',
    becomes: 'false',
  },
  {
    name: 'a replica read sees a reserved element',
    file: 'src/leader/replica-reads/head-rules.ts',
    text: '!COLLECTION_TRAITS[type].hasBlockingReads',
    becomes: 'true',
  },
  {
    name: 'a replica read returns a head that has outlived a flush',
    file: 'src/leader/replica-reads/look-keys.ts',
    text: 'isFlushedHead(current, this.slot, this)',
    becomes: 'false',
  },
  {
    name: 'a replica read on a new node overlooks an earlier flush',
    file: 'src/leader/replica-reads/look-keys.ts',
    text: 'this.prefetch(ANCHOR);',
    becomes: ';',
  },
  {
    name: 'a replica read trusts the pages that were fetched earlier',
    file: 'src/leader/replica-reads/fetched-copies.ts',
    text: '!areEqual(copy.object, object)',
    becomes: 'false',
  },
  {
    name: 'a replica read takes a cached head for a fresh head',
    file: 'src/leader/replica-reads/confirmed-view.ts',
    text: '!fetched?.hasOnlyFreshHeads',
    becomes: '!fetched',
  },
  {
    name: 'a replica read mixes the instants of two collections',
    file: 'src/leader/replica-reads/confirmed-view.ts',
    text: 'fetched.usedCount === 1 && this.#own === undefined',
    becomes: 'true',
  },
  {
    name: 'a replica read mixes the instants of a collection and a string',
    file: 'src/leader/replica-reads/confirmed-view.ts',
    text: ' || isShared',
    becomes: '',
  },
  {
    name: 'a replica read overtakes a write with an unknown outcome',
    file: 'src/server/resp/routing/instant-reads.ts',
    text: 'server.clock.monotonicMs() < undecidedUntilMs',
    becomes: 'false',
  },
  {
    name: 'a replica read delays the write behind it',
    file: 'src/server/resp/routing/instant-reads.ts',
    text: 'this.#delaysLeader() || ',
    becomes: '',
  },
  {
    name: 'a replica read joins a look that has used up its time slice',
    file: 'src/leader/replica-reads/confirmed-view.ts',
    text: 'tookMs >= LOOK_MS_MAX',
    becomes: 'false',
  },
  {
    name: 'a replica read is tried before each read of a busy key',
    file: 'src/leader/replica-reads/replica-reader.ts',
    text: ' && !backoff.isPaused(readId)',
    becomes: '',
  },
  {
    name: 'a replica read is not tracked',
    file: 'src/server/resp/routing/collection-reads.ts',
    text: 'if (call.isTracked) call.effects.beforeRead(call, key);',
    becomes: '',
  },
  {
    name: 'a replica read asks no other replica',
    file: 'src/leader/replica-reads/confirmed-view.ts',
    text: 'this.#own?.confirm();',
    becomes: '',
  },
];
