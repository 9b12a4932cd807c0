// Reconciles a node's configuration with the keyspaces that commands have defined. The cluster's
// definition wins, and a file that differs from it never keeps a node from starting.

import { hasCode } from '../../base/errors.ts';
import type { Disk, Log } from '../../base/host/host.ts';
import { silentLog } from '../../base/host/node-log.ts';
import { PlacedTopology } from '../../cluster/topology/placed-topology.ts';
import type { Topology } from '../../cluster/topology/topology.ts';
import { decodeTopology } from '../../cluster/topology/topology-codec.ts';
import { databaseOf, isPlainDatabase, type Keyspace } from '../../dynamo/protocol/keyspace.ts';
import { readAddressRecord, readIdentity } from '../../parts/storage/open-engine.ts';
import { parseKeyspaces } from '../config/keyspace-list.ts';
import { optionsOf } from '../config/keyspace-options.ts';
import { clusterIdOf } from '../config/member-list.ts';
import type { NodeConfig } from '../config/node-config.ts';

/**
 * Returns the configured first topology. The cluster id is a digest of the copies that the cluster
 * began with, so it is computed from those if the file has been updated after a command. A clone
 * keeps the id of its original, whatever its members are.
 */
export async function firstTopology(
  { clusterName, topology }: NodeConfig,
  disk: Disk,
): Promise<Topology> {
  // The engine reports an unreadable identity when it opens the directory.
  const identity = await readIdentity(disk).catch(() => undefined);
  if (identity?.topology === undefined || identity.clusterId === topology.clusterId)
    return topology;
  const record = await readAddressRecord({ disk, log: silentLog });
  if (record?.clonedAs !== undefined) return { ...topology, clusterId: identity.clusterId };
  const { copies = [], definitions = [] } = decodeTopology(identity.topology);
  if (definitions.length === 0) return topology;
  const keyspaces = copies.map(({ number, copies: each }) => {
    return typeof each === 'number' ? { number, n: each } : { number, n: 0, copies: each };
  });
  return { ...topology, clusterId: clusterIdOf(clusterName, { ...topology, keyspaces }) };
}

/**
 * Places the configured first topology. A member list need not have the data centers that the
 * keyspaces of the file name, if the directory has a later topology, as after a loss or in a clone.
 * Nor does a list have the id of a node that has taken the name of a lost member.
 * Rejects with PLACEMENT_IMPOSSIBLE or LEVEL_IMPOSSIBLE.
 */
export async function placeFirstTopology(topology: Topology, disk: Disk): Promise<PlacedTopology> {
  const { clusterId, keyspaces, members } = topology;
  const identity = await readIdentity(disk).catch(() => undefined);
  if (identity?.topology === undefined) return new PlacedTopology(topology);
  const isListed = members.some(({ id }) => id === identity.nodeId);
  try {
    if (isListed || identity.clusterId !== clusterId) return new PlacedTopology(topology);
  } catch (error) {
    if (!hasCode(error, 'PLACEMENT_IMPOSSIBLE') && !hasCode(error, 'LEVEL_IMPOSSIBLE')) throw error;
  }
  return new PlacedTopology({ ...decodeTopology(identity.topology), clusterId, keyspaces });
}

/** Whether the node has a topology before it joins. Its keyspaces may not fit itself alone. */
export async function knowsMembers({ isListed }: NodeConfig, disk: Disk): Promise<boolean> {
  return isListed || (await readIdentity(disk).catch(() => undefined))?.topology !== undefined;
}

/** Logs each [[keyspaces]] table that differs from what the cluster has decided. */
export function warnOfOverriddenKeyspaces(topology: PlacedTopology, log: Log): void {
  const describe = (each: Keyspace) => JSON.stringify([each.name, optionsOf(each)]);
  const builtIn = parseKeyspaces([], { path: '', at: () => '' }).map(describe);
  for (const own of topology.local) {
    if (isPlainDatabase(own) || builtIn.includes(describe(own))) continue;
    const decided = topology.configured.find((each) => databaseOf(each) === own.number) as Keyspace;
    if (describe(decided) === describe(own)) continue;
    const change = isPlainDatabase(decided) ? 'dropped or replaced' : 'changed';
    const why = `a command has ${change} it; kvorum keyspace list shows what applies`;
    log.warn('keyspace in the configuration is not read', { keyspace: own.name, why });
  }
}
