// Mutants of the change feed (src/node/feed/). The last is the canary of sim/runs/feed-run.ts.

import type { Mutant } from '../mutant.ts';

export const FEED_MUTANTS: readonly Mutant[] = [
  {
    name: 'the feed emits a state that no majority has',
    file: 'src/node/feed/monotonic-read.ts',
    text: 'reads.filter((read) => !isOnMajority(participants, read))',
    becomes: 'reads.slice(0, 0)',
  },
  {
    name: 'a cursor passes the changes of a member that has failed',
    file: 'src/node/feed/feed-step.ts',
    text: '([member]) => members.has(member)',
    becomes: '() => true',
  },
  {
    name: 'the feed lists changes without waiting for marked keys',
    file: 'src/node/feed/feed-member.ts',
    text: 'await replica.marks.whenAllApplied(keyspace, { sender });\n    const { state }',
    becomes: 'const { state }',
  },
  {
    name: 'the feed reads a member in the middle of a flush',
    file: 'src/node/feed/feed-member.ts',
    text: 'flushes.wasActiveSince(request.keyspace, beganMs)',
    becomes: 'false',
  },
  {
    name: 'the feed ignores a flush',
    file: 'src/node/feed/feed-step.ts',
    text: '!descends(this.cursor.flushed, listing.flushed)',
    becomes: 'false',
  },
  {
    name: 'the feed ignores SWAPDB',
    file: 'src/node/feed/feed-step.ts',
    text: 'if (this.#isSwapped) return',
    becomes: 'if (false) return',
  },
  {
    name: 'the feed seems up to date without a majority',
    file: 'src/node/feed/change-listing.ts',
    text: '  requireMajorities(participants, replies);\n',
    becomes: '',
  },
  {
    name: 'the feed forgets the change of a pausing collection',
    file: 'src/node/feed/collection-pace.ts',
    text: '{ ...known, isPending: true }',
    becomes: 'known',
  },
  {
    name: 'a cursor outlives the removal of its consumer',
    file: 'src/node/feed/consumers.ts',
    text: 'latest.consumers?.find((each) => each.id === id)',
    becomes: 'this.find(registration.name)',
  },
  {
    name: 'compaction discards the removals that a consumer needs',
    file: 'src/node/feed/retention.ts',
    text: 'engine.retainRemovals(retained)',
    becomes: 'engine.retainRemovals({})',
  },
  {
    name: 'removals do not move with their slot',
    file: 'src/node/feed/removal-copy.ts',
    text: 'fanOut(reply.keys,',
    becomes: 'fanOut([],',
  },
  {
    name: 'a position counts on a restored disk',
    file: 'src/replication/replica/recovery/rollback-detector.ts',
    text: 'end !== undefined && sequence <= end.sequence',
    becomes: 'end !== undefined',
  },
  {
    name: 'a pass ends with the positions of its last step',
    file: 'src/node/feed/feed-step.ts',
    text: 'this.cursor.pass ?? this.#beginPass(',
    becomes: 'this.#beginPass(',
  },
  {
    name: 'a cursor is accepted after its removals were released',
    file: 'src/node/feed/feed-step.ts',
    text: 'this.cursor.atMs < releasedMsOf(listing)',
    becomes: 'false',
  },
  {
    name: 'a damaged slot loses its removals unnoticed',
    file: 'src/replication/repair/corruption-repair.ts',
    text: 'slots.some(isHeld)',
    becomes: 'false',
  },
  {
    name: 'the feed ignores a lost member without a position',
    file: 'src/node/feed/feed-step.ts',
    text: '!lostMembers.includes(member)',
    becomes: 'this.cursor.positions.has(member)',
  },
  {
    name: 'the feed ignores the lost disk of a member that has joined',
    file: 'src/node/feed/feed-step.ts',
    text: 'mayHaveLostHistory(topology, member, reply.historyStart)',
    becomes: 'false',
  },
  {
    name: 'the feed ignores the lost disk of a member that has left',
    file: 'src/node/feed/feed-step.ts',
    text: 'position.run < historyStart.run',
    becomes: 'false',
  },
  {
    name: 'the feed ignores the lost disk of a member that has joined and left',
    file: 'src/node/feed/feed-step.ts',
    text: 'historyLostIn > epoch',
    becomes: 'false',
  },
  {
    name: 'busy collections keep a consumer from catching up',
    file: 'src/node/feed/change-feed.ts',
    text: '!cursor.awaitsCollections',
    becomes: '!cursor.paced.some((each) => each.isPending)',
  },
  {
    name: 'a member runs the overdue last step of a flush',
    file: 'src/keyspace/flush/flush-keyspace.ts',
    text: 'this.#context.clock.monotonicMs() > begun.overdueMs',
    becomes: 'false',
  },
  {
    name: 'canary: the feed shows no deletes',
    file: 'src/node/feed/key-events.ts',
    text: 'values.length > 0 || hasDeletes',
    becomes: 'values.length > 0',
  },
];
