// Measures the SET and GET rates of one cluster before and after one of its nodes is killed.

import type { ClusterBenchmark } from './benchmark-run.ts';
import { PLAIN_DEFAULTS, plainConditions, uniformReads, uniformWrites } from './commands.ts';
import { fixed, table } from './markdown.ts';
import { COLUMNS } from './measurement.ts';

export const nodeDown: ClusterBenchmark = {
  name: 'node-down',
  title: 'One node down',
  defaults: { nodes: '6', ...PLAIN_DEFAULTS, pipeline: '16' },
  async measure(run) {
    const pipeline = run.options.integer('pipeline');
    const system = await run.startKvorum(3);
    const records = await run.loadRecords(system);
    const trials = [
      { label: '`SET`', system, workload: uniformWrites(records) },
      { label: '`GET`', system, workload: uniformReads(records) },
    ];
    // Warm up first; otherwise only the healthy measurement would pay for JIT compilation.
    for (const trial of trials) await run.warmUp(trial.label, trial, pipeline);
    const rows = [['cluster', 'command', ...COLUMNS, '÷ all up']];
    const healthyRates = new Map<string, number>();
    const addRows = async (state: string) => {
      for (const { label, ...trial } of trials) {
        const { cells, rate } = await run.measure(`${label}, ${state}`, trial, pipeline);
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
      plainConditions(run),
      '',
      ...table(rows, 2),
    ];
  },
};
