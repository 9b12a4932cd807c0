// The wait of a write for the holder of a read lease (register/lease-rules.ts). The third primary
// gets the write when the holder has stored it, or when the grant has ended. Failures are reported
// only then too, because they would send the write to a fallback.

import type { MemberIndex } from '../../protocol/addressing.ts';
import type { PeerResponse } from '../../protocol/cluster-view.ts';
import { chooseFirstReceivers } from '../register/lease-rules.ts';
import type { Grant } from '../replica/leases/grant.ts';

export class HolderFirst {
  /** The members that get the write at once, and after the wait. */
  readonly first: readonly MemberIndex[];
  readonly later: readonly MemberIndex[];
  readonly failures: [MemberIndex, PeerResponse][] = [];
  readonly #grant: Grant;
  readonly #resume: (hasGrantEnded: boolean) => void;

  /** `members` lacks the holder if that is known to be down. `resume` is called once. */
  constructor(
    grant: Grant,
    members: readonly MemberIndex[],
    resume: (hasGrantEnded: boolean) => void,
  ) {
    // A revoked grant may belong to another group of an earlier topology, so only its end counts.
    const first = grant.isRunning ? chooseFirstReceivers(members, grant.holder) : [];
    this.first = members.filter((member) => first.includes(member));
    this.later = members.filter((member) => !first.includes(member));
    this.#grant = grant;
    this.#resume = resume;
    grant.addWaiter(this.#onGrantEnd);
  }

  /** Returns true if the response is kept until the wait is over. */
  holdsBack(member: MemberIndex, response: PeerResponse, isStored: boolean): boolean {
    const grant = this.#grant;
    if (!isStored) {
      this.failures.push([member, response]);
      grant.revoke();
    } else if (member === grant.holder && grant.isRunning) {
      grant.removeWaiter(this.#onGrantEnd);
      this.#resume(false);
    }
    return !isStored;
  }

  /** Reports that the write is tentative no more, although the holder may lack it. */
  noteDecided(): void {
    this.#grant.withhold();
  }

  readonly #onGrantEnd = (): void => this.#resume(true);
}
