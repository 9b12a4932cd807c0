// Sends requests to the cluster: first to a node that has the key, then to others if that node
// fails, with retries until the timeout.
//
// In a small cluster every node usually has every key. A client then sends its fast-path requests
// to one node, its home node, because requests that arrive together cost a third: they share
// inter-node messages and syncs. Clients choose their home nodes at random, and a single client
// rarely saturates a node. Read-modify-writes go to the slot's owner, where such requests of all
// clients meet. In a linearizable keyspace one node leads all slots of a small cluster, so that
// node becomes the home node and gets all requests.

import { type Address, asAddress, joinAddress, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { HOME_NODE_MEMBERS_MAX, slotOf } from '../../dynamo/ring/slot.ts';
import { type Failure, failureOf, failureOfConnection, mayRetry } from './failure.ts';
import { type Lease, NodePool, type PoolOptions } from './node-pool.ts';
import { ReplyError, type RespValue } from './reply-parser.ts';
import type { RespConnection } from './resp-connection.ts';

export type ClusterOptions = PoolOptions;

export interface ClusterRequest {
  /** The request goes to the owner of this key; undefined if any node may receive it. */
  readonly key: Buffer | undefined;
  readonly words: readonly (string | Buffer | number)[];
  readonly isRead: boolean;
  /** Whether any replica serves the request as well as the owner does; false by default. */
  readonly isPlain?: boolean;
  readonly signal?: AbortSignal | undefined;
  /** Whether the request runs a script, whose errors must not be taken for those of the node. */
  readonly isScript?: boolean;
  /** Replaces the sending of `words`, for a request that consists of several commands. */
  readonly exchange?: (connection: RespConnection) => Promise<RespValue>;
  /**
   * Like `exchange`, but on a dedicated connection, which the function must release or close. Once
   * it runs, it alone responds to `signal`.
   */
  readonly exchangeAlone?: (lease: Lease) => Promise<RespValue>;
  /** How long the command may block, in addition to the timeout. */
  readonly waitMs?: number;
}

const PAUSE_MS_MIN = 20;
const PAUSE_MS_MAX = 500;
/**
 * Minimum interval between searches for the leader, because with few replicas each slot may have a
 * different leader.
 */
const LEADER_SEARCH_MS = 1_000;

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

  get options(): ClusterOptions {
    return this.#options;
  }

  /** A signal that is aborted, with the error CLOSED, by close(). */
  get closed(): AbortSignal {
    return this.#pool.closed;
  }

  /** Returns a separate set of connections to the same cluster, for another keyspace. */
  forKeyspace(keyspace: string): Cluster {
    const other = new Cluster({ ...this.#options, keyspace });
    other.#pool.learnFrom(this.#pool);
    other.#map = this.#map;
    other.#chooseHome();
    return other;
  }

  /** Connects and reads the slot map. Rejects if no node responds. */
  async open(): Promise<void> {
    await this.send({ key: undefined, words: ['PING'], isRead: true });
    await this.#refresh();
  }

  /**
   * Sends a request, with retries. Rejects with the last failure after the timeout, or with the
   * signal's abort reason.
   */
  async send(request: ClusterRequest): Promise<RespValue> {
    const endMs = performance.now() + this.#options.timeoutMs + (request.waitMs ?? 0);
    const signal = request.exchangeAlone === undefined ? request.signal : undefined;
    for (let attempt = 0; ; attempt++) {
      request.signal?.throwIfAborted();
      const reply = await abortable(this.#attempt(request, attempt), signal);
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

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #attempt(request: ClusterRequest, attempt: number): Promise<RespValue | Failure> {
    const { key } = request;
    let address = this.#addressFor(request, attempt);
    for (let hops = 0; ; hops++) {
      const reply = await this.#sendTo(address, request, hops > 0);
      if (reply instanceof Map && isLinearizableReply(request, reply)) this.#noteLeader(reply);
      if (!(reply instanceof ReplyError)) return reply;
      const [, target] = /^MOVED \d+ (\S+:\d+)$/.exec(reply.text) ?? [];
      if (target === undefined || hops > 0) return failureOf(reply, request.isScript);
      // A client that cannot reach the target has a correct map, and gains nothing from a new one.
      if (this.#pool.isUsable(asAddress(target))) void this.#refresh();
      if (key !== undefined && address === this.#home) this.#movedSlots.add(slotOf(key));
      address = asAddress(target);
    }
  }

  /** Sends a request to this node or, if it cannot be reached, to another node. */
  async #sendTo(
    address: Address,
    request: Pick<ClusterRequest, 'words' | 'exchange' | 'exchangeAlone'>,
    isRedirected = false,
  ): Promise<RespValue | Failure> {
    const { words, exchange, exchangeAlone } = request;
    let wasSent = false;
    try {
      const connection = this.#pool.readyFor(address) ?? (await this.#pool.connectionFor(address));
      const lease = exchangeAlone && (await this.#pool.lease(connection.address));
      wasSent = (lease?.connection ?? connection).isOpen;
      if (lease !== undefined && exchangeAlone !== undefined) return await exchangeAlone(lease);
      // A node repeats MOVED until ASKING tells it that the client cannot reach the target.
      const mustAsk = isRedirected && connection.address !== address;
      const asking = mustAsk ? connection.sendWords(['ASKING']) : undefined;
      const reply = exchange === undefined ? connection.sendWords(words) : exchange(connection);
      return asking === undefined ? await reply : (await Promise.all([asking, reply]))[1];
    } catch (error) {
      return failureOfConnection(error, wasSent);
    }
  }

  /**
   * Returns the home node or the key's owner for the first attempt, then the other nodes in turn.
   */
  #addressFor({ key, isPlain }: ClusterRequest, attempt: number): Address {
    const mayBeHome = isPlain || this.#isLinearizable;
    const first = key && ((mayBeHome && this.#homeOf(key)) || this.#map.ownerOf(key));
    if (first !== undefined && attempt === 0) return first;
    const known = this.#pool.usableAddresses();
    // A node that is cut off from its peers lists itself as the only owner.
    const candidates = known.length > 1 ? known : [...known, ...this.#pool.otherAddresses()];
    const others = candidates.filter((each) => each !== first);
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
      const info = await this.#sendTo(address, { words: ['INFO', 'kvorum'] });
      if (!this.#pool.isUsable(address)) continue;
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
    for (const address of new Set([
      ...this.#pool.readyAddresses(),
      ...this.#pool.usableAddresses(),
    ])) {
      const reply = await this.#sendTo(address, { words: ['CLUSTER', 'SLOTS'] });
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
    this.#pool.members = addresses;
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
  return nodes.length > HOME_NODE_MEMBERS_MAX
    ? undefined
    : [...nodes].sort()[Math.floor(random * nodes.length)];
}

/** Checks the command too, because a hash may have a field that is named `token`. */
function isLinearizableReply({ words }: ClusterRequest, reply: Map<unknown, unknown>): boolean {
  return reply.has('token') && String(words[0]).startsWith('KV.');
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
