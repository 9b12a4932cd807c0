// Sends requests to the cluster: first to a node that has the key, then to others if that node
// fails, with retries until the timeout.
//
// In a small cluster every node usually has every key. A client then sends its fast-path requests
// to one node, its home node, because requests that arrive together cost a third: they share
// inter-node messages and syncs. Clients choose their home nodes at random, and a single client
// cannot saturate a node. Read-modify-writes go to the slot's owner, where such requests of all
// clients meet. In a linearizable keyspace one node leads all slots of a small cluster, so that
// node becomes the home node and gets all requests.

import { ERROR_CODES, type ErrorCode, KvorumError } from '../base/errors.ts';
import { type Address, asAddress, joinAddress, SLOT_COUNT, type Slot } from '../base/ids.ts';
import { slotOf } from '../ring/slot.ts';
import type { Login } from './node-url.ts';
import { ReplyError, type RespValue } from './reply-parser.ts';
import { isLoginError, loginRefused, RespConnection, type TlsTrust } from './resp-connection.ts';

export interface ClusterOptions {
  readonly nodes: readonly Address[];
  readonly keyspace: string;
  readonly login: Login | undefined;
  readonly timeoutMs: number;
  /** TLS settings; undefined for plaintext connections. */
  readonly tls?: TlsTrust;
}

export interface ClusterRequest {
  /** The request goes to the owner of this key; undefined if any node may receive it. */
  readonly key: Buffer | undefined;
  readonly words: readonly (string | Buffer | number)[];
  readonly isRead: boolean;
  /** Whether any replica serves the request as well as the owner does; false by default. */
  readonly isPlain?: boolean;
  readonly signal: AbortSignal | undefined;
}

const PAUSE_MS_MIN = 20;
const PAUSE_MS_MAX = 500;
/**
 * Minimum interval between searches for the leader, because with few replicas each slot may have a
 * different leader.
 */
const LEADER_SEARCH_MS = 1_000;
/** The default replication factor. */
const DEFAULT_REPLICATION_FACTOR = 3;

export class Cluster {
  readonly #options: ClusterOptions;
  readonly #pool: NodePool;
  #map = new SlotMap([]);
  #mapRefresh: Promise<void> | undefined;
  /** The random number that selects the home node. */
  readonly #homeRandom = Math.random();
  #home: Address | undefined;
  /** Slots for which the home node has replied MOVED. */
  readonly #movedSlots = new Set<Slot>();
  /** Whether the keyspace is linearizable, which is detected from the tokens in replies. */
  #isLinearizable = false;
  /** Name of the linearizable keyspace's leader, and the time of the last search for it. */
  #leader: string | undefined;
  #leaderSearchedMs = Number.NEGATIVE_INFINITY;

  constructor(options: ClusterOptions) {
    this.#options = options;
    this.#pool = new NodePool(options, (push) => this.#onPush(push));
  }

  /** Connects and reads the slot map. Rejects if no node responds. */
  async open(): Promise<void> {
    await this.send({ key: undefined, words: ['PING'], isRead: true, signal: undefined });
    await this.#refresh();
  }

  /**
   * Sends a request, with retries. Rejects with the last failure after the timeout, or with the
   * signal's abort reason.
   */
  async send(request: ClusterRequest): Promise<RespValue> {
    const endMs = performance.now() + this.#options.timeoutMs;
    for (let attempt = 0; ; attempt++) {
      request.signal?.throwIfAborted();
      const reply = await abortable(this.#attempt(request, attempt), request.signal);
      if (!isFailure(reply)) return reply;
      const pauseMs = Math.min(PAUSE_MS_MAX, PAUSE_MS_MIN * 2 ** attempt);
      const isLate = performance.now() + pauseMs >= endMs;
      if (isLate || !mayRetry(reply, request.isRead)) throw reply.error;
      void this.#refresh();
      // The first retry goes to another node immediately; later retries back off exponentially.
      if (attempt > 0) await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
  }

  close(): Promise<void> {
    return this.#pool.close();
  }

  async #attempt(request: ClusterRequest, attempt: number): Promise<RespValue | Failure> {
    const { key, words } = request;
    let address = this.#addressFor(request, attempt);
    for (let hops = 0; ; hops++) {
      const reply = await this.#sendTo(address, words);
      if (reply instanceof Map && reply.has('token')) this.#noteLeader(reply);
      if (!(reply instanceof ReplyError)) return reply;
      if (reply.word !== 'MOVED' || hops > 0) return failureOf(reply);
      void this.#refresh();
      if (key !== undefined && address === this.#home) this.#movedSlots.add(slotOf(key));
      address = asAddress(reply.text.split(' ')[2] ?? '');
    }
  }

  async #sendTo(address: Address, words: ClusterRequest['words']): Promise<RespValue | Failure> {
    let connection: RespConnection;
    try {
      connection = this.#pool.openTo(address) ?? (await this.#pool.connectionTo(address));
    } catch (error) {
      return failureOfConnection(error, false);
    }
    try {
      return await connection.send(...words);
    } catch (error) {
      return failureOfConnection(error, true);
    }
  }

  /**
   * Returns the home node or the key's owner for the first attempt, then the other nodes in turn.
   */
  #addressFor({ key, isPlain }: ClusterRequest, attempt: number): Address {
    const mayBeHome = isPlain || this.#isLinearizable;
    const first = key && ((mayBeHome && this.#homeOf(key)) || this.#map.ownerOf(key));
    if (first !== undefined && attempt === 0) return first;
    const known = this.#map.addresses.length > 0 ? this.#map.addresses : this.#options.nodes;
    const others = known.filter((each) => each !== first);
    return (others[attempt % Math.max(1, others.length)] ?? known[0]) as Address;
  }

  #homeOf(key: Buffer): Address | undefined {
    const isMoved = this.#movedSlots.size > 0 && this.#movedSlots.has(slotOf(key));
    return isMoved ? undefined : this.#home;
  }

  /** Makes the node that served a read in a linearizable keyspace the home node. */
  #noteLeader(reply: ReadonlyMap<RespValue, RespValue>): void {
    this.#isLinearizable = true;
    const nodes = reply.get('nodes');
    if (this.#home === undefined || !reply.has('values') || !Array.isArray(nodes)) return;
    const name = String(nodes[0]);
    const nowMs = performance.now();
    if (name === this.#leader || nowMs < this.#leaderSearchedMs + LEADER_SEARCH_MS) return;
    this.#leader = name;
    this.#leaderSearchedMs = nowMs;
    void this.#moveTo(name);
  }

  async #moveTo(name: string): Promise<void> {
    for (const address of this.#map.addresses) {
      const info = await this.#sendTo(address, ['INFO', 'kvorum']);
      if (!String(info).includes(`node_name:${name}\r\n`)) continue;
      this.#home = address;
      this.#movedSlots.clear();
      return;
    }
  }

  #refresh(): Promise<void> {
    this.#mapRefresh ??= this.#readMap().finally(() => {
      this.#mapRefresh = undefined;
    });
    return this.#mapRefresh;
  }

  async #readMap(): Promise<void> {
    for (const address of new Set([...this.#map.addresses, ...this.#options.nodes])) {
      const reply = await this.#sendTo(address, ['CLUSTER', 'SLOTS']);
      if (!Array.isArray(reply) || reply.length === 0) continue;
      this.#map = new SlotMap(reply);
      this.#chooseHome();
      return;
    }
  }

  /**
   * Handles a node's notification that slots have new owners. A stopping node waits until its
   * clients have switched, because requests on a closing connection would be lost.
   */
  #onPush(push: RespValue): void {
    const [kind, , moves] = Array.isArray(push) ? push : [];
    if (String(kind) !== 'SMIGRATED' || !Array.isArray(moves)) return;
    this.#map.move(moves);
    this.#chooseHome();
  }

  #chooseHome(): void {
    const { addresses } = this.#map;
    const isLed = this.#leader !== undefined && addresses.some((each) => each === this.#home);
    const home = isLed ? this.#home : chooseHomeNode(addresses, this.#homeRandom);
    if (home === this.#home) return;
    this.#home = home;
    this.#leader = undefined;
    this.#movedSlots.clear();
  }
}

/**
 * Returns the node to which a client sends its fast-path requests; undefined if not every node has
 * every key. `random` is a random number below 1.
 */
export function chooseHomeNode(nodes: readonly Address[], random: number): Address | undefined {
  return nodes.length > DEFAULT_REPLICATION_FACTOR
    ? undefined
    : [...nodes].sort()[Math.floor(random * nodes.length)];
}

function isFailure(reply: RespValue | Failure): reply is Failure {
  return typeof reply === 'object' && reply !== null && 'kind' in reply;
}

/**
 * Rejects with the signal's reason as soon as it is aborted. A command that was sent may still be
 * executed.
 */
export function abortable<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return promise;
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason);
    signal.addEventListener('abort', abort, { once: true });
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
  });
}

export interface PoolOptions {
  /** Name or number of the keyspace. */
  readonly keyspace: string;
  readonly login?: Login | undefined;
  readonly timeoutMs: number;
  readonly tls?: TlsTrust;
}

/**
 * The connections of a client: one to each node that it has used, shared by all requests in flight.
 * Each selects the keyspace of the client before anything else is sent.
 */
export class NodePool {
  readonly #options: PoolOptions;
  readonly #onPush: (push: RespValue) => void;
  readonly #connections = new Map<Address, Promise<RespConnection>>();
  /** The connections that have selected the keyspace. They may have closed since. */
  readonly #ready = new Map<Address, RespConnection>();
  #isClosed = false;

  constructor(options: PoolOptions, onPush: (push: RespValue) => void) {
    this.#options = options;
    this.#onPush = onPush;
  }

  /** Returns the connection to a node if it is ready without waiting. */
  openTo(address: Address): RespConnection | undefined {
    const connection = this.#ready.get(address);
    return connection?.isOpen && !this.#isClosed ? connection : undefined;
  }

  /**
   * Returns the connection to a node, opening it if needed. Rejects with UNREACHABLE, NO_ANSWER or
   * CLOSED, or with the node's error about the keyspace.
   */
  connectionTo(address: Address): Promise<RespConnection> {
    if (this.#isClosed) return Promise.reject(closedError());
    const known = this.#connections.get(address);
    if (known !== undefined) return this.#reopenIfClosed(known, address);
    const opening = this.#open(address);
    this.#connections.set(address, opening);
    opening.catch(() => this.#forget(address, opening));
    return opening;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const closing = [...this.#connections.values()].map(async (opening) => {
      const connection = await opening.catch(() => undefined);
      await connection?.close();
    });
    await Promise.all(closing);
  }

  async #reopenIfClosed(
    opening: Promise<RespConnection>,
    address: Address,
  ): Promise<RespConnection> {
    const connection = await opening;
    if (connection.isOpen) return connection;
    this.#forget(address, opening);
    return this.connectionTo(address);
  }

  #forget(address: Address, opening: Promise<RespConnection>): void {
    if (this.#connections.get(address) === opening) this.#connections.delete(address);
  }

  async #open(address: Address): Promise<RespConnection> {
    const { keyspace, login, timeoutMs, tls } = this.#options;
    const connectionOptions = {
      timeoutMs,
      protocol: 3,
      login,
      tls,
      mayBeHttp: true,
      onPush: this.#onPush,
    } as const;
    const connection = await RespConnection.open(address, connectionOptions);
    const selecting = connection.send('SELECT', keyspace);
    // After READONLY a node replies MOVED for keys that it does not have, instead of forwarding
    // each request.
    const readOnly = connection.send('READONLY');
    const notices = connection.send('CLIENT', 'MAINT_NOTIFICATIONS', 'ON');
    const [selected] = await Promise.all([selecting, readOnly, notices]);
    if (!(selected instanceof ReplyError)) {
      // The connection is marked ready later, so that no new request overtakes the requests that
      // waited for it.
      setImmediate(() => this.#ready.set(address, connection));
      return connection;
    }
    await connection.close();
    throw failureOf(selected).error;
  }
}

function closedError(): KvorumError {
  return new KvorumError('CLOSED', 'the client was closed', 'Create a new client with connect().');
}

/**
 * The owner of each slot: the first node of its preference list that was alive when the map was
 * read (CLUSTER SLOTS). An outdated map costs another hop but never gives a wrong answer.
 */
export class SlotMap {
  /** The nodes that own slots. */
  addresses: readonly Address[] = [];
  readonly #owners = new Array<Address | undefined>(SLOT_COUNT).fill(undefined);

  /** Builds the map from a CLUSTER SLOTS reply. Malformed rows are ignored. */
  constructor(reply: RespValue) {
    for (const row of Array.isArray(reply) ? reply : []) {
      const [from, to, [host, port] = []] = row as [number, number, [Buffer?, number?]?];
      if (host === undefined || port === undefined) continue;
      this.#owners.fill(joinAddress(String(host), port), from, to + 1);
    }
    this.#listOwners();
  }

  /**
   * Applies slot migrations. Each row has the old owner, the new owner, and slots such as
   * `0-99,200`.
   */
  move(rows: readonly RespValue[]): void {
    for (const row of rows) {
      const [, owner, slots = ''] = Array.isArray(row) ? row.map(String) : [];
      if (!owner) continue;
      for (const range of slots.split(',')) {
        const [from = 0, to = from] = range.split('-').map(Number);
        this.#owners.fill(asAddress(owner), from, to + 1);
      }
    }
    this.#listOwners();
  }

  /** Returns the owner of a key's slot, or undefined if no replica of the slot is alive. */
  ownerOf(key: Buffer): Address | undefined {
    return this.#owners[slotOf(key)];
  }

  #listOwners(): void {
    this.addresses = [...new Set(this.#owners)].filter((each) => each !== undefined);
  }
}

/** A failed request. `refused`: it was not executed. `lost`: whether it was executed is unknown. */
export type Failure =
  | { readonly kind: 'refused'; readonly error: KvorumError; readonly isTransient: boolean }
  | { readonly kind: 'lost'; readonly error: KvorumError };

/** Error words that mean: the request was not executed, and a retry may succeed. */
const TRANSIENT_WORDS = new Set([
  ...['LOADING', 'CLUSTERDOWN', 'TRYAGAIN', 'NOREPLICAS', 'MISCONF', 'MOVED'],
]);
/** Error codes that a retry cannot fix, even though nothing was sent yet. */
const PERMANENT_CODES = new Set<ErrorCode>([
  ...(['BAD_OPTION', 'CLOSED', 'NO_SUCH_KEYSPACE'] as const),
  ...(['LOGIN_REFUSED', 'NOT_PERMITTED'] as const),
]);
const INDETERMINATE_FIX = 'Read the key back before you write it again.';

export function failureOf(reply: ReplyError): Failure {
  if (isLoginError(reply)) {
    return { kind: 'refused', error: loginRefused(reply), isTransient: false };
  }
  const code = parseErrorCode(reply);
  const { message, fix = fixFor(code) } = splitErrorReply(reply);
  const error = new KvorumError(code, message, fix);
  if (code === 'INDETERMINATE') return { kind: 'lost', error };
  return { kind: 'refused', error, isTransient: TRANSIENT_WORDS.has(reply.word) };
}

/** Classifies a broken connection. `wasSent` is whether it broke after the command was sent. */
export function failureOfConnection(cause: unknown, wasSent: boolean): Failure {
  if (!(cause instanceof KvorumError)) throw cause;
  const isFinal = PERMANENT_CODES.has(cause.code);
  if (!wasSent || isFinal) return { kind: 'refused', error: cause, isTransient: !isFinal };
  const message = `${cause.message}, after the request was sent`;
  return {
    kind: 'lost',
    error: new KvorumError('INDETERMINATE', message, INDETERMINATE_FIX, cause),
  };
}

/**
 * Returns whether a failed request may be retried. A read changes nothing, so it may be retried
 * after an unknown outcome. A write is retried only if it was certainly not executed, because a
 * second execution could undo other clients' writes.
 */
export function mayRetry(failure: Failure, isRead: boolean): boolean {
  return failure.kind === 'lost' ? isRead : failure.isTransient;
}

/**
 * Extracts the error code. Kvorum's error replies end with their code: `… [NOT_ENOUGH_REPLICAS]`.
 */
function parseErrorCode({ text, word }: ReplyError): ErrorCode {
  const bracketed = /\[([A-Z_]+)\]$/.exec(text)?.[1];
  const code = ERROR_CODES.find((each) => each === bracketed);
  if (code !== undefined) return code;
  if (word === 'NOPERM') return 'NOT_PERMITTED';
  return TRANSIENT_WORDS.has(word) ? 'UNREACHABLE' : 'BAD_OPTION';
}

/**
 * Splits an error reply into message and fix. The fix is a trailing sentence in parentheses, which
 * may be nested: `… (Ask for (a).)`.
 */
function splitErrorReply({ text }: ReplyError): { message: string; fix?: string } {
  const message = text.replace(/^(ERR|NOPERM) /, '').replace(/ \[[A-Z_]+\]$/, '');
  const [, before, fix] = /^(.*?) \(([A-Z].*\.)\)$/.exec(message) ?? [];
  return before === undefined || fix === undefined ? { message } : { message: before, fix };
}

function fixFor(code: ErrorCode): string {
  if (code === 'INDETERMINATE') return INDETERMINATE_FIX;
  if (code === 'NOT_PERMITTED') return 'Ask the cluster administrator for the permission.';
  return code === 'BAD_OPTION'
    ? 'Correct the call.'
    : 'See docs/reference/errors.md for this code.';
}
