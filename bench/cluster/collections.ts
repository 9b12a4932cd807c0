// Measures commands on a list, a hash and a sorted set of several sizes, compared with Valkey.

import type { Workload } from '../load/request.ts';
import { Collections } from '../workloads/collections.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import type { ClusterBenchmark } from './benchmark-run.ts';
import { comparisonTable } from './comparison-table.ts';
import { fixed } from './markdown.ts';
import type { Measurement } from './measurement.ts';
import { LOAD_DEFAULTS } from './options.ts';

interface Load {
  readonly label: string;
  readonly type: 'list' | 'hash' | 'zset';
  workload(collections: Collections): Workload;
}

const LOADS = {
  queue: { label: '`LPUSH`, `RPOP`', type: 'list', workload: (all) => all.pushOrPop },
  hset: { label: '`HSET`', type: 'hash', workload: (all) => all.setField },
  zadd: { label: '`ZADD`', type: 'zset', workload: (all) => all.moveMember },
  zrank: { label: '`ZRANK`', type: 'zset', workload: (all) => all.rankMember },
} satisfies Record<string, Load>;

const NAMES = Object.keys(LOADS) as (keyof typeof LOADS)[];

export const collections: ClusterBenchmark = {
  name: 'collections',
  summary: 'large lists, hashes and sorted sets, compared with Valkey',
  defaults: {
    only: NAMES.join(','),
    systems: '3,valkey',
    elements: '1000,100000,1000000',
    'value-bytes': '100',
    ...LOAD_DEFAULTS,
    pipeline: '1',
    valkey: 'auto',
  },
  async measure(run) {
    const { options, valueBytes } = run;
    const loads = options.subset('only', NAMES).map((name): Load => LOADS[name]);
    const sizes = options.text('elements').split(',').map(Number);
    if (!sizes.every((size) => Number.isInteger(size) && size >= 1000)) {
      throw options.invalid('elements', 'a list of numbers from 1000 on');
    }
    const pipeline = options.integer('pipeline');
    const systems = await run.startSystems();
    const results = new Map<string, Measurement[]>();
    for (const size of sizes) {
      const filled = systems.map((system) => {
        return { system, all: new Collections({ size, valueBytes }, seededRandom('collections')) };
      });
      for (const [index, { label: name, type, workload }] of loads.entries()) {
        const label = `${name}, ${fixed(size)}`;
        for (const { system, all } of loads[index - 1]?.type === type ? [] : filled) {
          await run.prepare(`${label}, filling`, run.createTrial(system, all.fill(type), 1));
        }
        const trials = filled.map(({ system, all }) =>
          run.createTrial(system, workload(all), pipeline),
        );
        results.set(label, await run.compare(label, trials));
      }
    }
    const what = 'Commands on uniformly chosen elements of one collection of the stated size';
    const conditions = `${what}; ${fixed(valueBytes)}-byte values, P=${pipeline}`;
    return [`${conditions}; ${run.loadConditions}.`, '', ...comparisonTable(results)];
  },
};
