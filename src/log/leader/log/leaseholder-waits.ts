// Tells a grant of this node that entries wait for the leaseholder (raft/leader.ts). The
// grant then is not renewed for a leaseholder that is late, and its end lets the entries commit.

import type { Clock } from '../../../base/host/host.ts';
import type { Grant } from '../../../dynamo/replication/replica/leases/grant.ts';
import type { LeaseTable } from '../../../dynamo/replication/replica/leases/lease-table.ts';
import { isLoggedBy } from '../../raft/leader.ts';
import { lastOf } from '../../raft/log-state.ts';
import type { Leader } from '../../raft/state.ts';
import type { Group } from './group.ts';

interface Wait {
  readonly grant: Grant;
  readonly position: number;
  readonly resume: () => void;
  /** The monotonic times at which the wait began, and at which the other grantor had the entry. */
  readonly sinceMs: number;
  otherLoggedMs: number | undefined;
}

export class LeaseholderWaits {
  readonly #leases: LeaseTable;
  readonly #clock: Clock;
  readonly #onGrantEnd: (group: Group) => void;
  readonly #waits = new Map<Group, Wait>();

  constructor(leases: LeaseTable, clock: Clock, onGrantEnd: (group: Group) => void) {
    this.#clock = clock;
    this.#leases = leases;
    this.#onGrantEnd = onGrantEnd;
  }

  /** Call this after each step of the group. */
  follow(group: Group): void {
    if (this.#leases.active.length === 0) return;
    const { committed, leader, log } = group.raft;
    const wait = this.#waits.get(group);
    if (wait !== undefined) {
      if (leader !== undefined && !this.#measure(wait, leader)) return;
      wait.grant.removeWaiter(wait.resume);
      this.#waits.delete(group);
    }
    const position = lastOf(log);
    if (leader === undefined || committed === position) return;
    const grant = this.#leases.findActive(group.id)?.grant;
    if (grant === undefined || isLoggedBy(leader, grant.leaseholder, position)) return;
    const resume = () => {
      this.#waits.delete(group);
      this.#onGrantEnd(group);
    };
    const sinceMs = grant.addWaiter(resume);
    this.#waits.set(group, { grant, position, resume, sinceMs, otherLoggedMs: undefined });
  }

  /**
   * Returns whether the leaseholder has logged the entry, and then reports the times to the grant.
   */
  #measure(wait: Wait, leader: Leader): boolean {
    const { grant, position, sinceMs } = wait;
    if (!leader.followers.some(({ matched }) => matched >= position)) return false;
    const nowMs = this.#clock.monotonicMs();
    // If the leaseholder is the first, the other grantor needs at least as long.
    wait.otherLoggedMs ??= nowMs;
    if (!isLoggedBy(leader, grant.leaseholder, position)) return false;
    grant.noteStored({
      sinceMs,
      leaseholderMs: nowMs - sinceMs,
      otherMs: wait.otherLoggedMs - sinceMs,
    });
    return true;
  }
}
