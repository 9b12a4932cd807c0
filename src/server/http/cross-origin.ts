// Blocks requests from web pages of other origins. Any page that an operator visits can make the
// browser send requests to a node that needs no password. CORS only hides the body of a response:
// the page could still run a value as a script, measure it as an image, or tell 200 from 404 by the
// events of an element. So such a request is rejected before a key is looked up, and the response
// is the same for every key.
//
//   evidence in the request                         sent by                     result
//   Sec-Fetch-Site: same-origin, X-Requested-With   this node's console         served
//   Origin of this node or of another member        the cluster's console       served, with CORS
//   any other Origin                                another page                refused (see below)
//   Sec-Fetch-Site: none                            the address bar             served
//   Sec-Fetch-Site: same-site or cross-site         another page                only links to pages
//   only a browser's User-Agent                     unknown                     all but the keys
//   none of these                                   a program                   served
//
// Browsers send Sec-Fetch-* only to HTTPS and loopback addresses, hence the row for User-Agent. A
// page cannot set any of these headers without a CORS preflight, which is refused. http-app.ts
// prevents DNS rebinding, by which a page would become same-origin.
//
// A browser sends Origin when the console loads its own script, and behind a proxy the Origin
// differs from the Host. So the script is served to any Origin, without CORS.

import type { IncomingHttpHeaders } from 'node:http';
import type { FastifyInstance, FastifyReply } from 'fastify';
import { httpAddresses, SCRIPT_ROUTE } from './console-routes.ts';
import type { NodeView } from './node-view.ts';
import { Problem } from './problem.ts';

/**
 * These headers are a second line of defence, and they keep a stored value from running as a page.
 */
const ISOLATION_HEADERS = {
  'content-security-policy': "default-src 'none'; frame-ancestors 'none'",
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'x-content-type-options': 'nosniff',
} as const;

/** The headers that the console of another member may read and send. */
const CORS_EXPOSED_HEADERS =
  'date, etag, x-kvorum-context, x-kvorum-expires, x-kvorum-receipt, content-range, location';
const CORS_ALLOWED_HEADERS =
  'authorization, range, if-match, if-none-match, x-kvorum-context, content-type, ' +
  'x-kvorum-encoding, upstash-response-format';

/** PowerShell and some probes also begin with "Mozilla", but name no rendering engine. */
const BROWSER = /^Mozilla\/5\.0 .*\b(?:AppleWebKit|Gecko)\//;
/** The routes whose responses depend on stored keys. */
const KEY_ROUTE = /^\/(?:redis|v1\/keyspaces\/:keyspace\/|v1\/(?:hot-keys|load|slow-commands))/;

export interface RequestEvidence {
  readonly method: string;
  /**
   * The route pattern, which unlike the URL has a single spelling; undefined if no route matches.
   */
  readonly route: string | undefined;
  readonly headers: IncomingHttpHeaders;
}

/** The verdict `console` means a page served by this cluster, which needs CORS headers. */
export type OriginVerdict = 'served' | 'console' | 'refused';

/** Adds the origin check to all routes. `app` must already have checked the Host header. */
export function guardOrigins(app: FastifyInstance, view: NodeView): void {
  const members = () => httpAddresses(view);
  app.addHook('onRequest', async ({ method, headers, routeOptions }, reply) => {
    reply.headers(ISOLATION_HEADERS);
    const verdict = judgeOrigin({ method, headers, route: routeOptions.url }, members);
    if (verdict === 'refused') throw foreignOriginError();
    if (verdict === 'console') allowCors(reply, headers.origin);
  });
}

/** Applies the table in the file header. `members` returns the HTTP addresses of all members. */
export function judgeOrigin(
  { method, route = '', headers }: RequestEvidence,
  members: () => readonly string[],
): OriginVerdict {
  const { origin, host, 'sec-fetch-site': site } = headers;
  if (site === 'same-origin' || headers['x-requested-with'] === 'kvorum-console') return 'served';
  if (origin !== undefined) {
    const page = URL.parse(origin)?.host;
    if (page === undefined) return 'refused';
    const isOurs = page === host || members().includes(page.replace(/^localhost:/, '127.0.0.1:'));
    if (isOurs) return 'console';
    return method === 'GET' && route === SCRIPT_ROUTE ? 'served' : 'refused';
  }
  // A prefetch triggered by a page also sends `Sec-Fetch-Site: none`.
  if (site === 'none' && headers['sec-purpose'] === undefined) return 'served';
  const isHarmless = (method === 'GET' || method === 'HEAD') && !KEY_ROUTE.test(route);
  if (site !== undefined) {
    return isHarmless && headers['sec-fetch-dest'] === 'document' ? 'served' : 'refused';
  }
  if (isHarmless || !BROWSER.test(headers['user-agent'] ?? '')) return 'served';
  // A browser adds remembered Basic credentials by itself, but never a bearer token.
  return /^bearer /i.test(headers.authorization ?? '') ? 'served' : 'refused';
}

function allowCors(reply: FastifyReply, origin: string | undefined): void {
  reply.header('access-control-allow-origin', origin).header('vary', 'origin');
  reply.header('access-control-expose-headers', CORS_EXPOSED_HEADERS);
  reply.header('access-control-allow-headers', CORS_ALLOWED_HEADERS);
  reply.header('access-control-allow-methods', 'GET, PUT, POST, PATCH, DELETE');
}

function foreignOriginError(): Problem {
  return new Problem({
    status: 403,
    code: 'FOREIGN_ORIGIN',
    message: 'a web page of another origin may have sent this request',
    fix: "Use the console, or a program that sends neither Origin nor a browser's User-Agent.",
  });
}
