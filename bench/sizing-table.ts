// Derives the manual's table of cluster sizes from the results of the part `scaling`. With a core
// for each node, a cluster is as fast as the main thread of its busiest node allows.

import { fixed, table } from './cluster/markdown.ts';

/** The utilization at which the autoscaler aims. */
const UTILIZATION = 0.55;
const MEASURED_NODES = 6;
const PROJECTED_NODES = [12, 48, 100];
/** Matches the client, the work, and the two times of the last column. */
const ROW = /^\| (cluster|standalone): (.+?) +\|.* ([\d,.]+)\/([\d,.]+) \|$/gm;

export function formatSizingTable(results: string): string {
  const rows = [...results.matchAll(ROW)].map(([, client, work = '', grown = '', control = '']) => {
    // Each of the two separate clusters has served half of the requests.
    return { client, work, six: toRate(grown), three: toRate(control) / 2 };
  });
  if (rows.length === 0) return 'Not measured.';
  const works = [...new Set(rows.map(({ work }) => work))];
  const formatRow = (client: string, nodes: number) => {
    const rates = works.map((work) => {
      const row = rows.find((each) => each.client === client && each.work === work);
      if (row === undefined) return Number.NaN;
      return nodes < MEASURED_NODES ? row.three : (row.six * nodes) / MEASURED_NODES;
    });
    const source = nodes > MEASURED_NODES ? 'projected' : 'measured';
    return [client, source, `${nodes}`, ...rates.map((rate) => fixed(Number(rate.toPrecision(2))))];
  };
  const measured = [MEASURED_NODES / 2, MEASURED_NODES];
  const lines = [
    ['client', 'cost per request', 'nodes', ...works],
    ...measured.map((nodes) => formatRow('standalone', nodes)),
    ...[...measured, ...PROJECTED_NODES].map((nodes) => formatRow('cluster', nodes)),
  ];
  return table(lines, 2).join('\n');
}

function toRate(busiestUs: string): number {
  return (UTILIZATION * 1e6) / Number(busiestUs.replaceAll(',', ''));
}
