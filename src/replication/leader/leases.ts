// Leases determine which node may execute a slot's transactions. Nodes may disagree about the
// leader for several seconds, especially when a node rejoins. A leader therefore first requests a
// lease from a quorum of the primaries, and each primary grants the slot to one node at a time. A
// leader that steps down gracefully transfers its lease.

import { SLOT_COUNT } from '../../base/ids.ts';
import type { Clock } from '../../host/host.ts';
import type { SlotAt } from '../../protocol/addressing.ts';

interface Lease {
  readonly leader: number;
  readonly untilMs: number;
}

export class Leases {
  /**
   * The lease duration. After a leader crashes, its slots cannot run transactions for this long.
   */
  readonly leaseMs: number;
  readonly #clock: Clock;
  /**
   * No lease is granted before this time, because leases granted before this node restarted may
   * still be valid.
   */
  readonly #silentUntilMs: number;
  readonly #promised = new Map<number, Lease>();

  constructor(clock: Clock, leaseMs: number) {
    this.#clock = clock;
    this.leaseMs = leaseMs;
    this.#silentUntilMs = clock.monotonicMs() + this.leaseMs;
  }

  /** Whether this node is still in the startup period in which it grants no leases. */
  get isSilent(): boolean {
    return this.#clock.monotonicMs() < this.#silentUntilMs;
  }

  /**
   * Grants the slot's lease to node number `leader`, unless another node may still hold it. If
   * `requester` is the current lease holder, the lease is transferred.
   */
  promise({ keyspace, slot }: SlotAt, leader: number, requester = leader): boolean {
    const nowMs = this.#clock.monotonicMs();
    const number = keyspace * SLOT_COUNT + slot;
    const known = this.#promised.get(number);
    const isFree = known === undefined || known.untilMs <= nowMs;
    const isHeldByOther = !isFree && known.leader !== leader && known.leader !== requester;
    if (isHeldByOther || this.isSilent) return false;
    this.#promised.set(number, { leader, untilMs: nowMs + this.leaseMs });
    return true;
  }
}
