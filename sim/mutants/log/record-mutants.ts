// Mutants of the rules by which the log, plain requests and maintenance respect the open records of
// transactions across groups.

import type { Mutant } from '../mutant.ts';

export const RECORD_MUTANTS: readonly Mutant[] = [
  {
    name: 'an intent marks no keys',
    file: 'src/leader/log/driver.ts',
    text: 'marks.followIntents(group, markedIntentsOf(raft));',
    becomes: '',
  },
  {
    name: 'a listing does not wait for an intent',
    file: 'src/replication/replica/key-marks.ts',
    text: ' || hasListedKey(mark, listed)',
    becomes: '',
  },
  {
    name: 'an intent holds every key with the same hash',
    file: 'src/replication/replica/key-marks.ts',
    text: " && (mark.kind === 'entry' || hasKey(mark, key))",
    becomes: '',
  },
  {
    name: 'an open record fills the log',
    file: 'src/leader/log/leader-log.ts',
    text: 'this.#repeatOpenRecords();',
    becomes: '{}',
  },
  {
    name: 'each request that waits has an intent logged again',
    file: 'src/replication/replica/key-marks.ts',
    text: 'else if (!group.isKeepingUp(nowMs)) void',
    becomes: 'else void',
  },
  {
    name: 'the log is settled beyond an open record',
    file: 'src/leader/log/leader-log.ts',
    text: 'Math.min(this.finished, this.#settleLimit)',
    becomes: 'this.finished',
  },
  {
    name: 'a barrier passes an intent that it names',
    file: 'src/leader/leadership/logged-batches.ts',
    text: 'const { above } = proposal.command as Barrier;',
    becomes: 'const above = 0;',
  },
  {
    name: 'a member without entries keeps the mark of an ended intent',
    file: 'src/replication/replica/key-marks.ts',
    text: 'if (mark.position <= Math.min(above, settled)) this.#drop(mark);',
    becomes: '',
  },
  {
    name: 'repair waits for an open intent',
    file: 'src/node/transport/responder.ts',
    text: 'from !== view.nodeNumber(view.self)',
    becomes: 'false',
  },
  {
    name: 'a slot is purged under an open intent',
    file: 'src/replication/tombstone-gc/purge-member.ts',
    text: 'if (undecided.has(at.slot)) return false;',
    becomes: '',
  },
  {
    name: 'a replica without a majority ignores an intent',
    file: 'src/replication/replica/key-marks.ts',
    text: "mark.kind === 'intent' && !isWeak",
    becomes: "mark.kind === 'intent' && !isWeak && minorities.size === 0",
  },
  {
    name: 'a slot is rebuilt without its log',
    file: 'src/replication/replica/recovery/rebuild-state.ts',
    text: 'missing.without(this.findSlotsWithLostLog(keyspace.number))',
    becomes: 'missing',
  },
  {
    name: 'a leader that stops waits for its open records',
    file: 'src/leader/leadership/executor.ts',
    text: 'this.leader.log.finished === lastOf',
    becomes: 'this.#group.raft.settled === lastOf',
  },
  {
    name: 'the reply to a transaction across groups does not wait for W',
    file: 'src/leader/locking/participation.ts',
    text: 'need !== undefined && !isMetByMajority(context.view, need, group)',
    becomes: 'false',
  },
  {
    name: 'the cut of a snapshot has an open intent',
    file: 'src/leader/log/leader-log.ts',
    text: "if (record.kind === 'intent') applied = Math.min(applied, position - 1);",
    becomes: '',
  },
  {
    name: 'a paused leader ends no intent',
    file: 'src/leader/locking/draining.ts',
    text: 'participant.findIntent(id) !== undefined',
    becomes: 'false',
  },
  {
    name: 'a paused leader decides a transaction',
    file: 'src/leader/locking/participation.ts',
    text: 'opensRecord && this.#leader.snapshotPause.isActive',
    becomes: 'false',
  },
  {
    name: 'a restore passes over an open intent',
    file: 'src/node/transport/responder.ts',
    text: 'from !== view.nodeNumber(view.self)',
    becomes: 'true',
  },
  {
    name: 'a leader lets a slot move with an open intent',
    file: 'src/leader/execution/batch-admission.ts',
    text: ' && participation.mayPassBarrier(epoch)',
    becomes: '',
  },
  {
    name: 'a leader resolves an intent without regard to a flush',
    file: 'src/leader/locking/participation.ts',
    text: 'termOf(positionIn(watermarks.keyspaceWatermarkOf(group.id.keyspace)))',
    becomes: '0',
  },
  {
    name: 'the key of an intent is evicted',
    file: 'src/replication/replica/key-marks.ts',
    text: 'return this.findIntended(at) !== undefined;',
    becomes: 'return false;',
  },
  {
    name: 'a member trims an intent before it has applied its end',
    file: 'src/raft/member.ts',
    text: 'findSettleLimit(entries, raft.applied)',
    becomes: 'raft.applied',
  },
];
