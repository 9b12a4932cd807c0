// Measures the time from restarting a killed node to its first reply, compared with Valkey on the
// same data.
//
//   npm run bench -- restart                              a log of 1 GB, then tables of 10 GB
//   npm run bench -- restart --log 0 --tables 1gb         tables only
//
// Both are started as processes and sent PING until they reply PONG instead of LOADING. Both find
// their files in the page cache. A node has a log of that size only if its memtable is as large,
// because flushed data leaves the log. Valkey loads an append-only file with the same
// commands; it has no equivalent of tables.

import { parseArgs } from 'node:util';
import { showProgress } from '../scripts/progress.js';
import { byteSize } from '../src/tools/config/node-setting.ts';
import { BatchConnection } from '../test/support/clients/batch-connection.ts';
import { BulkKeys } from '../test/support/clients/bulk-keys.ts';
import { BulkLoad } from '../test/support/clients/bulk-load.ts';
import { type RunningNode, startCluster } from '../test/support/cluster-fixture.ts';
import { metricsOf } from '../test/support/node-metrics.ts';
import { measureDisk } from './disk-usage.ts';
import { median } from './median.ts';
import { findValkey, INSTALL_VALKEY, type RivalProgram, RivalServer } from './rival-server.ts';

type Print = (line: string) => void;

const HELP = `npm run bench -- restart
  --log 1gb          size of the commit log; 0: none
  --tables 10gb      size of the tables; 0: none
  --rounds 3         the number of restarts of each server`;

/** The log bytes of a key in addition to its value, measured with 100-byte values. */
const LOG_OVERHEAD_BYTES = 45;
const LOG_VALUE_BYTES = 100;
/**
 * The value size is small enough to be stored in tables, and large enough to write all data within
 * minutes.
 */
const TABLE_VALUE_BYTES = 400;
/**
 * Memory per byte of log: a memtable gets a sixth of the memory, a write is a fifth larger in the
 * memtable than in the log, and the rest is headroom.
 */
const MEMORY_PER_LOG_BYTE = 9;
const MEMORY_BYTES_MIN = 384 * 1024 ** 2;
const READY_MS_MAX = 600_000;
const POLL_MS = 5;
const GB = 1e9;

/** A server that can be killed and restarted with its data. */
interface Restartable {
  readonly port: number;
  kill(): Promise<void>;
  /** Starts the server. The promise may resolve only after the server's first reply. */
  start(): Promise<void>;
}

interface Row {
  readonly label: string;
  readonly seconds: readonly number[];
}

export async function run(print: Print, args: readonly string[] = []): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      log: { type: 'string', default: '1gb' },
      tables: { type: 'string', default: '10gb' },
      rounds: { type: 'string', default: '3' },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return print(HELP);
  const rounds = Number(values.rounds);
  const logBytes = parseSize('--log', values.log);
  const tableBytes = parseSize('--tables', values.tables);
  const lines: string[] = [];
  if (logBytes > 0) {
    const keys = createKeys(logBytes, LOG_VALUE_BYTES);
    const ours = await kvorumWithLog(keys, rounds);
    const valkey = findValkey();
    const theirs = valkey === undefined ? [] : [await valkeyWithAof(valkey, keys, rounds)];
    lines.push(...formatRows([ours, ...theirs]), ...formatRatio(ours, theirs[0]));
  }
  if (tableBytes > 0) lines.push(...formatRows([await kvorumWithTables(tableBytes, rounds)]));
  for (const line of lines) print(line);
}

function parseSize(option: string, value: string): number {
  return value === '0' ? 0 : byteSize({ value, from: option }, 1);
}

function createKeys(logBytes: number, valueBytes: number): BulkKeys {
  const count = Math.ceil(logBytes / (LOG_OVERHEAD_BYTES + valueBytes));
  return new BulkKeys({ count, valueBytes, seed: 1 });
}

async function kvorumWithLog(keys: BulkKeys, rounds: number): Promise<Row> {
  const logBytes = keys.count * (LOG_OVERHEAD_BYTES + keys.valueBytes);
  const memoryBytes = Math.max(MEMORY_BYTES_MIN, MEMORY_PER_LOG_BYTE * logBytes);
  const flags = ['--memory', `${Math.ceil(memoryBytes / 1024)}kb`];
  return withKvorum(flags, async (node, server) => {
    await load('kvorum', keys, server.port);
    const sample = await metricsOf(node);
    const size = gigabytes(sample('kvorum_engine_log_bytes'));
    const seconds = await timeRestarts(server, rounds);
    return { label: `kvorum, ${keyCount(keys)}, a log of ${size}`, seconds };
  });
}

async function kvorumWithTables(tableBytes: number, rounds: number): Promise<Row> {
  const keys = createKeys(tableBytes, TABLE_VALUE_BYTES);
  return withKvorum([], async (node, server) => {
    await load('kvorum', keys, server.port);
    await untilSettled(node);
    const sample = await metricsOf(node);
    const log = gigabytes(sample('kvorum_engine_log_bytes'));
    const size = gigabytes((await measureDisk(node.directory)).totalBytes);
    const seconds = await timeRestarts(server, rounds);
    return { label: `kvorum, ${keyCount(keys)}, ${size}, ${log} of it log`, seconds };
  });
}

async function valkeyWithAof(program: RivalProgram, keys: BulkKeys, rounds: number): Promise<Row> {
  const plain = ['--appendonly', 'yes', '--appendfsync', 'everysec'];
  const valkey = await RivalServer.create(program, [
    ...plain,
    '--auto-aof-rewrite-percentage',
    '0',
  ]);
  try {
    await valkey.start();
    await load('Valkey', keys, valkey.port);
    const size = gigabytes((await measureDisk(valkey.directory)).totalBytes);
    const seconds = await timeRestarts(valkey, rounds);
    return { label: `${program.name}, ${keyCount(keys)}, an append-only file of ${size}`, seconds };
  } finally {
    await valkey.remove();
  }
}

async function withKvorum(
  flags: readonly string[],
  body: (node: RunningNode, server: Restartable) => Promise<Row>,
): Promise<Row> {
  const cluster = await startCluster({ nodes: 1, flags, readyMsMax: READY_MS_MAX });
  const node = cluster.nodes[0] as RunningNode;
  const server = { port: node.port, kill: () => cluster.kill(0), start: () => cluster.restart(0) };
  try {
    return await body(node, server);
  } finally {
    await cluster.stop();
  }
}

async function load(name: string, keys: BulkKeys, port: number): Promise<void> {
  const bulk = new BulkLoad(keys, [port, port]);
  const count = () => `${bulk.acknowledged.toLocaleString('en')} of ${keyCount(keys)}`;
  const endProgress = showProgress(`${name}: load`, count);
  await bulk.write();
  endProgress(count());
}

/** Returns the seconds from the start of the process to the first PONG, for each round. */
async function timeRestarts(server: Restartable, rounds: number): Promise<number[]> {
  const seconds: number[] = [];
  for (let round = 0; round < rounds; round++) {
    await server.kill();
    const startMs = performance.now();
    const failed = new AbortController();
    const started = server.start().catch((error) => failed.abort(error));
    await untilPong(server.port, failed.signal);
    seconds.push((performance.now() - startMs) / 1000);
    await started;
  }
  return seconds;
}

async function untilPong(port: number, failed: AbortSignal): Promise<void> {
  while ((await ping(port)) !== 'PONG') {
    failed.throwIfAborted();
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

async function ping(port: number): Promise<unknown> {
  try {
    const connection = await BatchConnection.open(port);
    const [reply] = await connection.sendBatch([['PING']]);
    connection.close();
    return reply;
  } catch {
    return undefined; // The connection fails while the server is not listening yet.
  }
}

async function untilSettled(node: RunningNode): Promise<void> {
  const isBusy = async () => {
    const sample = await metricsOf(node);
    return (
      sample('kvorum_engine_sealed_memtables') + sample('kvorum_engine_compactions_running') > 0
    );
  };
  for (let quiet = 0; quiet < 5;) {
    quiet = (await isBusy()) ? 0 : quiet + 1;
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
}

function formatRows(rows: readonly Row[]): string[] {
  return rows.map(({ label, seconds }) => {
    const [min, max] = [Math.min(...seconds), Math.max(...seconds)];
    const range = `(${min.toFixed(2)} to ${max.toFixed(2)})`;
    return `${label.padEnd(72)}${median(seconds).toFixed(2).padStart(7)} s  ${range}`;
  });
}

function formatRatio(ours: Row, theirs: Row | undefined): string[] {
  if (theirs === undefined) return [`Valkey was not measured. ${INSTALL_VALKEY}`];
  const ratio = median(theirs.seconds) / median(ours.seconds);
  return [`${'Valkey / kvorum'.padEnd(72)}${ratio.toFixed(2).padStart(7)}×`];
}

function keyCount({ count }: BulkKeys): string {
  return `${count.toLocaleString('en')} keys`;
}

function gigabytes(bytes: number): string {
  return `${(bytes / GB).toFixed(2)} GB`;
}
