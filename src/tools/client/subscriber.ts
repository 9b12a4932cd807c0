// Subscriptions. All subscriptions of a client share one dedicated connection, because a message
// that is published on any node reaches the subscribers of every node. When that connection fails
// or stops responding, the client subscribes again through another node.

import { badOption, KvorumError } from '../../base/errors.ts';
import { checkText, rejectUnknownOptions } from './argument-checks.ts';
import { abortable, type Cluster } from './cluster.ts';
import { type Codec, checkCodec } from './codecs.ts';
import { pause } from './executor.ts';
import { failureOf, isPermanent } from './failure.ts';
import type { CancelSignal } from './kv-reply.ts';
import type { Lease } from './node-pool.ts';
import { ReplyError, type RespValue } from './reply-parser.ts';
import type { RespConnection } from './resp-connection.ts';

/** A channel, or a glob pattern of channels: `{ pattern: 'orders:*' }`. */
export type Topic = string | { readonly pattern: string };

export interface ChannelMessage<T> {
  readonly channel: string;
  /** The pattern that matched, if any. */
  readonly pattern: string | undefined;
  readonly data: T;
}

export interface SubscribeOptions {
  /** Called when the client has subscribed again. Messages in between were missed. */
  readonly onResubscribe?: () => void;
  /** Ends the subscription. */
  readonly signal?: CancelSignal;
}

/**
 * The messages of some channels, for `for await`. Leaving the loop ends the subscription. If
 * 100,000 messages or 64 MiB wait to be read, the loop ends with OVERLOADED after them.
 */
export interface Subscription<T> extends AsyncIterableIterator<ChannelMessage<T>> {
  /** Unsubscribes and ends the iteration. */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** A topic as the command that subscribes to it. */
type Target = `SUBSCRIBE ${string}` | `PSUBSCRIBE ${string}`;

const WAITING_MAX = 100_000;
const WAITING_BYTES_MAX = 64 * 1024 * 1024;
/** Interval of the PING by which a node that hangs is noticed. */
const HEARTBEAT_MS = 1_000;
const RECONNECT_PAUSE_MS = 100;

/** The messages that wait for one subscription's loop. */
class MessageQueue<T> implements Subscription<T> {
  readonly targets: readonly Target[];
  readonly onResubscribe: (() => void) | undefined;
  readonly #codec: Codec<T>;
  readonly #onEnd: () => Promise<void>;
  #incoming: ChannelMessage<Buffer>[] = [];
  /** The oldest messages in reverse order, because removing from the end of an array is cheap. */
  #outgoing: ChannelMessage<Buffer>[] = [];
  #bytes = 0;
  #changed: PromiseWithResolvers<void> | undefined;
  #ending: Promise<void> | undefined;
  #failure: unknown;

  constructor(
    targets: readonly Target[],
    options: SubscribeOptions & { readonly codec?: Codec<T> },
    onEnd: () => Promise<void>,
  ) {
    this.targets = targets;
    this.onResubscribe = options.onResubscribe;
    this.#codec = checkCodec(options.codec);
    this.#onEnd = onEnd;
  }

  add(message: ChannelMessage<Buffer>): void {
    const count = this.#incoming.push(message) + this.#outgoing.length;
    this.#bytes += message.data.length;
    this.#wake();
    if (count < WAITING_MAX && this.#bytes < WAITING_BYTES_MAX) return;
    const fix = 'Read them faster, or use a stream, which keeps its entries.';
    void this.end(new KvorumError('OVERLOADED', `${count} messages wait to be read`, fix));
  }

  /** Ends the iteration after the waiting messages, with `failure` if there is one. */
  end(failure?: unknown): Promise<void> {
    if (this.#ending === undefined) this.#failure = failure;
    this.#ending ??= this.#onEnd();
    this.#wake();
    return this.#ending;
  }

  async next(): Promise<IteratorResult<ChannelMessage<T>, undefined>> {
    for (;;) {
      if (this.#outgoing.length === 0) this.#outgoing = this.#incoming.splice(0).reverse();
      const message = this.#outgoing.pop();
      if (message !== undefined) return { done: false, value: this.#decode(message) };
      if (this.#failure !== undefined) throw this.#failure;
      if (this.#ending !== undefined) return { done: true, value: undefined };
      this.#changed ??= Promise.withResolvers();
      await this.#changed.promise;
    }
  }

  async return(): Promise<IteratorResult<ChannelMessage<T>, undefined>> {
    await this.close();
    return { done: true, value: undefined };
  }

  close(): Promise<void> {
    this.#incoming = [];
    this.#outgoing = [];
    return this.end();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** A loop that ends with an error of the codec does not call return(), so this unsubscribes. */
  #decode(message: ChannelMessage<Buffer>): ChannelMessage<T> {
    this.#bytes -= message.data.length;
    try {
      return { ...message, data: this.#codec.decode(message.data) };
    } catch (error) {
      void this.close();
      throw error;
    }
  }

  #wake(): void {
    this.#changed?.resolve();
    this.#changed = undefined;
  }
}

/** @internal */
export class Subscriber {
  readonly #cluster: Cluster;
  readonly #queues = new Map<Target, Set<MessageQueue<unknown>>>();
  /** The subscriptions that were confirmed, and so must be restored on a new connection. */
  readonly #active = new Set<MessageQueue<unknown>>();
  #connecting: Promise<RespConnection> | undefined;
  #connection: RespConnection | undefined;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    cluster.closed.addEventListener('abort', () => {
      for (const queue of this.#active) void queue.end();
    });
  }

  async subscribe<T>(
    topics: Topic | readonly Topic[],
    options: SubscribeOptions & { readonly codec?: Codec<T> },
  ): Promise<Subscription<T>> {
    rejectUnknownOptions(options, ['codec', 'onResubscribe', 'signal']);
    const { signal } = options;
    signal?.throwIfAborted();
    const targets = [...new Set([topics].flat().map(toTarget))];
    if (targets.length === 0) throw badOption('there is no channel', 'Pass at least one channel.');
    const close = () => void queue.close();
    const queue: MessageQueue<T> = new MessageQueue(targets, options, () => {
      signal?.removeEventListener('abort', close);
      return this.#remove(queue);
    });
    for (const target of targets) {
      this.#queues.set(target, (this.#queues.get(target) ?? new Set()).add(queue));
    }
    signal?.addEventListener('abort', close);
    try {
      await abortable(this.#confirm(queue), signal);
      return queue;
    } catch (error) {
      close();
      throw error;
    }
  }

  /** Subscribes to the queue's topics, on another connection if this one fails meanwhile. */
  async #confirm(queue: MessageQueue<unknown>): Promise<void> {
    const endMs = performance.now() + this.#cluster.options.timeoutMs;
    for (;;) {
      const connection = await this.#connect();
      if (!this.#isRegistered(queue)) return;
      try {
        await this.#sendSubscriptions(connection, queue);
        if (this.#isRegistered(queue)) this.#active.add(queue);
        return;
      } catch (error) {
        if (connection.isOpen || isPermanent(error) || performance.now() >= endMs) throw error;
        await connection.closed;
      }
    }
  }

  #isRegistered(queue: MessageQueue<unknown>): boolean {
    return this.#queues.get(queue.targets[0] as Target)?.has(queue) === true;
  }

  async #sendSubscriptions(connection: RespConnection, queue: MessageQueue<unknown>) {
    const sent = queue.targets.map((target) => connection.sendWords(splitTarget(target)));
    const refusal = (await Promise.all(sent)).find((reply) => reply instanceof ReplyError);
    if (refusal !== undefined) throw failureOf(refusal).error;
  }

  async #remove(queue: MessageQueue<unknown>): Promise<void> {
    this.#active.delete(queue);
    const sent = queue.targets.map((target) => {
      const queues = this.#queues.get(target);
      queues?.delete(queue);
      if (queues?.size !== 0) return undefined;
      this.#queues.delete(target);
      const [command, name] = splitTarget(target);
      return this.#connection?.send(command.replace('SUB', 'UNSUB'), name);
    });
    // A connection that fails loses its subscriptions anyway.
    await Promise.allSettled(sent);
  }

  #connect(): Promise<RespConnection> {
    this.#connecting ??= this.#open().catch((error) => {
      this.#connecting = undefined;
      throw error;
    });
    return this.#connecting;
  }

  async #open(): Promise<RespConnection> {
    let opened: RespConnection | undefined;
    const exchangeAlone = async (lease: Lease) => {
      // The reply shows that a connection that was idle still works.
      await lease.connection.send('PING');
      lease.onPush = (push) => this.#deliver(push);
      opened = lease.connection;
      return null;
    };
    // A random key spreads the subscribers over the nodes.
    const key = Buffer.from(String(Math.random()));
    await this.#cluster.send({ key, words: [], isRead: true, exchangeAlone });
    const connection = opened as RespConnection;
    this.#connection = connection;
    const heartbeat = setInterval(() => connection.send('PING').catch(() => null), HEARTBEAT_MS);
    void connection.closed.then(() => {
      clearInterval(heartbeat);
      this.#connecting = undefined;
      this.#connection = undefined;
      for (const queue of this.#active) void this.#restore(queue);
    });
    return connection;
  }

  async #restore(queue: MessageQueue<unknown>): Promise<void> {
    this.#active.delete(queue);
    const { closed } = this.#cluster;
    while (this.#isRegistered(queue)) {
      try {
        await this.#confirm(queue);
        // The callback runs on its own, so that its exceptions are the application's.
        if (this.#active.has(queue) && queue.onResubscribe) queueMicrotask(queue.onResubscribe);
        return;
      } catch (error) {
        if (isPermanent(error)) return queue.end(closed.aborted ? undefined : error);
        await pause(RECONNECT_PAUSE_MS, closed);
      }
    }
  }

  #deliver(push: RespValue): void {
    const [kind, ...parts] = push as Buffer[];
    const isMatch = String(kind) === 'pmessage';
    if (!isMatch && String(kind) !== 'message') return;
    const pattern = isMatch ? String(parts.shift()) : undefined;
    const message = { channel: String(parts[0]), pattern, data: parts[1] as Buffer };
    const target: Target = isMatch ? `PSUBSCRIBE ${pattern}` : `SUBSCRIBE ${message.channel}`;
    for (const queue of this.#queues.get(target) ?? []) queue.add(message);
  }
}

function toTarget(topic: Topic): Target {
  if (typeof topic !== 'object') return `SUBSCRIBE ${checkText('a channel', topic)}`;
  rejectUnknownOptions(topic, ['pattern']);
  return `PSUBSCRIBE ${checkText('a pattern', topic.pattern)}`;
}

function splitTarget(target: Target): [command: string, name: string] {
  const space = target.indexOf(' ');
  return [target.slice(0, space), target.slice(space + 1)];
}
