// The table of the benchmarks that run each workload on several systems.

import { fixed, table } from './markdown.ts';
import { COLUMNS, type Measurement } from './measurement.ts';
import { RivalSystem } from './systems.ts';

/** `results` maps the label of each workload to its measurements, one for each system. */
export function comparisonTable(results: ReadonlyMap<string, readonly Measurement[]>): string[] {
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
