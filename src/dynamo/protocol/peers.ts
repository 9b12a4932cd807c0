// How a node sends requests to other members, and what can become of a request. The node implements
// Peers over the network (node/transport/remote-peers.ts).

import type { MemberIndex } from './addressing.ts';
import type { Reply, Request } from './messages/messages.ts';
import type { RelayableRequest } from './wire/relayable.ts';

/** Milliseconds added to the timeout of a forwarded request for the transit of its response. */
export const TRANSIT_GRACE_MS = 200;

export type PeerResponse = Reply | Lost;

/**
 * Means that no response will arrive. If `wasSent` is false, the request certainly never reached
 * the member.
 */
export interface Lost {
  readonly kind: 'lost';
  readonly wasSent: boolean;
}

/**
 * The order in which messages cross the link to another data center. It has no effect within a
 * data center.
 *
 * - `urgent`: a client waits for the response.
 * - `deferred`: a client's write whose outcome does not depend on the response.
 * - `background`: hints, repairs, transfers, loads and backups.
 */
export type Priority = 'urgent' | 'deferred' | 'background';

/**
 * A request to one or more members, with its timeout and callbacks. Each member either responds or
 * counts as lost.
 */
export interface OutgoingRequest {
  readonly request: Request;
  /**
   * Timeout in milliseconds, after which members that have not responded count as lost. With
   * Infinity, the request costs nothing while it waits, and the caller must watch the members.
   */
  readonly budgetMs: number;
  /**
   * The default depends on the kind of the request. Unless a request to another data center is
   * urgent, its timeout begins when it has crossed the link.
   */
  readonly priority?: Priority | undefined;
  /**
   * If defined, a request to another data center does not count as lost while it is under way, so
   * that nothing is sent in its place. This function is called when its timeout has passed.
   */
  readonly onOverdue?: () => void;
  /** Called synchronously with a function that makes the members count as lost at once. */
  readonly onOpen?: (giveUp: () => void) => void;
  /**
   * Whether the request's only member counts as lost as soon as it is down or silent. A member
   * that is late is probed meanwhile, so it may take the whole budget if it responds to the probes.
   */
  readonly endsOnSilence?: boolean;
  /** With `endsOnSilence`, called repeatedly while the member does not even answer a probe. */
  readonly onUnanswered?: (() => void) | undefined;
  /**
   * Called once for each member that the request was sent to, and never synchronously within
   * sendRequest().
   */
  readonly onResponse: (member: MemberIndex, response: PeerResponse) => void;
  /**
   * If a member has not responded after this many milliseconds, onSlow is called once, shortly
   * afterwards.
   */
  readonly slowAfterMs?: number;
  readonly onSlow?: () => void;
  /**
   * Whether the request is sent before the end of the event-loop tick, along with everything queued
   * for the same member.
   */
  readonly leavesAtOnce?: boolean;
  /**
   * Whether the request ends a lease. It then also travels on a connection without other traffic,
   * even to a member that seems to be down, so that a paused leaseholder finds it when it resumes.
   */
  readonly isRevocation?: boolean;
}

/** A call that another member may relay, because its request is idempotent. */
export interface RelayableCall extends OutgoingRequest {
  readonly request: RelayableRequest;
}

export interface RequestSender {
  sendRequest(members: readonly MemberIndex[], call: OutgoingRequest): void;
}

export interface Peers extends RequestSender {
  /**
   * Returns the clock value that this node reports to peers: monotonic milliseconds from an origin
   * that differs after each start.
   */
  clockMs(): number;
  /** Opens the connection for revocations. Call this when granting a lease to the member. */
  prepareRevocation(member: MemberIndex): void;
  /**
   * Like sendRequest(), for members behind a link that the request should cross only once. One
   * member receives the request and relays it to the other members, and each responds directly. The
   * request is repeated if there is evidence that it was lost (node/transport/far/relays.ts).
   */
  requestThrough(members: readonly MemberIndex[], call: RelayableCall): void;
  /**
   * If writes or log entries are piling up before links to other data centers, returns the bytes
   * that have been sent on all such links, which show the progress.
   */
  measureBacklogProgress(): number | undefined;
}

/** Sends a request to any member, including this node. */
export type SendRequest = (member: MemberIndex, request: Request) => Promise<PeerResponse>;

export type CallOptions = Pick<
  OutgoingRequest,
  'endsOnSilence' | 'isRevocation' | 'onOpen' | 'onSlow' | 'onUnanswered' | 'slowAfterMs'
>;

/** Sends a request to one member and resolves with its response. Never rejects. */
export function callPeer(
  peers: RequestSender,
  member: MemberIndex,
  request: Request,
  budgetMs: number,
  options?: CallOptions,
): Promise<PeerResponse> {
  return new Promise((resolve) => {
    const onResponse = (_: MemberIndex, response: PeerResponse) => resolve(response);
    peers.sendRequest([member], { request, budgetMs, onResponse, ...options });
  });
}
