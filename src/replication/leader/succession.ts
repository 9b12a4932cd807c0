// Conditional writes of a key must run one after the other, so all of them run on the first live
// primary of its slot. When a move gives the slot another first primary, nodes learn of it one
// after the other. The next one therefore waits until the former one has taken the topology: from
// then on the former one begins no such write, and has none under way.
//
// Meanwhile a node may forward a request to nodes for which another one coordinates it: they follow
// another topology, or take other nodes for alive. If nobody takes it, it is sent again.

import type { Slot } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { answerOf, type ClusterView } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { GetOutcome, WriteOutcome } from '../../protocol/request.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** Interval of the questions to a former leader that still has requests under way. */
const ASK_MS = 20;
/** Pause before a request is sent again that nobody took. */
const AGAIN_MS = 20;

export class Succession {
  readonly #context: ReplicationContext;
  /** By member, the latest topology that it is known to have taken. */
  readonly #taken = new Map<MemberIndex, number>();

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  /**
   * Resolves with true as soon as nobody but this node leads the slot, and with false if that is
   * not known at the deadline.
   */
  async completed(keyspace: Keyspace, slot: Slot, deadlineMs: number): Promise<boolean> {
    const { clock, peers, view } = this.#context;
    for (;;) {
      const former = otherLeader(view, keyspace, slot);
      const { epoch } = view;
      // What it has taken since may wait for a request that it has sent here.
      const since = view.ledSince(slot);
      if (former === undefined || (this.#taken.get(former) ?? 0) >= since) return true;
      const leftMs = deadlineMs - clock.monotonicMs();
      if (leftMs <= 0) return false;
      const answer = await answerOf(peers, former, { kind: 'exchange-topology', epoch }, leftMs);
      if (answer.kind === 'topology') this.#taken.set(former, answer.taken);
      if (answer.kind === 'topology' && answer.taken >= since) continue;
      await new Promise<void>((resolve) => clock.after(ASK_MS, resolve));
    }
  }
}

/**
 * The outcome of a request that was forwarded, or that of `again` if nobody took it because the
 * topology is changing. `again` gets the time at which it must be over. `led` is the slot of a
 * request that only its leader takes: while that is contested, no other primary stands in.
 */
export async function orAgain<Outcome extends GetOutcome | WriteOutcome>(
  { clock, requestMs, view }: ReplicationContext,
  forwarded: Promise<Outcome>,
  again: (endMs: number) => MaybePromise<Outcome>,
  endMs = clock.monotonicMs() + requestMs,
  led?: { readonly keyspace: Keyspace; readonly slot: Slot },
): Promise<Outcome> {
  const { epoch } = view;
  const outcome = await forwarded;
  const isNothing = outcome.kind === 'no-answer' || outcome.kind === 'not-applied';
  if (!isNothing || clock.monotonicMs() >= endMs) return outcome;
  if (view.epoch === epoch) {
    const isUnclaimed =
      led !== undefined &&
      !('why' in outcome) &&
      isContested(view, led.keyspace, led.slot) &&
      view.leader(led.keyspace, led.slot) !== undefined;
    if (!(view.isChanging || isUnclaimed) || outcome.got > 0) return outcome;
    await new Promise<void>((resolve) => void clock.after(AGAIN_MS, resolve));
  }
  return again(endMs);
}

/** Whether nodes may differ on who leads the slot, because they route by other topologies. */
export function isContested(view: ClusterView, keyspace: Keyspace, slot: Slot): boolean {
  const isMoving = view.otherSide(keyspace, slot) !== undefined;
  return isMoving && (view.isChanging || !view.isFilling(slot));
}

/** The node, apart from this one, that leads the slot by the topology before or after the move. */
function otherLeader(view: ClusterView, keyspace: Keyspace, slot: Slot): MemberIndex | undefined {
  const members = view.otherSide(keyspace, slot)?.primaries;
  const leader = members?.find((member) => view.isAlive(member));
  return leader === view.self ? undefined : leader;
}
