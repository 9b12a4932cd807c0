// Measures the SET and GET rates of one cluster before and after one of its nodes is killed.

import { uniformReads, uniformWrites } from '../workloads/records.ts';
import type { ClusterBenchmark } from './benchmark-run.ts';
import { fixed, table } from './markdown.ts';
import { COLUMNS } from './measurement.ts';
import { LOAD_DEFAULTS } from './options.ts';

export const nodeDown: ClusterBenchmark = {
  name: 'node-down',
  summary: 'SET and GET with one of six nodes down',
  defaults: { nodes: '6', keys: '100000', 'value-bytes': '100', ...LOAD_DEFAULTS, pipeline: '16' },
  async measure(run) {
    const pipeline = run.options.integer('pipeline');
    const system = await run.startKvorum({ nodes: run.options.integer('nodes', 3, 99) });
    const records = await run.loadRecords(system);
    const trials = [
      { label: '`SET`', ...run.createTrial(system, uniformWrites(records), pipeline) },
      { label: '`GET`', ...run.createTrial(system, uniformReads(records), pipeline) },
    ];
    await run.warmUp(trials);
    const rows = [['cluster', 'command', ...COLUMNS, '÷ all up']];
    const healthyRates = new Map<string, number>();
    const addRows = async (state: string) => {
      for (const { label, ...trial } of trials) {
        const { cells, rate } = await run.measure(`${label}, ${state}`, trial);
        const healthyRate = healthyRates.get(label) ?? rate;
        healthyRates.set(label, healthyRate);
        rows.push([state, label, ...cells, fixed(rate / healthyRate, 2)]);
      }
    };
    await addRows('all up');
    await system.killNode();
    await addRows('one down');
    return [
      `${system.name}; pipeline depth ${pipeline}. One node is killed with SIGKILL, and the ` +
        'measurement starts when the others have marked it as down.',
      `${run.dataConditions}; ${run.loadConditions}.`,
      '',
      ...table(rows, 2),
    ];
  },
};
