// Sends a call to another node directly, or through a third node if the direct link does not work.
// Each request makes one attempt. After a failure, the next request takes the next path.

import type { Clock } from '../../host/host.ts';
import type { ServerLink } from '../../node/store.ts';
import { REMAINING_BYTES } from '../../protocol/calls/call-codecs.ts';
import { PeerCall, type PeerRequest } from '../../protocol/calls/peer-call.ts';
import { optional, record, U32 } from '../../protocol/field-codec.ts';

/** Returns the response of the target, or undefined if the target has not responded. */
export const RELAY = new PeerCall('relay-call', {
  request: record({ target: U32, call: REMAINING_BYTES }),
  response: optional(REMAINING_BYTES),
});

/** A node counts as unreachable when the direct link and two detours have failed. */
export const ATTEMPTS_MAX = 3;
/** A busy node can stall for seconds without being down. */
const BUDGET_MS = 5_000;
/** A relay gives up before its requester does. */
const RELAY_BUDGET_MS = 4_000;
/** A link that has failed although its node counts as alive is avoided for this long. */
const DETOUR_MS = 30_000;
const UNDECODED = { decodeResponse: (bytes: Buffer) => Buffer.from(bytes) };

interface Path {
  /** The number of failures, which selects the path. */
  readonly index: number;
  readonly isAlive: boolean;
  readonly untilMs: number;
}

export class Detours {
  readonly #servers: ServerLink;
  readonly #clock: Clock;
  /** The current paths to the nodes for which a request has failed, by node number. */
  readonly #paths = new Map<number, Path>();

  constructor(servers: ServerLink, clock: Clock) {
    this.#servers = servers;
    this.#clock = clock;
    servers.handle(RELAY, ({ call: bytes, target }) => {
      return this.#send(target, { bytes, call: UNDECODED }, RELAY_BUDGET_MS);
    });
  }

  /** Resolves with undefined if the attempt has failed. */
  async request<Response>(
    node: number,
    request: PeerRequest<Response>,
  ): Promise<Response | undefined> {
    const { reachable } = this.#servers;
    const isAlive = reachable.includes(node);
    const index = this.#findPath(node, isAlive)?.index ?? 0;
    const hop = reachable[(Math.max(0, reachable.indexOf(node)) + index) % reachable.length];
    if (hop === undefined) return undefined;
    const response = await (hop === node
      ? this.#send(node, request, BUDGET_MS)
      : this.#relay(hop, node, request));
    // Requests that fail together move the path on only once.
    if (response === undefined && (this.#findPath(node, isAlive)?.index ?? 0) === index) {
      const untilMs = this.#clock.monotonicMs() + DETOUR_MS;
      this.#paths.set(node, { index: index + 1, isAlive, untilMs });
    }
    return response;
  }

  #findPath(node: number, isAlive: boolean): Path | undefined {
    const path = this.#paths.get(node);
    if (path === undefined) return undefined;
    if (path.isAlive === isAlive && this.#clock.monotonicMs() < path.untilMs) return path;
    this.#paths.delete(node);
    return undefined;
  }

  async #relay<Response>(relay: number, target: number, { bytes, call }: PeerRequest<Response>) {
    const response = await this.#send(relay, RELAY.encode({ target, call: bytes }), BUDGET_MS);
    return response && call.decodeResponse(response);
  }

  /** Unlike a request to one node, a broadcast ends as soon as its recipient is down. */
  #send<Response>(node: number, request: PeerRequest<Response>, budgetMs: number) {
    const responses = this.#servers.broadcast(request, { budgetMs, nodes: [node] });
    return responses?.then(([response]) => response);
  }
}
