// Chooses the primary that runs the direct writes of a key: the first in this data center that
// seems able to. Nodes that agree on it give their clients one order of the key's commands, so that
// no two of them get the same number from INCR. If they disagree, the writes merge.

import type { MemberIndex, SlotAt } from '../../../dynamo/protocol/addressing.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';

/** How long a member that has failed is passed over. By then, gossip usually knows its state. */
const AVOIDED_MS = 1_000;

export class DirectPrimaries {
  readonly #context: Pick<ReplicationContext, 'clock' | 'view'>;
  /** The monotonic times until which members are passed over. */
  readonly #avoidedUntilMs = new Map<MemberIndex, number>();

  constructor(context: Pick<ReplicationContext, 'clock' | 'view'>) {
    this.#context = context;
  }

  /**
   * `nowMs` is a monotonic time. If no local primary seems alive, a primary elsewhere may still
   * reach the fallbacks here. Returns undefined if no primary seems alive at all.
   */
  choose({ keyspace, slot }: SlotAt, nowMs: number): MemberIndex | undefined {
    const { view } = this.#context;
    const home = view.dataCenterOf(view.self);
    let near: MemberIndex | undefined;
    let far: MemberIndex | undefined;
    for (const member of view.primaries(view.keyspace(keyspace, slot), slot)) {
      if (!view.isAlive(member)) continue;
      if (view.dataCenterOf(member) !== home) far ??= member;
      else if (this.#isFit(member, nowMs)) return member;
      else if (near === undefined || this.#endOf(member) < this.#endOf(near)) near = member;
    }
    return near ?? far;
  }

  /** Passes over a member that has refused or lost commands. */
  avoid(member: MemberIndex): void {
    this.#avoidedUntilMs.set(member, this.#context.clock.monotonicMs() + AVOIDED_MS);
  }

  /** Passes over this node. Returns whether another primary seems able to write the key. */
  stepBack(at: SlotAt): boolean {
    const { clock, view } = this.#context;
    this.avoid(view.self);
    const nowMs = clock.monotonicMs();
    const other = this.choose(at, nowMs);
    return other !== undefined && this.#isFit(other, nowMs);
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
