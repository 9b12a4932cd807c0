// Random pipelines whose commands edit the same pages in one batch, against the same commands in
// batches of their own. Some commands are undone after their edits, and some batches run again.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { BatchPages } from '../../../../../src/log/leader/write-set/batch-pages.ts';
import {
  WriteSet,
  type WriteSetOptions,
} from '../../../../../src/log/leader/write-set/write-set.ts';
import { DirtyNodes } from '../../../../../src/parts/datatypes/tree/dirty-nodes.ts';
import { PAGE_NOT_LOADED } from '../../../../../src/parts/datatypes/tree/pages.ts';
import { casesOf } from '../../../../../test/support/inputs/test-repeats.ts';
import type { Value } from '../../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

/** `@` stands for the prefix of the keys, `#` for a number, and `%` for a value. */
const WRITES = ['HSET @h f# %', 'ZADD @z # %', 'SADD @s %', 'LPUSH @l %', 'XADD @x 1-* f %'];
const COMMANDS = [
  ...WRITES,
  'HDEL @h f#',
  'HGET @h f#',
  'ZPOPMIN @z',
  'ZINCRBY @z 9 %',
  'SREM @s %',
  'LSET @l 1 %',
  'LRANGE @l 0 2',
  'LMOVE @l @m LEFT LEFT',
  'LPOP @m 2',
  'COPY @l @m REPLACE',
  'XTRIM @x MAXLEN 2#',
];
const LISTINGS = [
  'HGETALL @h',
  'ZRANGE @z 0 -1 WITHSCORES',
  'SMEMBERS @s',
  'LRANGE @l 0 -1',
  'LRANGE @m 0 -1',
  'XRANGE @x - +',
];
/** A cyclic reply aborts the script after its writes. */
const ABORTED = 'for i=1,2 do redis.pcall(unpack(ARGV)) end local t={} t[1]=t return t';

type Prefix = '{together}' | '{alone}';

function wordsOf(command: string, prefix: Prefix, number = 0): string[] {
  const value = `${number}-`.repeat(number % 5 === 0 ? 100 : 30);
  return command.replaceAll('@', prefix).replace('#', `${number}`).replace('%', value).split(' ');
}

test('commands that share pages reply and store as if each had its own batch', async (t) => {
  const s = await QueueScenario.start();
  const client = await s.connect('n1', 'PING');
  const sendAll = (commands: string[][]) => s.world.settle(client.sendTogether(commands));
  for (const prefix of ['{together}', '{alone}'] as const) {
    const numbers = [...new Array(30).keys()];
    await sendAll(numbers.flatMap((number) => WRITES.map((each) => wordsOf(each, prefix, number))));
  }
  const counts = { undoneEdits: 0, repeatedRuns: 0 };
  const { undoTo } = DirtyNodes.prototype;
  t.mock.method(DirtyNodes.prototype, 'undoTo', function (this: DirtyNodes, count: number) {
    counts.undoneEdits += this.editCount - count;
    undoTo.call(this, count);
  });
  let commandsUntilRepeat = 0;
  const { beginCommand } = WriteSet.prototype;
  t.mock.method(WriteSet.prototype, 'beginCommand', function (this: WriteSet) {
    beginCommand.call(this);
    if (--commandsUntilRepeat !== 0) return;
    this.isIncomplete = true;
    counts.repeatedRuns += 1;
  });

  const step = fc.record({
    command: fc.constantFrom(...COMMANDS),
    number: fc.nat(35),
    isAborted: fc.constantFrom(false, false, false, true),
  });
  const pipeline = fc.array(step, { minLength: 30, maxLength: 40 });
  const property = fc.property(pipeline, fc.nat(40), async (steps, repeatAt) => {
    const expected: Value[] = [];
    for (const { command, number, isAborted } of steps) {
      if (!isAborted) expected.push(...(await sendAll([wordsOf(command, '{alone}', number)])));
    }
    commandsUntilRepeat = repeatAt;
    const replies = await sendAll(
      steps.map(({ command, number, isAborted }) => {
        const words = wordsOf(command, '{together}', number);
        return isAborted ? ['EVAL', ABORTED, '1', words[1]!, ...words] : words;
      }),
    );
    deepEqual(
      replies.filter((_, at) => !steps[at]!.isAborted),
      expected,
    );
  });
  // The cases build on each other, so a failure cannot be shrunk.
  await fc.assert(property, { ...casesOf(10), endOnFailure: true });
  ok(counts.undoneEdits > 10 && counts.repeatedRuns > 2, JSON.stringify(counts));

  const list = (node: string, prefix: Prefix) => {
    return s.pipeline(node, ...LISTINGS.map((command) => command.replace('@', prefix)));
  };
  const expected = await list('n1', '{alone}');
  deepEqual(await list('n1', '{together}'), expected, 'the hot pages');
  s.world.network.isolate('n1');
  await s.world.runFor(5_000);
  deepEqual(await list('n2', '{together}'), expected, 'the logged pages');
});

test('a copy does not follow later edits of its source in the same batch', async () => {
  const s = await QueueScenario.start(1);
  await s.send('n1', 'RPUSH', '{l}a', ...new Array<string>(1_000).fill('old'));
  const edits = ['LSET {l}a 0 one', 'COPY {l}a {l}b', 'LSET {l}a 0 two'];
  const replies = await s.pipeline('n1', 'MULTI', ...edits, 'EXEC', 'LINDEX {l}b 0');
  equal(String(replies.at(-1)), 'one');
});

test('no command edits a collection of which only some pages were saved', async (t) => {
  const s = await QueueScenario.start(1);
  const members = Array.from({ length: 200 }, (_, n) => [`${n}`, `member-${n}`]);
  await s.send('n1', 'ZADD', 'z', ...members.flat());
  let writesUntilMiss = 0;
  const { write } = BatchPages.prototype;
  t.mock.method(
    BatchPages.prototype,
    'write',
    function (this: BatchPages, ...args: Parameters<typeof write>) {
      write.apply(this, args);
      if (--writesUntilMiss !== 0) return;
      this.writeSet.isIncomplete = true;
      throw PAGE_NOT_LOADED;
    },
  );
  const edits = t.mock.method(DirtyNodes.prototype, 'openGap');
  const commands = [1, 2, 3].flatMap(() => ['ZADD z 5 new', 'ZREM z new']);
  for (let missedWrite = 1; missedWrite <= 10; missedWrite++) {
    writesUntilMiss = missedWrite;
    const replies = await s.pipeline('n1', 'MULTI', ...commands, 'EXEC', 'ZCARD z');
    deepEqual(replies.slice(-2), [[1, 1, 1, 1, 1, 1], 200]);
    ok(writesUntilMiss < 0, 'a save has failed');
  }
  deepEqual(
    edits.mock.calls.flatMap(({ error }) => error ?? []),
    [],
  );
});

test('a transaction that outlives its run can still edit the nodes that it holds', () => {
  const reads = { nowMs: () => 0 };
  const writeSet = new WriteSet({ reads, guard: { isLarge: false }, start: 0 } as WriteSetOptions);
  const { dirtyNodes } = writeSet;
  const shorten = (node: Buffer) =>
    dirtyNodes.openGap({ node, from: 0, to: 1 }, 0, dirtyNodes.newEditor());
  const held = shorten(shorten(Buffer.from('abcde')));
  writeSet.discard();
  writeSet.undoCommand();
  equal(String(shorten(held)), 'de');
});
