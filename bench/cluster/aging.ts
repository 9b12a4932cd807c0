// Measures the SET rate of one cluster when it is new, and after a mixed load.

import { setTimeout as sleep } from 'node:timers/promises';
import { uniformWrites } from '../workloads/records.ts';
import type { ClusterBenchmark } from './benchmark-run.ts';
import { fixed, megabytes, table } from './markdown.ts';
import { COLUMNS } from './measurement.ts';
import { LOAD_DEFAULTS } from './options.ts';

export const aging: ClusterBenchmark = {
  name: 'aging',
  summary: 'SET on a new and on a used cluster',
  defaults: {
    nodes: '3',
    keys: '100000',
    'value-bytes': '100',
    ...LOAD_DEFAULTS,
    pipeline: '16',
    'age-seconds': '25',
    'wait-seconds': '5',
  },
  async measure(run) {
    const { options } = run;
    const pipeline = options.integer('pipeline');
    const waitMs = 1_000 * options.integer('wait-seconds', 0);
    const system = await run.startKvorum();
    const trial = run.createTrial(system, uniformWrites(await run.loadRecords(system)), pipeline);
    const rows = [['cluster', ...COLUMNS, 'peak resident MB', 'disk MB', '÷ new']];
    let newRate: number | undefined;
    const addRow = async (label: string) => {
      const { cells, rate } = await run.measure(label, trial);
      newRate ??= rate;
      const sizes = [system.peakResidentBytes(), (await system.diskUsage()).totalBytes];
      rows.push([label, ...cells, ...sizes.map(megabytes), fixed(rate / newRate, 2)]);
    };
    await addRow('new');
    const operations = await run.age(system);
    await sleep(waitMs);
    await addRow('aged');
    return [
      `${system.name}; \`SET\` at pipeline depth ${pipeline}. Aging ran ${fixed(operations)} ` +
        `operations in ${options.text('age-seconds')} s; a pause of ${waitMs / 1_000} s follows.`,
      `${run.dataConditions}; ${run.loadConditions}.`,
      '',
      ...table(rows),
    ];
  },
};
