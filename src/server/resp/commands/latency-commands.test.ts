import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import { TestStore } from '../../../../test/support/server/test-store.ts';

test('LATENCY reports the slowest command of each second that reaches the threshold', async () => {
  const client = new TestConnection(new TestStore());
  const run = async (line: string) => shown(await client.run(line));
  // Each reading of the clock advances it, so a command takes exactly one step.
  let [nowMs, stepMs] = [0, 0];
  client.server.clock = { ...client.server.clock, monotonicMs: () => (nowMs += stepMs) };
  const runFor = async (tookMs: number, line: string) => {
    stepMs = tookMs;
    await run(line);
    stepMs = 0;
  };
  await runFor(900, 'PING');
  await run('CONFIG SET latency-monitor-threshold 100');
  await runFor(99, 'PING');
  deepEqual(await run('LATENCY LATEST'), []);
  for (const tookMs of [100, 300, 200]) await runFor(tookMs, 'COMMAND COUNT');
  await runFor(150, 'PING');
  const latest = (await run('LATENCY LATEST')) as [string, number, number, number][];
  deepEqual(
    latest.map(([name, , , maximumMs]) => `${name} ${maximumMs}`),
    ['command 300', 'fast-command 150'],
  );
  const { latency } = client.server.diagnostics;
  equal(latency.events.get('command')?.samples.length, 1);
  deepEqual(await run('LATENCY HISTORY command'), [[latest[0]?.[1], 300]]);
  match(JSON.stringify(await run('LATENCY GRAPH command')), /high 300 ms, low 300 ms.*#{60} 300/);
  equal(await run('LATENCY RESET command other'), 1);
  equal(await run('LATENCY RESET'), 1);
});

test('LATENCY HISTOGRAM with the name of a command includes its subcommands', async () => {
  const client = new TestConnection(new TestStore());
  for (const line of ['CLIENT ID', 'CLIENT GETNAME', 'PING']) await client.run(line);
  const reply = JSON.stringify(await client.run('LATENCY HISTOGRAM client client|id'));
  deepEqual(reply.match(/client\|\w+|ping/g), ['client|id', 'client|getname']);
});
