// Sends HTTP requests to the cluster over one of the client's own connections, which KV.HTTP has
// switched to HTTP. So the requests need no second address, and pass the same check of the cluster.
// A reverse proxy forwards only HTTP, so it gets the requests over a plain connection.

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import type { Socket } from 'node:net';
import { badOption, ERROR_CODES, KvorumError, messageOf } from '../../base/errors.ts';
import type { Address } from '../../base/ids.ts';
import { abortable, Cluster, type ClusterOptions } from './cluster.ts';
import type { Lease } from './node-pool.ts';
import { createAgent, noAnswer, openSocket, unreachable } from './open-socket.ts';
import { ReplyError } from './reply-parser.ts';

/** A reverse proxy in front of the HTTP ports. Its address is the first of `options.nodes`. */
interface ReverseProxy {
  readonly options: ClusterOptions;
}

export type HttpDestination = Cluster | ReverseProxy;

export interface TunnelRequest {
  readonly method: 'GET' | 'POST' | 'DELETE';
  readonly path: string;
  readonly body?: object;
  /** How long the node may be silent, in addition to the client's timeout. */
  readonly waitMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** The node has answered 404: what the path names does not exist. */
export class NotFoundError extends KvorumError {}

export class HttpTunnel {
  readonly #destination: HttpDestination;
  readonly #agent = createAgent({ keepAlive: true, maxSockets: 1 }, () => this.#connect());
  /** The node of the latest connection. */
  #address: Address | undefined;

  constructor(destination: HttpDestination) {
    this.#destination = destination;
  }

  /**
   * Yields the text of a successful response as it arrives. Rejects with the node's error,
   * UNREACHABLE or NO_ANSWER. The time that the caller takes does not count towards the timeout.
   */
  async *send({ method, path, body, waitMs, signal }: TunnelRequest): AsyncGenerator<string, void> {
    const destination = this.#destination;
    const { timeoutMs, nodes } = destination.options;
    const sent = request({ method, path, headers: buildHeaders(destination), agent: this.#agent });
    // A failure is reported by the step that waits for the response or its body.
    sent.on('error', () => undefined).end(body && JSON.stringify(body));
    let isLate = false;
    const receive = <T>(arriving: Promise<T>): Promise<T> => {
      const timer = setTimeout(() => {
        isLate = true;
        sent.destroy();
      }, timeoutMs + waitMs);
      return abortable(arriving, signal).finally(() => clearTimeout(timer));
    };
    try {
      const [response] = (await receive(once(sent, 'response'))) as [IncomingMessage];
      const { statusCode: status = 0 } = response;
      const chunks = response.setEncoding('utf8')[Symbol.asyncIterator]();
      let problem = '';
      for (;;) {
        signal?.throwIfAborted();
        const { done, value } = await receive(chunks.next());
        if (done) break;
        if (status < 300) yield value;
        else problem += value;
      }
      if (status >= 300) throw parseProblem(status, problem);
    } catch (error) {
      signal?.throwIfAborted();
      if (destination instanceof Cluster) destination.closed.throwIfAborted();
      if (error instanceof KvorumError) throw error;
      const address = this.#address ?? (nodes[0] as Address);
      if (isLate) throw noAnswer(address, timeoutMs + waitMs);
      throw unreachable(address, messageOf(error), error);
    }
  }

  /** Closes the connection. The next request prefers another node. */
  disconnect(): void {
    this.#agent.destroy();
  }

  #connect(): Promise<Socket> {
    const destination = this.#destination;
    if (destination instanceof Cluster) return this.#switchConnection(destination);
    const { nodes, timeoutMs, tls } = destination.options;
    return openSocket(nodes[0] as Address, { timeoutMs, tls });
  }

  async #switchConnection(cluster: Cluster): Promise<Socket> {
    let avoided = this.#address;
    let socket: Socket | undefined;
    const exchangeAlone = async ({ connection, release }: Lease) => {
      if (connection.address === avoided) {
        avoided = undefined;
        release();
        return new ReplyError('TRYAGAIN the previous connection to this node has ended');
      }
      this.#address = connection.address;
      const reply = await connection.send('KV.HTTP');
      if (reply instanceof ReplyError) release();
      else socket = connection.detach();
      return reply;
    };
    // A random key spreads the clients over the nodes.
    await cluster.send({ key: randomBytes(8), words: [], isRead: true, exchangeAlone });
    return socket as Socket;
  }
}

function buildHeaders(destination: HttpDestination): Record<string, string> {
  const { login, nodes } = destination.options;
  const token = login && Buffer.from(`${login.user}:${login.password}`).toString('base64');
  if (destination instanceof Cluster) return token ? { authorization: `Basic ${token}` } : {};
  // The routes under /redis need a bearer token even in a cluster without passwords.
  return { host: nodes[0] as Address, authorization: `Bearer ${token ?? 'any'}` };
}

function parseProblem(status: number, text: string): KvorumError {
  if (!text.startsWith('{') || !text.includes('"fix":')) {
    const why = `a proxy or another HTTP server has answered with status ${status}`;
    return new KvorumError(
      'UNREACHABLE',
      why,
      'Check that it forwards all paths to running nodes.',
    );
  }
  const { code, message, fix } = JSON.parse(text);
  if (code === 'NO_SUCH_PATH') {
    return badOption(`the node's release cannot do this: ${message}`, 'Upgrade all nodes.');
  }
  const known = ERROR_CODES.find((each) => each === code);
  if (known === undefined && status === 404) return new NotFoundError('BAD_OPTION', message, fix);
  return new KvorumError(known ?? (status < 500 ? 'BAD_OPTION' : 'UNREACHABLE'), message, fix);
}
