// Conditional writes to a key must be serialized, so they all run on the first live primary of its
// slot. When a migration gives the slot a new first primary, nodes learn of the change at different
// times. The new leader therefore waits until the former leader has adopted the new topology: from
// then on, the former leader starts no conditional write and has none in flight.
//
// During the change, a node may forward a request to nodes that consider another node its
// coordinator, because they follow a different topology or disagree about which nodes are alive. If
// no node accepts the request, it is retried.

import type { Slot } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { sleep } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { type ClusterView, callPeer } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { GetOutcome, WriteOutcome } from '../../protocol/request.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** Interval for polling a former leader that still has requests in flight. */
const POLL_INTERVAL_MS = 20;
/** Delay before retrying a request that no node accepted. */
const RETRY_DELAY_MS = 20;

export class Succession {
  readonly #context: ReplicationContext;
  /** Maps each member to the latest epoch that it is known to have adopted. */
  readonly #adoptedEpochs = new Map<MemberIndex, number>();

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  /** Whether this node, which leads the slot, already knows that no former leader is active. */
  isSoleLeader(keyspace: Keyspace, slot: Slot): boolean {
    const { view } = this.#context;
    const former = otherLeader(view, keyspace, slot);
    return former === undefined || (this.#adoptedEpochs.get(former) ?? 0) >= view.ledSince(slot);
  }

  /**
   * Resolves to true as soon as this node is the only leader of the slot, or to false if that is
   * still unconfirmed at the deadline.
   */
  async waitForSoleLeadership(
    keyspace: Keyspace,
    slot: Slot,
    deadlineMs: number,
  ): Promise<boolean> {
    const { clock, peers, view } = this.#context;
    for (;;) {
      const former = otherLeader(view, keyspace, slot);
      const { epoch } = view;
      // Do not wait for the latest epoch: the former leader's adoption of it may be blocked by a
      // request that it forwarded to this node.
      const since = view.ledSince(slot);
      if (former === undefined || this.isSoleLeader(keyspace, slot)) return true;
      const leftMs = deadlineMs - clock.monotonicMs();
      if (leftMs <= 0) return false;
      const response = await callPeer(peers, former, { kind: 'exchange-topology', epoch }, leftMs);
      if (response.kind === 'topology') this.#adoptedEpochs.set(former, response.taken);
      if (response.kind === 'topology' && response.taken >= since) continue;
      await sleep(clock, POLL_INTERVAL_MS);
    }
  }
}

/**
 * Returns the outcome of a forwarded request, or the outcome of `retry` if no node accepted the
 * request because the topology is changing. `retry` receives the deadline. `led` is the slot of a
 * request that only the slot's leader accepts: while leadership is contested, no other primary
 * substitutes for the leader.
 */
export async function retryIfUnclaimed<Outcome extends GetOutcome | WriteOutcome>(
  { clock, requestMs, view }: ReplicationContext,
  forwarded: Promise<Outcome>,
  retry: (endMs: number) => MaybePromise<Outcome>,
  endMs = clock.monotonicMs() + requestMs,
  led?: { readonly keyspace: Keyspace; readonly slot: Slot },
): Promise<Outcome> {
  const { epoch } = view;
  const outcome = await forwarded;
  const isUnhandled = outcome.kind === 'no-answer' || outcome.kind === 'not-applied';
  if (!isUnhandled || clock.monotonicMs() >= endMs) return outcome;
  if (view.epoch === epoch) {
    const isUnclaimed =
      led !== undefined &&
      !('why' in outcome) &&
      isContested(view, led.keyspace, led.slot) &&
      view.leader(led.keyspace, led.slot) !== undefined;
    if (!(view.isChanging || isUnclaimed) || outcome.got > 0) return outcome;
    await sleep(clock, RETRY_DELAY_MS);
  }
  return retry(endMs);
}

/**
 * Whether nodes may disagree about the slot's leader because they route by different topologies.
 */
export function isContested(view: ClusterView, keyspace: Keyspace, slot: Slot): boolean {
  const isMoving = view.otherSide(keyspace, slot) !== undefined;
  return isMoving && (view.isChanging || !view.isFilling(slot));
}

/**
 * Returns the slot's leader on the other side of its migration, unless that leader is this node.
 */
function otherLeader(view: ClusterView, keyspace: Keyspace, slot: Slot): MemberIndex | undefined {
  const members = view.otherSide(keyspace, slot)?.primaries;
  const leader = members?.find((member) => view.isAlive(member));
  return leader === view.self ? undefined : leader;
}
