// Runs application workloads (YCSB, a session store and a cache) on aged clusters that hold more
// data than their --memory, and compares them with Valkey. All workloads share the clusters and the
// records.

import { ReplyError } from '../../src/tools/client/reply-parser.ts';
import { take } from '../load/request.ts';
import { CacheWorkload } from '../workloads/cache.ts';
import type { Records } from '../workloads/records.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import { SessionWorkload } from '../workloads/sessions.ts';
import { YCSB_NAMES, ycsbWorkload } from '../workloads/ycsb.ts';
import type { BenchmarkRun, ClusterBenchmark } from './benchmark-run.ts';
import { comparisonTable } from './comparison-table.ts';
import { code, fixed, megabytes, table } from './markdown.ts';
import type { Measurement } from './measurement.ts';
import { LOAD_DEFAULTS } from './options.ts';
import type { System } from './systems.ts';

/** The cache is last because it evicts the records of the other workloads. */
const WORKLOADS = [...YCSB_NAMES, 'sessions', 'cache'] as const;

interface LoadedSystem {
  readonly system: System;
  readonly records: Records;
  readonly agingOperations: number;
}

export const applications: ClusterBenchmark = {
  name: 'applications',
  summary: 'YCSB, a session store and a cache, compared with Valkey',
  defaults: {
    only: WORKLOADS.join(','),
    systems: '3,6,valkey',
    keys: '200000',
    'value-bytes': '1000',
    ...LOAD_DEFAULTS,
    memory: '64mb',
    maxmemory: 'half',
    'ttl-seconds': '10',
    'age-seconds': '8',
    pipeline: '1',
    valkey: 'auto',
  },
  measure,
};

async function measure(run: BenchmarkRun): Promise<string[]> {
  const { options, valueBytes } = run;
  const names = options.subset('only', WORKLOADS);
  const pipeline = options.integer('pipeline');
  const ttlMs = Math.ceil(1_000 * options.positive('ttl-seconds'));
  const dataBytes = options.integer('keys') * valueBytes;
  const limitBytes =
    options.text('maxmemory') === 'half' ? Math.ceil(dataBytes / 2) : options.bytes('maxmemory');
  const loaded: LoadedSystem[] = [];
  for (const system of await run.startSystems()) {
    const records = await run.loadRecords(system);
    loaded.push({ system, records, agingOperations: await run.age(system) });
  }
  const results = new Map<string, Measurement[]>();
  for (const name of names) {
    if (name === 'cache') continue;
    const label = name === 'sessions' ? 'session store' : `YCSB ${name.toUpperCase()}`;
    const trials = loaded.map(({ system, records }) => {
      const random = seededRandom(name);
      const workload =
        name === 'sessions'
          ? new SessionWorkload({ ttlMs, valueBytes, random }).next
          : ycsbWorkload(name, records, random);
      return run.createTrial(system, workload, pipeline);
    });
    results.set(label, await run.compare(label, trials));
  }
  const disks = await Promise.all(loaded.map(({ system }) => system.diskUsage()));
  const cache = names.includes('cache') ? await measureCache(run, loaded, limitBytes) : undefined;
  if (cache !== undefined) results.set('cache', cache.measurements);
  const resources = loaded.map(({ system, agingOperations }, index) => [
    system.name,
    fixed(agingOperations),
    megabytes(system.peakResidentBytes()),
    megabytes(disks[index]?.totalBytes ?? Number.NaN),
    ...(cache?.cells.get(system) ?? ['–', '–']),
  ]);
  const header = ['system', 'aging operations', 'peak resident MB', 'disk MB'];
  return [
    `${fixed(options.integer('keys'))} records of ${fixed(valueBytes)} bytes ` +
      `(${megabytes(dataBytes)} MB), \`--memory ${options.text('memory')}\`, aged for ` +
      `${options.text('age-seconds')} s. Sessions live for ${options.text('ttl-seconds')} s; the ` +
      `cache has a \`maxmemory\` of ${megabytes(limitBytes)} MB.`,
    `Pipeline depth ${pipeline}; ${run.loadConditions}.`,
    '',
    ...comparisonTable(results),
    '',
    ...table([[...header, 'cache hit rate', 'keys in the cache'], ...resources]),
  ];
}

async function measureCache(
  run: BenchmarkRun,
  loaded: readonly LoadedSystem[],
  limitBytes: number,
): Promise<{ measurements: Measurement[]; cells: Map<System, string[]> }> {
  const caches = new Map<System, CacheWorkload>();
  for (const { system, records } of loaded) {
    const refusal = await enableEviction(system, limitBytes);
    if (refusal !== undefined) {
      run.problems.push(`- ${system.name} cannot run the cache workload: ${code(refusal)}`);
      continue;
    }
    // Run the same number of operations on every system, so that the hit rates are comparable.
    const { next } = new CacheWorkload(records, seededRandom('cache warm-up'));
    const workload = take(records.initialCount / 2, next);
    await run.prepare('cache, evicting down to the limit', run.createTrial(system, workload, 16));
    caches.set(system, new CacheWorkload(records, seededRandom('cache')));
  }
  const pipeline = run.options.integer('pipeline');
  const trials = [...caches].map(([system, { next }]) => run.createTrial(system, next, pipeline));
  const measurements = await run.compare('cache', trials);
  const cells = new Map<System, string[]>();
  for (const [system, { hitRate }] of caches) {
    const keys = Number(await system.send(['DBSIZE']));
    cells.set(system, [`${fixed(100 * hitRate, 1)} %`, fixed(keys)]);
  }
  return { measurements, cells };
}

/** Enables eviction. Returns the error message if the system does not support eviction. */
async function enableEviction(system: System, limitBytes: number): Promise<string | undefined> {
  for (const setting of [
    ['maxmemory-policy', 'allkeys-lru'],
    ['maxmemory', limitBytes],
  ]) {
    const reply = await system.send(['CONFIG', 'SET', ...setting]);
    if (reply instanceof ReplyError) return reply.text;
  }
  return undefined;
}
