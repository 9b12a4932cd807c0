// Divides the open files that a process can spare for connections among all its listeners.
//
// Redis clients, HTTP requests and request spools each have a share of their own, so that none of
// them starves the others. Connections that do no work yet, such as TLS handshakes, idle HTTP
// connections and strangers on the peer port, use whatever is free. When nothing is free, the
// largest such group loses its oldest connections, so a flood of one port does not close another.

/**
 * The length of the queues in which new connections wait to be served. It equals `maxclients`,
 * because all clients of a process may connect at once, as they do after its restart.
 */
export const CONNECTING_CLIENTS_MAX = 10_000;
/** Redis clients' share of the capacity. The HTTP and spool shares divide the remainder. */
const REDIS_SHARE = 3 / 4;
const HTTP_REQUESTS_SHARE = 5 / 8;
const SPOOL_FILES_SHARE = 1 / 8;
/** New connections that each listener may keep when the budget is full, for probes and peers. */
export const NEWCOMERS_MIN = 4;

export interface ConnectionGroup {
  /** Returns the number of files that the group has open. */
  count(): number;
  /** Returns how many open files the group may keep even if the budget is exceeded. */
  guaranteed(): number;
  /** Closes `count` connections, and stops counting them at once. */
  close(count: number): void;
}

export class ConnectionBudget {
  /** The number of connections and requests that a limit has turned away or closed. */
  refusals = 0;
  readonly #redisClientsWanted: number;
  readonly #groups: ConnectionGroup[] = [];
  /** The most files that all groups may have open. It is unlimited until resize() is called. */
  #capacity = Number.MAX_SAFE_INTEGER;

  constructor(redisClientsWanted = Number.POSITIVE_INFINITY) {
    this.#redisClientsWanted = redisClientsWanted;
  }

  get capacity(): number {
    return this.#capacity;
  }

  get used(): number {
    return this.#groups.reduce((sum, group) => sum + group.count(), 0);
  }

  get redisClientsMax(): number {
    return Math.min(this.#redisClientsWanted, Math.floor(this.#capacity * REDIS_SHARE));
  }

  get httpRequestsMax(): number {
    return Math.floor((this.#capacity - this.redisClientsMax) * HTTP_REQUESTS_SHARE);
  }

  get spoolFilesMax(): number {
    return Math.ceil((this.#capacity - this.redisClientsMax) * SPOOL_FILES_SHARE);
  }

  /** Changes the capacity, and closes the connections that do not fit. */
  resize(capacity: number): void {
    this.#capacity = capacity;
    this.makeRoom();
  }

  track(group: ConnectionGroup): void {
    this.#groups.push(group);
  }

  /** Tracks connections that do no work yet. They must be in the order of their arrival. */
  trackNewcomers<Key>(sockets: SocketCollection<Key>): void {
    this.track({
      count: () => sockets.size,
      guaranteed: () => NEWCOMERS_MIN,
      close(count) {
        for (const [key, socket] of sockets.entries().take(count)) {
          sockets.delete(key);
          socket.destroy();
        }
      },
    });
  }

  /** Closes connections until the rest fits. Must be called whenever a group has grown. */
  makeRoom(): void {
    const excessOf = (group: ConnectionGroup) => group.count() - group.guaranteed();
    let missing = this.used - this.#capacity;
    if (missing <= 0) return;
    for (const group of this.#groups.toSorted((a, b) => excessOf(b) - excessOf(a))) {
      const count = Math.min(missing, excessOf(group));
      if (count <= 0) return;
      group.close(count);
      this.refusals += count;
      missing -= count;
    }
  }
}

/** A set of sockets, or a map whose values are sockets. */
interface SocketCollection<Key> {
  readonly size: number;
  entries(): IteratorObject<[Key, { destroy(): void }]>;
  delete(key: Key): void;
}
