// The connections of a client: one to each node that it has used, shared by all requests in flight,
// and dedicated connections for commands that block or change the state of their connection.
//
// Members advertise addresses that are valid in their own network. Seen from behind a forwarded
// port, such an address may lead nowhere, or to another cluster. So:
//
// - The seeds, which the application has named, define the cluster. Any other address must report
//   the same cluster UUID before it gets a password or a request.
// - A request waits only briefly for a connection, and then uses another node, since every node
//   serves every key. The address is avoided until a retry in the background succeeds.

import { setMaxListeners } from 'node:events';
import { KvorumError } from '../../base/errors.ts';
import { type Address, splitAddress } from '../../base/ids.ts';
import { failureOf, isPermanent } from './failure.ts';
import type { Login } from './node-url.ts';
import { type TlsTrust, unreachable } from './open-socket.ts';
import { ReplyError, type RespValue } from './reply-parser.ts';
import { RespConnection } from './resp-connection.ts';

export interface PoolOptions {
  /** The seeds. */
  readonly nodes: readonly Address[];
  /** Name or number of the keyspace. */
  readonly keyspace: string;
  readonly login: Login | undefined;
  readonly timeoutMs: number;
  /** TLS settings; undefined for plaintext connections. */
  readonly tls?: TlsTrust;
}

/** A connection that one caller has to itself. */
export interface Lease {
  readonly connection: RespConnection;
  /** Receives pub/sub messages, and the notices with which a node sends its clients elsewhere. */
  onPush: (push: RespValue) => void;
  /** Returns the connection for reuse. It must have no pending command and no state. */
  release(): void;
}

interface Avoidance {
  readonly failures: number;
  readonly retryAtMs: number;
}

/** How long a request waits for a member that was never reached: the delay of RFC 8305. */
const FIRST_CONTACT_MS = 250;
/** How long a request waits for a seed, or for a member that was reached before. */
const RECONNECT_MS = 1_000;
const RETRY_MS_MIN = 50;
/** Maximum pause between attempts to connect to an address that has, or has never, worked. */
const RETRY_MS_MAX = { reached: 1_000, unreached: 30_000 };
const IDLE_LEASES_MAX = 16;

export class NodePool {
  /** The addresses that the members advertise. */
  members: readonly Address[] = [];
  readonly #options: PoolOptions;
  readonly #onPush: (push: RespValue) => void;
  readonly #connections = new Map<Address, Promise<RespConnection>>();
  /** The shared connections that have selected the keyspace. They may have closed since. */
  readonly #ready = new Map<Address, RespConnection>();
  readonly #avoided = new Map<Address, Avoidance>();
  /** The addresses that have led to this cluster at some time. */
  readonly #reached = new Set<Address>();
  readonly #open = new Set<RespConnection>();
  #idleLeases: Lease[] = [];
  #clusterUuid: string | undefined;
  readonly #closing = new AbortController();

  constructor(options: PoolOptions, onPush: (push: RespValue) => void) {
    this.#options = options;
    this.#onPush = onPush;
    setMaxListeners(0, this.#closing.signal);
  }

  /** A signal that is aborted, with the error CLOSED, when the pool is closed. */
  get closed(): AbortSignal {
    return this.#closing.signal;
  }

  /** Returns the members that are not known to be unreachable, or else the seeds. */
  usableAddresses(): readonly Address[] {
    const members = this.members.filter((address) => !this.#avoided.has(address));
    return members.length > 0 ? members : this.#options.nodes;
  }

  /** Returns the seeds and the reached addresses that are usable, but own no slots in the map. */
  otherAddresses(): Address[] {
    const usable = this.usableAddresses();
    return [...new Set([...this.#options.nodes, ...this.#reached])].filter((address) => {
      return !usable.includes(address) && !this.#avoided.has(address);
    });
  }

  /** Adopts what another pool has found out about the cluster and its addresses. */
  learnFrom(other: NodePool): void {
    this.#clusterUuid = other.#clusterUuid;
    for (const address of other.#reached) this.#reached.add(address);
    for (const [address, avoidance] of other.#avoided) this.#avoided.set(address, avoidance);
  }

  readyAddresses(): Address[] {
    return [...this.#ready.values()].filter(({ isOpen }) => isOpen).map(({ address }) => address);
  }

  /** Whether requests for this address go to it, and not to another node. */
  isUsable(address: Address): boolean {
    return !this.#isDoubtful(address);
  }

  /**
   * Returns the connection for a request to this node, if that needs no waiting. It leads to
   * another node while this node is avoided.
   */
  readyFor(address: Address): RespConnection | undefined {
    const connection = this.#ready.get(address);
    if (connection?.isOpen) return connection;
    if (!this.#isDoubtful(address)) return undefined;
    this.#retryInBackground(address);
    return this.#anyReady();
  }

  /**
   * Returns a connection to this node or, if that takes long or fails, to another node. Rejects
   * with UNREACHABLE, NO_ANSWER or CLOSED, or with a node's error about the login or the keyspace.
   */
  async connectionFor(address: Address): Promise<RespConnection> {
    const own = this.#isDoubtful(address) ? undefined : await this.#connectSoon(address);
    return own ?? this.#anyReady() ?? this.#connectToAny();
  }

  /** Returns a dedicated connection to a node. Rejects like connectionFor(). */
  async lease(address: Address): Promise<Lease> {
    this.#idleLeases = this.#idleLeases.filter(({ connection }) => connection.isOpen);
    const index = this.#idleLeases.findIndex(({ connection }) => connection.address === address);
    const [idle] = index < 0 ? [] : this.#idleLeases.splice(index, 1);
    if (idle !== undefined) return Object.assign(idle, { onPush: ignore });
    let lease: Lease | undefined;
    const connection = await this.#connect(address, (push) => lease?.onPush(push), []);
    const opened: Lease = { connection, onPush: ignore, release: () => this.#keepIdle(opened) };
    lease = opened;
    return opened;
  }

  async close(): Promise<void> {
    const closing = [...this.#open].map((connection) => connection.close());
    const fix = 'Create a new client with connect().';
    this.#closing.abort(new KvorumError('CLOSED', 'the client was closed', fix));
    await Promise.all(closing);
  }

  #keepIdle(lease: Lease): void {
    lease.connection.setTimeout(this.#options.timeoutMs);
    lease.onPush = () => void lease.connection.close();
    this.#idleLeases.push(lease);
    if (this.#idleLeases.length > IDLE_LEASES_MAX)
      void this.#idleLeases.shift()?.connection.close();
  }

  #isSeed(address: Address): boolean {
    return this.#options.nodes.includes(address);
  }

  #isProven(address: Address): boolean {
    return this.#isSeed(address) || this.#reached.has(address);
  }

  /**
   * Whether requests should not wait for this address. If one member has never been reachable, the
   * others are probably in the same network.
   */
  #isDoubtful(address: Address): boolean {
    if (this.#avoided.has(address)) return true;
    if (this.#isProven(address)) return false;
    return this.members.some((each) => this.#avoided.has(each) && !this.#isProven(each));
  }

  /** Prefers the nodes that own slots, because any other member is probably stopping. */
  #anyReady(): RespConnection | undefined {
    let found: RespConnection | undefined;
    for (const connection of this.#ready.values()) {
      if (!connection.isOpen) continue;
      if (this.members.includes(connection.address)) return connection;
      found ??= connection;
    }
    return found;
  }

  /** Tries one address after another, without giving up the earlier attempts. */
  async #connectToAny(): Promise<RespConnection> {
    const all = [...new Set([...this.#options.nodes, ...this.members])];
    for (const address of all) if (!this.#isProven(address)) this.#retryInBackground(address);
    const proven = all.filter((address) => this.#isProven(address));
    proven.sort((a, b) => Number(this.#avoided.has(a)) - Number(this.#avoided.has(b)));
    const attempts: Promise<RespConnection>[] = [];
    for (const address of proven) {
      const attempt = this.#connectionTo(address);
      attempt.catch(ignore);
      attempts.push(attempt);
      const connection = (await this.#connectSoon(address)) ?? this.#anyReady();
      if (connection !== undefined) return connection;
    }
    return Promise.any(attempts).catch(({ errors }: AggregateError) => Promise.reject(errors[0]));
  }

  /** Resolves with undefined if the node is not reached soon. Rejects if no retry could help. */
  #connectSoon(address: Address): Promise<RespConnection | undefined> {
    return new Promise((resolve, reject) => {
      const giveUp = () => {
        if (!this.#avoided.has(address)) this.#avoid(address);
        resolve(undefined);
      };
      const timer = setTimeout(giveUp, this.#isProven(address) ? RECONNECT_MS : FIRST_CONTACT_MS);
      this.#connectionTo(address)
        .then(resolve, (error) => (isPermanent(error) ? reject(error) : resolve(undefined)))
        .finally(() => clearTimeout(timer));
    });
  }

  #retryInBackground(address: Address): void {
    if (performance.now() < (this.#avoided.get(address)?.retryAtMs ?? 0)) return;
    if (!this.#connections.has(address)) this.#connectionTo(address).catch(ignore);
  }

  #avoid(address: Address): void {
    const failures = (this.#avoided.get(address)?.failures ?? 0) + 1;
    const pauseMsMax = this.#isProven(address) ? RETRY_MS_MAX.reached : RETRY_MS_MAX.unreached;
    const pauseMs = Math.min(pauseMsMax, RETRY_MS_MIN * 2 ** failures);
    this.#avoided.set(address, { failures, retryAtMs: performance.now() + pauseMs });
  }

  /** Returns the shared connection to exactly this address, opening it if needed. */
  #connectionTo(address: Address): Promise<RespConnection> {
    if (this.closed.aborted) return Promise.reject(this.closed.reason);
    const known = this.#connections.get(address);
    if (known !== undefined && this.#ready.get(address)?.isOpen !== false) return known;
    this.#ready.delete(address);
    // After these commands a node replies MOVED for keys that it does not have, instead of
    // forwarding each request.
    const setup = [['READONLY'], ['CLIENT', 'CAPA', 'redirect']];
    const opening = this.#connect(address, this.#onPush, setup);
    this.#connections.set(address, opening);
    const forget = () => {
      if (this.#connections.get(address) === opening) this.#connections.delete(address);
    };
    const remember = (connection: RespConnection) => {
      void connection.closed.then(forget);
      this.#avoided.delete(address);
      // The connection is marked ready later, so that no new request overtakes the requests that
      // waited for it.
      setImmediate(() => this.#ready.set(address, connection));
    };
    opening.then(remember, () => {
      forget();
      this.#avoid(address);
    });
    return opening;
  }

  /** Opens a connection that has passed the check of its cluster and selected the keyspace. */
  async #connect(
    address: Address,
    onPush: (push: RespValue) => void,
    setup: readonly (readonly string[])[],
  ): Promise<RespConnection> {
    const { keyspace, login, timeoutMs, tls } = this.#options;
    const options = { timeoutMs, tls, onPush, signal: this.closed, confirmsByPush: true };
    const greeting = { protocol: 3, login } as const;
    const isSeed = this.#isSeed(address);
    let connection: RespConnection | undefined;
    try {
      const seedOptions = isSeed && { ...greeting, mayBeHttp: true };
      const opened = await RespConnection.open(address, { ...options, ...seedOptions });
      connection = opened;
      this.#open.add(opened);
      void opened.closed.then(() => this.#open.delete(opened));
      if (!isSeed) {
        await this.#checkMember(opened);
        await opened.greet(greeting);
      }
      const notices = ['CLIENT', 'MAINT_NOTIFICATIONS', 'ON'];
      const commands = [['KV.CLUSTER'], ['SELECT', keyspace], ...setup, notices];
      const [uuid, selected] = await Promise.all(commands.map((each) => opened.sendWords(each)));
      if (isSeed) this.#checkSeed(address, parseUuid(uuid));
      if (selected instanceof ReplyError) throw failureOf(selected).error;
      this.#reached.add(address);
      return opened;
    } catch (error) {
      await connection?.close();
      throw this.closed.aborted ? this.closed.reason : error;
    }
  }

  /** Follows the seeds to a new cluster, but only when nothing is left of the previous cluster. */
  #checkSeed(address: Address, uuid: string | undefined): void {
    if (uuid === undefined || uuid === this.#clusterUuid) return;
    if (this.#clusterUuid !== undefined && this.#anyReady()) throw otherCluster(address);
    this.#clusterUuid = uuid;
  }

  async #checkMember(connection: RespConnection): Promise<void> {
    const uuid = parseUuid(await connection.send('KV.CLUSTER'));
    const witness = this.#clusterUuid === undefined ? this.#anyReady() : undefined;
    if (witness !== undefined) this.#clusterUuid = parseUuid(await witness.send('KV.CLUSTER'));
    const isComparable = this.#clusterUuid !== undefined || witness !== undefined;
    if (isComparable && uuid !== this.#clusterUuid) throw otherCluster(connection.address);
    if (this.#clusterUuid !== undefined) return;
    // A cluster has no UUID until all its members have run a release with UUIDs. Its addresses are
    // trusted unless the ports of the seeds show that they are forwarded.
    const ports = this.members.map((address) => splitAddress(address).port);
    const isOwnPort = this.#options.nodes.some((seed) => ports.includes(splitAddress(seed).port));
    if (!isOwnPort) throw otherCluster(connection.address);
  }
}

function parseUuid(reply: RespValue | undefined): string | undefined {
  return Buffer.isBuffer(reply) || typeof reply === 'string' ? String(reply) : undefined;
}

function otherCluster(address: Address): KvorumError {
  return unreachable(address, 'it does not belong to the cluster of the other nodes');
}

function ignore(): void {}
