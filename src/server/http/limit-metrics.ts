// The metrics of size limits and eviction. The label `limit` is `databases` for `maxmemory`, and
// otherwise the name of a keyspace that has a limit of its own.

import { keyspaceNumbered, type LimitStatus } from '../../node/store.ts';
import { counter, gauge, type MetricRow } from './metric-row.ts';

function ofLimits(value: (status: LimitStatus) => number): MetricRow['read'] {
  return ({ store }) => {
    return store.limits.statuses().map((status) => {
      const { keyspace } = status;
      const own = keyspace === undefined ? undefined : keyspaceNumbered(store.keyspaces, keyspace);
      return { labels: { limit: own?.name ?? 'databases' }, value: value(status) };
    });
  };
}

export const LIMIT_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_maxmemory_bytes',
    'The size limit of the keys; 0 for none.',
    ofLimits(({ bytes }) => bytes),
  ),
  gauge(
    'kvorum_maxmemory_used_bytes',
    'What the keys of the whole cluster count towards that limit; 0 without a limit.',
    ofLimits(({ usedBytes }) => usedBytes),
  ),
  counter(
    'kvorum_evicted_keys_total',
    'Keys that this node has evicted. Each key is counted by one node.',
    ofLimits(({ evictedKeys }) => evictedKeys),
  ),
];
