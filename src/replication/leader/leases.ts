// Which node may carry out the transactions of a slot. Nodes may disagree for seconds on who leads,
// above all when one comes back. So a leader asks a quorum of the primaries for a lease first, and
// each of them promises the slot to one node at a time. A leader that gives up its place in order
// passes the lease on.

import { SLOT_COUNT } from '../../base/ids.ts';
import type { Clock } from '../../host/host.ts';
import type { SlotAt } from '../../protocol/addressing.ts';

interface Lease {
  readonly leader: number;
  readonly untilMs: number;
}

export class Leases {
  /** After a crash of the leader its slots have no transactions for so long. */
  readonly leaseMs: number;
  readonly #clock: Clock;
  /** This node may have promised slots before it started. */
  readonly #silentUntilMs: number;
  readonly #promised = new Map<number, Lease>();

  constructor(clock: Clock, leaseMs: number) {
    this.#clock = clock;
    this.leaseMs = leaseMs;
    this.#silentUntilMs = clock.monotonicMs() + this.leaseMs;
  }

  /** Whether this node promises nothing yet. */
  get isSilent(): boolean {
    return this.#clock.monotonicMs() < this.#silentUntilMs;
  }

  /**
   * Promises the slot to the node numbered `leader`, unless another one may still hold it. If
   * `asker` is that one, it passes the lease on.
   */
  promise({ keyspace, slot }: SlotAt, leader: number, asker = leader): boolean {
    const nowMs = this.#clock.monotonicMs();
    const number = keyspace * SLOT_COUNT + slot;
    const known = this.#promised.get(number);
    const isOpen = known === undefined || known.untilMs <= nowMs;
    const isOthers = !isOpen && known.leader !== leader && known.leader !== asker;
    if (isOthers || this.isSilent) return false;
    this.#promised.set(number, { leader, untilMs: nowMs + this.leaseMs });
    return true;
  }
}
