// The content of /metrics: the rows of metric-table.ts, and the standard Node.js process metrics
// (CPU, memory, file descriptors, event-loop lag, garbage collection). The first process of a
// machine adds the metrics of the other processes, and the label `process` tells them apart.

import { monitorEventLoopDelay } from 'node:perf_hooks';
import { collectDefaultMetrics, Gauge, type Metric, Registry } from 'prom-client';
import type { NodeMetrics } from '../../../cluster/node/metrics.ts';
import { type Histogram, LATENCY_BOUNDS_MS } from '../../../dynamo/admission/latency-histogram.ts';
import type { ProcessView } from '../process-view.ts';
import type { Reading } from './metric-row.ts';
import { HISTOGRAM_ROWS, METRIC_ROWS } from './metric-table.ts';

/** Interval for prom-client's timer, so long that the timer never fires. */
const NEVER_MS = 2 ** 31 - 1;
const NANOSECONDS = 1e9;

export interface MetricsPage {
  readonly contentType: string;
  text(): Promise<string>;
}

export function metricsPage(view: ProcessView): MetricsPage {
  const registry = new Registry();
  // Node metrics are collected once per scrape, because collecting them can be expensive.
  let node: NodeMetrics | undefined;
  collectProcessMetrics(registry);
  const { machine } = view;
  if (machine !== undefined) registry.setDefaultLabels({ process: view.name });
  // The registry needs only a metric's `get` method. A gauge of prom-client would export 0 for a
  // reading that is undefined.
  const register = (heading: Record<'name' | 'help' | 'type', string>, read: () => unknown[]) => {
    const get = async () => ({ ...heading, values: read() });
    registry.registerMetric({ name: heading.name, get } as unknown as Metric);
  };
  for (const { type, name, labels, help, read } of METRIC_ROWS) {
    register({ name, help, type }, () => samplesOf(labels, read(view, node)));
  }
  // The node has already filled the buckets. A histogram of prom-client would have to observe every
  // request.
  for (const [name, help, field] of HISTOGRAM_ROWS) {
    register({ name, help, type: 'histogram' }, () =>
      node ? bucketSamples(name, node[field]) : [],
    );
  }
  const text = async () => {
    const others = (await machine?.collectOtherMetrics()) ?? [];
    await view.running()?.members.surveyProgress();
    node = view.running()?.metrics();
    const own = await registry.metrics();
    return others.length === 0 ? own : mergePages([own, ...others]);
  };
  return { contentType: registry.contentType, text };
}

function samplesOf(labelNames: readonly string[], reading: Reading) {
  if (reading === undefined) return [];
  if (typeof reading === 'number') return [{ labels: {}, value: reading }];
  if (Array.isArray(reading)) {
    // Prometheus rejects a series that occurs twice.
    const distinct = new Map(reading.map((labels) => [JSON.stringify(labels), labels]));
    return [...distinct.values()].map(({ value = 1, ...labels }) => ({ labels, value }));
  }
  return Object.entries(reading).flatMap(([labelValue, value]) => {
    return value === undefined ? [] : { labels: { [labelNames[0] as string]: labelValue }, value };
  });
}

/** Merges pages. The text format requires that all samples of a metric follow its only heading. */
function mergePages(pages: readonly string[]): string {
  const linesByMetric = new Map<string, string[]>();
  for (const block of pages.flatMap((page) => page.trim().split(/\n+(?=# HELP )/))) {
    const [help = '', type = '', ...samples] = block.split('\n');
    linesByMetric.set(type, [...(linesByMetric.get(type) ?? [help, type]), ...samples]);
  }
  return [...linesByMetric.values()].map((lines) => `${lines.join('\n')}\n`).join('\n');
}

function bucketSamples(name: string, { counts, sumMs }: Histogram) {
  let total = 0;
  const buckets = Array.from(counts, (count, index) => {
    total += count;
    const boundMs = LATENCY_BOUNDS_MS[index];
    const le = boundMs === undefined ? '+Inf' : boundMs / 1000;
    return { metricName: `${name}_bucket`, labels: { le }, value: total };
  });
  return [
    ...buckets,
    { metricName: `${name}_sum`, labels: {}, value: sumMs / 1000 },
    { metricName: `${name}_count`, labels: {}, value: total },
  ];
}

/**
 * Registers the process metrics under prom-client's names, but with a different measurement of
 * event-loop lag. prom-client uses a timer that fires a hundred times a second, which would be the
 * largest cost on an idle node. Node.js can instead measure each event-loop tick as it happens,
 * which needs no timer and misses no delay. Lag statistics cover the time since the last scrape.
 */
function collectProcessMetrics(registry: Registry): void {
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: NEVER_MS });
  const lag = monitorEventLoopDelay({ samplePerIteration: true });
  lag.enable();
  const statistics = {
    min: () => lag.min,
    max: () => lag.max,
    mean: () => lag.mean,
    stddev: () => lag.stddev,
    p50: () => lag.percentile(50),
    p90: () => lag.percentile(90),
    p99: () => lag.percentile(99),
  };
  for (const [figure, read] of Object.entries(statistics)) {
    const name = `nodejs_eventloop_lag_${figure}_seconds`;
    registry.removeSingleMetric(name);
    const gauge = new Gauge({
      name,
      help: `Delay that an event-loop tick adds to pending work: ${figure}.`,
      registers: [registry],
      collect() {
        gauge.set(read() / NANOSECONDS);
        if (figure === 'p99') lag.reset();
      },
    });
  }
}
