// Writes and replicates the tombstone of an evicted key (eviction/evict-key.ts). It is never
// repeated, because any other write must win over it.

import type { StoredObject } from '../../causality/stored-object.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { majority } from '../../protocol/consistency-level.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import {
  countInClause,
  defaultRequirement,
  fromAny,
  type QuorumRequirement,
  totalOf,
} from '../../protocol/quorum-requirement.ts';
import type { DeadlineSweep } from '../quorum/deadline-sweep.ts';
import { PutVerdicts } from '../quorum/put-verdicts.ts';
import { ReplicatedWrite } from '../quorum/replicated-write.ts';
import type { StoreBatches } from '../quorum/store-batches.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { LocallyAppliedWrite } from '../replica/write-builder.ts';

interface EvictionDependencies {
  readonly context: ReplicationContext;
  readonly ownDisk: DeadlineSweep;
  readonly batches: StoreBatches;
}

export type MayEvict = (object: StoredObject) => boolean;

/** The local tombstone of an eviction. Its receiver must call replicate(). */
export interface Tombstone {
  readonly object: Buffer;
  /**
   * Sends the tombstone to the other replicas in a batch. Resolves with false if a replica knew a
   * write that this node was missing: a newer value, or an earlier eviction of the key.
   */
  replicate(): Promise<boolean>;
}

/**
 * Writes the local tombstone if `mayEvict` accepts the current copy, and otherwise resolves with
 * undefined. Rejects with the errors of Engine.write.
 */
export async function writeEviction(
  dependencies: EvictionDependencies,
  at: KeyAt,
  mayEvict: MayEvict,
): Promise<Tombstone | undefined> {
  const { replica, view } = dependencies.context;
  const keyspace = view.keyspace(at.keyspace, at.slot);
  const { promise: replicated, resolve } = Promise.withResolvers<undefined>();
  const applied = await replica.evict(keyspace, at, { mayEvict, replicated });
  if (applied === undefined) return undefined;
  const replicate = () => sendEviction(dependencies, at, applied).finally(() => resolve(undefined));
  return { object: applied.object, replicate };
}

async function sendEviction(
  { batches, context, ownDisk }: EvictionDependencies,
  at: KeyAt,
  applied: LocallyAppliedWrite,
): Promise<boolean> {
  const { clock, requestMs, view } = context;
  const keyspace = view.keyspace(at.keyspace, at.slot);
  const replicas = view.replicas(keyspace, at.slot);
  // The slot has migrated away while the copy was being read from disk.
  if (!replicas.includes(view.self)) return false;
  const verdicts = new PutVerdicts([], []);
  const write = new ReplicatedWrite(context, applied, {
    keyspace,
    at,
    slot: at.slot,
    replicas,
    own: view.self,
    ownDisk,
    batches,
    need: findRequirement(view, keyspace, replicas),
    deadlineMs: clock.monotonicMs() + requestMs,
    firstAttempt: { verdicts, repeat: async (written) => written },
  });
  return (await write.run()).kind !== 'ok' || verdicts.missed.length === 0;
}

/**
 * Asks for a majority of the live replicas, and for as many of them as the keyspace's W. The event
 * follows, and its subscribers must not find the key with the keyspace's R.
 */
function findRequirement(
  view: ClusterView,
  keyspace: Keyspace,
  replicas: readonly MemberIndex[],
): QuorumRequirement {
  const live = replicas.filter((member) => view.isAlive(member));
  const ofWrites = defaultRequirement(keyspace, 'W', view.dataCenterOf(view.self)) ?? [];
  const attainable = ofWrites.flatMap((clause) => {
    const needed = Math.min(clause.needed, countInClause(view, live, clause));
    return needed === 0 ? [] : { ...clause, needed };
  });
  if (attainable.length > 1) return attainable;
  return fromAny(Math.max(majority(live.length), totalOf(attainable)));
}
