// The console's HTTP API client. Reads fail over to another node, while writes are sent only once.
// The types describe the parts of the responses that the console uses.

export interface Member {
  readonly name: string;
  readonly host: string;
  readonly rack: string;
  readonly dataCenter: string;
  readonly capacity: number;
  readonly clientAddress: string;
  readonly httpAddress: string;
  readonly isAlive: boolean;
  readonly state: 'joining' | 'in' | 'leaving' | 'gone' | 'lost';
  readonly slots: number;
  readonly health: {
    readonly state: 'unheard' | 'alive' | 'suspect' | 'down' | 'left';
    readonly silentMs?: number;
    readonly isSlow: boolean;
    readonly isDiskFull: boolean;
    readonly load: {
      readonly freePercent: number;
      readonly requestsPerSecond: number;
      readonly refusedPerSecond: number;
      readonly busyPercent?: number;
      readonly dataPercent: number;
      readonly isRebuilding: boolean;
      readonly hints: number;
    };
  };
}

export interface Moves {
  readonly slotsTotal: number;
  readonly slotsLeft: number;
  readonly bytesLeft?: number;
  readonly leftMs?: number;
  /** Number of slots that are blocked by nodes that are down, and the names of those nodes. */
  readonly slotsWaiting?: number;
  readonly waitsFor?: readonly string[];
}

export interface Status {
  readonly clusterId: string;
  readonly epoch: number;
  readonly self: { readonly name: string; readonly stage: string };
  readonly hasQuorum: boolean;
  readonly reads: 'all' | 'some' | 'none';
  readonly writes: 'all' | 'some' | 'none';
  readonly warnings: readonly { readonly kind: string; readonly message: string }[];
  readonly members: readonly Member[];
  readonly owners: readonly (readonly [from: number, to: number, name: string])[];
  readonly engine: {
    readonly memoryBytes: number;
    readonly disk?: { readonly freeBytes: number; readonly totalBytes: number };
    readonly tableBytes: number;
    readonly valueFileBytes: number;
    readonly logBytes: number;
    readonly scrub: {
      readonly filesChecked: number;
      readonly damageFound: number;
      readonly checkedAsOfMs: number;
    };
    readonly damaged: readonly unknown[];
  };
  readonly sync: Readonly<
    Record<string, { readonly inSyncMs: number; readonly slotsDiffering: number }>
  >;
  readonly slotsRefilling: number;
  readonly moves?: Moves;
}

export interface Keyspace {
  readonly name: string;
  readonly number: number;
  readonly n: number;
  readonly r: number | string;
  readonly w: number | string;
  readonly isLinearizable: boolean;
  readonly conflictRule: string;
  /** The default TTL; 0 means no expiry. */
  readonly ttlMs: number;
}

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
}

const TIMEOUT_MS = 15_000;
/**
 * Timeout for a status request. A healthy node responds within it; otherwise another node is tried.
 */
const STATUS_TIMEOUT_MS = 2_500;
const RETRY_MS = 5_000;
/**
 * Time after which a node's failure is forgotten. The node may have recovered without being tried
 * again, because another node responds.
 */
const FORGET_MS = 3 * RETRY_MS;
/** Tolerance for the Date header, which has a resolution of seconds and is delayed in transit. */
const CLOCK_ERROR_MS = 5_000;
const SAVED_LOGIN = 'kvorum-login';

let origin = location.origin;
let others: readonly string[] = [];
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

/**
 * Returns whether the browser blocks this page's requests to a node, because the node joined after
 * the page was opened.
 */
export function isBlockedByBrowser({ httpAddress }: Pick<Member, 'httpAddress'>): boolean {
  return !allowed.includes(httpAddress);
}

export function originOf({ httpAddress }: Pick<Member, 'httpAddress'>): string {
  return `${location.protocol}//${httpAddress}`;
}

/** Stores the credentials that are sent with every request, until the tab is closed. */
export function logIn(user: string, password: string): void {
  const bytes = new TextEncoder().encode(`${user}:${password}`);
  login = `Basic ${btoa(String.fromCharCode(...bytes))}`;
  sessionStorage.setItem(SAVED_LOGIN, login);
}

export function logOut(): void {
  login = null;
  sessionStorage.removeItem(SAVED_LOGIN);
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
  const signal = AbortSignal.timeout(timeoutMs);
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
    const why = signal.aborted ? `did not respond within ${timeoutMs} ms` : 'is not responding';
    const doubt =
      method === 'GET' ? '' : 'The request may still have taken effect: check before you retry. ';
    throw new NodeError(0, `${node} ${why}`, `${doubt}Check that the node is running (${cause}).`);
  });
  const wallMs = Date.parse(response.headers.get('date') ?? '');
  if (!Number.isNaN(wallMs)) {
    const isSame = Math.abs(wallMs - Date.now()) < CLOCK_ERROR_MS;
    serverTime = { wallMs: isSame ? Date.now() : wallMs, atMs: performance.now() };
  }
  if (response.status < 400) return response;
  const problem = await response.json().catch(() => ({}));
  const { message = response.statusText, fix = '', code = '' } = problem;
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
  const nodes = options.method === undefined ? candidates() : [origin];
  let failure: unknown;
  for (const node of nodes) {
    try {
      const response = await requestNode(node, path, options);
      origin = node;
      silentSince.delete(node);
      return response;
    } catch (error) {
      if (!(error instanceof NodeError) || (error.status !== 0 && error.status !== 503))
        throw error;
      if (error.status === 0) silentSince.set(node, performance.now());
      failure ??= error;
    }
  }
  throw failure;
}

function candidates(): readonly string[] {
  const all = [...new Set([location.origin, ...others])];
  const available = all.filter((node) => {
    const silent = silentSince.get(node);
    return silent === undefined || performance.now() - silent > RETRY_MS;
  });
  return available.length > 0 ? available : all;
}

/** Returns whether the node recently failed to respond to this browser. */
export function isSilent(member: Member): boolean {
  const silent = silentSince.get(originOf(member));
  return silent !== undefined && performance.now() - silent < FORGET_MS;
}

export async function requestJson<T>(path: string, options?: RequestOptions): Promise<T> {
  return (await requestCluster(path, options)).json();
}

export async function fetchStatus(): Promise<Status> {
  const status = await requestJson<Status>('/v1/status', { timeoutMs: STATUS_TIMEOUT_MS });
  others = status.members.filter(({ isAlive }) => isAlive).map(originOf);
  const byName = new Intl.Collator('en', { numeric: true }).compare;
  return { ...status, members: status.members.toSorted((a, b) => byName(a.name, b.name)) };
}
