// Tests `kvorum dev --scale`: a node joins under load, and leaves when the load ends. Nodes count
// as busy at a few hundred requests per second, because they all share this machine.

import { equal } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { hasCode } from '../../src/base/errors.ts';
import type { ScaleReport } from '../../src/cluster/node/control/scaling/scaler.ts';
import { connect, type Read } from '../../src/tools/client/kvorum-client.ts';
import { PROGRAM } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { until } from '../support/until.ts';

const SETTINGS = `
scale-requests = 100
scale-up-after = "3s"
scale-down-after = "5s"
`;
const CHANGE = { everyMs: 500, msMax: 5 * 60_000 };
const KEYS = 1_000;
/** Number of concurrent writes, chosen so that even a slow machine reaches the load threshold. */
const BATCH_SIZE = 20;

test('a cluster adds a node under load, and removes it when idle', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-scale-'));
  const config = join(directory, 'scale.toml');
  await writeFile(config, SETTINGS);
  const port = await freePorts(4);
  const flags = ['--port', String(port), '--data', join(directory, 'data'), '--config', config];
  const args = [PROGRAM, 'dev', '--scale', '3..4', ...flags];
  const dev = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'inherit'] });
  const ended = once(dev, 'close');
  t.after(async () => {
    dev.kill('SIGTERM');
    await ended;
    await rm(directory, { recursive: true, force: true, maxRetries: 5, retryDelay: 200 });
  });
  const scale = async (): Promise<ScaleReport | undefined> => {
    try {
      const response = await fetch(`http://127.0.0.1:${port + 1_000}/v1/scale`);
      return response.ok ? ((await response.json()) as ScaleReport) : undefined;
    } catch {
      return undefined; // The request fails while the node is not listening yet.
    }
  };
  const hasNodeCount = (count: number) => async () => (await scale())?.nodes === count;
  await until('three nodes', hasNodeCount(3), CHANGE);

  const client = await connect({ nodes: [`127.0.0.1:${port}`] });
  t.after(() => client.close());
  let isBusy = true;
  let written = 0;
  const load = (async () => {
    for (let i = 0; isBusy;) {
      const numbers = Array.from({ length: BATCH_SIZE }, (_, at) => i + at);
      const entries = numbers.map((each) => [`key ${each}`, `value ${each}`] as const);
      // Retries the write, because it may time out on a busy machine.
      const isWritten = await client.putMany(entries).catch((error) => {
        if (!hasCode(error, 'INDETERMINATE')) throw error;
      });
      if (!isWritten) continue;
      i += BATCH_SIZE;
      written = Math.max(written, i);
      i %= KEYS;
    }
  })();
  await until('a fourth node', hasNodeCount(4), CHANGE);
  isBusy = false;
  await load;
  await until('three nodes again', hasNodeCount(3), CHANGE);

  for (let i = 0; i < written; i++) equal(textOf(await client.get(`key ${i}`)), `value ${i}`);
});

function textOf({ value }: Read): string {
  return Buffer.from(value ?? []).toString();
}
