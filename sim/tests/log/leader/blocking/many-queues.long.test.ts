// Blocked commands on many keys, and many blocked commands: their work is linear, and resumes where
// a batch has cut it short.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import * as execution from '../../../../../src/log/leader/execution/transaction-execution.ts';
import type { ReplyError } from '../../../../cluster/redis-client.ts';
import { QueueScenario, type Waiter } from '../../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start();
const { cluster, world } = s;

const repeat = (count: number, wordAt: (index: number) => string) =>
  Array.from({ length: count }, (_, index) => wordAt(index));

/** Counts the runs of commands and the probes of keys on the leader. */
async function countWork(t: TestContext, work: () => Promise<unknown>) {
  const running = t.mock.method(execution.TransactionExecution.prototype, 'run');
  const countProbes = () => cluster.node('n1')!.metrics().log.probes;
  const before = countProbes();
  await work().finally(() => running.mock.restore());
  return { runs: running.mock.callCount(), probes: countProbes() - before };
}

function blockAtOnce(node: string, commands: readonly string[]): Waiter[] {
  return commands.map((command) => {
    const client = cluster.connect(node);
    return { client, id: 0, reply: client.send(...command.split(' ')) };
  });
}

test('a worker on 2,000 queues runs twice, and each queue is probed once', async (t) => {
  const queues = repeat(2_000, (index) => `{w}${index}`).join(' ');
  const work = await countWork(t, async () => {
    const worker = await s.block('n2', `BRPOP ${queues} 0`);
    await world.runFor(3_000);
    // A value of another type does not make the worker run.
    await s.pipeline('n3', 'SADD {w}5 x', 'DEL {w}5', 'LPUSH {w}1999 job');
    deepEqual(await s.repliesOf([worker]), [['{w}1999', 'job']]);
  });
  ok(work.runs <= 5 && work.probes <= 2_010, JSON.stringify(work));
});

test('a worker that joins other workers needs no probe', async (t) => {
  const command = `BRPOP ${repeat(50, (index) => `{j}${index}`).join(' ')} 0`;
  const workers = [await s.block('n2', command)];
  const work = await countWork(t, async () => workers.push(await s.block('n3', command)));
  ok(work.runs === 1 && work.probes <= 1, JSON.stringify(work));
  await s.run('n1', 'LPUSH {j}7 a b');
  equal(String(await s.repliesOf(workers)), '{j}7,a,{j}7,b');
});

test('a worker that joins while its predecessor is being served gets the next job', async () => {
  // The review would find the job too, so it is given other keys.
  const idle = await s.block('n1', `BLPOP ${repeat(500, (index) => `{i}${index}`).join(' ')} 0`);
  for (const peer of ['n2', 'n3']) world.network.setLink('n1', peer, { delayMsMin: 10 });
  for (let delayMs = 0; delayMs < 30; delayMs += 3) {
    const first = await s.block('n1', 'BLPOP raced 0');
    const second = blockAtOnce('n2', ['BLPOP raced 0']);
    await world.runFor(delayMs);
    await s.run('n1', 'RPUSH raced a b');
    await world.runFor(200);
    equal(await s.run('n1', 'LLEN raced'), 0);
    equal(String(await s.repliesOf([first, ...second])), 'raced,a,raced,b');
  }
  world.network.healAll();
  idle.client.close();
});

test('the queues that a full batch has left are served before later commands', async (t) => {
  // Each reader has a queue of its own, and only the last reader wants the entry.
  const commands = repeat(1_100, (index) => `XREAD BLOCK 0 STREAMS log ${index + 10}`);
  const readers = blockAtOnce('n1', commands);
  await world.runFor(500);
  const last = await s.block('n2', 'XREAD BLOCK 0 STREAMS log 0');
  const work = await countWork(t, () => s.pipeline('n1', 'XADD log 1 f v', 'XTRIM log MAXLEN 0'));
  equal(String(await s.repliesOf([last])), 'log,1-0,f,v');
  equal(work.runs, 3);
  for (const { client } of readers) client.close();
  await world.runFor(500);
});

test('a slow leader serves others beside a worker on many queues, and after it', async () => {
  const { processor } = world.node('n1');
  processor.stepMs = 0.5;
  const worker = await s.block('n2', `BZPOPMIN ${repeat(900, (at) => `{z}${at}`).join(' ')} 0`);
  for (let count = 1; count <= 10; count++) {
    if (count === 6) worker.client.close();
    equal(await s.run('n3', 'INCR served'), count);
  }
  processor.stepMs = 0;
  equal(cluster.node('n1')?.metrics().log.stalls, 0);
});

test('clients that block at the same moment leave the permits to other clients', async () => {
  const { gate } = cluster.node('n2')!;
  world.network.setLink('n1', 'n2', { delayMsMin: 100 });
  const workers = blockAtOnce('n2', new Array(2_500).fill('BLPOP crowd 0'));
  await world.runFor(50);
  ok(gate.hasSparePermits);
  // This client leaves before its first attempt, which would have found an element.
  const [gone] = blockAtOnce('n2', ['BLPOP kept 0']);
  await s.run('n1', 'RPUSH kept x');
  gone?.client.close();
  await s.run('n1', 'RPUSH urgent x');
  deepEqual(await s.run('n2', 'BLPOP urgent 0'), ['urgent', 'x']);
  const blockedCount = Number(/blocked_clients:(\d+)/.exec(`${await s.run('n2', 'INFO')}`)?.[1]);
  ok(blockedCount < 500, `a command on another key has waited for ${blockedCount} workers`);
  world.network.healAll();
  await world.runFor(1_000);
  await s.run('n1', `RPUSH crowd ${repeat(workers.length, () => 'job').join(' ')}`);
  deepEqual(new Set((await s.repliesOf(workers)).map(String)), new Set(['crowd,job']));
  equal(await s.run('n1', 'LLEN kept'), 1);
});

test('a blocking command that meets a paused node waits instead of failing', async () => {
  await s.run('n1', 'RPUSH stale x');
  const early = blockAtOnce('n2', ['BLPOP resumed 0']);
  await world.runUntil(() => cluster.node('n2')!.metrics().admission.inFlight > 0);
  world.node('n2').pause();
  const [gone, ...late] = blockAtOnce('n2', ['BLPOP stale 0', 'BLPOP resumed 0']);
  await world.runFor(3_500);
  gone?.client.close();
  world.node('n2').resume();
  await world.runFor(3_000);
  deepEqual(await s.pipeline('n1', 'RPUSH resumed x x', 'LLEN stale'), [2, 1]);
  equal(String(await s.repliesOf([...early, ...late])), 'resumed,x,resumed,x');
});

test('a command on too many keys gets an error instead of waiting', async () => {
  const command = `BLPOP ${repeat(20_001, () => 'same').join(' ')} 0`;
  match(((await s.run('n2', command)) as ReplyError).text, /can wait for at most 20000 keys/);
  deepEqual(await s.pipeline('n2', 'RPUSH same x', command), [1, ['same', 'x']]);
});

test('a new leader serves commands while it probes the queues of all workers', async (t) => {
  const workers = blockAtOnce(
    'n2',
    repeat(60, (worker) => `BLPOP ${repeat(100, (at) => `{e}${worker}.${at}`).join(' ')} 0`),
  );
  await world.runFor(500);
  const countProbes = () =>
    cluster.running().reduce((sum, node) => sum + node.metrics().log.probes, 0);
  const before = countProbes();
  world.network.setLink('n2', 'n3', { delayMsMin: 20 });
  world.node('n1').pause();
  t.after(() => {
    world.node('n1').resume();
    world.network.healAll();
  });
  await world.runUntil(() => countProbes() > before);
  equal(await s.run('n2', 'INCR elected'), 1);
  const early = countProbes() - before;
  ok(early < 3_000, `the command has waited for ${early} probes`);
  await world.runFor(3_000);
  ok(countProbes() - before >= 6_000, 'every queue is probed in the end');
  for (const { client } of workers) client.close();
});

test('the streams of a blocked consumer are loaded from disk together', async () => {
  const storage = { memtableBytesMax: 128 * 1024, blockCacheBytes: 64 * 1024 };
  const cold = await QueueScenario.start(1, { storage });
  // Tables cannot compress these values, so few streams share a block.
  const valueFor = (seed: string, outputLength: number) =>
    createHash('shake256', { outputLength }).update(seed).digest('base64');
  const keys = repeat(150, (index) => `{c}${index}`);
  for (const key of keys) {
    await cold.pipeline('n1', `XADD ${key} 1 f ${valueFor(key, 700)}`, `XGROUP CREATE ${key} g $`);
  }
  const streams = [...keys, ...keys.map(() => '>')].join(' ');
  const consumer = await cold.block('n1', `XREADGROUP GROUP g c BLOCK 0 STREAMS ${streams}`);
  for (const key of repeat(70, (index) => `filler${index}`)) {
    await cold.run('n1', `SET ${key} ${valueFor(key, 11_000)}`);
  }
  await cold.world.runFor(2_000);
  cold.world.node('n1').directory.setPace({ memoryShare: 0 });
  const countReruns = () => cold.cluster.node('n1')!.metrics().log.reruns.disk;
  const before = countReruns();
  await cold.run('n1', 'XADD {c}149 2 f v');
  equal(String(await cold.repliesOf([consumer])), '{c}149,2-0,f,v');
  const reruns = countReruns() - before;
  ok(reruns > 0 && reruns <= 15, `${reruns} runs have needed the disk`);
});
