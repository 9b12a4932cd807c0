// The check for transactions and scripts that span slots. The node implements it
// (node/control/keyspaces/partitioner.ts).

import type { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';

export interface Partitioning {
  /** Whether the keyspace has several replica groups. */
  commitsAcrossGroups(keyspace: KeyspaceNumber): boolean;
  /** Whether the keyspace has several replica groups while a migration is under way. */
  migratesAcrossGroups(keyspace: KeyspaceNumber): boolean;
  /**
   * Admits an atomic request across slots, or returns CROSS_SLOT. The first such request may keep
   * the keyspace in one replica group.
   */
  admit(keyspace: KeyspaceNumber): KvorumError | undefined;
  /** Returns the error with which admit() would reject a request. Changes nothing. */
  refusal(keyspace: KeyspaceNumber): KvorumError | undefined;
}
