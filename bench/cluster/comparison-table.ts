// The tables of the benchmarks that run each workload on several systems.

import { fixed, table } from './markdown.ts';
import { COLUMNS, type Measurement } from './measurement.ts';
import { KvorumSystem, RivalSystem } from './systems.ts';

/** Maps the label of each workload to its measurements, one for each system. */
export type Results = ReadonlyMap<string, readonly Measurement[]>;

/**
 * Returns a sentence with the conditions, and a table with a row for each workload. The ratio is
 * that of the first system to the second, and the range is that of the ratios of the rounds.
 */
export function ratioTable(
  conditions: string,
  results: Results,
  names = nameSystems(results),
): string[] {
  const rows = [...results].map(([label, measurements]) => {
    const rates = measurements.map(({ rate }) => fixed(rate));
    const costs = measurements.map(({ serverUs }) => fixed(serverUs, serverUs < 10 ? 1 : 0));
    return [label, ...rates, ...formatRatio(measurements), costs.join('/')];
  });
  return [`${conditions}.`, '', ...table([['work', ...names, '÷', 'range', 'µs'], ...rows])];
}

export function formatRatio([first, second]: readonly Measurement[]): [
  ratio: string,
  range: string,
] {
  if (first === undefined || second === undefined) return ['–', '–'];
  return [fixed(first.rate / second.rate, 2), formatRange(first.ratiosTo(second))];
}

export function formatRange(ratios: readonly number[]): string {
  return `${fixed(Math.min(...ratios), 2)}–${fixed(Math.max(...ratios), 2)}`;
}

function nameSystems(results: Results): string[] {
  const [measurements = []] = results.values();
  const systems = measurements.map(({ system }) => system);
  const sizes = new Set(systems.map(({ servers }) => servers.length));
  const differInSize = sizes.size > 1 && systems.every((each) => each instanceof KvorumSystem);
  return systems.map(({ name, servers }) => (differInSize ? `${servers.length} nodes` : name));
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
