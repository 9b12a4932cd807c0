// Decides whether a member that has kept its address follows a branch of its cluster. Most members
// may have moved while it was down or unreachable, and gone on under a new UUID (move-verdict.ts).
// But they may also be copies whose originals are down. So the member follows them only where it
// would have admitted them, and it serves as usual until then.

import type { Address } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { Introduction } from '../../../dynamo/protocol/wire/introduction.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { LastAddress } from './last-address.ts';
import { type Lineage, listMachines } from './lineage.ts';
import { ORIGINAL_MS } from './move-verdict.ts';

/** The members of a running branch answer more often than this, because they gossip. */
const ANSWER_MS_MAX = 10_000;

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
  /** The monotonic time from which this node follows a branch that expects it. */
  #dueMs = Number.NEGATIVE_INFINITY;

  constructor(dependencies: LeftBehindDependencies) {
    this.#dependencies = dependencies;
  }

  /** Whether most machines may be running with this node's UUID, so that no branch matters. */
  get mayReachMajority(): boolean {
    const machines = listMachines(this.#dependencies.map);
    return 2 * machines.filter((member) => this.#mayRun(member)).length > machines.length;
  }

  /** Whether this node will follow a branch unless the originals of its members start soon. */
  get isAwaitingOriginals(): boolean {
    return this.#dependencies.map.clock.monotonicMs() < this.#dueMs && !this.mayReachMajority;
  }

  /** Records an answer, and returns whether this node must take its UUID. */
  shouldFollow(answer: BranchAnswer): boolean {
    const { lastAddress, lineage, map } = this.#dependencies;
    const { address, introduction, uuid } = answer;
    if (this.mayReachMajority || this.#mayReachOriginal(answer)) {
      this.#dueMs = Number.NEGATIVE_INFINITY;
      return false;
    }
    if (lineage.hasDiverged(uuid) || !lineage.isDescendant(uuid, introduction)) return false;
    // The operator has just sent this node to the branch.
    if (lastAddress.newlyListed.includes(address)) return true;
    if (!introduction.expectsReceiver) return false;
    const nowMs = map.clock.monotonicMs();
    // An earlier wait that has ended without an answer says nothing about the originals today.
    if (nowMs > this.#dueMs + ANSWER_MS_MAX) this.#dueMs = nowMs + ORIGINAL_MS;
    return nowMs >= this.#dueMs;
  }

  /** Whether a member that runs in the branch has left this cluster, or may also run in it. */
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
