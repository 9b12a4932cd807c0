// Handles fast-path requests in linearizable keyspaces. The slot leader serves them in batches
// (get-batch.ts, leader-write-batch.ts); other nodes forward them to the leader (lead-batch.ts).

import type { NodeId } from '../../base/ids.ts';
import { BATCH_BYTES_MAX, BatchItems } from '../../protocol/batch-items.ts';
import { areLocal } from '../../protocol/cluster-view.ts';
import { majority } from '../../protocol/consistency-level.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { FastPathValue, PreparedReplies, Receipt } from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import { leadersOf } from '../leader/leadership.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import { LeadBatch, type LeadDependencies } from './lead-batch.ts';
import { LeaderWriteBatch } from './leader-write-batch.ts';
import { nameOf } from './pending-puts.ts';
import type { PlainReads } from './plain-reads.ts';
import type { ReplicaSet, Rules } from './replica-sets.ts';

/** A keyspace number fits in one byte. */
const KEYSPACES_MAX = 256;
/** Size of the term that accompanies the key of a read in a linearizable keyspace. */
const TERM_BYTES = 4;

export class LinearizableRequests {
  readonly #dependencies: BatchDependencies;
  readonly #reads: PlainReads;
  readonly #forwardDependencies: LeadDependencies;
  /** Batches for the leaders of other slots, indexed by keyspace and leader. */
  readonly #forwards = new Map<number, LeadBatch>();
  /** Cached list that contains only this node's id. */
  #self: readonly NodeId[] | undefined;

  constructor(dependencies: BatchDependencies, reads: PlainReads) {
    const { context, coordinator, meters } = dependencies;
    this.#dependencies = dependencies;
    this.#reads = reads;
    this.#forwardDependencies = { context, coordinator, ...meters, openPuts: new Set() };
  }

  /** Implements FastPathRequests.get() for linearizable keyspaces. */
  get(rules: Rules, key: KeySpan, replies: PreparedReplies): boolean {
    if (this.#isForwarded(key)) return false;
    if (this.getLed(rules, key, replies)) return true;
    const forward = this.#forwardTo(rules, key);
    forward?.addGet(key, replies);
    return forward !== undefined;
  }

  /** Implements FastPathRequests.put() for linearizable keyspaces. */
  put(rules: Rules, key: KeySpan, value: FastPathValue, replies: PreparedReplies): boolean {
    if (this.#isForwarded(key)) return false;
    if (this.putLed(rules, key, value, replies)) return true;
    const forward = this.#forwardTo(rules, key);
    forward?.addPut(key, value, replies);
    return forward !== undefined;
  }

  endTick(): void {
    for (const batch of this.#forwards.values()) batch.send();
    this.#forwards.clear();
  }

  #isForwarded(key: KeySpan): boolean {
    const { openPuts } = this.#forwardDependencies;
    return openPuts.size > 0 && openPuts.has(nameOf(key));
  }

  /**
   * Returns the batch for the slot leader. Returns undefined if this node is the leader, if the
   * leader could not batch the request, or if the leader's clock is not known yet.
   */
  #forwardTo({ keyspace }: Rules, { slot }: KeySpan): LeadBatch | undefined {
    const { context, coordinator, scheduler } = this.#dependencies;
    const { clock, view } = context;
    const leaders = leadersOf(view, keyspace, slot);
    const [leader] = leaders;
    const isMoving = view.holders(keyspace, slot).length > leaders.length;
    if (leader === undefined || leader === view.self || isMoving) return undefined;
    if (!areLocal(view, leaders) || !leaders.every((each) => view.isAlive(each))) return undefined;
    const name = leader * KEYSPACES_MAX + keyspace.number;
    const filling = this.#forwards.get(name);
    if (filling !== undefined && filling.items.length < BATCH_BYTES_MAX) return filling;
    const sentMs = coordinator.leaderClocks.at(leader, clock.monotonicMs());
    if (sentMs === undefined) return undefined;
    filling?.send();
    const options = { keyspace: keyspace.number, leader, sentMs };
    const forward = new LeadBatch(this.#forwardDependencies, options);
    this.#forwards.set(name, forward);
    scheduler.awaitTickEnd();
    return forward;
  }

  /** Like get(), but only for a key whose slot this node leads. */
  getLed(rules: Rules, key: KeySpan, replies: PreparedReplies): boolean {
    const { keyspace } = rules;
    const { context, coordinator, copies, meters, scheduler, sets } = this.#dependencies;
    const { rebuild, view } = context;
    const set = sets.setOf(rules, key);
    if (set === undefined || rebuild.isRebuilding(key)) return false;
    const needed = majority(set.primaries.length) - 1;
    if (this.#dependencies.sets.readableOf(set).length < needed) return false;
    this.#reads.maybeSendEarly(set);
    const leadership = coordinator.leaderships.current(key);
    if (leadership === undefined || leadership.hasPendingWrite(key)) return false;
    const { copy } = copies;
    const peeked = copies.peek(key);
    if (peeked === 'other') return false;
    const isKnown = peeked === 'found';
    if (!leadership.isCurrent(isKnown ? copy : undefined, view.wallMs())) return false;
    if (isKnown && copy.valueLength > replies.valueBytesMax) return false;
    if (isKnown) copies.loadValue();
    // Expiry was decided above. Reading the clock again could give a different result.
    const isFound = isKnown && !copy.isTombstone;
    const batch = set.gets ?? this.#reads.beginBatch(set, needed);
    meters.gets.begin(0);
    const { items } = batch;
    const at = items.begin(key, TERM_BYTES);
    items.end(at, items.buffer.writeUInt32BE(leadership.term, at));
    const receipt = this.#leaderReceipt(keyspace, isKnown ? copy.time : undefined);
    const number = this.#reads.expect(key, isKnown, isFound, replies, receipt, false);
    batch.addLed(leadership, replies, number, !isFound);
    if (items.length >= BATCH_BYTES_MAX) scheduler.close(set);
    return true;
  }

  /** Like put(), but only for a key whose slot this node leads. */
  putLed(rules: Rules, key: KeySpan, value: FastPathValue, replies: PreparedReplies): boolean {
    const { keyspace } = rules;
    const { context, coordinator, copies, meters, scheduler, sets } = this.#dependencies;
    const { rebuild } = context;
    const set = sets.setOf(rules, key);
    if (set === undefined || !set.isWritable || rebuild.isRebuilding(key)) return false;
    const leadership = coordinator.leaderships.current(key);
    if (leadership === undefined) return false;
    const batch = (set.puts as LeaderWriteBatch | undefined) ?? this.#beginWriteBatch(set);
    const time = leadership.nextTime();
    const sequence = copies.put(keyspace, key, value, batch.items, time);
    if (sequence === 0) return false;
    meters.puts.begin(value.length);
    batch.add(sequence, copies, { replies, key, leadership });
    if (batch.items.length >= BATCH_BYTES_MAX) scheduler.close(set);
    return true;
  }

  /** Returns the receipt of a read that the slot leader serves from its local copy. */
  #leaderReceipt({ durability }: Keyspace, token: number | undefined): Receipt {
    const { view } = this.#dependencies.context;
    this.#self ??= [view.nodeId(view.self)];
    return { nodes: this.#self, fallbacks: [], durability, epoch: view.epoch, token };
  }

  #beginWriteBatch(set: ReplicaSet): LeaderWriteBatch {
    const { context, meters, scheduler } = this.#dependencies;
    const options = { keyspace: set.rules.keyspace, primaries: set.primaries };
    const listener = scheduler.listenerOf(set, () => batch.count);
    const batch = new LeaderWriteBatch(
      { context, meter: meters.puts },
      options,
      BatchItems.take(),
      listener,
    );
    set.puts = batch;
    scheduler.sendLater(set);
    return batch;
  }
}
