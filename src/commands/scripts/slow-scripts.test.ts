import { equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { shown, TestConnection } from '../../../test/support/server/test-connection.ts';
import { TestStore } from '../../../test/support/server/test-store.ts';
import { nodeClock } from '../../host/node-clock.ts';
import { ScriptAborted } from './script-host.ts';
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

test('a script is stopped when it has run for longer than the limit', () => {
  let nowMs = 0;
  const slow = new SlowScripts({ ...nodeClock(), monotonicMs: () => nowMs });
  slow.limitMs = 20_000;
  const script = slow.addSliced({} as RunningJob['job']);
  nowMs = 20_000;
  script.check();
  nowMs += 1;
  throws(
    () => script.check(),
    (thrown) => thrown instanceof ScriptAborted && /20000 ms/.test(String(shown(thrown.reply))),
  );
});
