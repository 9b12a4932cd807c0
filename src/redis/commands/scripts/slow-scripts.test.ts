import { equal, fail, rejects, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import { TestStore } from '../../../../test/support/server/test-store.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import { TransactionAborted } from '../replies/transaction-aborted.ts';
import { type RunningJob, SlowScripts } from './slow-scripts.ts';

test('lua-time-limit raises the time limit of scripts, but does not lower it', async () => {
  const client = new TestConnection(new TestStore());
  for (const [value, limitMs] of [
    [20_000, 20_000],
    [10, 5_000],
    [1e9, 60_000],
  ]) {
    equal(shown(await client.run(`CONFIG SET lua-time-limit ${value}`)), '+OK');
    equal(client.server.scripts.slow.limitMs, limitMs);
  }
});

test('an endless script loses its thread when its transaction is given up', async (t) => {
  const slow = new SlowScripts(nodeClock());
  t.after(() => slow.close());
  const text = Buffer.from("redis.log(redis.LOG_NOTICE, 'running') while true do end");
  const source = { sha: 'endless', text, luaFrom: 0, keys: [], args: [], randomState: 1 };
  const job = { ...source, replies: [], clockReadings: [], loggedLineCount: 0, mayEncode: false };
  let isGivenUp = false;
  const running = slow.run(job, {
    call: () => fail('the script calls no command'),
    isAllowed: () => true,
    log() {
      isGivenUp = true;
    },
    checkActive() {
      if (isGivenUp) throw new Error('given up');
    },
  });
  await rejects(running, /given up/);
  equal(slow.busy, 0);
});

function slicedScript() {
  const time = { nowMs: 0, cpuMs: 0 };
  const clock = { ...nodeClock(), monotonicMs: () => time.nowMs, cpuMs: () => time.cpuMs };
  const slow = new SlowScripts(clock);
  slow.limitMs = 20_000;
  const script = slow.addSliced({} as RunningJob['job']);
  const run = (passedMs: number, cpuMs: number) => {
    script.time.charge(() => {
      time.nowMs += passedMs;
      time.cpuMs += cpuMs;
    });
  };
  const expectStop = () => {
    throws(
      () => script.check(),
      (thrown) =>
        thrown instanceof TransactionAborted && /20000 ms/.test(String(shown(thrown.reply))),
    );
  };
  return { time, script, run, expectStop };
}

test('a script is stopped when it has run for longer than the limit', () => {
  const { time, script, run, expectStop } = slicedScript();
  run(10_000, 10_000);
  // Other clients are served, and then other processes take half of the processor.
  time.nowMs += 15_000;
  time.cpuMs += 15_000;
  run(20_000, 10_000);
  script.check();
  run(1, 1);
  expectStop();
});

test('a script that mostly waits is stopped a minute after the limit', () => {
  const { time, script, expectStop } = slicedScript();
  time.nowMs = 80_000;
  script.check();
  time.nowMs += 1;
  expectStop();
});
