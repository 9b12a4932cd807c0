// Evicts one key: a replicated delete of exactly the version that this node holds.
//
// The tombstone does not get the current time. It inherits the origin of the evicted version and
// takes the next time after it (causality/origin.ts), so it is ordered directly after that version.
// Every later write therefore wins over the eviction, even a write that this node has not received
// yet. Otherwise it is an ordinary tombstone: it reaches all replicas, by hints or repair if
// necessary.

import { hasExpired } from '../../../base/expiry.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { majority } from '../../../dynamo/protocol/consistency-level.ts';
import { fromAny } from '../../../dynamo/protocol/quorum-requirement.ts';
import type { EvictionPolicy } from '../../../dynamo/protocol/size-limit.ts';
import type { Coordinator } from '../../../dynamo/replication/coordinator/coordinator.ts';
import { PutVerdicts } from '../../../dynamo/replication/quorum/put-verdicts.ts';
import { ReplicatedWrite } from '../../../dynamo/replication/quorum/replicated-write.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { LocallyAppliedWrite } from '../../../dynamo/replication/replica/replica.ts';
import { KeyMetadata } from './key-lists.ts';
import { describeObject } from './key-sizes.ts';
import { type Candidate, isEvictable } from './victims.ts';

/** A local tombstone, which must be passed to replicate(). */
interface Tombstone extends LocallyAppliedWrite {
  onReplicated(): void;
}

export class KeyEvictor {
  readonly #context: ReplicationContext;
  readonly #coordinator: Pick<Coordinator, 'ownDisk' | 'stores'>;
  readonly #facts = new KeyMetadata();

  constructor(context: ReplicationContext, coordinator: Pick<Coordinator, 'ownDisk' | 'stores'>) {
    this.#context = context;
    this.#coordinator = coordinator;
  }

  /**
   * Writes the local tombstone, unless the key has changed since it was chosen. Resolves with
   * undefined if nothing was written. Throws or rejects with the errors of Engine.write.
   */
  async write(victim: Candidate, policy: EvictionPolicy): Promise<Tombstone | undefined> {
    const { replica, view } = this.#context;
    const keyspace = view.keyspace(victim.keyspace, victim.slot);
    const { promise: replicated, resolve } = Promise.withResolvers<undefined>();
    const mayEvict = (object: StoredObject) => this.#mayEvict(victim, policy, object);
    const applied = await replica.evict(keyspace, victim, { mayEvict, replicated });
    return applied && { ...applied, onReplicated: () => resolve(undefined) };
  }

  /**
   * Sends the tombstone to the other replicas in a batch. Resolves with false if a replica knew a
   * write that this node was missing: a newer value, or an earlier eviction of the key.
   */
  replicate(at: Candidate, tombstone: Tombstone): Promise<boolean> {
    return this.#send(at, tombstone).finally(tombstone.onReplicated);
  }

  async #send(at: Candidate, applied: LocallyAppliedWrite): Promise<boolean> {
    const { clock, requestMs, view } = this.#context;
    const { ownDisk, stores: batches } = this.#coordinator;
    const keyspace = view.keyspace(at.keyspace, at.slot);
    const holders = view.holders(keyspace, at.slot);
    // The slot has migrated away while the copy was being read from disk.
    if (!holders.includes(view.self)) return false;
    const verdicts = new PutVerdicts([], []);
    const write = new ReplicatedWrite(this.#context, applied, {
      keyspace,
      at,
      slot: at.slot,
      holders,
      own: view.self,
      ownDisk,
      batches,
      need: fromAny(majority(holders.filter((member) => view.isAlive(member)).length)),
      deadlineMs: clock.monotonicMs() + requestMs,
      firstAttempt: { verdicts, repeat: async (written) => written },
    });
    return (await write.run()).kind !== 'ok' || verdicts.missed.length === 0;
  }

  #mayEvict(victim: Candidate, policy: EvictionPolicy, object: StoredObject): boolean {
    const { view } = this.#context;
    if (view.firstLivePrimary(view.keyspace(victim.keyspace), victim.slot) !== view.self)
      return false;
    // Another node has configured the keyspace as linearizable.
    if (view.isOverruled(victim.keyspace)) return false;
    // The transaction may be acknowledged, so this copy may not be the version of the key any more.
    if (this.#context.replica.marks.hasIntent(victim)) return false;
    const facts = this.#facts;
    facts.key.pointAt(victim.key);
    describeObject(facts, object);
    const isUnchanged = facts.bytes === victim.bytes && facts.writtenMs === victim.writtenMs;
    return isUnchanged && isEvictable(policy, facts) && !hasExpired(facts.expiresAt, view.wallMs());
  }
}
