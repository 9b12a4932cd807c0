// A transaction of many small commands, such as rspamd sends to learn a mail, runs each command
// once, and costs no more frames and syncs than its commands do in a pipeline.

import { equal, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { TransactionRun } from '../../../../../src/redis/commands/transactions/transaction-runner.ts';
import type { Word } from '../../../../cluster/redis-client.ts';
import { expectSuccess } from '../../../../scenarios/test-commit-scenario.ts';
import { CostScenario } from '../../../../scenarios/test-cost-scenario.ts';

type Commands = readonly (readonly Word[])[];

const LEARN = `for _, key in ipairs(KEYS) do
  redis.call('HINCRBY', key, 'S', 1)
  redis.call('EXPIRE', key, 86400)
end`;

const tokens = (count: number) => Array.from({ length: count }, (_, index) => `token${index}`);
const learn = (count: number): Commands =>
  tokens(count).flatMap((key) => [
    ['HINCRBY', key, 'S', 1],
    ['EXPIRE', key, 86_400],
  ]);
const atomically = (commands: Commands): Commands => [['MULTI'], ...commands, ['EXEC']];

const s = await CostScenario.start(3);
const { cluster, world } = s;
const client = cluster.connect('n1');
await s.send(client, 'INCR', 'first');

/** Returns what the commands cost, and how many commands of transactions have begun for them. */
async function measure(t: TestContext, commands: Commands) {
  const { beginCommand } = TransactionRun.prototype;
  let runs = 0;
  // A mock would keep the arguments and a stack trace of each call.
  t.after(() => (TransactionRun.prototype.beginCommand = beginCommand));
  TransactionRun.prototype.beginCommand = function (call) {
    runs += 1;
    beginCommand.call(this, call);
  };
  const costs = await s.costsOf(async () => {
    for (const reply of await world.settle(client.sendTogether(commands))) expectSuccess(reply);
    await world.runFor(300);
  });
  TransactionRun.prototype.beginCommand = beginCommand;
  const sumOf = (kind: 'frames' | 'syncs') => {
    return [...costs.values()].reduce((sum, cost) => sum + cost[kind], 0);
  };
  return { frames: sumOf('frames'), runs, syncs: sumOf('syncs') };
}

/** Makes a command take about 0.1 ms on the leader, as on a node that has just started. */
function slowDown(t: TestContext): void {
  const { processor } = world.node('n1');
  processor.stepMs = 0.03;
  t.after(() => (processor.stepMs = 0));
}

test('a transaction and a script take fewer frames and syncs than a pipeline', async (t) => {
  const pipeline = await measure(t, learn(600));
  for (const commands of [atomically(learn(600)), [['EVAL', LEARN, 600, ...tokens(600)]]]) {
    const cost = await measure(t, commands);
    const report = JSON.stringify({ cost, pipeline });
    ok(cost.frames < pipeline.frames && cost.syncs < pipeline.syncs, report);
    equal(cost.runs, 1_200);
  }
});

test('a slow leader runs the commands of a transaction once', async (t) => {
  slowDown(t);
  equal((await measure(t, atomically(learn(600)))).runs, 1_200);
});

test('a transaction that is too long for a batch begins beside the batches', async (t) => {
  slowDown(t);
  const countLarge = () => cluster.node('n1')?.metrics().log.largeTransactions;
  const before = countLarge() as number;
  equal((await measure(t, atomically(learn(1_500)))).runs, 3_000);
  equal(countLarge(), before + 1);
});
