// The wait of a write for the leaseholder (register/lease-rules.ts). The third primary
// gets the write when the leaseholder has stored it, or when the grant has ended. Failures are
// reported only then too, because they would send the write to a fallback.

import type { Clock } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { PeerResponse } from '../../protocol/peers.ts';
import { chooseFirstReceivers } from '../register/lease-rules.ts';
import type { Grant } from '../replica/leases/grant.ts';

interface HeldWrite {
  /** The receivers, which lack the leaseholder if that is known to be down. */
  readonly members: readonly MemberIndex[];
  /** Called once, when the wait is over. */
  resume(hasGrantEnded: boolean): void;
}

export class LeaseholderFirst {
  /** The members that get the write at once, and after the wait. */
  readonly first: readonly MemberIndex[];
  readonly later: readonly MemberIndex[];
  readonly failures: [MemberIndex, PeerResponse][] = [];
  readonly #grant: Grant;
  readonly #clock: Clock;
  readonly #resume: HeldWrite['resume'];
  /**
   * The monotonic times at which the wait began, and at which the leaseholder had stored the write.
   */
  readonly #sinceMs: number;
  #storedMs: number | undefined;

  constructor(grant: Grant, clock: Clock, { members, resume }: HeldWrite) {
    // A revoked grant may belong to another group of an earlier topology, so only its end counts.
    const first = grant.isRunning ? chooseFirstReceivers(members, grant.leaseholder) : [];
    this.first = members.filter((member) => first.includes(member));
    this.later = members.filter((member) => !first.includes(member));
    this.#grant = grant;
    this.#resume = resume;
    this.#clock = clock;
    this.#sinceMs = grant.addWaiter(this.#onGrantEnd);
  }

  /** Returns true if the response is kept until the wait is over. */
  holdsBack(member: MemberIndex, response: PeerResponse, isStored: boolean): boolean {
    const grant = this.#grant;
    if (!isStored) {
      this.failures.push([member, response]);
      grant.revoke();
    } else if (member === grant.leaseholder && grant.isRunning) {
      grant.removeWaiter(this.#onGrantEnd);
      this.#storedMs = this.#clock.monotonicMs();
      this.#resume(false);
    }
    return !isStored;
  }

  /** Reports that a member has stored the write after the wait, which shows the usual time. */
  noteStoredBy(member: MemberIndex): void {
    const storedMs = this.#storedMs;
    if (storedMs === undefined || !this.later.includes(member)) return;
    const sinceMs = this.#sinceMs;
    const otherMs = this.#clock.monotonicMs() - storedMs;
    this.#grant.noteStored({ sinceMs, leaseholderMs: storedMs - sinceMs, otherMs });
  }

  /** Reports that the write is tentative no more, although the leaseholder may lack it. */
  noteDecided(): void {
    this.#grant.withhold();
  }

  readonly #onGrantEnd = (): void => this.#resume(true);
}
