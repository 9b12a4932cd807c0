// Mutants of the marks that let a leader reply at the commit (raft/visibility.ts). Each lets
// one kind of request miss an acknowledged entry.

import type { Mutant } from '../mutant.ts';

export const MARK_MUTANTS: readonly Mutant[] = [
  {
    name: 'a batched read uses the marked copy of its coordinator',
    file: 'src/dynamo/replication/fast-path/reads/local-reads.ts',
    text: '!mayVouchFor(context, key, isKnown ? stored : undefined)',
    becomes: 'false',
  },
  {
    name: 'a read uses the marked copy of its coordinator',
    file: 'src/dynamo/replication/quorum/quorum-reader.ts',
    text: 'replica.marks.whenApplied(at, { isWeak })',
    becomes: 'undefined',
  },
  {
    name: 'a replica confirms the version of a marked key',
    file: 'src/dynamo/replication/fast-path/reads/read-responder.ts',
    text: '!mayVouchFor(context, key, own) || ',
    becomes: '',
  },
  {
    name: 'a replica reports the version of a marked key',
    file: 'src/dynamo/replication/replication-responder.ts',
    text: 'return replica.marks.whenApplied(request, {',
    becomes: 'return void ({}, {',
  },
  {
    name: 'a write does not wait for the mark on its coordinator',
    file: 'src/dynamo/replication/replica/replica.ts',
    text: 'this.marks.whenApplied(at)?.then(',
    becomes: 'undefined?.then(',
  },
  {
    name: 'a replica stores a write of a marked key at once',
    file: 'src/dynamo/replication/copy-responder.ts',
    text: 'replica.marks.whenApplied(request, { sender, isWrite: true, passesIntents })',
    becomes: 'undefined',
  },
  {
    name: 'a member marks no keys after a restart',
    file: 'src/log/leader/log/group.ts',
    text: 'context.replica.marks.follow(this, markedEntriesOf(this.raft));',
    becomes: '',
  },
];
