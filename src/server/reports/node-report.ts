// What a node reports about itself for GET /v1/nodes: its release, its size and the state of its
// replicas.

import { sum } from '../../base/lists/sums.ts';
import { KVORUM_VERSION } from '../../base/versions.ts';
import type { NodeMetrics } from '../../cluster/node/metrics.ts';
import { nameTransaction } from '../../redis/commands/transactions/transaction-runner.ts';
import { readResidentBytes } from '../../redis/services/machine/memory-usage.ts';
import type { LargeCommand, NodeReport } from '../api/reports.ts';
import type { ProcessView } from './process-view.ts';
import type { summarizeLookups } from './samples.ts';

/** The history may spend this share of the time on counting keys. */
const COUNTING_SHARE_MAX = 1 / 200;

/** Counts the keys of this node. A count visits every slot, so an idle node does not repeat it. */
export class KeyCounter {
  readonly #view: Pick<ProcessView, 'store'>;
  #counts: NodeReport['keyspaces'] = [];
  /** Describes everything on which the counts depend, as of the last count. */
  #state = '';
  #nextEstimateMs = 0;

  constructor(view: Pick<ProcessView, 'store'>) {
    this.#view = view;
  }

  count({ engine }: NodeMetrics): NodeReport['keyspaces'] {
    const { store } = this.#view;
    const owners = store.cluster.ownersTag();
    const numbers = store.keyspaces.map(({ number }) => number);
    const state = `${engine.logBytesWritten} ${owners} ${numbers}`;
    const mayExpire = this.#counts.some(({ expiring }) => expiring > 0);
    if (state === this.#state && !mayExpire) return this.#counts;
    const before = process.threadCpuUsage();
    this.#counts = store.keyFigures().keyspaces.map(({ number, keys, storedKeys, expiring }) => {
      return { name: nameKeyspace(this.#view, number), keys, storedKeys, expiring: expiring.keys };
    });
    this.#state = state;
    const { user, system } = process.threadCpuUsage(before);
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

export function nameKeyspace({ store }: Pick<ProcessView, 'store'>, number: number): string {
  return store.keyspaces.find((each) => each.number === number)?.name ?? String(number);
}

/** Names no keys, because the report needs only the right to INFO. */
function listLargeCommands(view: ProcessView, { largeTransactions }: NodeMetrics): LargeCommand[] {
  return largeTransactions.flatMap(({ command, keyspace, runningMs, waiting }) => {
    if (command.kind !== 'transaction') return [];
    const name = nameTransaction(command.transaction);
    const place = { keyspace: nameKeyspace(view, keyspace), slot: command.slot };
    return [{ name, ...place, runningMs: Math.round(runningMs), waiting }];
  });
}

interface ReportSources {
  readonly keys: KeyCounter;
  readonly lookups: ReturnType<typeof summarizeLookups>;
}

export function reportNode(
  view: ProcessView,
  metrics: NodeMetrics,
  { keys, lookups }: ReportSources,
): NodeReport {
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
    storedKeys: sum(keyspaces.map(({ storedKeys }) => storedKeys)),
    slotsHeld: metrics.slotsHeld,
    keyspaces,
    dataBytes: dataBytesOf(metrics),
    deadBytes: engine.deadBytes,
    tableBytes: engine.tableBytes,
    valueFileBytes: engine.valueFileBytes,
    logBytes: engine.logBytes,
    disk: engine.disk,
    memoryBytes: readResidentBytes(),
    clients: info.connectionCount(),
    groupsLed: metrics.groupsLed,
    sync: Object.fromEntries(metrics.sync),
    hints: hints.filter(({ count }) => count > 0),
    slotsRebuilding: metrics.slotsRebuilding,
    scrubbedAsOfMs: engine.scrub.checkedAsOfMs,
    damagedFiles: engine.damaged.length,
    cache: { bytes: engine.blockCacheBytes, ...lookups },
    acrossGroups: {
      committed: metrics.log.acrossGroups.committed,
      conflicts: metrics.log.acrossGroups.conflict,
      open: metrics.openTransactions.records,
      oldestOpenMs: Math.round(metrics.openTransactions.oldestMs),
    },
    largeCommands: listLargeCommands(view, metrics),
  };
}
