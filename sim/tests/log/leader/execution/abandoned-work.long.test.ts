// A run of a transaction that is given up must stop, and must leave its batch alone. The scripts
// here log a line in each round. The rounds use no key, because a run would stop there anyway.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { LARGE_EXTRA_MS } from '../../../../../src/log/leader/proposals/proposal.ts';
import type { Word } from '../../../../cluster/redis-client.ts';
import { CommitScenario, textOf } from '../../../../scenarios/test-commit-scenario.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';

/** Longer than a transaction may take in a batch. */
const STALL_MS = 70;
/** Makes a script large from its start, because DBSIZE asks other nodes. */
const BECOME_LARGE = "redis.call('DBSIZE')";

function loop(name: string, rounds: number): string {
  const round = `redis.log(redis.LOG_NOTICE, '${name}') redis.call('PING')`;
  return `for round = 1, ${rounds} do ${round} end`;
}

function countLines({ world }: RedisScenario, node: string, text: string): number {
  return world.logLines().filter((line) => line.node === node && line.fields.text === text).length;
}

/** Starts a cluster in which n1 leads. */
async function begin() {
  const scenario = await RedisScenario.begin();
  const { cluster, world } = scenario;
  const client = await scenario.connect('n1', 'INCR first');
  const countLarge = () => cluster.node('n1')!.metrics().log.largeTransactions;
  return { client, countLarge, processor: world.node('n1').processor, scenario, world };
}

test('a transaction applies once and logs no bug, wherever its leader stalls', async () => {
  const { client, countLarge, processor, scenario, world } = await begin();
  const reads = [
    ['GET', 'a'],
    ['MGET', 'b', 'c'],
    ['EVAL', "return redis.call('GET', KEYS[1])", 1, 'd'],
  ];
  const commands = [['MULTI'], ...reads, ['APPEND', 'text', 'x'], ['EXEC']];
  let length = 0;
  processor.stepMs = 1;
  for (let afterSteps = 0; afterSteps < 80; afterSteps++) {
    processor.stall({ afterSteps, ms: STALL_MS });
    const replies = await world.settle(client.sendTogether(commands));
    equal(replies.flat().at(-1), ++length);
  }
  equal(await scenario.send('n2', 'STRLEN', 'text'), length);
  ok(countLarge() > 0, 'no transaction was given up');
});

/** Returns an EXEC that takes many time slices after it has used its only key. */
async function prepareLongExec(scenario: RedisScenario, rounds: number): Promise<Word[][]> {
  const sha = await scenario.send('n1', 'SCRIPT', 'LOAD', 'redis.log(redis.LOG_NOTICE, ARGV[1])');
  const say = (text: string) => ['EVALSHA', sha as string, 0, text];
  const body = Array.from({ length: rounds }, () => say('round'));
  return [['MULTI'], ['INCR', 'key'], ...body, say('ends'), ['EXEC']];
}

test('a transaction stops at the time limit of its batch', async () => {
  const { client, countLarge, processor, scenario, world } = await begin();
  const commands = await prepareLongExec(scenario, 50);
  processor.stepMs = 1;
  await world.settle(client.sendTogether(commands));
  equal(countLarge(), 1);
  equal(countLines(scenario, 'n1', 'ends'), 1);
  equal(await scenario.send('n2', 'GET', 'key'), '1');
});

/** All nodes stand still together, so that the leader stays the same. */
async function passDeadlines({ world }: RedisScenario): Promise<void> {
  for (const machine of world.nodes()) machine.pause();
  await world.runFor(3 * LARGE_EXTRA_MS);
  for (const machine of world.nodes()) machine.resume();
}

test('a large transaction stops at its deadline', async () => {
  const { client, countLarge, processor, scenario, world } = await begin();
  const commands = await prepareLongExec(scenario, 50);
  processor.stepMs = 1;
  const replies = client.sendTogether(commands);
  await world.runUntil(() => countLarge() === 1);
  await world.runFor(20);
  await passDeadlines(scenario);
  match(textOf((await world.settle(replies)).at(-1)!), /no leader executed the request in time/);
  await world.runFor(5_000);
  equal(countLines(scenario, 'n1', 'ends'), 0);
  equal(await scenario.send('n2', 'GET', 'key'), null);
});

test('a large transaction that hangs loses its locks at its deadline', async (t) => {
  const { client, scenario, world } = await begin();
  const { scripts } = scenario.cluster.server('n1')!.info;
  const learn = t.mock.method(scripts, 'learn', () => new Promise<never>(() => undefined));
  const unknownScript = ['EVALSHA', '0'.repeat(40), 0];
  void client.sendTogether([['MULTI'], ['INCR', 'key'], unknownScript, ['EXEC']]);
  await world.runUntil(() => learn.mock.callCount() > 0);
  const countRunning = () => scenario.cluster.node('n1')!.metrics().largeTransactions.length;
  equal(countRunning(), 1);
  await passDeadlines(scenario);
  await world.runFor(5_000);
  equal(countRunning(), 0);
  equal(await scenario.send('n1', 'INCR', 'key'), 1);
});

test('a large script stops when its leader is replaced', async () => {
  const { client, processor, scenario, world } = await begin();
  const increment = "local n = redis.call('INCR', KEYS[1])";
  const script = `${BECOME_LARGE} ${increment} ${loop('round', 300)} return n`;
  const countRounds = () => countLines(scenario, 'n1', 'round');
  processor.stepMs = 1;
  const reply = client.send('EVAL', script, 1, 'key');
  await world.runUntil(() => countRounds() > 0);
  world.node('n1').pause();
  await world.runFor(3_000);
  equal(await scenario.send('n2', 'INCR', 'other'), 1);
  world.node('n1').resume();
  equal(await world.settle(reply), 1);
  await world.runFor(5_000);
  ok(countRounds() < 300, 'the old leader has run the script to its end');
});

/** The older script takes a key that the younger script has locked meanwhile. */
async function expectWoundedScriptToStop(
  scenario: RedisScenario,
  { node, keys }: { readonly node: string; readonly keys: readonly string[] },
): Promise<void> {
  const { cluster, world } = scenario;
  const take = `redis.call('INCR', '${keys[0]}shared')`;
  const ends = "redis.log(redis.LOG_NOTICE, 'ends')";
  const start = (name: string, body: string) => {
    const own = keys.map((key) => `${key}${name}`);
    return cluster.connect(node).send('EVAL', `${BECOME_LARGE} ${body}`, own.length, ...own);
  };
  world.node(node).processor.stepMs = 0.5;
  const older = start('older', `${loop('older', 300)} return ${take}`);
  await world.runUntil(() => countLines(scenario, node, 'older') > 0);
  const younger = start('younger', `local n = ${take} ${loop('younger', 600)} ${ends} return n`);
  deepEqual(await world.settle(Promise.all([older, younger])), [1, 2]);
  ok(countLines(scenario, node, 'younger') > 600, 'the younger script has not begun twice');
  equal(countLines(scenario, node, 'ends'), 1);
}

test('a large script stops when an older transaction takes its locks', async () => {
  const { scenario } = await begin();
  await expectWoundedScriptToStop(scenario, { node: 'n1', keys: ['{tag}'] });
});

test('a script across groups stops when an older transaction takes its locks', async () => {
  const scenario = await CommitScenario.begin();
  const { a, b, coordinator } = scenario;
  await expectWoundedScriptToStop(scenario, { node: coordinator, keys: [a, b] });
});
