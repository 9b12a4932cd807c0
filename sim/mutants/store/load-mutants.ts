// Mutants of the loads as tables. Each is the canary of a rule that keeps a load equal to commands.

import type { Mutant } from '../mutant.ts';

const COORDINATOR = 'src/cluster/keyspace/bulk-load/batch-coordinator.ts';
const STAMP = 'src/cluster/keyspace/bulk-load/load-stamp.ts';
const INGESTION = 'src/dynamo/replication/transfer/table-ingestion.ts';

export const LOAD_MUTANTS: readonly Mutant[] = [
  {
    name: 'canary: the replicas of a load take their own dots',
    file: 'src/cluster/keyspace/bulk-load/load-replica.ts',
    text: '      stamp,\n',
    becomes: 'stamp: { ...stamp, dot: this.#context.actor.nextDot() },',
  },
  {
    name: 'canary: a purge covers the dots of a batch',
    file: COORDINATOR,
    text: 'this.#context.replica.loads.hold(keyspace)',
    becomes: '() => {}',
  },
  {
    name: 'canary: tombstones are purged during a load',
    file: 'src/cluster/keyspace/bulk-load/loads.ts',
    text: 'context.replica.loads.renew(keyspace, time);',
    becomes: ';',
  },
  {
    name: 'canary: a load supersedes the keys of clients',
    file: STAMP,
    text: 'this.#kept = new Set(present.kept);',
    becomes: 'this.#kept = new Set<number>();',
  },
  {
    name: 'canary: a loaded value outranks a write that has not seen it',
    file: STAMP,
    text: 'Math.max(0, stamp.time - ORIGIN_AGE)',
    becomes: 'firstTime',
  },
  {
    name: 'canary: a repeated batch takes its own keys for those of clients',
    file: STAMP,
    text: 'time >= firstTime && time < firstTime + TIME_SPAN',
    becomes: 'false',
  },
  {
    name: 'canary: a load succeeds with one copy',
    file: COORDINATOR,
    text: 'if (shortage !== undefined) throw failure ?? shortage;',
    becomes: '',
  },
  {
    name: 'canary: a built table is not synced',
    file: 'src/parts/storage/transfer/transfer-job.ts',
    text: 'await output.sync();',
    becomes: '',
  },
  {
    name: 'canary: loaded strings get no default expiry',
    file: 'src/cluster/keyspace/bulk-load/batch-builder.ts',
    text: '|| defaultExpiry(keyspace, nowMs)',
    becomes: '',
  },
  {
    name: 'canary: loaded keys and fields are never erased',
    file: INGESTION,
    text: 'await this.#writeFlags();',
    becomes: '',
  },
  {
    name: 'canary: a table wakes no blocked client',
    file: 'src/dynamo/replication/replica/copy-observers.ts',
    text: 'this.listeners.notifySlot(at);',
    becomes: '',
  },
  {
    name: 'canary: a load invalidates no cache',
    file: 'src/dynamo/replication/replica/copy-observers.ts',
    text: " || source === 'load'",
    becomes: '',
  },
  {
    name: 'canary: a position of changes passes a table that is being built',
    file: 'src/parts/storage/transfer/engine-transfers.ts',
    text: '({ isLoad }) => isLoad',
    becomes: '() => false',
  },
  {
    name: 'canary: a loaded page outlives its tombstone as a sibling',
    file: 'src/log/leader/maintenance/sweep.ts',
    text: "keys.writeSet.keyspace.conflictRule !== 'latest'",
    becomes: 'false',
  },
];
