// All mutants, grouped by the part of the product that they change.

import { BATCH_MUTANTS } from './batch-mutants.ts';
import { CAUSALITY_MUTANTS } from './causality-mutants.ts';
import { COMMIT_MUTANTS } from './commit-mutants.ts';
import { CONSUMER_MUTANTS } from './consumer-mutants.ts';
import { COORDINATION_MUTANTS } from './coordination-mutants.ts';
import { EVICTION_MUTANTS } from './eviction-mutants.ts';
import { FEED_MUTANTS } from './feed-mutants.ts';
import { FIELD_MUTANTS } from './field-mutants.ts';
import { FOLLOW_MUTANTS } from './follow-mutants.ts';
import { FORWARD_MUTANTS } from './forward-mutants.ts';
import { KEYSPACE_MUTANTS } from './keyspace-mutants.ts';
import { LEADER_TRANSFER_MUTANTS } from './leader-transfer-mutants.ts';
import { LOCK_MUTANTS } from './lock-mutants.ts';
import { LOG_MUTANTS } from './log-mutants.ts';
import { MACHINE_MUTANTS } from './machine-mutants.ts';
import { MARK_MUTANTS } from './mark-mutants.ts';
import { MOVE_MUTANTS } from './move-mutants.ts';
import type { Mutant } from './mutant.ts';
import { ORDER_MUTANTS } from './order-mutants.ts';
import { PAGE_MUTANTS } from './page-mutants.ts';
import { PARTITION_MUTANTS } from './partition-mutants.ts';
import { QUEUE_MUTANTS } from './queue-mutants.ts';
import { QUORUM_MUTANTS } from './quorum-mutants.ts';
import { RACE_MUTANTS } from './race-mutants.ts';
import { RAFT_MUTANTS } from './raft-mutants.ts';
import { RECLAIM_MUTANTS } from './reclaim-mutants.ts';
import { RECORD_MUTANTS } from './record-mutants.ts';
import { REDIS_MUTANTS } from './redis-mutants.ts';
import { REGRESSION_MUTANTS } from './regression-mutants.ts';
import { REPAIR_MUTANTS } from './repair-mutants.ts';
import { ROLLBACK_MUTANTS } from './rollback-mutants.ts';
import { SNAPSHOT_MUTANTS } from './snapshot-mutants.ts';
import { STORAGE_MUTANTS } from './storage-mutants.ts';

export const MUTANTS: readonly Mutant[] = [
  ...BATCH_MUTANTS,
  ...FEED_MUTANTS,
  ...FIELD_MUTANTS,
  ...FOLLOW_MUTANTS,
  ...FORWARD_MUTANTS,
  ...CAUSALITY_MUTANTS,
  ...COMMIT_MUTANTS,
  ...CONSUMER_MUTANTS,
  ...COORDINATION_MUTANTS,
  ...ORDER_MUTANTS,
  ...EVICTION_MUTANTS,
  ...KEYSPACE_MUTANTS,
  ...LOCK_MUTANTS,
  ...LOG_MUTANTS,
  ...MACHINE_MUTANTS,
  ...MARK_MUTANTS,
  ...MOVE_MUTANTS,
  ...PAGE_MUTANTS,
  ...SNAPSHOT_MUTANTS,
  ...PARTITION_MUTANTS,
  ...QUEUE_MUTANTS,
  ...QUORUM_MUTANTS,
  ...RACE_MUTANTS,
  ...RAFT_MUTANTS,
  ...LEADER_TRANSFER_MUTANTS,
  ...RECLAIM_MUTANTS,
  ...RECORD_MUTANTS,
  ...REDIS_MUTANTS,
  ...REGRESSION_MUTANTS,
  ...REPAIR_MUTANTS,
  ...ROLLBACK_MUTANTS,
  ...STORAGE_MUTANTS,
];

/** Returns the mutant with the given name. Throws if no mutant has that name. */
export function mutantNamed(name: string): Mutant {
  const mutant = MUTANTS.find((each) => each.name === name);
  if (mutant === undefined) throw new Error(`there is no mutant "${name}"`);
  return mutant;
}
