// Sends a call to another node directly, or through a third node if the direct link does not work.
// Each request makes one attempt. After a failure, the next request takes the next path.

import type { Clock } from '../../../base/host/host.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import { REMAINING_BYTES } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall, type PeerRequest } from '../../../dynamo/protocol/calls/peer-call.ts';
import { optional, record, U32 } from '../../../dynamo/protocol/field-codec.ts';

/** Returns the response of the target, or undefined if the target has not responded. */
export const RELAY = new PeerCall('relay-call', {
  request: record({ target: U32, call: REMAINING_BYTES }),
  response: optional(REMAINING_BYTES),
});

/** A node counts as unreachable when the direct link and two detours have failed. */
export const ATTEMPTS_MAX = 3;
/** The timeout of one attempt. It is long, because a busy node can stall for seconds. */
const BUDGET_MS = 5_000;
/** The timeout of a relay's own request, which must end before its requester gives up. */
const RELAY_BUDGET_MS = 4_000;
/** A link that has failed although its node counts as alive is probed at this interval. */
export const PROBE_INTERVAL_MS = 30_000;
const UNDECODED = { decodeResponse: (bytes: Buffer) => Buffer.from(bytes) };

interface Path {
  /** The node to which requests are sent: a relay, or the target itself. */
  readonly hop: number;
  /** Whether the target counted as alive when the path was chosen. */
  readonly isAlive: boolean;
  probeAtMs: number;
}

export class Detours {
  readonly #servers: ServerLink;
  readonly #clock: Clock;
  /** The current paths, by the node number of their target. */
  readonly #paths = new Map<number, Path>();

  constructor(servers: ServerLink, clock: Clock) {
    this.#servers = servers;
    this.#clock = clock;
    servers.handle(RELAY, ({ call: bytes, target }) => {
      return this.#send(target, { bytes, call: UNDECODED }, RELAY_BUDGET_MS);
    });
  }

  /** Sends a request along the current path to a node. Resolves with undefined if that fails. */
  async request<Response>(
    node: number,
    request: PeerRequest<Response>,
  ): Promise<Response | undefined> {
    const path = this.#findPath(node);
    if (path === undefined) return undefined;
    const { hop } = path;
    const response = await (hop === node
      ? this.#send(node, request, BUDGET_MS)
      : this.#relay(hop, node, request));
    // Requests that fail together move the path on only once.
    if (response === undefined && this.#paths.get(node) === path) this.#choosePath(node, hop);
    return response;
  }

  #findPath(node: number): Path | undefined {
    const { reachable } = this.#servers;
    const path = this.#paths.get(node);
    if (path?.isAlive !== reachable.includes(node) || !reachable.includes(path.hop)) {
      return this.#choosePath(node);
    }
    if (path.hop !== node && path.isAlive) void this.#probeIfDue(node, path);
    return path;
  }

  /** Chooses the best path to a node or, if `failedHop` is given, the next path after that hop. */
  #choosePath(node: number, failedHop?: number): Path | undefined {
    const isAlive = this.#servers.reachable.includes(node);
    const hops = [...(isAlive ? [node] : []), ...this.#servers.listRelays(node)];
    const hop = hops[failedHop === undefined ? 0 : (hops.indexOf(failedHop) + 1) % hops.length];
    if (hop === undefined) return undefined;
    const path = { hop, isAlive, probeAtMs: this.#clock.monotonicMs() + PROBE_INTERVAL_MS };
    this.#paths.set(node, path);
    return path;
  }

  /** Ends a detour if the direct link works again. Messages do not wait for the probe. */
  async #probeIfDue(node: number, path: Path): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < path.probeAtMs) return;
    path.probeAtMs = nowMs + PROBE_INTERVAL_MS;
    if (await this.#servers.isSeenAliveBy(node)) this.#paths.delete(node);
  }

  async #relay<Response>(relay: number, target: number, { bytes, call }: PeerRequest<Response>) {
    const response = await this.#send(relay, RELAY.encode({ target, call: bytes }), BUDGET_MS);
    return response && call.decodeResponse(response);
  }

  /** Sends a request to one node as a broadcast, which ends as soon as that node is down. */
  #send<Response>(node: number, request: PeerRequest<Response>, budgetMs: number) {
    const responses = this.#servers.broadcast(request, { budgetMs, nodes: [node] });
    return responses?.then(([response]) => response);
  }
}
