// The node's own record of the last hour of traffic, which the console shows without Prometheus.

import type { FastifyInstance } from 'fastify';
import Type from 'typebox';
import { type Histogram, LATENCY_BOUNDS_MS, type NodeMetrics } from '../../node/metrics.ts';
import { CALLS_PER_TIMED, type CallCounts } from '../resp/session/counters.ts';
import type { HotKey } from '../resp/session/hot-keys.ts';
import { jsonTextOf } from './keys/key-schemas.ts';
import type { NodeView } from './node-view.ts';
import { type Described, problems } from './response-schemas.ts';

const INTERVAL_MS = 10_000;
const POINTS_MAX = 360;
const HOT_KEYS = 20;
/** Number of recent points from which hot keys are computed: one minute. */
const HOT_POINTS = 6;

export interface TrafficPoint {
  readonly atMs: number;
  readonly reads: number;
  readonly writes: number;
  readonly failed: number;
  readonly readP50Ms: number;
  readonly readP99Ms: number;
  readonly writeP50Ms: number;
  readonly writeP99Ms: number;
  readonly commands: Readonly<Record<string, readonly [calls: number, failed: number]>>;
}

const Latency = (what: string) => Type.Number({ description: `${what}; 0 without requests.` });

const TrafficResponse = Type.Object({
  node: Type.String({ description: 'The name of the responding node.' }),
  everyMs: Type.Integer({ description: 'Interval between points.' }),
  points: Type.Array(
    Type.Object({
      atMs: Type.Integer({ description: 'End of the interval (Unix milliseconds).' }),
      reads: Type.Integer({ description: 'Reads that this node coordinated in the interval.' }),
      writes: Type.Integer(),
      failed: Type.Integer({ description: 'Reads and writes that failed or were indeterminate.' }),
      readP50Ms: Latency('Median read latency'),
      readP99Ms: Latency('99th percentile of read latency'),
      writeP50Ms: Latency('Median write latency'),
      writeP99Ms: Latency('99th percentile of write latency'),
      commands: Type.Record(Type.String(), Type.Array(Type.Integer()), {
        description: 'Redis commands by name: [calls, failed calls].',
      }),
    } satisfies Described<TrafficPoint>),
  ),
});

const HotKeysResponse = Type.Object({
  keys: Type.Array(
    Type.Object({
      keyspace: Type.String(),
      key: Type.String(),
      encoding: Type.Enum(['utf8', 'base64']),
      perSecond: Type.Number({ description: 'Estimated from every sixteenth request.' }),
    }),
  ),
});

/** A snapshot of the cumulative counters. */
interface Totals {
  readonly reads: number;
  readonly writes: number;
  readonly failed: number;
  readonly readCounts: Float64Array;
  readonly writeCounts: Float64Array;
  readonly commands: ReadonlyMap<string, readonly [calls: number, failed: number]>;
}

export class TrafficHistory {
  readonly points: TrafficPoint[] = [];
  readonly #view: NodeView;
  /** The hot keys of the most recent points, oldest first. */
  #hot: (readonly HotKey[])[] = [];
  #last: Totals = {
    ...{ reads: 0, writes: 0, failed: 0, commands: new Map() },
    ...{ readCounts: new Float64Array(), writeCounts: new Float64Array() },
  };

  constructor(view: NodeView) {
    this.#view = view;
  }

  /** Adds a point for the traffic since the previous call. */
  add(atMs: number): void {
    const metrics = this.#view.running()?.metrics();
    if (metrics === undefined) return;
    const { counters, diagnostics } = this.#view.resp.info;
    const now = totalsOf(metrics, counters.byCommand);
    this.points.push(pointBetween(this.#last, now, atMs));
    if (this.points.length > POINTS_MAX) this.points.shift();
    this.#last = now;
    this.#hot = [...this.#hot, diagnostics.hotKeys.take(HOT_KEYS)].slice(-HOT_POINTS);
  }

  /** Returns the keys that Redis clients requested most often from this node in the last minute. */
  hotKeys() {
    const { keyspaces } = this.#view.store;
    const named = Map.groupBy(this.#hot.flat(), ({ keyspace, key }) => {
      return `${keyspace}:${key.toString('latin1')}`;
    });
    const seconds = (this.#hot.length * INTERVAL_MS) / 1_000;
    const keys = [...named.values()].map((each) => {
      const [{ keyspace, key }] = each as [HotKey];
      const { text, encoding } = jsonTextOf(key);
      const calls = each.reduce((sum, { count }) => sum + count, 0) * CALLS_PER_TIMED;
      const name = keyspaces.find(({ number }) => number === keyspace)?.name ?? String(keyspace);
      return { keyspace: name, key: text, encoding, perSecond: calls / seconds };
    });
    return { keys: keys.sort((a, b) => b.perSecond - a.perSecond).slice(0, HOT_KEYS) };
  }
}

function totalsOf(
  { gets, writes, getLatency, writeLatency }: NodeMetrics,
  byCommand: ReadonlyMap<string, CallCounts>,
): Totals {
  const commands = [...byCommand].map(([name, { calls, failed, rejected }]) => {
    return [name, [calls, failed + rejected]] as const;
  });
  return {
    reads: totalCount(getLatency),
    writes: totalCount(writeLatency),
    failed:
      gets['no-answer'] + gets.error + writes['not-applied'] + writes.indeterminate + writes.error,
    readCounts: getLatency.counts.slice(),
    writeCounts: writeLatency.counts.slice(),
    commands: new Map(commands),
  };
}

function totalCount({ counts }: Histogram): number {
  return counts.reduce((sum, count) => sum + count, 0);
}

function pointBetween(before: Totals, now: Totals, atMs: number): TrafficPoint {
  const reads = now.readCounts.map((count, index) => count - (before.readCounts[index] ?? 0));
  const writes = now.writeCounts.map((count, index) => count - (before.writeCounts[index] ?? 0));
  const commands = [...now.commands].flatMap(([name, [calls, failed]]) => {
    const [callsBefore, failedBefore] = before.commands.get(name) ?? [0, 0];
    return calls === callsBefore
      ? []
      : [[name, [calls - callsBefore, failed - failedBefore]] as const];
  });
  return {
    atMs,
    reads: now.reads - before.reads,
    writes: now.writes - before.writes,
    failed: now.failed - before.failed,
    readP50Ms: quantileOf(reads, 0.5),
    readP99Ms: quantileOf(reads, 0.99),
    writeP50Ms: quantileOf(writes, 0.5),
    writeP99Ms: quantileOf(writes, 0.99),
    commands: Object.fromEntries(commands),
  };
}

/** Estimates a latency quantile by interpolating within its bucket. Returns 0 without samples. */
export function quantileOf(counts: Float64Array, quantile: number): number {
  const wanted = quantile * counts.reduce((sum, count) => sum + count, 0);
  if (wanted === 0) return 0;
  let seen = 0;
  for (const [index, count] of counts.entries()) {
    if (seen + count >= wanted) {
      const from = LATENCY_BOUNDS_MS[index - 1] ?? 0;
      const to = LATENCY_BOUNDS_MS[index] ?? 2 * from;
      return from + ((to - from) * (wanted - seen)) / count;
    }
    seen += count;
  }
  return 0;
}

/** Adds the traffic routes and records the history until the server closes. */
export function addTraffic(app: FastifyInstance, view: NodeView): void {
  const history = new TrafficHistory(view);
  const timer = setInterval(() => history.add(Date.now()), INTERVAL_MS).unref();
  app.addHook('onClose', async () => clearInterval(timer));
  const schema = {
    operationId: 'getTraffic',
    summary: 'Get the requests, failures and latencies of this node in the last hour',
    tags: ['cluster'],
    response: {
      200: { description: 'The points, oldest first.', ...TrafficResponse },
      ...problems(),
    },
  };
  app.get('/v1/traffic', { schema, config: { right: 'info' } }, async () => ({
    node: view.name,
    everyMs: INTERVAL_MS,
    points: history.points,
  }));
  const hot = {
    operationId: 'getHotKeys',
    summary:
      'Get the keys that Redis clients requested most often from this node in the ' + 'last minute',
    tags: ['cluster'],
    response: {
      200: { description: 'The keys, hottest first.', ...HotKeysResponse },
      ...problems(),
    },
  };
  app.get('/v1/hot-keys', { schema: hot }, async () => history.hotKeys());
}
