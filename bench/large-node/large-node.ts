// Measures what a single node needs as its data grows far beyond its memory, beside Kvrocks: the
// time to start, open files, resident memory, and the cost of GET and SET. Only one system of one
// size exists at a time, so the disk needs room for the largest size once.

import { readdirSync, statfsSync } from 'node:fs';
import { tmpdir, totalmem } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { byteSize } from '../../src/tools/config/node-setting.ts';
import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { fixed, megabytes, table } from '../cluster/markdown.ts';
import { waitUntilIdle } from '../cluster/measurement.ts';
import { countDeviceBytes, measureCachedShare } from '../cluster/page-cache.ts';
import { take, type Workload } from '../load/request.ts';
import { median } from '../median.ts';
import { UsageError } from '../usage-error.ts';
import { uniform } from '../workloads/distributions.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import { type SingleServer, serverCreators } from './single-servers.ts';
import { StoredRecords } from './stored-records.ts';

const GIGABYTE = 1024 ** 3;
const STARTS = 5;
const VERIFIED_KEYS = 5_000;
const SETTLE_MS_MAX = 60_000;
const MEMORY_POLL_MS = 250;
/** The disk must hold the keys and indexes besides the values, and what the measurements write. */
const DISK_FACTOR = 1.15;
const COUNTED_GETS = 50_000;
const DISK_MARGIN_BYTES = 6 * GIGABYTE;

interface Figures {
  readonly loadSeconds: number;
  readonly overwriteUs: number;
  readonly diskBytes: number;
  readonly cachedShare: number;
  readonly getDeviceBytes: number;
  readonly startCpuMs: number;
  readonly startSeconds: number;
  readonly openFiles: number;
  readonly residentBytes: number;
  readonly peakBytes: number;
  readonly getRate: number;
  readonly getUs: number;
  readonly setRate: number;
  readonly setUs: number;
}

interface Result extends Figures {
  readonly system: string;
  readonly size: string;
}

interface Row {
  readonly label: string;
  readonly figure: keyof Figures;
  readonly format: (value: number) => string;
}

const ROWS: readonly Row[] = [
  { label: 'seconds to load', figure: 'loadSeconds', format: fixed },
  { label: 'CPU µs per overwrite', figure: 'overwriteUs', format: fixed },
  { label: 'disk MB', figure: 'diskBytes', format: megabytes },
  { label: 'CPU ms until ready', figure: 'startCpuMs', format: fixed },
  { label: 'seconds until ready', figure: 'startSeconds', format: (value) => fixed(value, 2) },
  { label: 'open files', figure: 'openFiles', format: fixed },
  { label: 'resident MB', figure: 'residentBytes', format: megabytes },
  { label: 'peak resident MB', figure: 'peakBytes', format: megabytes },
  { label: '`GET` a second', figure: 'getRate', format: fixed },
  { label: 'CPU µs per `GET`', figure: 'getUs', format: (value) => fixed(value, 1) },
  { label: 'device KB per `GET`', figure: 'getDeviceBytes', format: (b) => fixed(b / 1024, 1) },
  { label: '% in the page cache', figure: 'cachedShare', format: (share) => fixed(100 * share) },
  { label: '`SET` a second', figure: 'setRate', format: fixed },
  { label: 'CPU µs per `SET`', figure: 'setUs', format: (value) => fixed(value, 1) },
];

export const largeNode: ClusterBenchmark = {
  name: 'large-node',
  summary: 'the start, memory and speed of a node with many gigabytes, compared with Kvrocks',
  defaults: {
    sizes: '512mb,10gb',
    systems: '1,kvrocks',
    'value-bytes': '1024',
    overwrites: '0.25',
    memory: '256mb',
    connections: '50',
    pipeline: '16',
    'warm-seconds': '10',
    rounds: '3',
    seconds: '3',
    minutes: '0.5',
  },
  async measure(run) {
    const { options } = run;
    const sizes = options
      .text('sizes')
      .split(',')
      .map((text) => ({ text, bytes: byteSize({ value: text, from: '--sizes' }, 1024 ** 2) }))
      .sort((one, other) => one.bytes - other.bytes);
    const mixedSeconds = 60 * options.positive('minutes');
    const creators = serverCreators(options);
    checkFreeSpace(Math.max(...sizes.map(({ bytes }) => bytes)), options.positive('overwrites'));
    const results: Result[] = [];
    for (const create of creators) {
      for (const { text, bytes } of sizes) {
        const { valueBytes } = run;
        const records = new StoredRecords({ count: Math.ceil(bytes / valueBytes), valueBytes });
        const server = run.adopt(await create());
        const figures = await measureServer(run, { server, records, mixedSeconds });
        results.push({ system: server.name, size: text, ...figures });
        await run.stopSystems();
      }
    }
    return [...describeConditions(run), '', ...tabulate(results)];
  },
};

function checkFreeSpace(dataBytes: number, overwrites: number): void {
  const { bavail, bsize } = statfsSync(tmpdir());
  const storedBytes = (DISK_FACTOR + Math.min(1, overwrites)) * dataBytes;
  const neededBytes = storedBytes + Math.min(DISK_MARGIN_BYTES, 20 * dataBytes);
  if (bavail * bsize >= neededBytes) return;
  const [needed, free] = [neededBytes, bavail * bsize].map((bytes) => fixed(bytes / GIGABYTE, 1));
  throw new UsageError(
    `The largest size needs ${needed} GB of disk space, but ${tmpdir()} has ${free} GB free. ` +
      'Choose smaller --sizes, or set TMPDIR to a directory on a larger disk.',
  );
}

interface Subject {
  readonly server: SingleServer;
  readonly records: StoredRecords;
  readonly mixedSeconds: number;
}

async function measureServer(run: BenchmarkRun, subject: Subject): Promise<Figures> {
  const { server, records } = subject;
  const loadStartMs = performance.now();
  await server.fill(records, (written) => {
    run.activity = `${server.name}: loaded ${fixed(written)} of ${fixed(records.count)} keys`;
  });
  const loadSeconds = (performance.now() - loadStartMs) / 1_000;
  const random = seededRandom('large-node');
  const read = () => records.read(uniform(records.count, random));
  const write = () => records.write(uniform(records.count, random));
  const overwriteUs = await overwrite(run, subject, write);
  const diskBytes = (await server.diskUsage()).totalBytes;
  run.activity = `${server.name}: starting with ${fixed(records.count)} keys`;
  const start = await measureStarts(server);

  const sample = run.createTrial(server, take(VERIFIED_KEYS, read), 1);
  const { done, lastError, lastWrongReply } = await run.prepare('verifying keys', sample);
  if (done !== VERIFIED_KEYS) {
    throw new Error(`${server.name} lacks the loaded values: ${lastWrongReply || lastError}`);
  }

  // Reads come first, because the compactions that follow writes would slow them.
  const pipeline = run.options.integer('pipeline');
  const get = await run.measure('`GET`', run.createTrial(server, read, pipeline));
  const cachedShare = await measureCachedShare(server);
  const deviceBytesBefore = countDeviceBytes(server);
  await run.prepare('`GET`', run.createTrial(server, take(COUNTED_GETS, read), pipeline));
  const getDeviceBytes = (countDeviceBytes(server) - deviceBytesBefore) / COUNTED_GETS;
  const set = await run.measure('`SET`', run.createTrial(server, write, pipeline));
  const mixed = run.createTrial(server, () => (random() < 0.5 ? read() : write()), pipeline);
  const loading = run.prepare('reads and writes', mixed, subject.mixedSeconds);
  const usage = await watchUsage(server, loading);
  run.recordProblems(`${server.name}: reads and writes`, await loading);
  const speed = { getRate: get.rate, getUs: get.serverUs, setRate: set.rate, setUs: set.serverUs };
  const disk = { diskBytes, cachedShare, getDeviceBytes };
  return { loadSeconds, overwriteUs, ...disk, ...start, ...usage, ...speed };
}

/**
 * Lets the server's own compactions shape its tables, and leaves it running. Returns the CPU time
 * of an overwrite in µs, including these compactions.
 */
async function overwrite(run: BenchmarkRun, { records, server }: Subject, write: Workload) {
  await server.start();
  await waitUntilIdle(server, SETTLE_MS_MAX);
  const beforeMs = server.cpuMs();
  const count = Math.ceil(run.options.positive('overwrites') * records.count);
  const trial = run.createTrial(server, take(count, write), run.options.integer('pipeline'));
  run.recordProblems(`${server.name}: overwrites`, await run.prepare('overwriting keys', trial));
  await waitUntilIdle(server, SETTLE_MS_MAX);
  return (1_000 * (server.cpuMs() - beforeMs)) / count;
}

/** Restarts the running server several times, and leaves it running. */
async function measureStarts(server: SingleServer) {
  const cpuMs: number[] = [];
  const seconds: number[] = [];
  for (let start = 0; start < STARTS; start++) {
    await server.shutDown();
    const startMs = performance.now();
    await server.start();
    seconds.push((performance.now() - startMs) / 1_000);
    cpuMs.push(server.cpuMs());
  }
  return { startCpuMs: median(cpuMs), startSeconds: median(seconds) };
}

/** Samples the memory and the open files of the server until the load ends. */
async function watchUsage(server: SingleServer, load: Promise<unknown>) {
  const resident: number[] = [];
  let openFiles = 0;
  const ended = load.then(() => true);
  do {
    resident.push(server.residentBytes());
    openFiles = Math.max(openFiles, readdirSync(`/proc/${server.servers[0]?.pid}/fd`).length);
  } while (!(await Promise.race([ended, sleep(MEMORY_POLL_MS, false)])));
  return { openFiles, residentBytes: median(resident), peakBytes: server.peakResidentBytes() };
}

function describeConditions({ options, roundConditions, valueBytes }: BenchmarkRun): string[] {
  const memory = `\`--memory ${options.text('memory')}\``;
  const load = `${options.text('connections')} connections, P=${options.text('pipeline')}`;
  const kvrocks = [
    'Kvrocks gets the keys in their order with `MSET`. Its block cache is half of `--memory`.',
  ];
  return [
    `Values of ${fixed(valueBytes)} bytes, ${memory}, ${load}, ${roundConditions}.`,
    `Keys are uniform, and writes are synced. The machine has ${megabytes(totalmem())} MB.`,
    `A start is the median of ${STARTS} after a clean stop. Memory (the median) and open files`,
    '(the maximum, with sockets) are sampled under equal shares of reads and writes.',
    "Kvorum's tables are written directly, in the levels that compaction would leave.",
    ...(options.text('systems').includes('kvrocks') ? kvrocks : []),
    `Then ${options.text('overwrites')} random overwrites for each key shape the tables.`,
    'The share of the tables in the page cache is measured after the `GET`s.',
  ];
}

/** Each system has a column for each size, and one for its largest size ÷ its smallest. */
function tabulate(results: readonly Result[]): string[] {
  const columns = [['', ...ROWS.map(({ label }) => label)]];
  for (const [system, own] of Map.groupBy(results, (result) => result.system)) {
    for (const result of own) {
      const cells = ROWS.map(({ figure, format }) => format(result[figure]));
      columns.push([`${system}, ${result.size}`, ...cells]);
    }
    if (own.length < 2) continue;
    const smallest = own[0] as Result;
    const largest = own.at(-1) as Result;
    const ratios = ROWS.map(({ figure }) => fixed(largest[figure] / smallest[figure], 2));
    columns.push([`${largest.size} ÷ ${smallest.size}`, ...ratios]);
  }
  return table(Array.from({ length: 1 + ROWS.length }, (_, row) => columns.map((c) => c[row]!)));
}
