// Carries invalidations to the target of CLIENT TRACKING REDIRECT if it is connected to another
// node, as happens behind a load balancer or the shared address of a machine.
//
//   find      source → all nodes   whether the target is connected there
//   deliver   source → receiver    the keys for each target → the targets that have disconnected
//   check     receiver → source    twice a second → whether the source still has targets there
//
// No loss goes unnoticed. After a failed delivery, the source invalidates all keys of its targets
// until that is confirmed. A receiver that cannot reach the source does the same by itself, at once
// and then periodically, as write-notifier.ts does for an unreachable node.

import { type Clock, sleep } from '../../../base/host/host.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import { TopicCall } from '../../../dynamo/protocol/calls/topic-call.ts';
import type { Session } from '../../sessions/session.ts';
import { FULL_INVALIDATION_INTERVAL_MS } from './write-notifier.ts';

export const REDIRECT_CALL = new TopicCall<Topics>('tracking-redirects');
const CHECK_MS = 500;
const RETRY_MS = 250;
/** Beyond this size a queue invalidates all keys. JSON needs up to six bytes for each byte. */
const QUEUE_BYTES_MAX = 3 * 1024 * 1024;
const BYTES_PER_KEY = 8;

/** The keys of one invalidation message as byte strings, or null for all keys. */
export type InvalidatedKeys = readonly string[] | null;

interface Delivery {
  readonly source: number;
  /** A target without messages is only announced. */
  readonly messages: readonly (readonly [target: number, messages: readonly InvalidatedKeys[]])[];
}

interface Topics {
  find(target: number): boolean;
  deliver(delivery: Delivery): number[];
  check(receiver: number): boolean;
}

export interface RedirectEndpoints {
  /** Whether a connection of this node can receive invalidations. */
  isConnected(target: number): boolean;
  invalidate(target: number, keys: InvalidatedKeys): void;
  /** Called when an invalidation has found that the target of a session has disconnected. */
  onBroken(session: Session): void;
}

/** The traffic to one node with targets. */
interface Receiver {
  /** Maps each redirecting session to its target. */
  readonly targets: Map<Session, number>;
  queue: Map<number, InvalidatedKeys[]>;
  queuedBytes: number;
  isSending: boolean;
}

interface Source {
  readonly targets: Set<number>;
  deliveries: number;
}

export class TrackingRedirects {
  readonly #servers: ServerLink;
  readonly #clock: Clock;
  readonly #endpoints: RedirectEndpoints;
  /** Both maps are keyed by node number. */
  readonly #receivers = new Map<number, Receiver>();
  readonly #sources = new Map<number, Source>();

  constructor(servers: ServerLink, clock: Clock, endpoints: RedirectEndpoints) {
    this.#servers = servers;
    this.#clock = clock;
    this.#endpoints = endpoints;
    const handler = REDIRECT_CALL.dispatchTo({
      find: (target) => endpoints.isConnected(target),
      deliver: (delivery) => this.#receive(delivery),
      check: (node) => (this.#receivers.get(node)?.targets.size ?? 0) > 0,
    });
    servers.handle(REDIRECT_CALL, handler);
  }

  /** Resolves with the number of the other node that has a connection, as soon as it responds. */
  findNode(target: number): Promise<number | undefined> {
    const request = REDIRECT_CALL.encodeTopic({ topic: 'find', argument: target });
    return new Promise((resolve, reject) => {
      const requests = this.#servers.reachable.map(async (node) => {
        if (await this.#servers.request(node, request)) resolve(node);
      });
      Promise.all(requests).then(() => resolve(undefined), reject);
    });
  }

  /** Sets the target of a session, if its node confirms that. Resolves with whether it has. */
  async add(session: Session, { node, target }: { node: number; target: number }) {
    const fresh = { targets: new Map(), queue: new Map(), queuedBytes: 0, isSending: false };
    const receiver = this.#receivers.getOrInsert(node, fresh);
    const previous = receiver.targets.get(session);
    // The receiver may check the redirect before its confirmation has arrived here.
    receiver.targets.set(session, previous ?? target);
    const isConfirmed = (await this.#deliver(node, [[target, []]])) !== undefined;
    if (isConfirmed) {
      this.remove(session);
      receiver.targets.set(session, target);
    } else if (previous === undefined) receiver.targets.delete(session);
    return isConfirmed;
  }

  remove(session: Session): void {
    for (const { targets } of this.#receivers.values()) targets.delete(session);
  }

  /** Queues an invalidation. Returns false if the session has no target on that node. */
  send(session: Session, node: number, keys: InvalidatedKeys): boolean {
    const receiver = this.#receivers.get(node);
    const target = receiver?.targets.get(session);
    if (receiver === undefined || target === undefined) return false;
    const messages = receiver.queue.get(target) ?? [];
    // A queued invalidation of all keys also covers this change, because it is sent later.
    if (messages.at(-1) === null) return true;
    messages.push(keys);
    receiver.queue.set(target, messages);
    for (const key of keys ?? []) receiver.queuedBytes += BYTES_PER_KEY + key.length;
    if (receiver.queuedBytes > QUEUE_BYTES_MAX) {
      for (const each of receiver.queue.keys()) receiver.queue.set(each, [null]);
      receiver.queuedBytes = 0;
    }
    if (!receiver.isSending) void this.#drain(node, receiver);
    return true;
  }

  async #drain(node: number, receiver: Receiver): Promise<void> {
    receiver.isSending = true;
    while (receiver.queue.size > 0) {
      const sent = receiver.queue;
      receiver.queue = new Map();
      receiver.queuedBytes = 0;
      const isMember = this.#servers.others.includes(node);
      const gone = isMember ? await this.#deliver(node, [...sent]) : [...sent.keys()];
      if (gone === undefined) {
        if (receiver.targets.size === 0) receiver.queue.clear();
        else for (const target of sent.keys()) receiver.queue.set(target, [null]);
        await sleep(this.#clock, RETRY_MS);
      } else if (gone.length > 0) this.#dropTargets(receiver, new Set(gone));
    }
    receiver.isSending = false;
  }

  #dropTargets({ targets }: Receiver, gone: ReadonlySet<number>): void {
    for (const [session, target] of targets) {
      if (!gone.has(target)) continue;
      targets.delete(session);
      this.#endpoints.onBroken(session);
    }
  }

  #deliver(node: number, messages: Delivery['messages']): Promise<number[] | undefined> {
    const argument = { source: this.#servers.number, messages };
    return this.#servers.request(node, REDIRECT_CALL.encodeTopic({ topic: 'deliver', argument }));
  }

  #receive({ source: node, messages }: Delivery): number[] {
    let source = this.#sources.get(node);
    if (source === undefined) {
      source = { targets: new Set(), deliveries: 0 };
      this.#sources.set(node, source);
      void this.#watch(node, source);
    }
    source.deliveries += 1;
    for (const [target, invalidations] of messages) {
      source.targets.add(target);
      for (const keys of invalidations) this.#endpoints.invalidate(target, keys);
    }
    return messages.flatMap(([target]) => (this.#endpoints.isConnected(target) ? [] : target));
  }

  async #watch(node: number, source: Source): Promise<void> {
    const { targets } = source;
    let nextInvalidationMs = 0;
    do {
      await sleep(this.#clock, CHECK_MS);
      const { deliveries } = source;
      const request = REDIRECT_CALL.encodeTopic({ topic: 'check', argument: this.#servers.number });
      const isUsed = await this.#servers.request(node, request);
      const nowMs = this.#clock.monotonicMs();
      if (isUsed !== undefined) nextInvalidationMs = 0;
      else if (nowMs >= nextInvalidationMs) {
        nextInvalidationMs = nowMs + FULL_INVALIDATION_INTERVAL_MS;
        for (const target of targets) this.#endpoints.invalidate(target, null);
      }
      const hasEnded = !(isUsed ?? this.#servers.others.includes(node));
      if (hasEnded && source.deliveries === deliveries) targets.clear();
      for (const target of targets)
        if (!this.#endpoints.isConnected(target)) targets.delete(target);
    } while (targets.size > 0);
    this.#sources.delete(node);
  }
}
