// Sends the HTTP requests of commands to a node, and turns failures into errors for the user.

import { type Agent, type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { badOption, ERROR_CODES, KvorumError, messageOf } from '../../base/errors.ts';
import { errnoOf } from '../../base/host/disk/node-disk-file.ts';
import { adviseOnTlsFault, NOT_TLS, tlsFault } from '../../base/tls-fault.ts';
import { type Login, parseLogin } from '../client/node-url.ts';
import { openRedisTunnel, type TlsTrust } from '../client/open-socket.ts';
import { parseTimeoutMs } from '../config/node-setting.ts';
import { loginFrom } from './login.ts';
import { chooseNode, isNodeFailure } from './node-choice.ts';
import { NodeError } from './node-refusal.ts';
import {
  addressOf,
  findHttpFromRedis,
  openHttpTunnel,
  originOf,
  parseNodeUrl,
  protocolOf,
  tlsFor,
  withProtocol,
} from './node-urls.ts';

/** The cursor in X-Kvorum-Next may contain an encoded 16 KiB key, more than Node.js allows. */
const HEADER_BYTES_MAX = 64 * 1024;

export interface HttpFlags {
  readonly url: string;
  /** The URLs of all nodes that the command may use, if there are several. */
  readonly nodeUrls?: readonly string[] | undefined;
  readonly timeout: string;
  readonly json?: boolean;
}

export type Method = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';

export interface NodeRequest {
  /** With the scheme redis or rediss, the request goes through the Redis port of the node. */
  readonly url: URL;
  readonly method: Method;
  /** Maximum time without any data from the node. */
  readonly timeoutMs: number;
  /** The request body. A buffer is sent unchanged, and anything else as JSON. */
  readonly body?: unknown;
  /** The TLS settings for https://, instead of those from --ca and --cert. */
  readonly tls?: TlsTrust | undefined;
  /**
   * The login credentials. They default to the credentials in the URL, then to those in the
   * environment.
   */
  readonly login?: Login | undefined;
  readonly signal?: AbortSignal | undefined;
  /**
   * From ReusedConnections; by default the request has its own connection. The caller must be able
   * to repeat the request, because the node may just have closed a reused connection.
   */
  readonly agent?: Agent | undefined;
}

/**
 * Sends a GET. If the node fails, the command moves on to another node of `nodeUrls`. Rejects with
 * UNREACHABLE, NO_ANSWER, BAD_OPTION, or the error that the node returns.
 */
export async function fetchJson<Body>(flags: HttpFlags, path: string): Promise<Body> {
  try {
    return await sendJson(flags, 'GET', path);
  } catch (error) {
    if (flags.nodeUrls === undefined || !isNodeFailure(error)) throw error;
    const failed = httpUrls.get(flags.url)?.host ?? new URL(flags.url).host;
    const others = flags.nodeUrls.filter((url) => new URL(url).host !== failed);
    const url = await chooseReadyNode(others, flags.timeout);
    if (url === undefined) throw error;
    httpUrls.set(flags.url, await findHttpUrl({ ...flags, url }));
    return await sendJson(flags, 'GET', path);
  }
}

/** The time for which a node is asked whether it is ready, even if --timeout is longer. */
const READINESS_MS_MAX = 5_000;

/** Resolves like chooseNode(). Rejects with BAD_OPTION. */
export function chooseReadyNode(
  urls: readonly string[],
  timeout: string,
): Promise<string | undefined> {
  const timeoutMs = Math.min(parseTimeoutMs(timeout), READINESS_MS_MAX);
  return chooseNode(urls, async (node, signal) => {
    const call = { url: new URL('/readyz', node), method: 'GET', timeoutMs, signal } as const;
    const response = await sendRequest(call).catch((error) => {
      throw toRequestError(call, error);
    });
    response.destroy();
    return response.statusCode === 200;
  });
}

export function keyspacePath(nameOrNumber: string): string {
  return `/v1/keyspaces/${encodeURIComponent(nameOrNumber)}`;
}

export function memberPath(name: string): string {
  return `/v1/members/${encodeURIComponent(name)}`;
}

/** Builds the query string from the parameters that are set; it is empty if none is set. */
export function queryOf(parameters: Record<string, string | number | boolean | undefined>): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) {
    if (value !== undefined && value !== false) query.set(name, String(value));
  }
  return query.size === 0 ? '' : `?${query}`;
}

/** Sends a request with an optional JSON body. Rejects as fetchJson() does. */
export async function sendJson<Body>(
  flags: HttpFlags,
  method: Method,
  path: string,
  body?: unknown,
): Promise<Body> {
  const url = new URL(path, await resolveHttpUrl(flags));
  return await requestJson({ url, method, timeoutMs: parseTimeoutMs(flags.timeout), body });
}

/** Caches resolveHttpUrl(), because some commands poll. */
const httpUrls = new Map<string, URL>();

/**
 * Returns the base URL for HTTP requests to the node at --url. Its scheme is redis or rediss if the
 * requests go through the Redis port. Rejects as fetchJson() does.
 */
export async function resolveHttpUrl(flags: HttpFlags): Promise<URL> {
  const url = httpUrls.get(flags.url) ?? (await findHttpUrl(flags));
  httpUrls.set(flags.url, url);
  return new URL('/', url);
}

async function findHttpUrl(flags: HttpFlags): Promise<URL> {
  const timeoutMs = parseTimeoutMs(flags.timeout);
  const url = await parseNodeUrl(flags.url, timeoutMs);
  if (protocolOf(url) === 'redis') {
    return findHttpFromRedis(url, timeoutMs).catch((error) => {
      if (!messageOf(error).includes('does not speak RESP')) throw error;
      return withProtocol(url, 'http');
    });
  }
  if (url.pathname !== '/') {
    throw badOption(`--url has a path after ${url.origin}`, `Write ${url.origin}.`);
  }
  const call = { url: new URL('/healthz', url), method: 'GET', timeoutMs } as const;
  try {
    (await sendRequest(call)).resume();
    return url;
  } catch (error) {
    if (!isNonHttpResponse(error)) throw toRequestError(call, error);
    return findHttpFromRedis(withProtocol(url, 'redis'), timeoutMs);
  }
}

/** Whether the HTTP parser of Node.js rejected the response. */
export function isNonHttpResponse(error: unknown): boolean {
  return errnoOf(error)?.startsWith('HPE_') === true;
}

/**
 * Returns the URL for Redis commands to the node at --url. Its scheme is http or https if the
 * commands go through the HTTP port. Rejects as fetchJson() does.
 */
export async function resolveRedisUrl(flags: HttpFlags): Promise<URL> {
  const timeoutMs = parseTimeoutMs(flags.timeout);
  const url = await parseNodeUrl(flags.url, timeoutMs);
  if (protocolOf(url) === 'redis') return url;
  try {
    (await openRedisTunnel(addressOf(url), { timeoutMs, tls: await tlsFor(url) })).destroy();
    return url;
  } catch (error) {
    // The Redis port rejects HTTP with an error reply.
    if (!/"-(ERR|NOAUTH) /.test(messageOf(error))) throw error;
    return withProtocol(url, 'redis');
  }
}

/** Sends a request and parses the JSON response. Rejects as fetchJson() does. */
export async function requestJson<Body>(call: NodeRequest): Promise<Body> {
  const response = await openResponse(call);
  try {
    return JSON.parse(await text(response));
  } catch (error) {
    throw toRequestError(call, error);
  }
}

/**
 * Sends a request and resolves with the response stream. Rejects as fetchJson() does. All HTTP
 * requests of the command line use this function.
 */
export async function openResponse(call: NodeRequest): Promise<IncomingMessage> {
  const response = await sendRequest(call).catch((error) => {
    throw toRequestError(call, error);
  });
  const { statusCode: status = 0 } = response;
  if (status >= 200 && status < 300) return response;
  const body = await text(response).catch((error) => {
    throw toRequestError(call, error);
  });
  throw parseErrorResponse(originOf(call.url), status, body);
}

async function sendRequest(call: NodeRequest): Promise<IncomingMessage> {
  const { method, timeoutMs, body } = call;
  const login = call.login ?? parseLogin(call.url) ?? loginFrom(process.env);
  const auth = login === undefined ? null : `${login.user}:${login.password}`;
  const { send, url, ...connection } = await chooseTransport(call, login);
  return new Promise((resolve, reject) => {
    let answer: IncomingMessage | undefined;
    const options = {
      method,
      timeout: timeoutMs,
      auth,
      signal: call.signal,
      maxHeaderSize: HEADER_BYTES_MAX,
      ...connection,
    };
    const sent = send(url, options, (response) => {
      answer = response;
      resolve(response);
    });
    sent.on('error', reject);
    sent.on('timeout', () => (answer ?? sent).destroy(new SocketTimeout()));
    sent.end(body === undefined || Buffer.isBuffer(body) ? body : JSON.stringify(body));
  });
}

/** Returns the function, URL and options with which a request reaches its node. */
async function chooseTransport(call: NodeRequest, login: Login | undefined) {
  const { pathname, search, origin, protocol } = call.url;
  const { agent, timeoutMs, signal } = call;
  if (protocolOf(call.url) === 'redis') {
    // The node may not know the name of its Redis port as a name for HTTP requests.
    const url = `http://localhost${pathname}${search}`;
    if (agent !== undefined) return { send: request, url, agent };
    const socket = await openHttpTunnel(call.url, { timeoutMs, login, signal });
    socket.setTimeout(timeoutMs);
    return { send: request, url, createConnection: () => socket };
  }
  const url = `${origin}${pathname}${search}`;
  if (protocol === 'http:') return { send: request, url, agent: agent ?? false };
  const { request: send } = await import('node:https');
  if (agent !== undefined) return { send, url, agent };
  const tls = call.tls ?? (await tlsFor(call.url));
  return { send, url, agent: false, ...(tls as object) };
}

/** Marks a socket timeout, which is reported as NO_ANSWER. */
class SocketTimeout extends Error {}

/**
 * Parses the error in a response body. A body without an error description did not come from a
 * node.
 */
function parseErrorResponse(url: string, status: number, body: string): KvorumError {
  const { code, message, fix } = parseProblem(body);
  if (code === 'NO_SUCH_PATH') {
    const release = `${url} runs a release that cannot do this: ${message}`;
    return new NodeError(
      'BAD_OPTION',
      release,
      'Upgrade that node, or use a node that is upgraded.',
    );
  }
  if (message !== undefined && code === 'LOGIN_REFUSED') {
    const how =
      'Set KVORUM_USER and KVORUM_PASSWORD, or give --url http://user:password@host:port.';
    return new NodeError(code, message, how);
  }
  if (message !== undefined && fix !== undefined) {
    const known = ERROR_CODES.find((each) => each === code);
    return new NodeError(known ?? (status < 500 ? 'BAD_OPTION' : 'UNREACHABLE'), message, fix);
  }
  const what = `${url} answered ${status}: ${body.slice(0, 200)}`;
  return new KvorumError('UNREACHABLE', what, 'Check that this is the address of a node.');
}

function parseProblem(body: string): Readonly<Record<string, string | undefined>> {
  try {
    return JSON.parse(body);
  } catch (error) {
    return { cause: messageOf(error) };
  }
}

/** Returns the error for a request or response stream that failed because of `cause`. */
function toRequestError({ url, timeoutMs }: NodeRequest, cause: unknown): KvorumError {
  if (cause instanceof KvorumError) return cause;
  if (cause instanceof SocketTimeout) {
    const message = `${originOf(url)} did not answer within ${timeoutMs} ms`;
    return new KvorumError('NO_ANSWER', message, 'Check whether the node is overloaded.', cause);
  }
  // A request that is written during the handshake fails with a general code.
  const isPlaintext = /EPROTO.*(wrong version number|packet length too long)/.test(
    messageOf(cause),
  );
  const fault = isPlaintext ? NOT_TLS : tlsFault(errnoOf(cause));
  const fix =
    fault === undefined
      ? 'Start a cluster with kvorum dev, or give the address of a node with --url or KVORUM_URL.'
      : adviseOnTlsFault(fault, '--ca');
  const message = `cannot talk to ${originOf(url)}: ${fault ?? messageOf(cause)}`;
  return new KvorumError('UNREACHABLE', message, fix, cause);
}
