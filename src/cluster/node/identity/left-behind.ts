// Decides whether a member that has kept its address follows a branch of its cluster. Most members
// may have moved while it was down or unreachable, and gone on under a new UUID (move-verdict.ts).
// But they may also be copies whose originals are down. So the member follows them only where it
// would have admitted them, and it serves as usual until then.

import type { Address } from '../../../base/ids.ts';
import { isFirstProcess } from '../../../base/process-names.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { Introduction } from '../../../dynamo/protocol/wire/introduction.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { LastAddress } from './last-address.ts';
import type { Lineage } from './lineage.ts';
import { ORIGINAL_MS } from './move-verdict.ts';

interface LeftBehindDependencies {
  readonly map: ClusterMap;
  readonly lineage: Lineage;
  readonly lastAddress: Pick<LastAddress, 'newlyListed'>;
}

/** The answer of a member of another branch. */
export interface BranchAnswer {
  readonly sender: MemberIndex;
  readonly address: Address;
  readonly uuid: Buffer;
  readonly introduction: Introduction;
}

export class LeftBehind {
  readonly #dependencies: LeftBehindDependencies;
  /** When the answers began to come while no original was running, and when the latest came. */
  #alone: { readonly sinceMs: number; readonly lastMs: number } | undefined;

  constructor(dependencies: LeftBehindDependencies) {
    this.#dependencies = dependencies;
  }

  /** Whether this node has a majority without any branch, and so need not ask. */
  get mayReachMajority(): boolean {
    const { map } = this.#dependencies;
    const machines = map.present.filter((member) => isFirstProcess({ name: map.nameOf(member) }));
    return 2 * machines.filter((member) => this.#mayRun(member)).length > machines.length;
  }

  /** Records an answer, and returns whether this node must take its UUID. */
  shouldFollow(answer: BranchAnswer): boolean {
    const { lastAddress, lineage, map } = this.#dependencies;
    const { address, introduction, uuid } = answer;
    if (this.mayReachMajority || this.#mayReachOriginal(answer)) {
      this.#alone = undefined;
      return false;
    }
    const nowMs = map.clock.monotonicMs();
    const isRecent = this.#alone !== undefined && nowMs - this.#alone.lastMs < ORIGINAL_MS;
    const sinceMs = (isRecent ? this.#alone?.sinceMs : undefined) ?? nowMs;
    this.#alone = { sinceMs, lastMs: nowMs };
    if (lineage.hasDiverged(uuid) || !lineage.isDescendant(uuid, introduction)) return false;
    // The operator has just sent this node to the branch.
    if (lastAddress.newlyListed.includes(address)) return true;
    return introduction.expectsReceiver && nowMs - sinceMs >= ORIGINAL_MS;
  }

  /** Whether a member that runs in the branch may also run elsewhere with this node's UUID. */
  #mayReachOriginal({ introduction, sender }: BranchAnswer): boolean {
    const { map } = this.#dependencies;
    if (sender === map.self || !map.isPresent(sender)) return true;
    return introduction.members.some(({ isUp, number, peerAddress }) => {
      const member = map.memberNumbered(number);
      if (!isUp || member === undefined || !this.#mayRun(member)) return false;
      return map.members[member]?.peerAddress !== peerAddress;
    });
  }

  #mayRun(member: MemberIndex): boolean {
    const { map } = this.#dependencies;
    return map.isRunning(member) || map.isUnknown(member);
  }
}
