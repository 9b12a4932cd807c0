// What this node knows about the subscribers on the other nodes, so that it sends a message only
// where it may have a receiver. The knowledge is a lease on each node's summary of subscriptions
// (subscription-leases.ts). Without a valid lease, a node gets every message.
//
// Leases are acquired and renewed only when something is published, and no message waits for them.

import type { Clock, Host } from '../../../base/host/host.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import { ACQUIRE, COUNT, LEASE_MS, RELEASE, REVOKE } from './subscription-leases.ts';
import { type Destination, SubscriptionSummary } from './subscription-summary.ts';
import type { Topics } from './topics.ts';

/** A lease is renewed early enough for a round trip between continents. */
const RENEW_AFTER_MS = LEASE_MS - 400;
/** The pause after a revocation, so that a burst of subscriptions waits for one round trip. */
const PAUSE_MS = 250;
/** How long a script waits for the counts of other nodes, while it delays other commands. */
export const COUNT_WAIT_MS = 500;

interface Lease {
  /** The latest summary that has arrived, which is valid only before `untilMs`. */
  summary: SubscriptionSummary | undefined;
  version: number;
  untilMs: number;
  renewAtMs: number;
  revocations: number;
  isRequested: boolean;
  /** Whether the last request has failed. Scripts do not wait for such a node. */
  isSilent: boolean;
}

export class RemoteSubscribers {
  /** Called when the subscriptions of a node have changed during a lease. */
  onRevocation: ((node: number) => void) | undefined;
  readonly #servers: ServerLink;
  readonly #clock: Clock;
  /** Distinguishes this process from the node's earlier and later runs. */
  readonly run: number;
  /** The leases by node number. */
  readonly #leases = new Map<number, Lease>();
  /** The monotonic time at which the last requested lease expires; undefined once it has. */
  #heldUntilMs: number | undefined;
  #isClosed = false;

  constructor(servers: ServerLink, { clock, random }: Pick<Host, 'clock' | 'random'>) {
    this.#servers = servers;
    this.#clock = clock;
    this.run = random.u32();
    servers.handle(REVOKE, (grantor) => {
      const lease = this.#leases.get(grantor);
      if (lease === undefined) return;
      invalidate(lease);
      lease.renewAtMs = clock.monotonicMs() + PAUSE_MS;
      this.onRevocation?.(grantor);
    });
    servers.onHangUp = (grantor) => {
      const lease = this.#leases.get(grantor);
      if (lease === undefined) return;
      invalidate(lease);
      lease.renewAtMs = Math.min(lease.renewAtMs, clock.monotonicMs() + PAUSE_MS);
    };
  }

  /** Whether this node may hold a lease, or has asked for a lease. */
  get holdsLease(): boolean {
    if (this.#heldUntilMs === undefined) return false;
    if (this.#clock.monotonicMs() >= this.#heldUntilMs) this.#heldUntilMs = undefined;
    return this.#heldUntilMs !== undefined;
  }

  /** Returns the other nodes that may have a receiver, including those that seem to be down. */
  route(destination: Destination): number[] {
    return this.#selectNodes((summary) => summary.mayReceive(destination));
  }

  /** Whether a message on one of the topics may have a receiver on another node. */
  mayReceiveAny(topics: Topics): boolean {
    return this.#selectNodes((summary) => summary.mayReceiveAny(topics)).length > 0;
  }

  /**
   * Counts the receivers on the other live nodes, and asks the nodes whose summaries cannot tell.
   * For a node that does not respond, and after `deadlineMs`, the last known summary counts.
   */
  count(destination: Destination, deadlineMs: number): MaybePromise<number> {
    const nowMs = this.#clock.monotonicMs();
    const requests: Promise<number>[] = [];
    let known = 0;
    for (const node of this.#servers.reachable) {
      const lease = this.#useLease(node, nowMs);
      const summary = findValidSummary(lease, nowMs);
      if (summary?.listsAll(destination) || lease.isSilent || nowMs >= deadlineMs) {
        known += lease.summary?.countListed(destination) ?? 0;
        continue;
      }
      // The pause after a revocation would cost each script a round trip.
      if (summary === undefined) this.#acquire(node, lease);
      requests.push(this.#requestCount(node, destination));
    }
    if (requests.length === 0) return known;
    return Promise.all(requests).then((counts) => counts.reduce((a, b) => a + b, known));
  }

  /** Gives up all leases, so that no SUBSCRIBE waits for this node after it has stopped. */
  close(): void {
    this.#isClosed = true;
    const request = RELEASE.encode(this.run);
    for (const [node, lease] of this.#leases) {
      invalidate(lease);
      this.#servers.requestFromNode(node, request);
    }
  }

  /** Returns the other nodes whose summaries match or are unknown. */
  #selectNodes(matches: (summary: SubscriptionSummary) => boolean): number[] {
    const nowMs = this.#clock.monotonicMs();
    return this.#servers.others.filter((node) => {
      const summary = findValidSummary(this.#useLease(node, nowMs), nowMs);
      return summary === undefined || matches(summary);
    });
  }

  /** Returns the state of a node's lease, and renews it if that is due. */
  #useLease(node: number, nowMs: number): Lease {
    const lease = this.#leases.get(node) ?? this.#addLease(node);
    if (nowMs >= lease.renewAtMs) this.#acquire(node, lease);
    return lease;
  }

  #addLease(node: number): Lease {
    const members = new Set(this.#servers.others);
    for (const known of this.#leases.keys()) if (!members.has(known)) this.#leases.delete(known);
    const lease: Lease = {
      summary: undefined,
      version: 0,
      untilMs: 0,
      renewAtMs: 0,
      revocations: 0,
      isRequested: false,
      isSilent: false,
    };
    this.#leases.set(node, lease);
    return lease;
  }

  #acquire(node: number, lease: Lease): void {
    if (lease.isRequested || this.#isClosed) return;
    const sentMs = this.#clock.monotonicMs();
    const { revocations } = lease;
    this.#heldUntilMs = sentMs + LEASE_MS;
    lease.isRequested = true;
    lease.renewAtMs = sentMs + PAUSE_MS;
    const request = ACQUIRE.encode({
      node: this.#servers.number,
      run: this.run,
      knownVersion: lease.version,
    });
    this.#servers.requestFromNode(node, request, (response) => {
      lease.isRequested = false;
      lease.isSilent = response === undefined;
      if (response === undefined) return;
      const { version, summary } = response;
      if (version !== lease.version) {
        lease.summary = new SubscriptionSummary(summary);
        lease.version = version;
      }
      // A revocation may have overtaken the response.
      if (lease.revocations !== revocations) return;
      lease.untilMs = sentMs + LEASE_MS;
      lease.renewAtMs = sentMs + RENEW_AFTER_MS;
    });
  }

  async #requestCount(node: number, destination: Destination): Promise<number> {
    const lease = this.#leases.get(node) as Lease;
    // The request keeps the usual time limit, because the failure detector counts its timeout.
    const { promise, resolve } = Promise.withResolvers<number | undefined>();
    const timer = this.#clock.after(COUNT_WAIT_MS, () => resolve(undefined));
    void this.#servers.request(node, COUNT.encode(destination)).then(resolve);
    const response = await promise;
    timer.cancel();
    lease.isSilent = response === undefined;
    if (response === undefined) return lease.summary?.countListed(destination) ?? 0;
    return response;
  }
}

function invalidate(lease: Lease): void {
  lease.untilMs = 0;
  lease.revocations += 1;
}

function findValidSummary(lease: Lease, nowMs: number) {
  return nowMs < lease.untilMs ? lease.summary : undefined;
}
