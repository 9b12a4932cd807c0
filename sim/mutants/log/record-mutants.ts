// Mutants of the rules by which the log, plain requests and maintenance respect the open records of
// transactions across groups.

import type { Mutant } from '../mutant.ts';

export const RECORD_MUTANTS: readonly Mutant[] = [
  {
    name: 'an intent marks no keys',
    file: 'src/log/leader/log/driver.ts',
    text: 'marks.followIntents(group, markedIntentsOf(raft));',
    becomes: '',
  },
  {
    name: 'a listing does not wait for an intent',
    file: 'src/dynamo/replication/replica/key-marks.ts',
    text: ' || hasListedKey(mark, listed)',
    becomes: '',
  },
  {
    name: 'a count does not wait for an intent',
    file: 'src/cluster/keyspace/listing/key-counts.ts',
    text: 'if (!keepsCount) await marks.whenApplied(at, { sender });',
    becomes: '',
  },
  {
    name: 'an expiry is reported beside an old intent',
    file: 'src/dynamo/replication/replica/expiry/undecided-expiries.ts',
    text: 'return !this.#replica.marks.hasIntent(expiry);',
    becomes: 'return true;',
  },
  {
    name: 'an intent holds every key with the same hash',
    file: 'src/dynamo/replication/replica/key-marks.ts',
    text: " && (mark.kind === 'entry' || hasKey(mark, key))",
    becomes: '',
  },
  {
    name: 'the log is settled beyond an open record',
    file: 'src/log/leader/log/leader-log.ts',
    text: 'Math.min(this.finished, this.#settleLimit)',
    becomes: 'this.finished',
  },
  {
    name: 'a barrier passes an intent that it names',
    file: 'src/log/leader/leadership/logged-batches.ts',
    text: 'const { above } = proposal.command as Barrier;',
    becomes: 'const above = 0;',
  },
  {
    name: 'a slot is purged under an open intent',
    file: 'src/dynamo/replication/tombstone-gc/purge-member.ts',
    text: 'if (undecided.has(at.slot)) return false;',
    becomes: '',
  },
  {
    name: 'a replica without a majority ignores an intent',
    file: 'src/dynamo/replication/replica/key-marks.ts',
    text: "mark.kind === 'intent' && !isWeak",
    becomes: "mark.kind === 'intent' && !isWeak && minorities.size === 0",
  },
  {
    name: 'the cut of a snapshot has an open intent',
    file: 'src/log/leader/log/leader-log.ts',
    text: "if (record.kind === 'intent') applied = Math.min(applied, position - 1);",
    becomes: '',
  },
  {
    name: 'a member trims an intent before it has applied its end',
    file: 'src/log/raft/member.ts',
    text: 'findSettleLimit(entries, raft.applied)',
    becomes: 'raft.applied',
  },
];
