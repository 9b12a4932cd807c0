// What a node reports about itself for GET /v1/nodes: its release, its size and the state of its
// replicas.

import type { NodeReport } from '../../../api/reports.ts';
import { KVORUM_VERSION } from '../../../base/versions.ts';
import type { NodeMetrics } from '../../../node/metrics.ts';
import type { NodeView } from '../node-view.ts';
import { sum } from './samples.ts';

/** The history may spend this share of the time on counting keys. */
const COUNTING_SHARE_MAX = 1 / 200;

/** Node.js 22.18 reports only the time of the whole process. */
const cpuUsage = process.threadCpuUsage ?? process.cpuUsage;

/** Counts the keys of this node. A count visits every slot, so an idle node does not repeat it. */
export class KeyCounter {
  readonly #view: Pick<NodeView, 'store'>;
  #counts: NodeReport['keyspaces'] = [];
  /** Describes everything on which the counts depend, as of the last count. */
  #state = '';
  #nextEstimateMs = 0;

  constructor(view: Pick<NodeView, 'store'>) {
    this.#view = view;
  }

  count({ engine }: NodeMetrics): NodeReport['keyspaces'] {
    const { store } = this.#view;
    const owners = store.cluster.ownersTag();
    const state = `${engine.logBytesWritten} ${owners} ${store.keyspaces.length}`;
    const mayExpire = this.#counts.some(({ expiring }) => expiring > 0);
    if (state === this.#state && !mayExpire) return this.#counts;
    const before = cpuUsage();
    const names = new Map(store.keyspaces.map(({ number, name }) => [number, name]));
    this.#counts = store.keyFigures().keyspaces.map(({ number, keys, expiring }) => {
      return { name: names.get(number) ?? String(number), keys, expiring: expiring.keys };
    });
    this.#state = state;
    const { user, system } = cpuUsage(before);
    this.#nextEstimateMs = performance.now() + (user + system) / 1_000 / COUNTING_SHARE_MAX;
    return this.#counts;
  }

  /** Like count(), but returns the previous counts while counting would cost too much. */
  estimate(metrics: NodeMetrics): NodeReport['keyspaces'] {
    return performance.now() < this.#nextEstimateMs ? this.#counts : this.count(metrics);
  }
}

export function dataBytesOf({ engine }: NodeMetrics): number {
  return engine.tableBytes + engine.valueFileBytes + engine.logBytes;
}

export function reportNode(view: NodeView, metrics: NodeMetrics, keys: KeyCounter): NodeReport {
  const { info } = view.resp;
  const { engine } = metrics;
  const keyspaces = keys.count(metrics);
  const hints = Array.from(metrics.hintsPending, ([target, { count, bytes, sinceMs }]) => {
    return { target, count, bytes, sinceMs };
  });
  return {
    release: KVORUM_VERSION,
    runtime: process.versions.node,
    clusterName: view.clusterName,
    uptimeMs: Math.round(info.clock.monotonicMs() - info.startedAtMs),
    keys: sum(keyspaces.map((each) => each.keys)),
    keyspaces,
    dataBytes: dataBytesOf(metrics),
    tableBytes: engine.tableBytes,
    valueFileBytes: engine.valueFileBytes,
    logBytes: engine.logBytes,
    disk: engine.disk,
    memoryBytes: process.memoryUsage.rss(),
    clients: info.connectionCount(),
    groupsLed: metrics.groupsLed,
    sync: Object.fromEntries(metrics.sync),
    hints: hints.filter(({ count }) => count > 0),
    slotsRebuilding: metrics.slotsRebuilding,
    scrubbedAsOfMs: engine.scrub.checkedAsOfMs,
    damagedFiles: engine.damaged.length,
  };
}
