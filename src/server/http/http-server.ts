// The HTTP server of one node: listening, limits and shutdown. http-app.ts has the routes.

import { STATUS_CODES } from 'node:http';
import type { Server, Socket } from 'node:net';
import type { FastifyInstance } from 'fastify';
import { messageOf } from '../../base/errors.ts';
import type { Log } from '../../base/host/host.ts';
import {
  CONNECTING_CLIENTS_MAX,
  ConnectionBudget,
} from '../../base/host/network/connection-budget.ts';
import { listenError } from '../../base/host/network/listen-error.ts';
import { type Address, joinAddress, splitAddress } from '../../base/ids.ts';
import { describeExceededShare } from '../../parts/access/user-shares.ts';
import type { AccessControl } from '../../redis/auth/access-control.ts';
import type { MetricsPage } from '../reports/metrics/metrics-page.ts';
import { newHttpApp } from './http-app.ts';
import {
  DEFAULT_HTTP_CONNECTION_LIMITS,
  type HttpConnectionLimits,
  HttpConnections,
} from './http-connections.ts';
import { startMetricsServer } from './metrics-server.ts';
import type { NodeView } from './node-view.ts';
import { malformedRequest, Problem, problemBody } from './problem.ts';

/** How long a client has to read the error response after its input was rejected. */
const LINGER_MS = 1_000;
/** These routes are served however many requests are in progress. */
const PROBES = ['/healthz', '/readyz', '/metrics', '/v1/status'];
const DRAIN_MS = 2_000;
/** The only target of CONNECT: the Redis server of this node. */
const REDIS_TARGET = 'redis:0';
/** The TCP keep-alive delay of CONNECT tunnels, the same as on the Redis port. */
const KEEP_ALIVE_MS = 300_000;

export interface HttpServerOptions {
  readonly address: Address;
  /** The address of the port that serves only /metrics, if there is one. */
  readonly metricsAddress?: Address | undefined;
  /** Host names with which requests may address this node. */
  readonly names: readonly string[];
  readonly view: NodeView;
  readonly log: Log;
  /** The open files that all listeners of the process share. */
  readonly budget?: ConnectionBudget;
  /** Inserts TLS between the server's connections and its connection listener. */
  guard?(server: Server): void;
  /** Takes over the connections that ask for the Redis protocol with `CONNECT redis:0`. */
  readonly acceptRedis?: (socket: Socket) => void;
}

export interface HttpServer {
  readonly address: Address;
  /** Takes over a connection that arrived at another port, and has passed its TLS listener. */
  accept(socket: Socket): void;
  /** Starts measuring the process (event-loop lag, garbage collection) for /metrics. */
  measure(): Promise<void>;
  /** Resolves with the content of /metrics. */
  renderMetrics(): Promise<string>;
  /** Finishes the in-flight requests, then closes, after two seconds at the latest. */
  close(): Promise<void>;
}

/** Starts the server. Rejects with a listenError(). */
export async function startHttpServer(options: HttpServerOptions): Promise<HttpServer> {
  // The metrics library is loaded when it is first needed, because it would delay the start.
  let page: Promise<MetricsPage> | undefined;
  const metricsPage = () => {
    page ??= import('../reports/metrics/metrics-page.ts').then((each) =>
      each.metricsPage(options.view),
    );
    return page;
  };
  const app = await newHttpApp({ ...options, metricsPage, onUnreadable: rejectMalformedRequest });
  const { budget = new ConnectionBudget(), log } = options;
  const connections = limitConnections(app, DEFAULT_HTTP_CONNECTION_LIMITS, budget);
  limitShares(app, connections, { access: options.view.resp.info.access, budget });
  // A socket may not switch back and forth, because each switch takes the place of a connection.
  const fromRedis = new WeakSet<Socket>();
  // Web pages cannot send CONNECT, so they cannot reach the Redis protocol in this way.
  app.server.on('connect', ({ url }, socket: Socket, head: Buffer) => {
    const maySwitch = url === REDIS_TARGET && !fromRedis.has(socket) && socket.writableLength === 0;
    if (!maySwitch || options.acceptRedis === undefined) {
      socket.destroy();
      return;
    }
    connections.release(socket);
    socket.setKeepAlive(true, KEEP_ALIVE_MS).write('HTTP/1.1 200 Connection established\r\n\r\n');
    if (head.length > 0) socket.unshift(head);
    options.acceptRedis(socket);
  });
  const listenersBehindTls = app.server.listeners('connection');
  options.guard?.(app.server);
  const { host, port } = splitAddress(options.address);
  try {
    await app.listen({ host, port, backlog: CONNECTING_CLIENTS_MAX });
  } catch (cause) {
    throw listenError(options.address, '--http', cause);
  }
  const { metricsAddress, names } = options;
  const metricsServer =
    metricsAddress &&
    (await startMetricsServer({ address: metricsAddress, names, metricsPage, budget }).catch(
      async (error) => {
        await app.close();
        throw error;
      },
    ));
  for (const server of [app.server, metricsServer]) {
    server?.on('error', (thrown) => log.warn('accept-failed', { reason: messageOf(thrown) }));
  }
  const bound = app.server.address();
  const boundPort = bound !== null && typeof bound === 'object' ? bound.port : port;
  return {
    address: joinAddress(host, boundPort),
    accept(socket) {
      fromRedis.add(socket);
      for (const listener of listenersBehindTls) listener.call(app.server, socket);
    },
    async measure() {
      await metricsPage();
    },
    renderMetrics: async () => (await metricsPage()).text(),
    async close() {
      metricsServer?.close().closeAllConnections();
      const deadline = setTimeout(() => app.server.closeAllConnections(), DRAIN_MS);
      await app.close();
      clearTimeout(deadline);
    },
  };
}

/** Applies the limits of http-connections.ts and rejects the requests that exceed them. */
export function limitConnections(
  app: FastifyInstance,
  limits: HttpConnectionLimits,
  budget = new ConnectionBudget(),
): HttpConnections {
  const connections = new HttpConnections(app.server, limits, budget);
  app.addHook('onRequest', (request, reply, done) => {
    if (!connections.isOverLimit) return done();
    reply.header('connection', 'close');
    if (PROBES.includes(request.routeOptions.url ?? '')) return done();
    budget.refusals += 1;
    const { activeMax } = connections;
    const message = `${activeMax} HTTP connections have a request in progress on this node`;
    done(overloaded(message));
  });
  return connections;
}

/** Rejects the requests of a user who has taken its share of the active connections. */
function limitShares(
  app: FastifyInstance,
  connections: HttpConnections,
  { access, budget }: { readonly access: AccessControl; readonly budget: ConnectionBudget },
): void {
  // This hook follows the login, and precedes the body.
  app.addHook('preParsing', (request, reply, _payload, done) => {
    if (!access.hasSeveralUsers || !connections.isOverShare(request.socket)) return done();
    if (PROBES.includes(request.routeOptions.url ?? '')) return done();
    reply.header('connection', 'close');
    budget.refusals += 1;
    done(overloaded(describeExceededShare("this node's active HTTP connections")));
  });
}

function overloaded(message: string): Problem {
  const fix = 'The request was not executed. Retry it, or send it to another node.';
  return new Problem({ status: 503, code: 'OVERLOADED', message, fix });
}

function rejectMalformedRequest(code: string | undefined, socket: Socket): void {
  if (code === 'ECONNRESET' || !socket.writable) {
    socket.destroy();
    return;
  }
  const problem = malformedRequest(code);
  const body = JSON.stringify(problemBody(problem));
  const head = [
    `HTTP/1.1 ${problem.status} ${STATUS_CODES[problem.status]}`,
    `Date: ${new Date().toUTCString()}`,
    'Content-Type: application/json',
    `Content-Length: ${Buffer.byteLength(body)}`,
    'Connection: close',
  ];
  socket.end(`${head.join('\r\n')}\r\n\r\n${body}`);
  // A client that never closes its side would otherwise keep the connection open.
  setTimeout(() => socket.destroy(), LINGER_MS).unref();
}
