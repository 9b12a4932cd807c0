// Mutants of the marks that let a leader reply at the commit (src/raft/visibility.ts). Each lets
// one kind of request miss an acknowledged entry, or wait for ever.

import type { Mutant } from '../mutant.ts';

export const MARK_MUTANTS: readonly Mutant[] = [
  {
    name: 'a batched read uses the marked copy of its coordinator',
    file: 'src/replication/fast-path/reads/local-reads.ts',
    text: '!mayVouchFor(context, key, isKnown ? stored : undefined)',
    becomes: 'false',
  },
  {
    name: 'a read uses the marked copy of its coordinator',
    file: 'src/replication/quorum/quorum-reader.ts',
    text: 'replica.marks.whenApplied(at, { isWeak })',
    becomes: 'undefined',
  },
  {
    name: 'a replica confirms the version of a marked key',
    file: 'src/replication/fast-path/reads/read-responder.ts',
    text: '!mayVouchFor(context, key, own) || ',
    becomes: '',
  },
  {
    name: 'a replica reports the version of a marked key',
    file: 'src/node/transport/responder.ts',
    text: 'return replica.marks.whenApplied(request, {',
    becomes: 'return void ({}, {',
  },
  {
    name: 'a batched write does not wait for the mark on its coordinator',
    file: 'src/replication/replica/fast-path-copies.ts',
    text: ' || this.#replica.isAwaitingLog(key)',
    becomes: '',
  },
  {
    name: 'a write does not wait for the mark on its coordinator',
    file: 'src/replication/replica/replica.ts',
    text: 'this.marks.whenApplied(at)?.then(',
    becomes: 'undefined?.then(',
  },
  {
    name: 'a replica stores a batched write of a marked key at once',
    file: 'src/replication/fast-path/batch-responder.ts',
    text: ' && !replica.marks.isMarked(key)',
    becomes: '',
  },
  {
    name: 'a replica stores a write of a marked key at once',
    file: 'src/node/transport/responder.ts',
    text: 'replica.marks.whenApplied(request, { sender, isWrite: true, passesIntents })',
    becomes: 'undefined',
  },
  {
    name: 'a listing uses the marked copies of its coordinator',
    file: 'src/keyspace/listing/key-listing.ts',
    text: 'await context.replica.marks.whenListable(request);',
    becomes: '',
  },
  {
    name: 'a replica lists its marked copies',
    file: 'src/node/transport/responder.ts',
    text: 'replica.marks.whenListable(request, { sender: view.memberNumbered(senderNode) })',
    becomes: 'undefined',
  },
  {
    name: 'a rebuild or restore compares marked copies',
    file: 'src/node/transport/responder.ts',
    text: 'return this.#whenComparable(request, view.memberNumbered(senderNode));',
    becomes: 'return undefined;',
  },
  {
    name: 'a member marks no keys after a restart',
    file: 'src/leader/log/group.ts',
    text: 'context.replica.marks.follow(this, markedEntriesOf(this.raft));',
    becomes: '',
  },
  {
    name: 'a mark expires although a majority is alive',
    file: 'src/replication/replica/key-marks.ts',
    text: 'if (!isMinority && !isWeak) return false;',
    becomes: '',
  },
  {
    name: 'a barrier ends no marks',
    file: 'src/replication/replica/key-marks.ts',
    text: 'if (mark.position <= settled) this.#drop(mark);',
    becomes: '',
  },
  {
    name: 'marks count towards a W above a majority',
    file: 'src/leader/proposals/required-copies.ts',
    text: 'group.majority - otherCount < clause.needed',
    becomes: 'false',
  },
  {
    name: 'a comparison outlasts its topology behind a mark',
    file: 'src/node/transport/responder.ts',
    text: 'if (view.epoch !== epoch) throw TOPOLOGY_CHANGED;',
    becomes: '',
  },
  {
    name: 'a replica without a majority ignores its marks for a coordinator with a majority',
    file: 'src/replication/replica/key-marks.ts',
    text: ' && !this.#needsMajority(each, options)',
    becomes: '',
  },
  {
    name: 'a read goes on after its coordinator has dropped a mark',
    file: 'src/replication/quorum/quorum-reader.ts',
    text: 'this.isOutdated = replica.marks.isDropped(at);',
    becomes: '',
  },
  {
    name: 'a replica vouches for the version of a key with a dropped mark',
    file: 'src/node/transport/responder.ts',
    text: ' || replica.marks.isDropped(at, version?.context)',
    becomes: '',
  },
  {
    name: 'a replica vouches for its listing despite a dropped mark',
    file: 'src/node/transport/responder.ts',
    text: 'this.#context.replica.marks.isAnyDropped(request.keyspace)',
    becomes: 'false',
  },
  {
    name: 'a replica compares its digests despite a dropped mark',
    file: 'src/node/transport/responder.ts',
    text: ', includesDropped: true',
    becomes: '',
  },
  {
    name: 'a replica stores a write of a key with a dropped mark without a read',
    file: 'src/node/transport/responder.ts',
    text: ' && !replica.marks.isDropped(request)',
    becomes: '',
  },
  {
    name: 'a member forgets the marks of the entries that it skips',
    file: 'src/leader/log/driver.ts',
    text: 'marks.skip(group);',
    becomes: 'void marks;',
  },
  {
    name: 'a restart ends the marks of skipped entries',
    file: 'src/leader/log/driver.ts',
    text: 'logs.hasSkipped = true;',
    becomes: '',
  },
];
