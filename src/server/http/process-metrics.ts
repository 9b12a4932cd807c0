// The standard Node.js process metrics under prom-client's names, but with a different measurement
// of event-loop lag. prom-client uses a timer that fires a hundred times a second, which would be
// the largest cost on an idle node. Node.js can instead measure each event-loop tick as it happens,
// which needs no timer and misses no delay.

import { monitorEventLoopDelay } from 'node:perf_hooks';
import { collectDefaultMetrics, Gauge, type Registry } from 'prom-client';

/** Interval for prom-client's timer, so long that the timer never fires. */
const NEVER_MS = 2 ** 31 - 1;
const NANOSECONDS = 1e9;

/**
 * Registers the process metrics. Lag statistics cover the time since the last `registry.metrics()`.
 */
export function collectProcessMetrics(registry: Registry): void {
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: NEVER_MS });
  // Node.js before release 26 ignores the option and measures with a timer.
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
