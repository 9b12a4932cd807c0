// Limits the connections of the HTTP server in such a way that a probe always gets through.
//
// A connection is idle until the head of a request has arrived, and again after its last response.
// When there are too many connections, the one that has been idle for the longest time is closed;
// HTTP clients expect that of a keep-alive connection. Fewer connections may be active than open,
// so there is always an idle connection to close. A low limit of open files lowers both limits.

import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { type ConnectionBudget, NEWCOMERS_MIN } from '../../base/host/network/connection-budget.ts';
import { exceedsShare } from '../../parts/access/user-shares.ts';
import { findLogin } from './socket-logins.ts';

export interface HttpConnectionLimits {
  readonly connectionsMax: number;
  /** Maximum number of connections with a request in progress. Less than `connectionsMax`. */
  readonly activeMax: number;
  /** How long a client may go without reading any of a pending response, in milliseconds. */
  readonly stalledMs: number;
}

export const DEFAULT_HTTP_CONNECTION_LIMITS: HttpConnectionLimits = {
  connectionsMax: 5_000,
  activeMax: 4_000,
  // The default HTTP stall timeout matches the stall timeout for Redis clients.
  stalledMs: 30_000,
};

export class HttpConnections {
  readonly #limits: HttpConnectionLimits;
  readonly #budget: ConnectionBudget;
  /** Idle connections, the longest idle first. */
  readonly #idle = new Set<Socket>();
  /** Maps each active connection to its number of unfinished requests. */
  readonly #active = new Map<Socket, number>();

  /**
   * Create the instance before TLS is added to the server, so that it sees the decrypted sockets.
   */
  constructor(server: Server, limits: HttpConnectionLimits, budget: ConnectionBudget) {
    this.#limits = limits;
    this.#budget = budget;
    budget.trackNewcomers(this.#idle);
    budget.track({
      count: () => this.#active.size,
      guaranteed: () => this.activeMax + NEWCOMERS_MIN,
      close: (count) => this.#closeExcessRequests(count),
    });
    server.on('connection', (socket) => this.#add(socket));
    server.prependListener('request', (request, response) => this.#begin(request, response));
    server.setTimeout(limits.stalledMs, (socket: Socket) => this.#handleSilence(socket));
  }

  get activeMax(): number {
    return Math.min(this.#limits.activeMax, this.#budget.httpRequestsMax);
  }

  /**
   * Whether the latest request exceeds `activeMax`. If so, it must be rejected unless it is a
   * probe.
   */
  get isOverLimit(): boolean {
    return this.#active.size > this.activeMax;
  }

  /** Whether an active connection exceeds the share of the user who has logged in on it. */
  isOverShare(socket: Socket): boolean {
    const account = findLogin(socket);
    const free = this.activeMax - this.#active.size;
    // The connections are counted only near the limit.
    if (account === undefined || !exceedsShare({ held: this.#active.size, free })) return false;
    const others = [...this.#active.keys()].filter((each) => each !== socket);
    const held = others.filter((each) => findLogin(each) === account).length;
    return exceedsShare({ held, free });
  }

  /** Stops limiting a connection that has switched to another protocol. */
  release(socket: Socket): void {
    this.#idle.delete(socket);
    this.#active.delete(socket);
    socket.setTimeout(0);
  }

  #add(socket: Socket): void {
    if (this.#idle.size + this.#active.size >= this.#limits.connectionsMax) {
      const [oldest = socket] = this.#idle;
      this.#idle.delete(oldest);
      oldest.destroy();
      if (oldest === socket) return;
    }
    this.#idle.add(socket);
    socket.once('close', () => {
      this.#idle.delete(socket);
      this.#active.delete(socket);
    });
    this.#budget.makeRoom();
  }

  /** Closes the oldest of the connections that are active beyond the limit. */
  #closeExcessRequests(count: number): void {
    for (const socket of this.#active.keys().drop(this.activeMax).take(count)) {
      this.#active.delete(socket);
      socket.destroy();
    }
  }

  #begin({ socket }: IncomingMessage, response: ServerResponse): void {
    if (socket.destroyed) return;
    this.#idle.delete(socket);
    this.#active.set(socket, (this.#active.get(socket) ?? 0) + 1);
    response.once('close', () => {
      const unfinished = this.#active.get(socket);
      if (unfinished === undefined) return;
      if (unfinished > 1) this.#active.set(socket, unfinished - 1);
      else {
        this.#active.delete(socket);
        this.#idle.add(socket);
      }
    });
  }

  /**
   * Handles a connection on which no byte has moved for `stalledMs`, or for the keep-alive time. A
   * request that the node is still working on, or an event stream without events, keeps its
   * connection.
   */
  #handleSilence(socket: Socket): void {
    if (!this.#active.has(socket) || socket.writableLength > 0) socket.destroy();
  }
}
