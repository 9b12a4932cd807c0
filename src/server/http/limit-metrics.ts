// The metrics of size limits and eviction. The label `limit` is `databases` for `maxmemory`, and
// otherwise the name of a keyspace that has a limit of its own.

import { findKeyspaceByNumber, type LimitStatus } from '../../node/store.ts';
import { counter, gauge, type MetricRow } from './metric-row.ts';

function ofLimits(value: (status: LimitStatus) => number): MetricRow['read'] {
  return ({ store }) => {
    return store.limits.statuses().map((status) => {
      const { keyspace } = status;
      const definition =
        keyspace === undefined ? undefined : findKeyspaceByNumber(store.keyspaces, keyspace);
      return { labels: { limit: definition?.name ?? 'databases' }, value: value(status) };
    });
  };
}

export const LIMIT_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_maxmemory_bytes',
    'Size limit for the keys; 0 means no limit.',
    ofLimits(({ bytes }) => bytes),
  ),
  gauge(
    'kvorum_maxmemory_used_bytes',
    'Bytes that count towards the size limit, across the whole cluster; 0 without a limit.',
    ofLimits(({ usedBytes }) => usedBytes),
  ),
  counter(
    'kvorum_evicted_keys_total',
    'Keys that this node has evicted. Each key is counted by one node.',
    ofLimits(({ evictedKeys }) => evictedKeys),
  ),
];
