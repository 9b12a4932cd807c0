// On a slow processor, time limits cut work short. The work must still end, with the same result.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import type { Value, Word } from '../../../../cluster/redis-client.ts';
import { runRedis } from '../../../../runs/redis-run.ts';
import { runScenario } from '../../../../runs/scenario.ts';
import { runSerial } from '../../../../runs/serial-run.ts';
import { runTrees } from '../../../../runs/tree-run.ts';
import { expectSuccess } from '../../../../scenarios/test-commit-scenario.ts';
import { PartitionScenario } from '../../../../scenarios/test-partition-scenario.ts';

const SLOW = { faultProfile: { hasSlowProcessors: true } };
const RUNS = {
  '--slow --redis': (seed: number) => runRedis(seed, SLOW),
  '--slow --trees --nodes 3': (seed: number) => runTrees(seed, { ...SLOW, nodes: 3 }),
  '--slow --serial --spread --nodes 4': (seed: number) =>
    runSerial(seed, { ...SLOW, isSpread: true, nodes: 4 }),
};

for (const [flags, run] of Object.entries(RUNS)) {
  test(`the guarantees hold under faults with ${flags}`, async () => {
    for (const seed of seedsFrom(1, 1)) {
      deepEqual((await run(seed)).findings, [], `replay: npm run sim -- ${flags} --seed ${seed}`);
    }
  });
}

test('plain requests keep their guarantees, and a seed replays', async () => {
  const options = {
    nodes: 3,
    load: { clients: 1, sessions: 1, pipelines: 1, operations: [5, 10] },
    faultProfile: { hasSlowProcessors: true, hasMoves: false },
  } as const;
  const { findings, hash } = await runScenario(1, options);
  deepEqual(findings, []);
  equal((await runScenario(1, options)).hash, hash);
});

const range = (length: number) => Array.from({ length }, (_, index) => index);
const KEYS = range(100).map((index) => `key:${index}`);
const ELEMENTS = range(3_000);
/** The commands of each row are sent together. */
const LONG_REQUESTS: readonly Word[][][] = [
  [['MSETNX', ...KEYS.flatMap((key) => [key, 1])]],
  [['MULTI'], ...KEYS.map((key) => ['INCR', key]), ['EXEC']],
  [['WATCH', ...KEYS], ['MULTI'], ['MGET', ...KEYS], ['EXEC']],
  [['EVAL', "for _, key in ipairs(KEYS) do redis.call('INCR', key) end", KEYS.length, ...KEYS]],
  KEYS.map((key) => ['INCR', key]),
  [['SADD', 'set', ...ELEMENTS]],
  [['ZUNIONSTORE', 'sorted', 2, 'set', 'set']],
  [['SORT', 'set', 'BY', 'key:*', 'STORE', 'list']],
  [['COPY', 'list', 'copy']],
  [['RENAME', 'copy', 'renamed']],
  [['LRANGE', 'renamed', 0, -1]],
  [['KEYS', 'key:1*']],
  [['DEL', ...KEYS.slice(50)]],
  [['MULTI'], ['FLUSHDB'], ['DBSIZE'], ['EXEC']],
];

async function sendLongRequests(size: number, stepMs: number): Promise<Value[][]> {
  const scenario = await PartitionScenario.start(size, { requestMs: 3_000 });
  const { world } = scenario;
  await scenario.decideFirstTopology();
  const client = await scenario.connect('n1');
  for (const { processor } of world.nodes()) processor.stepMs = stepMs;
  const all: Value[][] = [];
  for (const commands of LONG_REQUESTS) {
    const replies = await world.settle(client.sendTogether(commands));
    for (const reply of replies) expectSuccess(reply);
    all.push(replies);
  }
  return all;
}

test('long commands end with the same replies, within and across replica groups', async () => {
  const expected = await sendLongRequests(1, 0);
  deepEqual(await sendLongRequests(3, 0.5), expected);
  deepEqual(await sendLongRequests(4, 0.5), expected);
});
