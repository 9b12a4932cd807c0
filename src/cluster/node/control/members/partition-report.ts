// Describes for operators which keyspaces are unpartitioned, where they are, and why.

import type { Layout } from '../../../topology/layout.ts';
import { findChoice, type PartitionState, partitionStateOf } from '../../../topology/partitions.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import type { PartitionChoice, PartitionReason } from '../../../topology/topology.ts';

export interface PartitionReport {
  readonly keyspace: string;
  readonly state: PartitionState;
  /** Who chose the keyspace's mode, and when, in milliseconds since 1970. */
  readonly by: PartitionChoice['by'];
  readonly atMs: number;
  /** Why the cluster has revised the mode, if it has. */
  readonly reason?: Exclude<PartitionReason, 'transactions'>;
  /**
   * The nodes that hold the whole keyspace once the current migration has finished. Empty if it
   * will then be partitioned.
   */
  readonly nodes: readonly string[];
}

/** Reports the keyspaces for which a mode was chosen. All others are partitioned. */
export function reportPartitions(topology: PlacedTopology): PartitionReport[] {
  const layout = topology.layouts.at(-1) as Layout;
  return topology.keyspaces.flatMap((keyspace) => {
    const { name, number } = keyspace;
    const choice = findChoice(topology, number);
    if (choice === undefined) return [];
    const { atMs, by, reason = 'transactions' } = choice;
    const replicas =
      layout.homes[number] === undefined ? [] : layout.tableOf(keyspace).commonPrimaries;
    const nodes = (replicas ?? []).map((member) => topology.members[member]?.name ?? '').sort();
    const report = { keyspace: name, state: partitionStateOf(topology, number), by, atMs, nodes };
    return reason === 'transactions' ? report : { ...report, reason };
  });
}

/** Returns the keyspaces of which a node holds keys once the current migration has finished. */
export function listKeyspacesOn(topology: PlacedTopology, node: string): string[] {
  const layout = topology.layouts.at(-1) as Layout;
  const member = topology.members.findIndex(({ name }) => name === node);
  return topology.served
    .filter((each) => layout.listsOf(each).some(({ primaries }) => primaries.includes(member)))
    .map(({ name }) => name);
}
