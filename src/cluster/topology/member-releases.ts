// The releases that one node has seen its members run (base/release.ts). This knowledge is lost
// at a restart, so it never decides whether a new format may be sent.

import { OWN_RELEASE, UNNUMBERED_RELEASE } from '../../base/release.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { type AgreedTopology, isPresent } from './topology.ts';

export class MemberReleases {
  readonly own: number;
  /** The release in the latest frame of each member. */
  readonly #latest: number[] = [];

  constructor(self: MemberIndex, own = OWN_RELEASE) {
    this.own = own;
    this.#latest[self] = own;
  }

  record(member: MemberIndex, release: number): void {
    this.#latest[member] = release;
  }

  /** Whether the member is known to run a release before this. */
  isBefore(member: MemberIndex, release: number): boolean {
    return (this.#latest[member] ?? release) < release;
  }

  /** Returns the lowest release of the members. A member that has sent no frame counts as old. */
  findLowest({ members }: AgreedTopology): number {
    let lowest = this.own;
    for (const [index, member] of members.entries()) {
      if (isPresent(member)) lowest = Math.min(lowest, this.#latest[index] ?? UNNUMBERED_RELEASE);
    }
    return lowest;
  }
}
