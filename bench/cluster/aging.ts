// Measures the SET rate of one cluster when it is new, after a mixed load, and with many more keys.

import { setTimeout as sleep } from 'node:timers/promises';
import { command, expectOk } from '../load/request.ts';
import { writeAll } from '../workloads/records.ts';
import { makeValue } from '../workloads/values.ts';
import type { ClusterBenchmark } from './benchmark-run.ts';
import { PLAIN_DEFAULTS, plainConditions, uniformWrites } from './commands.ts';
import { fixed, megabytes, table } from './markdown.ts';
import { COLUMNS } from './measurement.ts';

export const aging: ClusterBenchmark = {
  name: 'aging',
  title: 'A used cluster',
  defaults: {
    nodes: '3',
    ...PLAIN_DEFAULTS,
    pipeline: '16',
    'age-seconds': '25',
    'wait-seconds': '5',
    'more-keys': '2000000',
  },
  async measure(run) {
    const { options, valueBytes } = run;
    const pipeline = options.integer('pipeline');
    const moreKeys = options.integer('more-keys', 0);
    const waitMs = 1_000 * options.integer('wait-seconds', 0);
    const system = await run.startKvorum();
    const trial = { system, workload: uniformWrites(await run.loadRecords(system)) };
    // Warm up first; otherwise only the first measurement would pay for JIT compilation.
    await run.prepare('warm-up', trial, { pipeline, seconds: options.positive('seconds') });
    const rows = [['cluster', ...COLUMNS, 'peak resident MB', 'disk MB', '÷ new']];
    let newRate: number | undefined;
    const addRow = async (label: string) => {
      const { cells, rate } = await run.measure(label, trial, pipeline);
      newRate ??= rate;
      const sizes = [system.peakResidentBytes(), (await system.diskUsage()).totalBytes];
      rows.push([label, ...cells, ...sizes.map(megabytes), fixed(rate / newRate, 2)]);
    };
    await addRow('new');
    const operations = await run.age(system);
    await sleep(waitMs);
    await addRow('aged');
    if (moreKeys > 0) {
      run.activity = `writing ${fixed(moreKeys)} more keys`;
      const write = (id: number) => {
        const text = command('SET', `more:${id}`, makeValue(id, 1, valueBytes));
        return { text, isWrite: true, verify: expectOk };
      };
      await writeAll(system, { count: moreKeys, write });
      await sleep(waitMs);
      await addRow(`with ${fixed(moreKeys)} more keys`);
    }
    return [
      `${system.name}; \`SET\` at pipeline depth ${pipeline}. Aging ran ${fixed(operations)} ` +
        `operations in ${options.text('age-seconds')} s; a pause of ${waitMs / 1_000} s follows ` +
        'each change.',
      plainConditions(run),
      '',
      ...table(rows),
    ];
  },
};
