// Measures what it costs to get a data set into a new cluster: from an RDB file, from a running
// server and from a backup, beside Valkey loading the same file. Four of five keys are strings that
// do not compress, half of them with an expiry. The others are hashes of five fields.

import { equal, ok } from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { joinAddress } from '../../src/base/ids.ts';
import type { Word } from '../../src/tools/client/executor.ts';
import { ReplyError } from '../../src/tools/client/reply-parser.ts';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { BulkKeys } from '../../test/support/clients/bulk-keys.ts';
import { PROGRAM, type RunningNode, runKvorum } from '../../test/support/cluster-fixture.ts';
import { processMemory } from '../../test/support/process-memory.ts';
import { until } from '../../test/support/until.ts';
import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { fixed, table } from '../cluster/markdown.ts';
import { waitUntilIdle } from '../cluster/measurement.ts';
import { processorMs } from '../load/processor-time.ts';
import { findValkey, INSTALL_VALKEY, RivalServer } from '../rival-server.ts';
import { UsageError } from '../usage-error.ts';

const HEADER = ['', 'seconds', 'MB a second', 'CPU seconds per GB', 'memory of the command'];
const HASH_FIELDS = 5;
const PIPELINE = 1_000;
const SAMPLE_MS = 50;
const SETTLE_MS_MAX = 120_000;
const STEP_MS_MAX = 6 * 3_600_000;

interface Cost {
  readonly seconds: number;
  readonly cpuMs: number;
  readonly peakBytes?: number;
}

export const loading: ClusterBenchmark = {
  name: 'loading',
  summary: 'the rate and CPU time of imports and a restore, compared with Valkey loading its file',
  defaults: {
    data: '1gb',
    nodes: '3',
    'value-bytes': '400',
    memory: 'default',
    'connect-to': 'all',
  },
  async measure(run) {
    const valkey = findValkey();
    if (valkey === undefined) throw new UsageError(`Valkey 9 was not found. ${INSTALL_VALKEY}`);
    const { valueBytes } = run;
    const count = Math.ceil(run.options.bytes('data') / valueBytes);
    const keys = new BulkKeys({ count, valueBytes, seed: 1 });
    const source = await RivalServer.create(valkey, ['--shutdown-timeout', '0']);
    try {
      run.activity = `${valkey.name}: writing ${fixed(count)} keys`;
      await source.start();
      await saveKeys(source, keys);
      const file = join(source.directory, 'dump.rdb');
      const backup = join(source.directory, 'backup');
      const url = `redis://127.0.0.1:${source.port}`;
      const costs = new Map([[`${valkey.name} loads its RDB file`, await measureRestart(source)]]);
      const steps: [string, Step][] = [
        ['import of that file', { words: ['import', file], backup }],
        ['import of the running server', { words: ['import', url] }],
        ['first copy of `import --follow`', { words: ['import', url, '--follow'] }],
        ['restore of a backup', { words: ['restore', backup] }],
      ];
      for (const [label, step] of steps) {
        run.activity = label;
        costs.set(`Kvorum: ${label}`, await measureStep(run, step, count));
      }
      const gigabytes = (await stat(file)).size / 1e9;
      return [
        `${fixed(count)} keys in an RDB file of ${fixed(gigabytes, 2)} GB, into`,
        `${run.options.text('nodes')} new nodes. The CPU time is that of the command, and of all`,
        'nodes until they are idle again.',
        '',
        ...table([HEADER, ...[...costs].map(([label, cost]) => formatRow(label, cost, gigabytes))]),
      ];
    } finally {
      await source.remove();
    }
  },
};

function formatRow(label: string, { seconds, cpuMs, peakBytes }: Cost, gigabytes: number) {
  return [
    label,
    fixed(seconds, 1),
    fixed((1_000 * gigabytes) / seconds),
    fixed(cpuMs / 1_000 / gigabytes, 1),
    peakBytes === undefined ? '' : `${fixed(peakBytes / 1e6)} MB`,
  ];
}

function commandFor(keys: BulkKeys, n: number): Word[] {
  const value = keys.value(n);
  if (n % 5 !== 0) return ['SET', keys.key(n), value, ...(n % 2 === 0 ? [] : ['EX', 86_400])];
  const bytes = Math.floor(value.length / (HASH_FIELDS + 2));
  const fields = Array.from({ length: HASH_FIELDS }, (_, at) => {
    return [`field${at}`, value.subarray(at * bytes, (at + 1) * bytes)];
  });
  return ['HSET', keys.key(n), ...fields.flat()];
}

async function saveKeys({ port }: RivalServer, keys: BulkKeys): Promise<void> {
  const address = joinAddress('127.0.0.1', port);
  const connection = await RespConnection.open(address, { timeoutMs: STEP_MS_MAX });
  for (let from = 0; from < keys.count; from += PIPELINE) {
    const length = Math.min(PIPELINE, keys.count - from);
    const writes = Array.from({ length }, (_, at) => {
      return connection.sendWords(commandFor(keys, from + at));
    });
    ok(!(await Promise.all(writes)).some((reply) => reply instanceof ReplyError));
  }
  equal(await connection.send('SAVE'), 'OK');
  await connection.close();
}

async function measureRestart(server: RivalServer): Promise<Cost> {
  await server.kill();
  const startMs = performance.now();
  await server.start();
  return { seconds: (performance.now() - startMs) / 1_000, cpuMs: processorMs([server.pid]) };
}

interface Step {
  readonly words: readonly string[];
  /** The directory into which the cluster is backed up afterwards. */
  readonly backup?: string;
}

async function measureStep(run: BenchmarkRun, step: Step, keyCount: number): Promise<Cost> {
  const system = await run.startKvorum();
  const node = system.servers[0] as RunningNode;
  const pids = system.servers.map(({ pid }) => pid as number);
  await waitUntilIdle(system, SETTLE_MS_MAX);
  const cpuBeforeMs = processorMs(pids);
  const args = [PROGRAM, ...step.words, '--json', '--url', node.url];
  const command = await measureCommand(spawn(process.execPath, args));
  await waitUntilIdle(system, SETTLE_MS_MAX);
  const cpuMs = command.cpuMs + processorMs(pids) - cpuBeforeMs;
  const redis = await node.connect();
  // An importer that is killed leaves its fence.
  const fences = step.words.includes('--follow') ? 1 : 0;
  equal(await redis.send('DBSIZE'), keyCount + fences);
  await redis.close();
  if (step.backup !== undefined) {
    const words = ['backup', step.backup, '--url', node.url];
    const { code, stderr } = await runKvorum(words, { timeoutMs: STEP_MS_MAX });
    equal(code, 0, stderr);
  }
  await run.stopSystems();
  return { ...command, cpuMs };
}

/** Samples a command until it has succeeded, or until it follows its source. */
async function measureCommand(child: ChildProcess): Promise<Cost> {
  const startMs = performance.now();
  const closed = once(child, 'close');
  const stderr = text(child.stderr!);
  let isFollowing = false;
  child.stdout!.on('data', (lines: Buffer) => {
    isFollowing ||= lines.includes('"following"');
  });
  const used = { cpuMs: 0, peakBytes: 0 };
  const isDone = () => {
    used.cpuMs = processorMs([child.pid as number]) || used.cpuMs;
    used.peakBytes = processMemory(child.pid)?.peakBytes || used.peakBytes;
    return isFollowing || child.exitCode !== null || child.signalCode !== null;
  };
  await until('the command is done', isDone, { everyMs: SAMPLE_MS, msMax: STEP_MS_MAX });
  const seconds = (performance.now() - startMs) / 1_000;
  child.kill('SIGKILL');
  const [code] = await closed;
  ok(isFollowing || code === 0, await stderr);
  return { seconds, ...used };
}
