// The tables of the benchmarks that run each workload on several systems.

import { median } from '../median.ts';
import { fixed, table } from './markdown.ts';
import { COLUMNS, type Measurement } from './measurement.ts';
import { KvorumSystem, RivalSystem } from './systems.ts';

/** Maps the label of each workload to its measurements, one for each system. */
export type Results = ReadonlyMap<string, readonly Measurement[]>;

/**
 * Returns a sentence with the conditions and the typical spread of the rounds, and a table with a
 * row for each workload. The ratio is that of the first system to the second.
 */
export function ratioTable(conditions: string, results: Results): string[] {
  const all = [...results.values()];
  const systems = (all[0] ?? []).map(({ system }) => system);
  const sizes = new Set(systems.map(({ servers }) => servers.length));
  const differInSize = sizes.size > 1 && systems.every((each) => each instanceof KvorumSystem);
  const names = systems.map(({ name, servers }) =>
    differInSize ? `${servers.length} nodes` : name,
  );
  const rows = [...results].map(([label, measurements]) => {
    const rates = measurements.map(({ rate }) => rate);
    const costs = measurements.map(({ serverUs }) => fixed(serverUs, serverUs < 10 ? 1 : 0));
    const [first = Number.NaN, second = Number.NaN] = rates;
    return [label, ...rates.map((rate) => fixed(rate)), fixed(first / second, 2), costs.join('/')];
  });
  const spread = fixed(100 * median(all.flat().map(({ spread }) => spread)));
  return [`${conditions}, ±${spread}%.`, '', ...table([['work', ...names, '÷', 'µs'], ...rows])];
}

/** Returns a table with a row for each workload and system, with latencies and errors. */
export function comparisonTable(results: Results): string[] {
  const rows = [...results].flatMap(([label, measurements]) => {
    const valkey = measurements.find(({ system }) => system instanceof RivalSystem);
    const threeNodes = measurements.find(({ system }) => {
      return system !== valkey?.system && system.servers.length === 3;
    });
    return measurements.map((measurement, index) => {
      const ratios = [valkey, threeNodes].map((base) => {
        const isShown = base !== undefined && base !== measurement && measurement !== valkey;
        return isShown ? fixed(measurement.rate / base.rate, 2) : '';
      });
      return [index === 0 ? label : '', measurement.system.name, ...measurement.cells, ...ratios];
    });
  });
  return table([['workload', 'system', ...COLUMNS, '÷ Valkey', '÷ 3 nodes'], ...rows], 2);
}
