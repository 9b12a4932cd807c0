// Commands with many dependent reads on collections that are on the device. They run again after a
// miss instead of blocking the event loop, so these tests bound the work of all their runs.

import { deepEqual, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { WriteSetPages } from '../../../../../src/log/leader/write-set/write-set-pages.ts';
import type { Word } from '../../../../cluster/redis-client.ts';
import { membersFrom, PageScenario } from '../../../../scenarios/test-page-scenario.ts';

const COUNT = 6_000;
const MEMBERS = membersFrom(0, COUNT, 80);
const FEW = MEMBERS.slice(0, 150);
const NAMES = Array.from({ length: 50 }, (_, at) => `${at}`);
const SCORED = [['ZADD', 'z', ...MEMBERS.flatMap((member, at) => [at, member])]];
const STREAM = MEMBERS.slice(0, 2_000).map((value, at) => ['XADD', 's', `1-${at}`, 'f', value]);
const POPS = `local last for i = 1, 1500 do last = redis.call('ZPOPMIN', KEYS[1]) end return last`;

type Commands = readonly (readonly Word[])[];

/** Runs the commands on a new node, and returns the last reply and the counts of its work. */
async function measure(t: TestContext, fill: Commands, commands: Commands, memoryShare: number) {
  const scenario = await PageScenario.begin(1, { storage: { memtableBytesMax: 4 << 20 } });
  const { cluster, world } = scenario;
  await scenario.sendAll('n1', fill);
  for (const key of 'xy') await scenario.send('n1', 'SET', key, '.'.repeat(3 << 20));
  await world.runFor(2_000);
  cluster.crash('n1');
  await world.settle(cluster.start('n1'));
  world.node('n1').directory.setPace({ memoryShare });
  // A mock would keep the arguments and a stack trace of each call.
  const { read } = WriteSetPages.prototype;
  let pageReads = 0;
  t.after(() => (WriteSetPages.prototype.read = read));
  WriteSetPages.prototype.read = function (page) {
    pageReads += 1;
    return read.call(this, page);
  };
  const reply = String(await scenario.sendAll('n1', commands));
  WriteSetPages.prototype.read = read;
  const runs = (cluster.node('n1') as Node).metrics().log.reruns.disk;
  const stats = String(await scenario.send('n1', 'INFO', 'commandstats'));
  await world.settle(cluster.closeAll());
  return { reply, pageReads, runs, calls: stats.match(/cmdstat_z\w+:calls=\d+/g) };
}

const CASES: Record<string, readonly [fill: Commands, commands: Commands]> = {
  'a long range': [SCORED, [['ZRANGE', 'z', 0, -1, 'REV']]],
  'a dump': [SCORED, [['EVAL', 'return #redis.call("DUMP", KEYS[1])', 1, 'z']]],
  'a removal of many members': [SCORED, [['ZREM', 'z', ...MEMBERS.filter((_, at) => at % 9)]]],
  'a transaction of pops': [SCORED, [['MULTI'], ...Array(1_500).fill(['ZPOPMIN', 'z']), ['EXEC']]],
  'a script of pops': [SCORED, [['EVAL', POPS, 1, 'z']]],
  'an intersection': [[...SCORED, ['SADD', 'set', ...MEMBERS]], [['ZINTERCARD', 2, 'z', 'set']]],
  'a union of many sets': [NAMES.map((name) => ['SADD', name, ...FEW]), [['SUNION', ...NAMES]]],
  'a sort by fields of many hashes': [
    [
      ['RPUSH', 'list', ...NAMES],
      ...NAMES.map((name) => ['HSET', `h${name}`, 'f', -name, ...FEW, ...FEW]),
    ],
    [['SORT', 'list', 'BY', 'h*->f']],
  ],
  'a claim of many entries': [
    [
      ...STREAM,
      ['XGROUP', 'CREATE', 's', 'g', 0],
      ['XREADGROUP', 'GROUP', 'g', 'a', 'STREAMS', 's', '>'],
    ],
    [['XAUTOCLAIM', 's', 'g', 'b', 0, 0, 'COUNT', 2_000]],
  ],
};

for (const [name, [fill, commands]] of Object.entries(CASES)) {
  test(`${name} takes linear time on cold pages`, async (t) => {
    const warm = await measure(t, fill, commands, 1);
    const cold = await measure(t, fill, commands, 0);
    t.diagnostic(`${cold.runs} runs, ${cold.pageReads} page reads; warm ${warm.pageReads}`);
    ok(cold.reply === warm.reply && !warm.reply.includes('[object'), cold.reply.slice(0, 200));
    deepEqual(cold.calls, warm.calls);
    ok(cold.runs > 0 && cold.runs <= 32, `${cold.runs} runs`);
    ok(cold.pageReads <= 20 * warm.pageReads, `${cold.pageReads} of ${warm.pageReads} reads`);
  });
}
