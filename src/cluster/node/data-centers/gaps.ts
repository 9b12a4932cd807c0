// Finds the oldest write that a read in another data center may miss (read-lag.ts).

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';

/** The member may lack the writes of this period. There are none if `fromMs` is Infinity. */
export interface Gap {
  readonly member: MemberIndex;
  readonly fromMs: number;
  readonly toMs: number;
}

interface Reads {
  /** The number of replicas that a read asks. */
  readonly askedCount: number;
  /** The members that no read can ask. */
  readonly down: ReadonlySet<MemberIndex>;
}

/** Returns the first time that the gaps of enough members cover, or Infinity. */
export function findOldestUnreadableMs(all: readonly Gap[], { askedCount, down }: Reads): number {
  const gaps = all.filter(({ fromMs }) => fromMs < Number.POSITIVE_INFINITY);
  const unreadable = gaps.filter(({ fromMs: timeMs }) => {
    const covering = gaps.filter(({ fromMs, toMs }) => fromMs <= timeMs && timeMs <= toMs);
    const lacking = new Set(covering.map(({ member }) => member));
    return lacking.size >= askedCount && !lacking.isSubsetOf(down);
  });
  return Math.min(...unreadable.map(({ fromMs }) => fromMs));
}
