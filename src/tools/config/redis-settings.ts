// Advice for redis.conf settings that Kvorum does not have. Each has its own advice, because
// suggesting the nearest name would mislead: `cluster-name`, for example, enables nothing.

const NO_REPLICAS = 'Nodes replicate without a primary: list them in cluster, or use join.';

const ADVICE: Readonly<Record<string, string>> = {
  appendfsync: 'Set durability for each keyspace to choose when writes are synced.',
  save: 'Every write goes to the disk, so there are no snapshots. kvorum backup makes a copy.',
  'cluster-enabled': 'Every node speaks Redis Cluster, unless redis-mode is standalone.',
  'cluster-node-timeout': 'gossip sets how soon a silent node counts as down.',
  databases: 'There are 16 databases, and kvorum keyspace create adds more.',
  replicaof: NO_REPLICAS,
  slaveof: NO_REPLICAS,
  'tls-port': 'TLS uses the port in listen. Set tls-cert, and tls to optional or required.',
  logfile: 'The node logs to standard error. Redirect that.',
};

/** Returns the advice if `typed` is such a Redis setting, spelt as a key, a flag or a variable. */
export function adviseOnRedisSetting(typed: string): string | undefined {
  const letters = typed.replace(/^kvorum|=.*|[-_\s]/gis, '').toLowerCase();
  const name = Object.keys(ADVICE).find((each) => each.replaceAll('-', '') === letters);
  return name === undefined ? undefined : `${name} is a setting of Redis. ${ADVICE[name]}`;
}
