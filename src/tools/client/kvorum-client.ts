// The TypeScript client. It sends each request to a node that has the key, over one connection to
// each node, and retries only what is safe to retry. This file has the requests that return
// contexts and siblings; commands.ts has the typed views of keys.
//
//   const kv = await connect({ nodes: ['127.0.0.1:7001'] });
//   await kv.put('greeting', 'hello');
//   const { value } = await kv.get('greeting');
//   await kv.close();

import { badOption, hasCode, KvorumError } from '../../base/errors.ts';
import { fanOut } from '../../base/fan-out.ts';
import {
  checkArray,
  checkBytes,
  checkPairs,
  checkText,
  rejectUnknownOptions,
} from './argument-checks.ts';
import type { Change, ChangesOptions } from './change.ts';
import { readChanges, removeConsumer } from './change-feed.ts';
import { Cluster } from './cluster.ts';
import { ClusterExecutor } from './cluster-executor.ts';
import type { Codec } from './codecs.ts';
import { Commands } from './commands.ts';
import { ContentionError } from './contention-error.ts';
import { ATTEMPTS_MAX, backOff } from './executor.ts';
import {
  type Bytes,
  type CancelSignal,
  parseRead,
  parseWritten,
  type Read,
  type Written,
} from './kv-reply.ts';
import { acquireLock, type Lock, type LockOptions } from './lock.ts';
import { parseDestination } from './node-url.ts';
import type { RespValue } from './reply-parser.ts';
import type {
  Key,
  KeysOptions,
  PutOptions,
  ReadOptions,
  UpdateOptions,
  WriteOptions,
} from './request-options.ts';
import { scanPages } from './scan-pages.ts';
import { KvorumSession, type SessionToken } from './session.ts';
import { type SubscribeOptions, Subscriber, type Subscription, type Topic } from './subscriber.ts';
import {
  type Results,
  runTransaction,
  runWatched,
  type WatchOptions,
  type WatchView,
} from './transaction.ts';

export { type ErrorCode, KvorumError } from '../../base/errors.ts';
export type { Change, ChangesOptions } from './change.ts';
export { type Codec, codecs } from './codecs.ts';
export type {
  HashHandle,
  ListHandle,
  RankOptions,
  Scored,
  ScoreRange,
  SetHandle,
  SortedRangeOptions,
  SortedSetHandle,
} from './collection-handles.ts';
export type { Argument, CommandOptions, Commands, Reply, Script, ScriptCall } from './commands.ts';
export { type ContentionCode, ContentionError } from './contention-error.ts';
export type { KeyHandle, ScanOptions, WaitOptions } from './key-handle.ts';
export type { Context, Read, Written } from './kv-reply.ts';
export type { Lock, LockOptions } from './lock.ts';
export type {
  Key,
  KeysOptions,
  Level,
  PutOptions,
  ReadOptions,
  UpdateOptions,
  WriteOptions,
} from './request-options.ts';
export type { KvorumSession, SessionToken } from './session.ts';
export type {
  ConsumeOptions,
  ConsumerGroup,
  FollowOptions,
  GroupReadOptions,
  StreamAddOptions,
  StreamEntry,
  StreamHandle,
  StreamRangeOptions,
} from './stream-handle.ts';
export type { ChannelMessage, SubscribeOptions, Subscription, Topic } from './subscriber.ts';
export type { Results, WatchOptions, WatchView } from './transaction.ts';
export type {
  CounterHandle,
  ExpiryOptions,
  ValueHandle,
  ValuePutOptions,
  ValueUpdateOptions,
} from './value-handles.ts';

export interface ConnectOptions {
  /**
   * The Redis or HTTP addresses of some nodes of the cluster, as `host:port` or
   * `redis://user:password@host:port/keyspace`. The client learns the other nodes from them, and
   * uses only these addresses where it cannot reach the others, as behind a forwarded port.
   */
  readonly nodes: readonly string[];
  /** The user name, if no URL contains it. Default: `default`. */
  readonly user?: string;
  readonly password?: string;
  /** Name or number of the keyspace. Default: `default`, which has number 0. */
  readonly keyspace?: string;
  /** Timeout of a request with all its retries. Default: 5,000 ms. */
  readonly timeoutMs?: number;
  /** Settings for `rediss://` and `https://` nodes, in PEM format. */
  readonly tls?: {
    /** The CA certificates that sign the nodes' certificates. Default: those of Node.js. */
    readonly ca?: string | Uint8Array;
    /** A client certificate and its key, for nodes that require one. */
    readonly cert?: string | Uint8Array;
    readonly key?: string | Uint8Array;
  };
}

interface KeyRequest {
  readonly command: 'KV.GET' | 'KV.PUT' | 'KV.DEL';
  readonly key: Key;
  readonly wanted: readonly (string | Buffer | number)[];
  readonly signal: AbortSignal | undefined;
  /** Whether this is a fast-path request; see ClusterRequest. */
  readonly isPlain: boolean;
}

const TIMEOUT_MS = 5_000;
/**
 * Maximum number of in-flight requests of getMany() and putMany(). It keeps every connection busy
 * without long queues.
 */
const IN_FLIGHT_MAX = 256;
const SCAN_COUNT = 1_000;

const CONNECT_OPTIONS: readonly (keyof ConnectOptions)[] = [
  'nodes',
  'user',
  'password',
  'keyspace',
  'timeoutMs',
  'tls',
];
const READ_OPTIONS: readonly (keyof ReadOptions)[] = ['after', 'r', 'signal'];
const WRITE_OPTIONS: readonly (keyof WriteOptions)[] = ['context', 'condition', 'w', 'signal'];
const PUT_OPTIONS: readonly (keyof PutOptions)[] = [...WRITE_OPTIONS, 'ttlMs'];
const UPDATE_OPTIONS: readonly (keyof UpdateOptions)[] = ['w', 'signal', 'ttlMs', 'attemptsMax'];
const TRY_LOCK_OPTIONS: readonly (keyof LockOptions)[] = ['keyspace', 'ttlMs', 'signal'];

/**
 * Connects to a cluster. Rejects with UNREACHABLE if no node responds, or with LOGIN_REFUSED,
 * BAD_OPTION or NO_SUCH_KEYSPACE.
 */
export async function connect(options: ConnectOptions): Promise<KvorumClient> {
  rejectUnknownOptions(options, CONNECT_OPTIONS);
  if (checkArray('nodes', options.nodes).length === 0) {
    const fix = "Pass at least one node: connect({ nodes: ['127.0.0.1:7001'] }).";
    throw badOption('there are no nodes to connect to', fix);
  }
  const { nodes, password, tls, user } = options;
  const found = parseDestination(nodes, options.keyspace, { user, password });
  const { addresses, keyspace = '0', isEncrypted, login } = found;
  if (tls !== undefined && !isEncrypted) {
    const fix = `Use rediss://${addresses[0]}.`;
    throw badOption('the tls option is set, but the node URLs do not use rediss://', fix);
  }
  const cluster = new Cluster({
    nodes: addresses,
    keyspace,
    login,
    timeoutMs: options.timeoutMs ?? TIMEOUT_MS,
    tls: isEncrypted ? (tls ?? {}) : undefined,
  });
  try {
    await cluster.open();
  } catch (error) {
    await cluster.close();
    throw error;
  }
  return KvorumClient.over(cluster);
}

/**
 * Every method rejects with a KvorumError: NOT_ENOUGH_REPLICAS (nothing was written), INDETERMINATE
 * (the write may or may not appear), NO_ANSWER, UNREACHABLE, BAD_OPTION and others. If its signal
 * is aborted, it rejects with the reason of the signal; a write that was already sent may still
 * take effect. A write whose outcome is unknown is never sent again. Locks and conflicts also
 * reject with a ContentionError.
 */
export class KvorumClient extends Commands {
  readonly #cluster: Cluster;
  /** The connections to other keyspaces that locks have named. */
  readonly #lockClusters = new Map<string, Cluster>();
  #subscriber: Subscriber | undefined;

  /** Clients are created with connect(). */
  private constructor(cluster: Cluster) {
    super(new ClusterExecutor(cluster));
    this.#cluster = cluster;
  }

  /** @internal */
  static over(cluster: Cluster): KvorumClient {
    return new KvorumClient(cluster);
  }

  /** Reads all values of a key, with the context for a write that replaces them. */
  async get(key: Key, options: ReadOptions = {}): Promise<Read> {
    rejectUnknownOptions(options, READ_OPTIONS);
    const { after, r, signal } = options;
    const wanted = [...option('R', r), ...option('AFTER', after)];
    const request = { command: 'KV.GET', key, wanted, signal, isPlain: true } as const;
    return parseRead(await this.#send(request));
  }

  /** Writes bytes or a string, and returns which replicas hold the write. */
  async put(key: Key, value: Key, options: PutOptions = {}): Promise<Written> {
    rejectUnknownOptions(options, PUT_OPTIONS);
    const { ttlMs, signal } = options;
    const wanted = [
      checkBytes('value', value),
      ...option('TTL', ttlMs),
      ...writeArguments(options),
    ];
    const isPlain = options.condition === undefined && options.context === undefined;
    return parseWritten(await this.#send({ command: 'KV.PUT', key, wanted, signal, isPlain }));
  }

  async delete(key: Key, options: WriteOptions = {}): Promise<Written> {
    rejectUnknownOptions(options, WRITE_OPTIONS);
    const wanted = writeArguments(options);
    const request = { command: 'KV.DEL', key, wanted, signal: options.signal } as const;
    return parseWritten(await this.#send({ ...request, isPlain: false }));
  }

  /**
   * Reads the key, calls `change` with all of its values, and writes the result unless another
   * client wrote meanwhile; then it starts again. So siblings become one value and no write is
   * lost. `change` may return undefined to leave the key as it is, and may be called several times.
   *
   *   await kv.update('cart', (carts) => JSON.stringify(union(carts.map(parse))));
   */
  async update(
    key: Key,
    change: (values: readonly Bytes[]) => Key | undefined | Promise<Key | undefined>,
    updateOptions: UpdateOptions = {},
  ): Promise<Written> {
    rejectUnknownOptions(updateOptions, UPDATE_OPTIONS);
    const { attemptsMax = ATTEMPTS_MAX, ...options } = updateOptions;
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      if (attempt > 0) await backOff(attempt, options.signal);
      const { values, context } = await this.get(key, { signal: options.signal });
      const value = await change(values);
      if (value === undefined) return { isApplied: false };
      const put = { ...options, context, condition: 'unchanged' } as const;
      const written = await this.put(key, value, put);
      if (written.isApplied) return written;
    }
    const message = `the update conflicted with concurrent writes to the key ${attemptsMax} times`;
    throw new KvorumError('NOT_ENOUGH_REPLICAS', message, 'Nothing was written: try again later.');
  }

  /**
   * Reads several keys independently. The results are in the order of `keys`. Rejects if any read
   * fails.
   */
  async getMany(keys: readonly Key[], options: ReadOptions = {}): Promise<Read[]> {
    return fanOut(checkArray('keys', keys), IN_FLIGHT_MAX, (key) => this.get(key, options));
  }

  /**
   * Writes several keys independently, not as a transaction. Rejects if any write fails; other
   * writes may have been applied.
   */
  async putMany(
    entries: Iterable<readonly [Key, Key]>,
    options: PutOptions = {},
  ): Promise<Written[]> {
    return fanOut(checkPairs(entries), IN_FLIGHT_MAX, ([key, value]) => {
      return this.put(key, value, options);
    });
  }

  /**
   * Lists keys, optionally those that match a SCAN pattern such as `user:*`. Keys that exist during
   * the whole listing are listed exactly once; others may or may not appear.
   */
  async *keys(pattern?: string, options: KeysOptions = {}): AsyncGenerator<Bytes, void> {
    rejectUnknownOptions(options, ['signal']);
    const { signal } = options;
    const match = pattern === undefined ? [] : ['MATCH', pattern];
    const send = (command: string, cursor: string) => {
      const words = [command, cursor, ...match, 'COUNT', SCAN_COUNT];
      return this.#cluster.send({ key: undefined, words, isRead: true, signal });
    };
    // KV.SCAN is preferred, because with `redirect = "moved"` SCAN lists only the keys of one node.
    let command = 'KV.SCAN';
    const pages = scanPages((cursor) => {
      return send(command, cursor).catch((error) => {
        if (!hasCode(error, 'NOT_PERMITTED') || command === 'SCAN') throw error;
        // The user may be allowed to run only SCAN.
        command = 'SCAN';
        return send(command, cursor);
      });
    });
    for await (const keys of pages) yield* keys;
  }

  /**
   * Yields the latest state of each changed key at least once; versions in between may be skipped.
   * `consumer` is a name that is unique in the cluster. Once the feed has started, it outlasts
   * failures of nodes. Rejects with CURSOR_EXPIRED if the consumer was removed or away too long.
   *
   *   for await (const change of kv.changes('search-index', { prefix: 'user:', cursor })) { … }
   */
  changes(consumer: string, options: ChangesOptions = {}): AsyncGenerator<Change, void> {
    return readChanges(this.#cluster, consumer, options);
  }

  /** Frees what the nodes keep for a consumer of changes(). Returns whether it existed. */
  removeConsumer(consumer: string): Promise<boolean> {
    return removeConsumer(this.#cluster, consumer);
  }

  /**
   * Starts a causal session, whose reads are never older than what it has read or written before.
   * `token` continues an earlier session.
   */
  session(token?: SessionToken): KvorumSession {
    return new KvorumSession(this, token);
  }

  /** Returns the typed commands with a signal that cancels them. */
  withSignal(signal: CancelSignal): Commands {
    return new Commands(new ClusterExecutor(this.#cluster, signal));
  }

  /**
   * Runs commands atomically, and resolves with their results. `queue` must not be async, because
   * no result is known before all commands have run. To read first, use watch().
   *
   *   const [left] = await kv.transaction((tx) => [
   *     tx.counter('stock').decrement(),
   *     tx.list('orders').pushBack('ann'),
   *   ]);
   */
  transaction<const Queued extends readonly unknown[]>(
    queue: (tx: Commands) => Queued,
    options: KeysOptions = {},
  ): Promise<Results<Queued>> {
    return runTransaction(queue, (key, commands) => {
      rejectUnknownOptions(options, ['signal']);
      return new ClusterExecutor(this.#cluster).runAtomically(key, commands, options.signal);
    });
  }

  /**
   * Calls `work`, which reads through `view` and then runs `view.transaction()`. If one of `keys`
   * has changed meanwhile, nothing is written and `work` is called again. Rejects with CONFLICT
   * after too many attempts. Each running call uses a connection of its own.
   */
  watch<Result>(
    keys: readonly Key[],
    work: (view: WatchView) => Result | Promise<Result>,
    options: WatchOptions = {},
  ): Promise<Result> {
    return runWatched(this.#cluster, { keys, options }, work);
  }

  /**
   * Subscribes to channels or patterns, and resolves when that is in effect. If the node dies, the
   * client subscribes again through another node.
   *
   *   for await (const { channel, data } of await kv.subscribe({ pattern: 'orders:*' })) { … }
   */
  subscribe<T>(
    topics: Topic | readonly Topic[],
    options: SubscribeOptions & { readonly codec: Codec<T> },
  ): Promise<Subscription<T>>;
  subscribe(
    topics: Topic | readonly Topic[],
    options?: SubscribeOptions,
  ): Promise<Subscription<string>>;
  subscribe(topics: Topic | readonly Topic[], options: SubscribeOptions = {}) {
    this.#subscriber ??= new Subscriber(this.#cluster);
    return this.#subscriber.subscribe<unknown>(topics, options);
  }

  /**
   * Takes a lock in a linearizable keyspace, and waits if another client holds it. Rejects with
   * LOCK_BUSY after `waitMs`. Locks are not reentrant, and waiters are served in no fixed order.
   *
   *   await using lock = await kv.lock('report', { keyspace: 'locks' });
   */
  async lock(name: Key, options: LockOptions = {}): Promise<Lock> {
    rejectUnknownOptions(options, [...TRY_LOCK_OPTIONS, 'waitMs']);
    const lock = await acquireLock(this.#clusterOf(options.keyspace), name, options);
    if (lock !== undefined) return lock;
    const message = `the lock "${checkBytes('key', name)}" did not become free in time`;
    throw new ContentionError('LOCK_BUSY', message, 'Try again later, or raise waitMs.');
  }

  /** Like lock(), but resolves with undefined at once if another client holds the lock. */
  async tryLock(name: Key, options: Omit<LockOptions, 'waitMs'> = {}): Promise<Lock | undefined> {
    rejectUnknownOptions(options, TRY_LOCK_OPTIONS);
    return acquireLock(this.#clusterOf(options.keyspace), name, { ...options, waitMs: 0 });
  }

  /**
   * Runs `work` while it holds a lock, and then releases the lock. Rejects with LOCK_LOST if the
   * lock was lost before `work` finished.
   */
  async withLock<Result>(
    name: Key,
    work: (lock: Pick<Lock, 'token' | 'signal'>) => Result | Promise<Result>,
    options: LockOptions = {},
  ): Promise<Result> {
    const lock = await this.lock(name, options);
    try {
      const result = await work(lock);
      lock.signal.throwIfAborted();
      return result;
    } finally {
      await lock.release();
    }
  }

  /** Closes all connections. Requests in flight are rejected, and held locks expire. */
  async close(): Promise<void> {
    await Promise.all([this.#cluster, ...this.#lockClusters.values()].map((each) => each.close()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #clusterOf(keyspace: string | undefined): Cluster {
    const { options, closed } = this.#cluster;
    if (keyspace === undefined || keyspace === options.keyspace || closed.aborted) {
      return this.#cluster;
    }
    const known = this.#lockClusters.get(checkText('the keyspace', keyspace));
    if (known !== undefined) return known;
    const cluster = this.#cluster.forKeyspace(keyspace);
    this.#lockClusters.set(keyspace, cluster);
    return cluster;
  }

  #send({ command, key, wanted, signal, isPlain }: KeyRequest): Promise<RespValue> {
    const bytes = checkBytes('key', key);
    const words = [command, bytes, ...wanted];
    return this.#cluster.send({ key: bytes, words, isRead: command === 'KV.GET', isPlain, signal });
  }
}

function writeArguments({ context, condition, w }: WriteOptions): (string | number)[] {
  return [...option('CONTEXT', context), ...option('IF', condition), ...option('W', w)];
}

function option(name: string, value: string | number | undefined): (string | number)[] {
  return value === undefined ? [] : [name, value];
}
