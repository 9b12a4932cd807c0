// Measures how the rates of GET and SET change when the data on disk grows tenfold. One node is the
// default, because it loads the keys much faster and its tables still fit the page cache.

import { Records, uniformReads, uniformWrites, writeAll } from '../workloads/records.ts';
import type { ClusterBenchmark } from './benchmark-run.ts';
import { fixed, megabytes, table } from './markdown.ts';
import { waitUntilIdle } from './measurement.ts';
import { LOAD_DEFAULTS } from './options.ts';
import { warmPageCache } from './page-cache.ts';

const PIPELINE = 16;
/** The maximum wait for the compactions that are due after a load. */
const SETTLE_MS_MAX = 30_000;

export const keyCount: ClusterBenchmark = {
  name: 'key-count',
  summary: 'GET and SET with ten million keys, compared with one million',
  defaults: {
    nodes: '1',
    keys: '1000000',
    'more-keys': '10000000',
    'value-bytes': '400',
    ...LOAD_DEFAULTS,
    memory: '128mb',
    'warm-seconds': '12',
    seconds: '2',
  },
  async measure(run) {
    const fewer = run.options.integer('keys');
    const more = run.options.integer('more-keys', fewer + 1);
    const system = await run.startKvorum();
    const records = new Records('user', { count: more, valueBytes: run.valueBytes });
    let loaded = 0;
    const measureWith = async (count: number) => {
      const first = loaded;
      const write = (offset: number) => {
        if (offset % 10_000 === 0) run.activity = `writing key ${fixed(first + offset)}`;
        return records.write(first + offset);
      };
      await writeAll(system, { count: count - first, write });
      loaded = count;
      await waitUntilIdle(system, SETTLE_MS_MAX);
      await warmPageCache(system);
      const rates: number[] = [];
      for (const workload of [uniformReads(records, count), uniformWrites(records, count)]) {
        const trial = run.createTrial(system, workload, PIPELINE);
        rates.push((await run.measure(`${fixed(count)} keys`, trial)).rate);
      }
      const sizes = [system.residentBytes(), (await system.diskUsage()).totalBytes];
      return { rates, row: [fixed(count), ...rates.map((r) => fixed(r)), ...sizes.map(megabytes)] };
    };
    const [small, large] = [await measureWith(fewer), await measureWith(more)];
    const ratios = large.rates.map((rate, i) => fixed(rate / (small.rates[i] as number), 2));
    const header = ['keys', '`GET`/s', '`SET`/s', 'resident MB', 'disk MB'];
    return [
      `${system.name}; at first ${run.dataConditions}; P=${PIPELINE}, ${run.loadConditions}.`,
      '',
      ...table([header, small.row, large.row, ['÷', ...ratios]]),
    ];
  },
};
