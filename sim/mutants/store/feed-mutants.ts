// Mutants of the change feed (node/feed/). The last is the canary of sim/runs/feed-run.ts.

import type { Mutant } from '../mutant.ts';

export const FEED_MUTANTS: readonly Mutant[] = [
  {
    name: 'the feed emits a state that no majority has',
    file: 'src/cluster/node/feed/monotonic-read.ts',
    text: 'reads.filter((read) => !isStable(read))',
    becomes: 'reads.slice(0, 0)',
  },
  {
    name: 'a cursor passes the changes of a member that has failed',
    file: 'src/cluster/node/feed/feed-step.ts',
    text: 'if (!participants.hasKeptUp(member)) continue;',
    becomes: '',
  },
  {
    name: 'the feed lists changes without waiting for marked keys',
    file: 'src/cluster/node/feed/feed-member.ts',
    text: 'await marks.listUnappliedKeys(request.keyspace, { sender }, isWanted)',
    becomes: '[]',
  },
  {
    name: 'the feed does not list the keys of an open intent',
    file: 'src/cluster/node/feed/local-changes.ts',
    text: 'unapplied.filter(isWanted)',
    becomes: '[]',
  },
  {
    name: 'the feed reads a key without the write of an old intent',
    file: 'src/cluster/node/feed/feed-member.ts',
    text: '{ sender, needsMajority: true }',
    becomes: '{ sender, needsMajority: true, mayMissIntents: true }',
  },
  {
    name: 'the feed passes over an entry on a replica that sees no majority',
    file: 'src/cluster/node/feed/feed-member.ts',
    text: '{ sender, needsMajority: true }',
    becomes: '{ sender }',
  },
  {
    name: 'the feed ignores a flush',
    file: 'src/cluster/node/feed/feed-step.ts',
    text: '!descends(this.cursor.flushed, listing.flushed)',
    becomes: 'false',
  },
  {
    name: 'the feed ignores SWAPDB',
    file: 'src/cluster/node/feed/feed-step.ts',
    text: 'if (this.#isSwapped) return',
    becomes: 'if (false) return',
  },
  {
    name: 'the feed seems up to date without a majority',
    file: 'src/cluster/node/feed/change-listing.ts',
    text: '  requireMajorities(participants, replies);\n',
    becomes: '',
  },
  {
    name: 'compaction discards the removals that a consumer needs',
    file: 'src/cluster/node/feed/retention.ts',
    text: 'engine.retainRemovals(retained)',
    becomes: 'engine.retainRemovals({})',
  },
  {
    name: 'removals do not move with their slot',
    file: 'src/cluster/node/feed/removal-copy.ts',
    text: 'fanOut(reply.keys,',
    becomes: 'fanOut([],',
  },
  {
    name: 'a position counts on a restored disk',
    file: 'src/dynamo/replication/replica/recovery/rollback-detector.ts',
    text: 'end !== undefined && sequence <= end.sequence',
    becomes: 'end !== undefined',
  },
  {
    name: 'canary: the feed shows no deletes',
    file: 'src/cluster/node/feed/key-events.ts',
    text: 'values.length > 0 || hasDeletes',
    becomes: 'values.length > 0',
  },
];
