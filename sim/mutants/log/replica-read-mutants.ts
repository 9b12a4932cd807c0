// Mutants of the reads without the leader.

import type { Mutant } from '../mutant.ts';

export const REPLICA_READ_MUTANTS: readonly Mutant[] = [
  {
    name: 'a replica read ignores a differing version',
    file: 'src/log/leader/replica-reads/own-copies.ts',
    text: 'this.#progress.refuse(index);',
    becomes: '',
  },
  {
    name: 'a replica read does not confirm that a key is absent',
    file: 'src/log/leader/replica-reads/own-copies.ts',
    text: 'this.#addVersion(key, index, 0);',
    becomes: '',
  },
  {
    name: 'a replica read confirms only the head',
    file: 'src/log/leader/replica-reads/own-copies.ts',
    text: 'this.#addVersion(key, index, copy.versionEnd - copy.from);',
    becomes: 'if (copy.isCollection) this.#addVersion(key, index, copy.versionEnd - copy.from);',
  },
  {
    name: 'a replica read ignores the marks of its own node',
    file: 'src/log/leader/replica-reads/own-copies.ts',
    text: "!mayVouchFor(context, key, peeked === 'found' ? stored : undefined)",
    becomes: 'false',
  },
  {
    name: 'a replica read is content with R below a majority',
    file: 'src/dynamo/replication/fast-path/reads/local-reads.ts',
    text: 'batch.r = set.rules.collectionR;',
    becomes: '',
  },
  {
    name: 'a replica read serves a linearizable keyspace',
    file: 'src/log/leader/replica-reads/look-conditions.ts',
    text: ' || keyspace.isLinearizable',
    becomes: '',
  },
  {
    name: 'a replica read outlives the discovery of a restored disk',
    file: 'src/log/leader/replica-reads/confirmed-view.ts',
    text: 'rebuild.slotsIn(this.#keyspace) !== this.#rebuilding',
    becomes: 'false',
  },
  {
    name: 'a replica read mixes the instants of two collections',
    file: 'src/log/leader/replica-reads/confirmed-view.ts',
    text: 'fetched.usedCount === 1 && this.#own === undefined',
    becomes: 'true',
  },
  {
    name: 'a replica read asks no other replica',
    file: 'src/log/leader/replica-reads/confirmed-view.ts',
    text: 'this.#own?.confirmAll();',
    becomes: '',
    oracle: /^not strictly serializable/,
    isSerial: true,
    isReadingReplicas: true,
    faultProfile: ['hasLossyNetwork', 'hasClogs'],
    nodes: 3,
  },
];
