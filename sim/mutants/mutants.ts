// All mutants, grouped by the part of the product that they change.

import { BATCH_MUTANTS } from './log/batch-mutants.ts';
import { COMMIT_MUTANTS } from './log/commit-mutants.ts';
import { COORDINATION_MUTANTS } from './log/coordination-mutants.ts';
import { DISTANCE_MUTANTS } from './log/distance-mutants.ts';
import { FIELD_MUTANTS } from './log/field-mutants.ts';
import { LEADER_TRANSFER_MUTANTS } from './log/leader-transfer-mutants.ts';
import { LOCK_MUTANTS } from './log/lock-mutants.ts';
import { LOG_MUTANTS } from './log/log-mutants.ts';
import { MARK_MUTANTS } from './log/mark-mutants.ts';
import { MESSAGE_MUTANTS } from './log/message-mutants.ts';
import { OFFER_MUTANTS } from './log/offer-mutants.ts';
import { ORDER_MUTANTS } from './log/order-mutants.ts';
import { PAGE_MUTANTS } from './log/page-mutants.ts';
import { QUEUE_MUTANTS } from './log/queue-mutants.ts';
import { RACE_MUTANTS } from './log/race-mutants.ts';
import { RAFT_MUTANTS } from './log/raft-mutants.ts';
import { RECORD_MUTANTS } from './log/record-mutants.ts';
import { REDIS_MUTANTS } from './log/redis-mutants.ts';
import { REPLICA_READ_MUTANTS } from './log/replica-read-mutants.ts';
import { STRING_MUTANTS } from './log/string-mutants.ts';
import type { Mutant } from './mutant.ts';
import { ADDRESS_MUTANTS } from './store/address-mutants.ts';
import { CAUSALITY_MUTANTS } from './store/causality-mutants.ts';
import { FEED_MUTANTS } from './store/feed-mutants.ts';
import { FORWARD_MUTANTS } from './store/forward-mutants.ts';
import { HOT_KEY_MUTANTS } from './store/hot-key-mutants.ts';
import { KEYSPACE_MUTANTS } from './store/keyspace-mutants.ts';
import { LEASE_MUTANTS } from './store/lease-mutants.ts';
import { LOAD_MUTANTS } from './store/load-mutants.ts';
import { MACHINE_MUTANTS } from './store/machine-mutants.ts';
import { MOVE_MUTANTS } from './store/move-mutants.ts';
import { PARTITION_MUTANTS } from './store/partition-mutants.ts';
import { PAUSE_MUTANTS } from './store/pause-mutants.ts';
import { QUORUM_MUTANTS } from './store/quorum-mutants.ts';
import { RECLAIM_MUTANTS } from './store/reclaim-mutants.ts';
import { REGISTER_MUTANTS } from './store/register-mutants.ts';
import { REGRESSION_MUTANTS } from './store/regression-mutants.ts';
import { REPAIR_MUTANTS } from './store/repair-mutants.ts';
import { ROLLBACK_MUTANTS } from './store/rollback-mutants.ts';
import { SNAPSHOT_MUTANTS } from './store/snapshot-mutants.ts';
import { SPLIT_MUTANTS } from './store/split-mutants.ts';
import { STORAGE_MUTANTS } from './store/storage-mutants.ts';
import { TRANSFER_MUTANTS } from './store/transfer-mutants.ts';

export const MUTANTS: readonly Mutant[] = [
  ...BATCH_MUTANTS,
  ...FEED_MUTANTS,
  ...FIELD_MUTANTS,
  ...FORWARD_MUTANTS,
  ...HOT_KEY_MUTANTS,
  ...CAUSALITY_MUTANTS,
  ...COMMIT_MUTANTS,
  ...COORDINATION_MUTANTS,
  ...OFFER_MUTANTS,
  ...DISTANCE_MUTANTS,
  ...ORDER_MUTANTS,
  ...REPLICA_READ_MUTANTS,
  ...KEYSPACE_MUTANTS,
  ...LOAD_MUTANTS,
  ...LEASE_MUTANTS,
  ...PAUSE_MUTANTS,
  ...LOCK_MUTANTS,
  ...LOG_MUTANTS,
  ...MACHINE_MUTANTS,
  ...MARK_MUTANTS,
  ...MESSAGE_MUTANTS,
  ...MOVE_MUTANTS,
  ...TRANSFER_MUTANTS,
  ...PAGE_MUTANTS,
  ...STRING_MUTANTS,
  ...SNAPSHOT_MUTANTS,
  ...PARTITION_MUTANTS,
  ...QUEUE_MUTANTS,
  ...QUORUM_MUTANTS,
  ...SPLIT_MUTANTS,
  ...RACE_MUTANTS,
  ...RAFT_MUTANTS,
  ...LEADER_TRANSFER_MUTANTS,
  ...RECLAIM_MUTANTS,
  ...RECORD_MUTANTS,
  ...REDIS_MUTANTS,
  ...REGISTER_MUTANTS,
  ...REGRESSION_MUTANTS,
  ...REPAIR_MUTANTS,
  ...ROLLBACK_MUTANTS,
  ...ADDRESS_MUTANTS,
  ...STORAGE_MUTANTS,
];

/** Returns the mutant with the given name. Throws if no mutant has that name. */
export function mutantNamed(name: string): Mutant {
  const mutant = MUTANTS.find((each) => each.name === name);
  if (mutant === undefined) throw new Error(`there is no mutant "${name}"`);
  return mutant;
}
