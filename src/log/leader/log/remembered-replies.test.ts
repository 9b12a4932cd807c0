import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteWriter } from '../../../base/bytes.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import type { Command } from '../../../dynamo/protocol/messages/log-commands.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { ClientQueue } from '../proposals/client-queue.ts';
import { Proposal, type RoutedRequest } from '../proposals/proposal.ts';
import { ReplyFinder } from '../proposals/reply-lookup.ts';
import type { Group } from './group.ts';
import { RememberedReplies } from './remembered-replies.ts';

const SENDER = 7;

/** Returns the replies of an entry without fences. */
function repliesOf(number: number, results: Buffer): Buffer {
  const w = new ByteWriter();
  for (const field of [0, SENDER, number]) w.varint(field);
  w.bytes(results);
  return w.view();
}

test('replies are forgotten by size and by age, and then no longer count as complete', () => {
  let nowMs = 0;
  const replies = new RememberedReplies({ monotonicMs: () => nowMs }, 1);
  const sizes = () =>
    replies.find({ sender: SENDER, numbers: [1, 2, 3] }).map(({ length }) => length);
  const large = Buffer.alloc(9_000_000);
  replies.add(repliesOf(1, large));
  nowMs = 5_000;
  deepEqual(sizes(), [large.length, 0, 0]);
  ok(replies.completeMs > nowMs);
  replies.add(repliesOf(2, large));
  deepEqual(sizes(), [0, large.length, 0]);
  ok(replies.completeMs <= 5_000);
  nowMs = 60_000;
  replies.add(repliesOf(3, Buffer.from('ok')));
  deepEqual(sizes(), [0, 0, 2]);
  ok(replies.completeMs <= 55_000);
  equal(replies.find({ sender: SENDER + 1, numbers: [3] })[0]?.length, 0);
});

test('an attempt from before skipped entries is fenced, because they may have looked it up', () => {
  let nowMs = 10;
  const replies = new RememberedReplies({ monotonicMs: () => nowMs }, 1);
  const early = replies.newAttempt();
  equal(replies.isFenced(early), false);
  nowMs = 20;
  replies.noteMissed('now');
  nowMs = 30;
  deepEqual(
    [early, replies.newAttempt()].map((each) => replies.isFenced(each)),
    [true, false],
  );
});

test('small replies do not keep the buffers in memory that were allocated between them', () => {
  const replies = new RememberedReplies({ monotonicMs: () => 0 }, 1);
  const numbers = Array.from({ length: 100 }, (_, number) => number);
  for (const number of numbers) {
    replies.add(repliesOf(number, Buffer.from(`reply ${number}`)));
    Buffer.allocUnsafe(Buffer.poolSize / 4);
  }
  const found = replies.find({ sender: SENDER, numbers });
  deepEqual(
    found.map(String),
    numbers.map((number) => `reply ${number}`),
  );
  equal(new Set(found.map(({ buffer }) => buffer)).size, 1);
});

test('a reply look-up does not end a proposal again that has timed out', async () => {
  const results: string[] = [];
  const [late, open] = [0, Number.POSITIVE_INFINITY].map((deadlineMs) => {
    const proposal = new Proposal();
    new ClientQueue('stream').add(proposal);
    proposal.deadlineMs = deadlineMs;
    proposal.submit({ kind: 'write' } as Command, {} as RoutedRequest, {
      onResult: ({ kind }) => void results.push(kind),
    });
    proposal.markQueued();
    return proposal;
  }) as [Proposal, Proposal];
  late.finish({ kind: 'unknown' });
  const context = { clock: nodeClock() } as ReplicationContext;
  const finder = new ReplyFinder(context, () => Promise.resolve({ kind: 'late' }));
  const lost = [late, open].map((proposal) => ({ proposal, attempt: undefined }));
  for (const proposal of await finder.lookUp({} as Group, lost)) proposal.abandon();
  deepEqual(results, ['unknown', 'unknown']);
});
