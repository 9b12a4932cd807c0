// The records of restores on members whose clocks differ, or that cannot write.

import { deepEqual, rejects } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { type ErrorCode, KvorumError } from '../../../../../src/base/errors.ts';
import { LogStructuredEngine } from '../../../../../src/parts/storage/log-structured-engine.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { LoadScenario } from '../../../../scenarios/test-load-scenario.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';

const BEGUN = new Map([[LATEST, 'backup']]);
const NONE = new Map();

async function start(size: number) {
  const s = new LoadScenario(await PageScenario.begin(size));
  const restoresOf = (name?: string) => s.node(name).loads.restores;
  return {
    s,
    begin: (name?: string) => s.world.settle(restoresOf(name).begin(BEGUN)),
    end: (name?: string) => s.world.settle(restoresOf(name).end([LATEST])),
    list: (name?: string) => s.world.settle(restoresOf(name).list()),
  };
}

function refuseNextWrite(t: TestContext, code: ErrorCode): void {
  const refuse = () => {
    throw new KvorumError(code, 'the engine takes no write', 'Try again.');
  };
  t.mock.method(LogStructuredEngine.prototype, 'write', refuse, { times: 1 });
}

test('a member whose clock is behind ends a restore', async () => {
  const { s, begin, end, list } = await start(3);
  s.world.node('n2').quartz.setSkew(-2_000);
  await begin('n1');
  deepEqual(await list('n3'), BEGUN);
  await end('n2');
  deepEqual(await list('n3'), NONE);
});

test('the end of a restore waits for room in the memtables', async (t) => {
  const { begin, end, list } = await start(1);
  await begin();
  refuseNextWrite(t, 'OVERLOADED');
  await end();
  deepEqual(await list(), NONE);
});

test('an end that no member has stored fails', async (t) => {
  const { begin, end, list } = await start(1);
  await begin();
  refuseNextWrite(t, 'IO_ERROR');
  await rejects(end(), { code: 'NO_ANSWER' });
  deepEqual(await list(), BEGUN);
});
