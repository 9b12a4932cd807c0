// The console's HTTP API client. Reads fail over to another node, while writes are sent only once.

import type { Member } from '../../api/status.ts';

/** An error reported by a node, or the failure to reach any node. */
export class NodeError extends Error {
  /** The HTTP status; 0 if no node responded. */
  readonly status: number;
  readonly fix: string;
  /** The error code from docs/reference/errors.md; empty if no node responded. */
  readonly code: string;

  constructor(status: number, message: string, fix: string, code = '') {
    super(message);
    this.status = status;
    this.fix = fix;
    this.code = code;
  }
}

interface RequestOptions {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: BodyInit;
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
  /** Whether the request changes nothing although it has a method, so that it may be repeated. */
  readonly isRead?: boolean;
}

const TIMEOUT_MS = 15_000;
const RETRY_MS = 5_000;
/** Tolerance for the Date header, which has a resolution of seconds and is delayed in transit. */
const CLOCK_ERROR_MS = 5_000;
const SAVED_LOGIN = 'kvorum-login';

let origin = location.origin;
let others: readonly string[] = [];
/** The members that the current node does not reach. The browser may still reach them. */
let lastResorts: readonly string[] = [];
/** Maps a node's origin to the time at which it failed to respond. */
const silentSince = new Map<string, number>();
let login = sessionStorage.getItem(SAVED_LOGIN);
/**
 * The wall-clock time reported by the node that responded last, and when it was received, by
 * performance.now().
 */
let serverTime = { wallMs: Date.now(), atMs: performance.now() };
/** The nodes that this page may send requests to: those known when it was opened. */
const allowed =
  document.querySelector<HTMLMetaElement>('meta[name=nodes]')?.content.split(' ') ?? [];

/** Returns the origin of the node that currently serves the console. */
export function currentOrigin(): string {
  return origin;
}

/**
 * Returns the current time by the nodes' clocks, because the browser's clock may be wrong or jump.
 */
export function clusterMs(): number {
  return Math.round(serverTime.wallMs + performance.now() - serverTime.atMs);
}

/** Stores the credentials that are sent with every request, until the tab is closed. */
export function logIn(user: string, password: string): void {
  const bytes = new TextEncoder().encode(`${user}:${password}`);
  login = `Basic ${btoa(String.fromCharCode(...bytes))}`;
  sessionStorage.setItem(SAVED_LOGIN, login);
}

export function logOut(): void {
  login = null;
  // This also removes the history of the command line.
  sessionStorage.clear();
}

export function isLoggedIn(): boolean {
  return login !== null;
}

/** Sends a request to one node. Rejects with a NodeError for any status of 400 or above. */
export async function requestNode(
  node: string,
  path: string,
  options: RequestOptions = {},
): Promise<Response> {
  const { method = 'GET', body, timeoutMs = TIMEOUT_MS } = options;
  const headers = new Headers(options.headers);
  // The route for Redis commands takes the same credentials, but only as a bearer token.
  const bearer = (login ?? 'Basic none').replace('Basic', 'Bearer');
  const authorization = path.startsWith('/redis/') ? bearer : login;
  if (authorization !== null) headers.set('authorization', authorization);
  // Over plain HTTP a browser does not tell the node that a request is same-origin.
  if (node === location.origin) headers.set('x-requested-with', 'kvorum-console');
  const timeout = AbortSignal.timeout(timeoutMs);
  const signal = options.signal ? AbortSignal.any([timeout, options.signal]) : timeout;
  // Without `omit` the browser would show its own password dialog.
  const request = {
    method,
    body,
    headers,
    signal,
    credentials: 'omit',
    cache: 'no-store',
  } as const;
  const response = await bufferResponse(fetch(new URL(path, node), request)).catch((cause) => {
    options.signal?.throwIfAborted();
    const why = timeout.aborted ? `did not respond within ${timeoutMs} ms` : 'is not responding';
    const doubt =
      method === 'GET' || options.isRead
        ? ''
        : 'The request may still have taken effect: check before you retry. ';
    throw new NodeError(0, `${node} ${why}`, `${doubt}Check that the node is running (${cause}).`);
  });
  const wallMs = Date.parse(response.headers.get('date') ?? '');
  if (!Number.isNaN(wallMs)) {
    const isSame = Math.abs(wallMs - Date.now()) < CLOCK_ERROR_MS;
    serverTime = { wallMs: isSame ? Date.now() : wallMs, atMs: performance.now() };
  }
  if (response.status < 400) return response;
  const problem = await response.json().catch(() => ({}));
  const { message = problem.error ?? response.statusText, fix = '', code = '' } = problem;
  throw new NodeError(response.status, message, fix, code);
}

/** Buffers the whole body, so that a response that stops midway counts as no response. */
async function bufferResponse(pending: Promise<Response>): Promise<Response> {
  const response = await pending;
  const { status, statusText, headers } = response;
  const body = await response.blob();
  return new Response(body.size === 0 ? null : body, { status, statusText, headers });
}

/**
 * Sends a request to the node that served this page. If it does not respond to a read, the other
 * nodes are tried in turn, and it is retried later. Writes go to the node that responded last.
 */
export async function requestCluster(
  path: string,
  options: RequestOptions = {},
): Promise<Response> {
  const nodes = options.method === undefined || options.isRead ? candidates() : [origin];
  let failure: unknown;
  let hasResponse = false;
  for (const node of nodes) {
    // While a node responds, a page must not mix its view with that of the other side of a split.
    if (hasResponse && lastResorts.includes(node)) break;
    try {
      const response = await requestNode(node, path, options);
      origin = node;
      silentSince.delete(node);
      return response;
    } catch (error) {
      if (!(error instanceof NodeError) || (error.status !== 0 && error.status !== 503))
        throw error;
      if (error.status === 0) silentSince.set(node, performance.now());
      else hasResponse = true;
      failure ??= error;
    }
  }
  throw failure;
}

function candidates(): readonly string[] {
  const all = [...new Set([location.origin, ...others, ...lastResorts])];
  const available = all.filter((node) => {
    const silent = silentSince.get(node);
    return silent === undefined || performance.now() - silent > RETRY_MS;
  });
  return available.length > 0 ? available : all;
}

export async function requestJson<T>(path: string, options?: RequestOptions): Promise<T> {
  return (await requestCluster(path, options)).json();
}

export function sendJson<T>(method: string, path: string, body?: object): Promise<T> {
  return requestJson(path, { method, body: body && JSON.stringify(body) });
}

/**
 * Sets the members to which reads fail over. Behind a forwarded port or a proxy
 * there are none: the addresses of the members may mean something else on the browser's machine.
 */
export function setFallbacks(members: readonly Member[]): void {
  if (!allowed.includes(location.host.replace(/^localhost:/, '127.0.0.1:'))) return;
  const usable = members.filter(({ httpAddress }) => allowed.includes(httpAddress));
  const toOrigin = ({ httpAddress }: Member) => `${location.protocol}//${httpAddress}`;
  others = usable.filter(({ isAlive }) => isAlive).map(toOrigin);
  lastResorts = usable.filter(({ isAlive }) => !isAlive).map(toOrigin);
}

/** Whether the error means that the user must log in, or may not make the request. */
export function isRefused(error: unknown): error is NodeError {
  return error instanceof NodeError && (error.status === 401 || error.status === 403);
}
