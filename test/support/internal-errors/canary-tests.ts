// Tests whose nodes have a bug, and which assert nothing. internal-errors.long.test.ts runs this
// file, and checks that each test ends as its name says.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { RedisScenario } from '../../../sim/scenarios/test-scenario.ts';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import { addressOf, PROGRAM, startCluster } from '../cluster-fixture.ts';
import { freePorts } from '../free-ports.ts';
import { until } from '../until.ts';
import { expectInternalError } from './internal-errors.ts';

const BUG = new URL('./injected-bug.js', import.meta.url);
const env = { NODE_OPTIONS: `${process.env.NODE_OPTIONS} --import=${BUG}` };

function logWarning(): void {
  const { log } = new SimWorld(1).node('n1').boot();
  log.warn('not repaired', { why: 'assertion failed: the injected bug' });
}

async function provokeBug(port: number): Promise<void> {
  await until('the node has met its bug', async () => {
    const redis = await RespConnection.open(addressOf(port)).catch(() => undefined);
    const reply = await redis?.send('EVALSHA', 'canary', '0').catch((error) => error);
    await redis?.close();
    return /internal error/.test(inspect(reply));
  });
}

test('fails: a command of a simulated node throws', async (t) => {
  const scenario = await RedisScenario.begin();
  t.mock.method(scenario.cluster.server('n1')!.info.scripts.known, 'find', () => {
    throw new TypeError('the injected bug');
  });
  await scenario.send('n1', 'EVALSHA', 'canary', '0');
});

test('passes: the error is declared', (t) => {
  expectInternalError(t, /the injected bug/);
  logWarning();
});

test('fails: only an earlier test has declared the error', logWarning);

test('fails: a declared error does not occur', (t) => expectInternalError(t, /the injected bug/));

test('fails: the error occurs during the clean-up', (t) => t.after(logWarning));

test('fails: a process of a machine has the error', async (t) => {
  const flags = ['--processes', '2'];
  const cluster = await startCluster({ nodes: 1, processesMax: 2, flags, env, owner: t });
  await provokeBug(cluster.nodes[0]!.port);
});

test('fails: a node of kvorum dev has the error, and nobody reads its output', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-canary-'));
  const port = await freePorts(1);
  const args = [PROGRAM, 'dev', '--nodes', '1', '--port', `${port}`, '--data', directory];
  const dev = spawn(process.execPath, args, { env: { ...process.env, ...env }, stdio: 'ignore' });
  const closed = once(dev, 'close');
  t.after(async () => {
    dev.kill();
    await closed;
    await rm(directory, { recursive: true });
  });
  await provokeBug(port);
});

test('passes: the errors of other tests do not count', () => undefined);
