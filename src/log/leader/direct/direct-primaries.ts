// Chooses the primary that runs the direct writes of a replica group: the first in this data center
// that seems able to. Nodes that agree on it give their clients one order of a key's commands, so
// that no two of them get the same number from INCR. If they disagree, the writes merge.
//
// All slots of a group have the same first primary. With one for each slot, three times as many
// messages would carry the same writes, and each node would be as busy as that primary is.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { byDataCenter } from '../../../dynamo/protocol/cluster-view.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Group } from '../log/group.ts';

/** How long a member that has failed is passed over. By then, gossip usually knows its state. */
const AVOIDED_MS = 1_000;

interface Candidates {
  readonly near: readonly MemberIndex[];
  readonly far: readonly MemberIndex[];
}

/** Orders a group's members in one data center. Groups that share a member begin differently. */
export function orderPrimaries(members: readonly MemberIndex[]): MemberIndex[] {
  const sorted = members.toSorted((a, b) => a - b);
  const first = sorted.reduce((sum, member) => sum + member, 0) % Math.max(1, sorted.length);
  return [...sorted.slice(first), ...sorted.slice(0, first)];
}

export class DirectPrimaries {
  readonly #context: Pick<ReplicationContext, 'clock' | 'view'>;
  readonly #candidates = new WeakMap<Group, Candidates>();
  /** The monotonic times until which members are passed over. */
  readonly #avoidedUntilMs = new Map<MemberIndex, number>();

  constructor(context: Pick<ReplicationContext, 'clock' | 'view'>) {
    this.#context = context;
  }

  /**
   * `nowMs` is a monotonic time. If no local primary seems alive, a primary elsewhere may still
   * reach the fallbacks here. Returns undefined if no primary seems alive at all.
   */
  choose(group: Group, nowMs: number): MemberIndex | undefined {
    const { view } = this.#context;
    const { far, near } = this.#candidatesOf(group);
    let best: MemberIndex | undefined;
    for (const member of near) {
      if (!view.isAlive(member)) continue;
      if (this.#isFit(member, nowMs)) return member;
      if (best === undefined || this.#endOf(member) < this.#endOf(best)) best = member;
    }
    return best ?? far.find((member) => view.isAlive(member));
  }

  /** Passes over a member that has refused or lost commands. */
  avoid(member: MemberIndex): void {
    this.#avoidedUntilMs.set(member, this.#context.clock.monotonicMs() + AVOIDED_MS);
  }

  /** Passes over this node. Returns whether another primary seems able to write for the group. */
  stepBack(group: Group): boolean {
    const { clock, view } = this.#context;
    this.avoid(view.self);
    const nowMs = clock.monotonicMs();
    const other = this.choose(group, nowMs);
    return other !== undefined && this.#isFit(other, nowMs);
  }

  #candidatesOf(group: Group): Candidates {
    let candidates = this.#candidates.get(group);
    if (candidates === undefined) {
      const [near = [], ...far] = byDataCenter(this.#context.view, group.id.members);
      candidates = { near: orderPrimaries(near), far: far.flatMap(orderPrimaries) };
      this.#candidates.set(group, candidates);
    }
    return candidates;
  }

  #isFit(member: MemberIndex, nowMs: number): boolean {
    const { view } = this.#context;
    if (this.#endOf(member) > nowMs) return false;
    return !view.isSilent(member) && !view.rejectsWrites(member) && !view.isRebuilding(member);
  }

  #endOf(member: MemberIndex): number {
    return this.#avoidedUntilMs.get(member) ?? 0;
  }
}
