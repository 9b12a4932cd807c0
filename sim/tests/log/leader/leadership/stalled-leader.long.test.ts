// Leaders that make no progress although their nodes are alive: see watchdog.ts.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { encodePayload } from '../../../../../src/dynamo/protocol/payload.ts';
import type { Wakeup } from '../../../../../src/log/leader/blocking/wait-queue.ts';
import { Checker } from '../../../../../src/log/leader/check/check.ts';
import * as execution from '../../../../../src/log/leader/execution/transaction-execution.ts';
import { Wakeups } from '../../../../../src/log/leader/execution/wakeups.ts';
import { Executor } from '../../../../../src/log/leader/leadership/executor.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

const STOPPED = /^ERR the command was stopped, because it held up .*\[JOB_FAILED\]$/;

type Run = () => ReturnType<execution.TransactionExecution['run']>;

/** From here on, every leader runs the transactions that contain `word` through `inject`. */
function injectInto({ mock }: TestContext, word: string, inject: (run: Run) => ReturnType<Run>) {
  const { run } = execution.TransactionExecution.prototype;
  function replacement(this: execution.TransactionExecution, ...args: Parameters<typeof run>) {
    const original = () => run.apply(this, args);
    return encodePayload(args[1]).includes(word) ? inject(original) : original();
  }
  mock.method(execution.TransactionExecution.prototype, 'run', replacement);
}

function start(size: number): Promise<QueueScenario> {
  return QueueScenario.start(size, { requestMs: 3_000 });
}

function countStalls({ cluster }: QueueScenario): number[] {
  return cluster.running().map((node) => node.metrics().log.stalls);
}

/** Returns, for each node, the nodes that its status reports as stalled. */
function listWarnings({ cluster }: QueueScenario): string[] {
  return cluster.running().map((node) => {
    const warnings = node.conditions().filter(({ kind }) => kind === 'stalled-leader');
    return warnings.map(({ name }) => name).join();
  });
}

async function stallWithCommand(t: TestContext, size: number, node: string): Promise<void> {
  const s = await start(size);
  const culprit = await s.block(node, 'BLPOP poison jobs 0');
  const bystander = await s.block(node, 'BLPOP jobs 0');
  const end = Promise.withResolvers<void>();
  injectInto(t, 'poison', (run) => end.promise.then(run));
  const writes = s.startPipeline(node, 'INCR count', 'RPUSH jobs a b', 'INCR count');
  await s.world.runFor(1_500);
  equal(s.cluster.node('n1')?.metrics().log.stalledGroups, 1);
  await s.world.runFor(1_000);
  deepEqual(listWarnings(s), new Array(size).fill('n1'));

  deepEqual(await s.world.settle(writes), [1, 2, 2]);
  const [failure, job] = await s.repliesOf([culprit, bystander]);
  match((failure as ReplyError).text, STOPPED);
  deepEqual(job, ['jobs', 'a']);
  end.resolve();
  await s.world.runFor(5_000);
  deepEqual(await s.pipeline(node, 'LRANGE jobs 0 -1', 'GET count'), [['b'], '2']);
  deepEqual(countStalls(s), [1, 0, 0].slice(0, size));
  deepEqual(listWarnings(s), new Array(size).fill(''));
}

test('a command that does not end fails alone', (t) => stallWithCommand(t, 3, 'n2'));
test('such a command also fails alone at the leader', (t) => stallWithCommand(t, 3, 'n1'));
test('a single node recovers from such a command', (t) => stallWithCommand(t, 1, 'n1'));

const STALLS: Readonly<Record<string, (t: TestContext) => void>> = {
  'a batch does not begin': ({ mock }) => {
    const { beginBatch } = Executor.prototype;
    let stalledTerm: number | undefined;
    mock.method(Executor.prototype, 'beginBatch', function (this: Executor) {
      stalledTerm ??= this.term;
      if (this.term !== stalledTerm) beginBatch.call(this);
    });
  },
  'a batch does not end': ({ mock }) => {
    mock.method(Checker.prototype, 'run', () => new Promise(() => undefined), { times: 1 });
  },
  'each batch repeats the wake-ups of the batch before it': ({ mock }) => {
    const { beginBatch } = Executor.prototype;
    const { listRemaining } = Wakeups.prototype;
    let repeated: Wakeup['waitQueue'][] = [];
    mock.method(Executor.prototype, 'beginBatch', function (this: Executor) {
      const { context, waiters } = this.leader;
      repeated = context.view.nameOf(context.view.self) === 'n1' ? waiters.queuesOf('idle') : [];
      context.clock.after(20, () => beginBatch.call(this));
    });
    mock.getter(Wakeups.prototype, 'isFull', function (this: Wakeups) {
      return repeated.length > 0 && this.probeCount > 0;
    });
    mock.method(Wakeups.prototype, 'listRemaining', function (this: Wakeups) {
      return [...listRemaining.call(this), ...repeated];
    });
  },
};

for (const [cause, inject] of Object.entries(STALLS)) {
  test(`another member takes over if ${cause}`, async (t) => {
    const s = await start(3);
    const waiter = await s.block('n3', 'BLPOP idle 0');
    inject(t);
    // The review of the waiter meets the stall first.
    await s.world.runFor(1_000);
    const first = s.startPipeline('n2', 'INCR count');
    await s.world.runFor(3_200);
    deepEqual(listWarnings(s), ['n1', 'n1', 'n1']);
    equal(((await s.world.settle(first))[0] as ReplyError).word, 'NOREPLICAS');
    deepEqual(await s.pipeline('n2', 'INCR count', 'RPUSH idle x'), [1, 1]);
    deepEqual(await s.repliesOf([waiter]), [['idle', 'x']]);
    deepEqual(countStalls(s), [1, 0, 0]);
    equal(s.cluster.node('n1')?.metrics().groupsLed, 0);
  });
}

test('neither a long transaction nor a pause of the process is a stall', async (t) => {
  const s = await start(1);
  const { world } = s;
  injectInto(t, 'SORT', (run) => Promise.resolve(run()).finally(() => world.sleep(8_000)));
  const sorting = s.startPipeline('n1', 'SORT list');
  await world.runFor(500);
  equal(await s.run('n1', 'RPUSH list 1'), 1);
  deepEqual(await world.settle(sorting), [[]]);

  const waiter = await s.block('n1', 'BLPOP paused 0');
  const end = world.sleep(2_700);
  injectInto(t, 'BLPOP', (run) => end.then(run));
  const pushing = s.startPipeline('n1', 'RPUSH paused x');
  await world.runFor(100);
  world.node('n1').pause();
  await world.runFor(2_500);
  world.node('n1').resume();
  deepEqual(await world.settle(pushing), [1]);
  deepEqual(await s.repliesOf([waiter]), [['paused', 'x']]);
  deepEqual(countStalls(s), [0]);
});

test('a command that blocks the event loop does not go from leader to leader', async (t) => {
  const s = await start(6);
  const { cluster, world } = s;
  const holders = cluster.holders('0/poison');
  const outsider = cluster.names.find((name) => !holders.includes(name)) as string;
  await s.run(outsider, 'SADD poison a');
  let blockCount = 0;
  const { enqueue } = Executor.prototype;
  function block(this: Executor, proposals: Parameters<typeof enqueue>[0]) {
    if (!proposals.some(({ command }) => command.kind === 'transaction')) {
      return enqueue.call(this, proposals);
    }
    const { clock, view } = this.leader.context;
    const machine = world.node(view.nameOf(view.self));
    blockCount += 1;
    machine.pause();
    world.after(3_200, 'the command ends', () => machine.resume());
    clock.after(0, () => enqueue.call(this, proposals));
  }
  const blocking = t.mock.method(Executor.prototype, 'enqueue', block);
  ok((await s.run(outsider, 'SUNIONSTORE {poison}copy poison')) instanceof ReplyError);
  equal(blockCount, 2);
  blocking.mock.restore();
  equal(await s.run(outsider, 'SCARD {poison}copy'), 0);
});
