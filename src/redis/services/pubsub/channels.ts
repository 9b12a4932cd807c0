// The subscriptions of the clients of this node. Names are kept as latin1 strings, which hold any
// bytes. Sharded channels (SSUBSCRIBE) are a separate set of names.
//
// A message is compared with every pattern, and neither a message from another node nor a keyspace
// event can be rejected. So the work per message is bounded at the time a pattern is subscribed to.
//
// When a limit of the node is reached, the connection that uses the most of it bears the cost: it
// is refused, or disconnected to make room for a connection that uses less than half as much. The
// same rule applies first to users, so that many small connections of one user count together.

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import { type Glob, parseClientGlob } from '../../../base/glob.ts';
import { keyspaceOfEventChannel } from '../../commands/keyspace-events.ts';
import type { Reply } from '../../commands/replies/reply.ts';
import { fitToHeap } from '../../sessions/limits.ts';
import { countOf, type Listener, SCOPES, type Scope } from '../../sessions/listener.ts';
import { type SubscriberChange, SummaryBuilder } from './subscription-summary.ts';
import { CHANNEL_SCOPES, coversChannel, mayMatch, scopeOf, type Topics } from './topics.ts';

export const LISTENING_COMMANDS: Readonly<Record<Scope, string>> = {
  channels: 'subscribe',
  patterns: 'psubscribe',
  shardChannels: 'ssubscribe',
};

/** A number of subscriptions or patterns, and the bytes of their names. */
interface Usage {
  count: number;
  bytes: number;
}

/** What a listener uses of each limit of the node. Shared patterns count for each subscriber. */
interface ListenerUsage {
  readonly subscriptions: Usage;
  readonly patterns: Usage;
  stepsPerByte: number;
}

/** A limit of the node that leaves no room for a new subscription. */
interface Shortage {
  readonly error: KvorumError;
  /** How much of the limit the subscription needs. */
  readonly needed: number;
  measure(usage: ListenerUsage): number;
}

export interface SubscriptionLimits {
  readonly connection: Readonly<Usage>;
  readonly node: Readonly<Usage>;
  /** Limits for the distinct patterns on this node. */
  readonly patterns: Readonly<Usage>;
  /** Maximum sum of Glob.stepsPerByte over the distinct patterns. */
  readonly stepsPerByteMax: number;
}

const MIB = 1024 * 1024;
/** Heap used by a subscription in addition to its name, rounded up. */
const SUBSCRIPTION_OVERHEAD_BYTES = 160;
/** Maximum length of a channel name; enough for the keyspace events of the longest key. */
export const CHANNEL_BYTES_MAX = 17 * 1024;

export const DEFAULT_SUBSCRIPTION_LIMITS: SubscriptionLimits = {
  connection: { count: 250_000, bytes: 16 * MIB },
  // All names must fit into the single frame in which another node receives them for PUBSUB
  // CHANNELS.
  node: {
    count: Math.floor(
      fitToHeap(500_000 * SUBSCRIPTION_OVERHEAD_BYTES) / SUBSCRIPTION_OVERHEAD_BYTES,
    ),
    bytes: 22 * MIB,
  },
  // The pattern limit: matching a message against this many patterns takes a millisecond or two.
  patterns: { count: 25_000, bytes: MIB },
  // With this limit the longest channel name takes 35 million steps, and a typical name 100,000.
  stepsPerByteMax: 2_000,
};

/**
 * A single subscriber is stored directly, because most names have one and a Set would double their
 * memory.
 */
type Subscribers = Listener | Set<Listener>;

interface Pattern {
  readonly key: string;
  readonly name: Buffer;
  readonly glob: Glob;
}

export class Channels {
  /** Called whenever the result of summary() has changed. */
  onSummaryChange: (() => void) | undefined;
  /** Called after the first subscription of this node, and after the end of its last. */
  onListeningChange: ((isListening: boolean) => void) | undefined;
  /** Must remove all subscriptions of a listener. Without it, no listener makes room for others. */
  evict: ((listener: Listener) => void) | undefined;
  readonly #limits: SubscriptionLimits;
  readonly #subscribers: Readonly<Record<Scope, Map<string, Subscribers>>> = {
    channels: new Map(),
    patterns: new Map(),
    shardChannels: new Map(),
  };
  /** The compiled patterns. Invariant: has the same keys as `#subscribers.patterns`. */
  readonly #patterns = new Map<string, Pattern>();
  /**
   * The usage of each listener. Invariant: every count is above 0, and they add up to `#nodeUsage`.
   */
  readonly #usages = new Map<Listener, ListenerUsage>();
  readonly #nodeUsage: Usage = { count: 0, bytes: 0 };
  readonly #patternUsage: Usage = { count: 0, bytes: 0 };
  #stepsPerByte = 0;
  readonly #summary = new SummaryBuilder();

  constructor(limits = DEFAULT_SUBSCRIPTION_LIMITS) {
    this.#limits = limits;
  }

  /** The used fraction of the node's limit that is nearest to being reached. */
  get usedShare(): number {
    const { node, patterns, stepsPerByteMax } = this.#limits;
    return Math.max(
      this.#nodeUsage.count / node.count,
      this.#nodeUsage.bytes / node.bytes,
      this.#patternUsage.count / patterns.count,
      this.#patternUsage.bytes / patterns.bytes,
      this.#stepsPerByte / stepsPerByteMax,
    );
  }

  /**
   * Subscribes to all names, and returns countOf() after each. If a limit is exceeded it subscribes
   * to none, and throws VALUE_TOO_LARGE.
   */
  joinAll(listener: Listener, scope: Scope, names: readonly Buffer[]): number[] {
    const added: Buffer[] = [];
    try {
      return names.map((name) => {
        if (this.join(listener, scope, name)) added.push(name);
        return countOf(listener, scope);
      });
    } catch (thrown) {
      for (const name of added) this.leave(listener, scope, name);
      throw thrown;
    }
  }

  /**
   * Subscribes and returns whether the subscription is new. Throws VALUE_TOO_LARGE without changing
   * the listener's subscriptions.
   */
  join(listener: Listener, scope: Scope, name: Buffer): boolean {
    checkChannelName(name);
    const key = name.toString('latin1');
    if (listener.listening?.[scope].has(key)) return false;
    const usage = this.#usages.get(listener) ?? createUsage();
    const own = findShortage(usage.subscriptions, key, this.#limits.connection);
    if (own !== undefined) throw refuse(this.#limits.connection, 'subscriptions of a connection');
    const pattern = scope === 'patterns' ? (this.#patterns.get(key) ?? compile(key)) : undefined;
    this.#makeRoom(listener, key, pattern);
    const subscribers = this.#subscribers[scope].get(key);
    if (subscribers === undefined && pattern !== undefined) this.#addPattern(pattern);
    if (subscribers instanceof Set) subscribers.add(listener);
    else
      this.#subscribers[scope].set(key, subscribers ? new Set([subscribers, listener]) : listener);
    listener.listening ??= { channels: new Set(), patterns: new Set(), shardChannels: new Set() };
    listener.listening[scope].add(key);
    this.#usages.set(listener, usage);
    accountListener(usage, { key, pattern }, 1);
    account(this.#nodeUsage, key, 1);
    if (this.#nodeUsage.count === 1) this.onListeningChange?.(true);
    this.#updateSummary(scope, key, { change: 1, count: this.#countByKey(scope, key) });
    return true;
  }

  leave(listener: Listener, scope: Scope, name: Buffer): void {
    this.#leave(listener, scope, name.toString('latin1'));
  }

  /** Removes all subscriptions of a listener. Called when its connection is closed or reset. */
  leaveAll(listener: Listener): void {
    const { listening } = listener;
    if (listening === undefined) return;
    for (const scope of SCOPES) {
      for (const key of listening[scope]) this.#leave(listener, scope, key);
    }
  }

  /** Returns all listeners that have a subscription on this node. */
  listeners(): ReadonlySet<Listener> {
    return new Set(this.#usages.keys());
  }

  /** Returns the listeners that a message on one of the topics may be for. */
  findListeners(topics: Topics): ReadonlySet<Listener> {
    const found = new Set<Listener>();
    const addSubscribers = (scope: Scope, key: string) => {
      for (const listener of this.#listSubscribers(scope, key)) found.add(listener);
    };
    for (const scope of CHANNEL_SCOPES) {
      const own = topics.filter((topic) => scopeOf(topic) === scope);
      const hasPrefix = own.some(({ isPrefix }) => isPrefix);
      for (const key of hasPrefix ? this.#subscribers[scope].keys() : own.map(({ text }) => text)) {
        if (coversChannel(own, scope, key)) addSubscribers(scope, key);
      }
    }
    for (const pattern of this.#patterns.values()) {
      if (topics.some((topic) => mayMatch(pattern, topic))) addSubscribers('patterns', pattern.key);
    }
    return found;
  }

  /** Sends a message to the subscribers on this node and returns the number of deliveries. */
  publish(scope: 'channels' | 'shardChannels', channel: Buffer, message: Buffer): number {
    const kind = scope === 'channels' ? 'message' : 'smessage';
    const text = channel.toString('latin1');
    const keyspace = keyspaceOfEventChannel(text);
    let count = this.#send(scope, text, [kind, channel, message], keyspace);
    for (const { key, name } of this.#matchingPatterns(scope, channel)) {
      count += this.#send('patterns', key, ['pmessage', name, channel, message], keyspace);
    }
    return count;
  }

  /** Returns the number of deliveries that publish() would make. */
  reach(scope: 'channels' | 'shardChannels', channel: Buffer): number {
    let count = this.count(scope, channel);
    for (const { name } of this.#matchingPatterns(scope, channel)) {
      count += this.count('patterns', name);
    }
    return count;
  }

  get isEmpty(): boolean {
    return this.#nodeUsage.count === 0;
  }

  /** Returns the encoded summary of the subscriptions (subscription-summary.ts). */
  summary(): Buffer {
    return this.#summary.encode();
  }

  #updateSummary(scope: Scope, key: string, update: SubscriberChange): void {
    if (this.#summary.update(scope, key, update)) this.onSummaryChange?.();
  }

  /** Returns the names that have a subscriber, as latin1 strings. */
  names(scope: Scope): string[] {
    return [...this.#subscribers[scope].keys()];
  }

  /** Returns the number of names that have a subscriber. */
  size(scope: Scope): number {
    return this.#subscribers[scope].size;
  }

  /** Returns the number of subscribers of this name. */
  count(scope: Scope, name: Buffer): number {
    return this.#countByKey(scope, name.toString('latin1'));
  }

  #countByKey(scope: Scope, key: string): number {
    const subscribers = this.#subscribers[scope].get(key);
    return subscribers instanceof Set ? subscribers.size : Number(subscribers !== undefined);
  }

  #listSubscribers(scope: Scope, key: string): Listener[] {
    const subscribers = this.#subscribers[scope].get(key);
    if (subscribers === undefined) return [];
    return subscribers instanceof Set ? [...subscribers] : [subscribers];
  }

  #matchingPatterns(scope: Scope, channel: Buffer): Pattern[] {
    const matching: Pattern[] = [];
    if (scope === 'shardChannels') return matching;
    for (const pattern of this.#patterns.values()) {
      if (pattern.glob.matches(channel)) matching.push(pattern);
    }
    return matching;
  }

  #send(scope: Scope, key: string, message: readonly Reply[], keyspace?: number): number {
    let all = this.#listSubscribers(scope, key);
    if (keyspace !== undefined) {
      const use = { command: LISTENING_COMMANDS[scope], keyspaces: [keyspace] };
      all = all.filter((listener) => listener.account?.rights.denial(use) === undefined);
    }
    for (const listener of all) listener.push(message);
    return all.length;
  }

  /** Evicts the listeners that use the most, until a subscription fits. Throws VALUE_TOO_LARGE. */
  #makeRoom(own: Listener, key: string, pattern: Pattern | undefined): void {
    for (;;) {
      const shortage = this.#findNodeShortage(key, pattern);
      if (shortage === undefined) return;
      const largest = this.#chooseEvicted(own, shortage);
      if (largest === undefined || this.evict === undefined) throw shortage.error;
      this.evict(largest);
      assert(!this.#usages.has(largest), 'an evicted listener has no subscriptions');
    }
  }

  /** Returns the largest listener of a much larger user, or a much larger listener of its user. */
  #chooseEvicted(own: Listener, { measure, needed }: Shortage): Listener | undefined {
    const byUser = new Map<Listener['account'], Map<Listener, number>>();
    const totals = new Map<Listener['account'], number>();
    for (const [listener, usage] of this.#usages) {
      const { account } = listener;
      byUser.getOrInsertComputed(account, () => new Map()).set(listener, measure(usage));
      totals.set(account, (totals.get(account) ?? 0) + measure(usage));
    }
    // The margin keeps clients of a similar size from evicting each other in turn.
    const user = findLargest(totals, 2 * ((totals.get(own.account) ?? 0) + needed));
    if (user !== undefined) return findLargest(byUser.get(user), 0);
    const sizes = byUser.get(own.account);
    return findLargest(sizes, 2 * ((sizes?.get(own) ?? 0) + needed));
  }

  #findNodeShortage(key: string, pattern: Pattern | undefined): Shortage | undefined {
    const { node, patterns, stepsPerByteMax } = this.#limits;
    const unit = findShortage(this.#nodeUsage, key, node);
    if (unit !== undefined) {
      const error = refuse(node, 'subscriptions on a node');
      return { error, needed: sizeOf(key)[unit], measure: (usage) => usage.subscriptions[unit] };
    }
    if (pattern === undefined || this.#patterns.has(key)) return undefined;
    const patternUnit = findShortage(this.#patternUsage, key, patterns);
    if (patternUnit !== undefined) {
      const error = refuse(patterns, 'distinct patterns on a node');
      const needed = sizeOf(key)[patternUnit];
      return { error, needed, measure: (usage) => usage.patterns[patternUnit] };
    }
    const needed = pattern.glob.stepsPerByte;
    if (this.#stepsPerByte + needed <= stepsPerByteMax) return undefined;
    const what = `a node accepts at most ${stepsPerByteMax} patterns with text between two stars`;
    const fix = 'Nothing was subscribed to. Use patterns with a single star.';
    const error = new KvorumError(
      'VALUE_TOO_LARGE',
      `${what}, and fewer if that text is long`,
      fix,
    );
    return { error, needed, measure: (usage) => usage.stepsPerByte };
  }

  #addPattern(pattern: Pattern): void {
    this.#patterns.set(pattern.key, pattern);
    this.#stepsPerByte += pattern.glob.stepsPerByte;
    account(this.#patternUsage, pattern.key, 1);
  }

  #leave(listener: Listener, scope: Scope, key: string): void {
    if (!listener.listening?.[scope].delete(key)) return;
    const usage = this.#usages.get(listener) as ListenerUsage;
    const pattern = scope === 'patterns' ? this.#patterns.get(key) : undefined;
    accountListener(usage, { key, pattern }, -1);
    account(this.#nodeUsage, key, -1);
    if (this.isEmpty) this.onListeningChange?.(false);
    this.#updateSummary(scope, key, { change: -1, count: this.#countByKey(scope, key) - 1 });
    if (usage.subscriptions.count === 0) this.#usages.delete(listener);
    const subscribers = this.#subscribers[scope].get(key);
    if (subscribers instanceof Set && subscribers.delete(listener) && subscribers.size > 0) return;
    this.#subscribers[scope].delete(key);
    if (pattern === undefined) return;
    this.#stepsPerByte -= pattern.glob.stepsPerByte;
    this.#patterns.delete(key);
    account(this.#patternUsage, key, -1);
  }
}

/** Returns the key with the largest size, if that size is above `least`. */
function findLargest<Key>(sizes: ReadonlyMap<Key, number> | undefined, least: number) {
  let most = least;
  let largest: Key | undefined;
  for (const [key, size] of sizes ?? []) {
    if (size <= most) continue;
    most = size;
    largest = key;
  }
  return largest;
}

function compile(key: string): Pattern {
  const name = Buffer.from(key, 'latin1');
  return { key, name, glob: parseClientGlob(name) };
}

function createUsage(): ListenerUsage {
  const createEmpty = () => ({ count: 0, bytes: 0 });
  return { subscriptions: createEmpty(), patterns: createEmpty(), stepsPerByte: 0 };
}

function sizeOf(key: string): Usage {
  return { count: 1, bytes: key.length };
}

function accountListener(
  usage: ListenerUsage,
  { key, pattern }: { key: string; pattern: Pattern | undefined },
  sign: 1 | -1,
): void {
  account(usage.subscriptions, key, sign);
  if (pattern === undefined) return;
  account(usage.patterns, key, sign);
  usage.stepsPerByte += sign * pattern.glob.stepsPerByte;
}

function account(usage: Usage, key: string, sign: 1 | -1): void {
  usage.count += sign;
  usage.bytes += sign * key.length;
}

/** Returns the part of the limit that leaves no room for a further name. */
function findShortage(usage: Usage, key: string, limit: Readonly<Usage>): keyof Usage | undefined {
  if (usage.count >= limit.count) return 'count';
  return usage.bytes + key.length > limit.bytes ? 'bytes' : undefined;
}

function refuse(limit: Readonly<Usage>, what: string): KvorumError {
  const message = `the ${what} are limited to ${limit.count}, with ${limit.bytes} bytes of names`;
  const fix = 'Nothing was subscribed to. Unsubscribe first, or use another node.';
  return new KvorumError('VALUE_TOO_LARGE', message, fix);
}

/** Throws VALUE_TOO_LARGE if the name of a channel or a pattern is too long. */
export function checkChannelName({ length }: Buffer): void {
  if (length <= CHANNEL_BYTES_MAX) return;
  const message = `the channel name has ${length} bytes; the maximum is ${CHANNEL_BYTES_MAX}`;
  throw new KvorumError('VALUE_TOO_LARGE', message, 'Use a shorter name.');
}
