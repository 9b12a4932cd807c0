// The check for transactions and scripts that span slots. The node implements it
// (node/control/keyspaces/partitioner.ts).

import type { KvorumError } from '../base/errors.ts';
import type { KeyspaceNumber } from '../base/ids.ts';

export interface Partitioning {
  /** Whether the keyspace has several replica groups, and all nodes can commit across groups. */
  commitsAcrossGroups(keyspace: KeyspaceNumber): boolean;
  /**
   * Admits an atomic request across slots. Returns CROSS_SLOT or KEYSPACE_GATHERING if it must be
   * rejected. Otherwise the request may run at once. Beside release 0.1.0, a promise is returned
   * while the cluster records that the keyspace must stay in one group. It resolves within 500 ms.
   */
  admit(keyspace: KeyspaceNumber): KvorumError | Promise<void> | undefined;
  /** Whether admit() would neither reject a request nor tie the keyspace to one group for good. */
  isGathered(keyspace: KeyspaceNumber): boolean;
  /** Returns the error with which admit() is certain to reject a request. Changes nothing. */
  refusal(keyspace: KeyspaceNumber): KvorumError | undefined;
  /**
   * Whether the leader should return a request to this node if it cannot admit the request's slots,
   * because this node can coordinate it, or gather() may help. Changes nothing.
   */
  mayWait(keyspace: KeyspaceNumber): boolean;
  /**
   * Beside release 0.1.0, starts to gather the keyspace if it is small and has no chosen
   * mode. Returns undefined if the request may go to the leader, the error if it must be rejected,
   * and `waiting` if the caller must ask again. No keyspace is `waiting` for more than 30 seconds.
   * Throws NO_SUCH_KEYSPACE if the keyspace has been dropped.
   */
  gather(keyspace: KeyspaceNumber): KvorumError | 'waiting' | undefined;
}
