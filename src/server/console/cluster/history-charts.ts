// Loads the history that the nodes keep, and turns it into charts and headline figures.

import { useState } from 'preact/hooks';
import type { HistoryPoint, HistoryResponse, NodeReport, Series } from '../../api/reports.ts';
import type { Cluster } from '../shell/contexts.ts';
import {
  compareNames,
  formatCompact,
  formatCount,
  formatMillis,
  formatPercent,
  formatSize,
  sum,
} from '../text/formatting.ts';
import { Chart, type Line, sparkline } from '../ui/chart.ts';
import { segmented } from '../ui/components.ts';
import { useReport } from '../ui/hooks.ts';
import { b, type Child, div, h2, section, small, use } from '../ui/tags.ts';
import { colorOf } from './node-marks.ts';

const RANGES = { '10m': '10 min', '1h': '1 hour', '6h': '6 hours', '24h': '24 hours' } as const;
const SAVED_RANGE = 'kvorum-range';
const POLL_MS = 5_000;
/** A chart spans at least this many intervals, even if the nodes have only just started. */
const INTERVALS_MIN = 6;

type Range = keyof typeof RANGES;
type Figure = (point: HistoryPoint) => number | undefined;

/** Returns the history of the chosen range, that of the last minutes, and the range's buttons. */
export function useHistory() {
  const [range, setRange] = useState((sessionStorage.getItem(SAVED_RANGE) ?? '10m') as Range);
  const recent = useReport<HistoryResponse>('/v1/history?range=10m', POLL_MS);
  const longer = useReport<HistoryResponse>(
    range === '10m' ? undefined : `/v1/history?range=${range}`,
    3 * POLL_MS,
  );
  const choose = (chosen: Range) => {
    sessionStorage.setItem(SAVED_RANGE, chosen);
    setRange(chosen);
  };
  const rangeButtons = segmented('Time range', RANGES, range, choose);
  return { history: longer.data ?? recent.data, recent: recent.data, rangeButtons };
}

/** Returns the series of one node, or that of the cluster if `node` is undefined. */
export function seriesOf(history: HistoryResponse | undefined, node?: string): Series {
  const series = node === undefined ? history : history?.nodes.find(({ name }) => name === node);
  return series ?? { points: [], commands: {} };
}

/** Returns the times of a chart. The time before the first sample is left out. */
function timesOf(history: HistoryResponse | undefined): number[] {
  if (history === undefined) return [];
  const { points, toMs, everyMs } = history;
  const firstMs = Math.min(points[0]?.atMs ?? toMs, toMs - INTERVALS_MIN * everyMs);
  return Array.from({ length: (toMs - firstMs) / everyMs + 1 }, (_, at) => firstMs + at * everyMs);
}

function valuesOf({ points }: Series, times: readonly number[], figure: Figure): (number | null)[] {
  const byTime = new Map(points.map((point) => [point.atMs, figure(point)]));
  return times.map((atMs) => byTime.get(atMs) ?? null);
}

/** Renders the charts of requests and latency, for the cluster or for one node. */
export function trafficCharts(history: HistoryResponse | undefined, node?: string): Child {
  const times = timesOf(history);
  const series = seriesOf(history, node);
  const line = (name: string, color: string, figure: Figure, isDashed = false): Line => {
    return { name, color: `var(--${color})`, isDashed, values: valuesOf(series, times, figure) };
  };
  const requests = [
    line('Reads', 'series-0', ({ reads }) => reads),
    line('Writes', 'series-1', ({ writes }) => writes),
    ...(series.points.some(({ failed }) => failed > 0)
      ? [line('Failed', 'bad', ({ failed }) => failed, true)]
      : []),
  ];
  const latencies = [
    line('Read p99', 'series-0', ({ readP99Ms }) => readP99Ms),
    line('Read p50', 'series-0', ({ readP50Ms }) => readP50Ms, true),
    line('Write p99', 'series-1', ({ writeP99Ms }) => writeP99Ms),
    line('Write p50', 'series-1', ({ writeP50Ms }) => writeP50Ms, true),
  ];
  return [
    use(Chart, {
      title: 'Requests per second',
      times,
      lines: requests,
      format: formatCount,
      formatAxis: formatCompact,
    }),
    use(Chart, { title: 'Latency', times, lines: latencies, format: formatMillis }),
  ];
}

const NODE_CHARTS = {
  requests: ['Requests per second by node', ({ reads, writes }) => reads + writes, formatCount],
  cpu: ['CPU, in percent of one core', ({ cpuPercent }) => cpuPercent, formatPercent],
  diskReads: ['Reads from disk per second', ({ diskReads }) => diskReads, formatCount],
  cacheHits: ['Hit rate of the block cache', (point) => point.cacheHitPercent, formatPercent],
  keys: ['Keys on each node', ({ storedKeys }) => storedKeys, formatCount],
  data: ['Data on disk', ({ dataBytes }) => dataBytes, formatSize],
  memory: ['Memory', ({ memoryBytes }) => memoryBytes, formatSize],
  clients: ['Client connections', ({ clients }) => clients, formatCount],
} satisfies Record<string, [string, Figure, (value: number) => string]>;

/** Renders charts with one line for each node, or only for `node`. */
export function nodeCharts(
  cluster: Cluster,
  history: HistoryResponse | undefined,
  charts: readonly (keyof typeof NODE_CHARTS)[],
  node?: string,
): Child {
  const times = timesOf(history);
  const shown = (history?.nodes ?? []).filter(({ name }) => node === undefined || name === node);
  return charts.map((key) => {
    const [title, figure, format] = NODE_CHARTS[key];
    const lines = shown.map((series) => {
      return {
        name: series.name,
        color: colorOf(cluster, series.name),
        values: valuesOf(series, times, figure),
      };
    });
    lines.sort((x, y) => compareNames(x.name, y.name));
    return use(Chart, {
      key,
      title,
      times,
      lines,
      format,
      formatAxis: format === formatCount ? formatCompact : format,
      axisMax: key === 'cacheHits' ? 100 : undefined,
    });
  });
}

/**
 * Renders the headline figures of the given nodes, with the points of the last minutes. A cluster
 * counts each key once, and a node counts all its replicas.
 */
export function headlineTiles(
  reports: readonly NodeReport[],
  { points }: Series,
  scope: 'cluster' | 'part' | 'node',
): Child {
  const latest = points.at(-1);
  const total = (figure: (report: NodeReport) => number, format: (value: number) => string) => {
    return reports.length === 0 ? '–' : format(sum(reports.map(figure)));
  };
  const tile = (title: string, value: string, note: string, figure: Figure) => {
    const values = points.map((point) => figure(point) ?? 0);
    return section({ class: 'card tile' }, h2(title), b(value), small(note), sparkline(values));
  };
  const latency = (ms: number | undefined) => (ms === undefined ? '–' : formatMillis(ms));
  const rate = ({ reads, writes }: HistoryPoint) => reads + writes;
  const large = (count: number) => (count < 1e7 ? formatCount(count) : formatCompact(count));
  const expiring = total(
    ({ keyspaces }) => sum(keyspaces.map((each) => each.expiring)),
    formatCompact,
  );
  const mix =
    latest && rate(latest) > 0
      ? `${Math.round((100 * latest.reads) / rate(latest))}% reads`
      : 'No requests';
  const cpu = latest && `CPU ${formatPercent(latest.cpuPercent)} of a core`;
  const stored = reports[0]?.storedKeys;
  const keyTiles = {
    cluster: () => {
      const count = total(({ keys }) => keys, large);
      return tile('Keys', count, `${expiring} with an expiry`, ({ keys }) => keys);
    },
    part: () => tile('Keys', '–', 'Too few nodes report', () => 0),
    node: () => {
      const count = stored === undefined ? '–' : large(stored);
      return tile('Keys', count, 'All its replicas', (point) => point.storedKeys);
    },
  };
  const diskNotes = {
    cluster: 'All replicas and logs',
    part: 'Some nodes only',
    node: 'Its replicas and log',
  };
  return div(
    { class: 'tiles' },
    keyTiles[scope](),
    tile(
      'Data on disk',
      total(({ dataBytes }) => dataBytes, formatSize),
      diskNotes[scope],
      ({ dataBytes }) => dataBytes,
    ),
    tile('Requests / s', latest ? large(rate(latest)) : '–', mix, rate),
    tile(
      'Read latency, p99',
      latency(latest?.readP99Ms),
      `Median ${latency(latest?.readP50Ms)}`,
      (point) => point.readP99Ms,
    ),
    tile(
      'Write latency, p99',
      latency(latest?.writeP99Ms),
      `Median ${latency(latest?.writeP50Ms)}`,
      (point) => point.writeP99Ms,
    ),
    tile(
      'Memory',
      total(({ memoryBytes }) => memoryBytes, formatSize),
      cpu ?? 'Resident',
      ({ memoryBytes }) => memoryBytes,
    ),
  );
}
