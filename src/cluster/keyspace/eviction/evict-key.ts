// Evicts one key: a replicated delete of exactly the version that this node holds.
//
// The tombstone does not get the current time. It inherits the origin of the evicted version and
// takes the next time after it (causality/origin.ts), so it is ordered directly after that version.
// Every later write therefore wins over the eviction, even a write that this node has not received
// yet. Otherwise it is an ordinary tombstone: it reaches all replicas, by hints or repair if
// necessary.

import { hasExpired } from '../../../base/expiry.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { EvictionPolicy } from '../../../dynamo/protocol/size-limit.ts';
import type { Coordinator } from '../../../dynamo/replication/coordinator/coordinator.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { KeyMetadata } from './key-lists.ts';
import { describeObject } from './key-sizes.ts';
import { type Candidate, isEvictable } from './victims.ts';

export class KeyEvictor {
  readonly #context: ReplicationContext;
  readonly #coordinator: Pick<Coordinator, 'evict'>;
  readonly #facts = new KeyMetadata();

  constructor(context: ReplicationContext, coordinator: Pick<Coordinator, 'evict'>) {
    this.#context = context;
    this.#coordinator = coordinator;
  }

  /**
   * Writes the local tombstone, unless the key has changed since it was chosen. Resolves with
   * undefined if nothing was written. Rejects with the errors of Engine.write.
   */
  write(victim: Candidate, policy: EvictionPolicy) {
    return this.#coordinator.evict(victim, (object) => this.#mayEvict(victim, policy, object));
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
