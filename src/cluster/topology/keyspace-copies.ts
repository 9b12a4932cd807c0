// The replication factor of each keyspace. All nodes must agree on it, or one node would look for
// keys where another does not write them. It is part of the topology once the cluster has decided
// on one; before that it is part of the cluster id. Keyspaces with a record (keyspace-records.ts)
// are exempt, because no node reads their factors from its configuration.

import { KvorumError } from '../../base/errors.ts';
import { type Copies, isPlainDatabase, type Keyspace } from '../../dynamo/protocol/keyspace.ts';
import { findRecord, type KeyspaceRecord } from './keyspace-records.ts';

/** The configured replication factor of a keyspace, in total or per data center. */
export interface KeyspaceCopies {
  readonly number: number;
  readonly name: string;
  readonly copies: number | Copies;
}

/**
 * Returns the replication factors of the keyspaces. Unconfigured databases are left out, because
 * they inherit from the default keyspace.
 */
export function copiesOf(keyspaces: readonly Keyspace[]): KeyspaceCopies[] {
  const named = keyspaces.filter((keyspace) => !isPlainDatabase(keyspace));
  return named.map(({ number, name, n, copies = n }) => ({ number, name, copies }));
}

/** Throws BAD_OPTION if a node's replication factors differ from those of its cluster. */
export function checkReplicationFactors(
  cluster: readonly KeyspaceCopies[],
  configured: readonly KeyspaceCopies[],
  records?: readonly KeyspaceRecord[],
): void {
  const isRecorded = ({ number }: KeyspaceCopies) => findRecord(records, number) !== undefined;
  const node = [...cluster.filter(isRecorded), ...configured.filter((each) => !isRecorded(each))];
  for (const { number, name } of [...cluster, ...node]) {
    const agreed = formatReplication(cluster, number);
    const own = formatReplication(node, number);
    if (agreed === own) continue;
    const why = `keyspace ${number} ("${name}") has ${agreed} copies in the cluster, not ${own}`;
    throw new KvorumError(
      'BAD_OPTION',
      why,
      `Set "n" on this node to the value that the other nodes use: ${agreed}. To change it in ` +
        'the cluster, run kvorum keyspace alter or create with --copies.',
    );
  }
}

/** Formats the replication factor of a keyspace, which defaults to that of keyspace 0. */
function formatReplication(keyspaces: readonly KeyspaceCopies[], number: number): string {
  const found = keyspaces.find((each) => each.number === number);
  const { copies = 0 } = found ?? keyspaces.find((each) => each.number === 0) ?? {};
  if (typeof copies === 'number') return String(copies);
  const dataCenters = Object.entries(copies).sort(([a], [b]) => (a < b ? -1 : 1));
  return dataCenters.map(([dataCenter, count]) => `${dataCenter} = ${count}`).join(', ');
}
