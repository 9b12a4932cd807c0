// Runs clients that write a whole pipeline before they read any reply, as redis-py does, against
// nodes with little memory. test/support/clients/redis-py-pipelines.py has the scenarios.

import { ok } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { TestAuthority } from '../support/host/test-certificates.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { processMemory } from '../support/process-memory.ts';
import { requires, toolPath } from '../support/tools.ts';

const PROGRAM = fileURLToPath(new URL('../support/clients/redis-py-pipelines.py', import.meta.url));
const PREREQUISITES = requires('redis-py', 'openssl', 'linux');
const SCENARIOS = [
  'reads_and_writes',
  'many_reads',
  'transaction',
  'behind_blocking_command',
  'behind_pause',
  'subscriber',
  'half_closed',
  'http',
];
const MEMORY_MIB = 128;
/** A process may take this much more than `--memory`. */
const OVERHEAD_MIB = 300;

test('pipelines that are written before any reply is read', PREREQUISITES, async (t) => {
  const authority = new TestAuthority();
  t.after(() => authority.remove());
  const { cert, key } = authority.issue('node');
  const tls = ['--tls', 'optional', '--tls-cert', cert, '--tls-key', key, '--tls-ca', authority.ca];
  const flags = ['--memory', `${MEMORY_MIB}mb`, ...tls];
  const cluster = await startCluster({ nodes: isThorough ? 3 : 1, owner: t, flags });
  const [node] = cluster.nodes as [RunningNode];
  const run = async (scenario: string, ...more: readonly string[]) => {
    const args = [PROGRAM, scenario, String(node.port), String(node.httpPort), ...more];
    await promisify(execFile)(toolPath('redis-py'), args);
  };

  for (const scenario of SCENARIOS) await t.test(scenario, () => run(scenario));
  for (const scenario of ['reads_and_writes', 'http']) {
    await t.test(`${scenario} with TLS`, () => run(scenario, authority.ca));
  }
  if (isThorough) await t.test('many_connections', () => run('many_connections'));
  const peakMib = Math.round((processMemory(node.pid)?.peakBytes ?? Number.NaN) / 2 ** 20);
  t.diagnostic(`peak memory: ${peakMib} MiB`);
  ok(peakMib < MEMORY_MIB + OVERHEAD_MIB);
});
