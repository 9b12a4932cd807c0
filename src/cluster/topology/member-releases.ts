// The releases that one node has seen its members run (base/release.ts), and which members hold the
// upgrade open. This knowledge is lost at a restart, so it never decides whether a new format may
// be sent.

import { OLDEST_RELEASE, OWN_RELEASE, UNNUMBERED_RELEASE } from '../../base/release.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { type AgreedTopology, isPresent } from './topology.ts';

/** What a node announces in every frame. */
interface Announcement {
  readonly release?: number | undefined;
  readonly holdsUpgrade?: boolean | undefined;
}

export class MemberReleases {
  readonly own: number;
  readonly holdsUpgrade: boolean;
  /** The release in the latest frame of each member. */
  readonly #latest: number[] = [];
  readonly #isHolding: boolean[] = [];

  constructor(self: MemberIndex, { release = OWN_RELEASE, holdsUpgrade = false }: Announcement) {
    this.own = release;
    this.holdsUpgrade = holdsUpgrade;
    this.record(self, { release, holdsUpgrade });
  }

  /** The release to which this node lets the cluster rise without an operator. */
  get allowed(): number {
    return this.holdsUpgrade ? OLDEST_RELEASE : this.own;
  }

  record(member: MemberIndex, frame: { release: number; holdsUpgrade: boolean }): void {
    this.#latest[member] = frame.release;
    this.#isHolding[member] = frame.holdsUpgrade;
  }

  /** Whether the member is known to run a release before this. */
  isBefore(member: MemberIndex, release: number): boolean {
    return (this.#latest[member] ?? release) < release;
  }

  isHolding(member: MemberIndex): boolean {
    return this.#isHolding[member] === true;
  }

  /**
   * Returns the release to which all members let the cluster rise without an operator. A member
   * that has sent no frame counts as old.
   */
  findAllowed({ members }: AgreedTopology): number {
    let lowest = this.allowed;
    for (const [index, member] of members.entries()) {
      if (!isPresent(member)) continue;
      lowest = Math.min(lowest, this.#latest[index] ?? UNNUMBERED_RELEASE);
      if (this.#isHolding[index]) lowest = Math.min(lowest, OLDEST_RELEASE);
    }
    return lowest;
  }

  /** Whether the member's latest frame has shown the release of this node, or a later release. */
  isUpgraded(member: MemberIndex): boolean {
    return (this.#latest[member] ?? UNNUMBERED_RELEASE) >= this.own;
  }
}
