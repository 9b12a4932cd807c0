// The HTTP API of one node. http-server.ts does the listening.
//
// addRoutes() lists all routes, and route.ts shows how a route is declared. Before its handler, a
// request passes the limit on pipelining, the check of its Host header, the check for web pages of
// other origins (cross-origin.ts) and the check of its user's permission (route-rights.ts).

import { isIP, type Socket } from 'node:net';
import { domainToASCII } from 'node:url';
import fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify';
import { assert } from '../../base/assert.ts';
import { messageOf } from '../../base/errors.ts';
import type { Log } from '../../base/host/host.ts';
import { TimeSlices } from '../../base/host/time-slices.ts';
import type { MetricsPage } from '../reports/metrics/metrics-page.ts';
import { Reporter } from '../reports/reporter.ts';
import { awaitClockInquiries, watchConnections } from './abandoned-requests.ts';
import { BACKUP_ROUTES } from './admin/backup-routes.ts';
import { DATA_CENTER_ROUTES } from './admin/data-center-routes.ts';
import { DEFINITION_ROUTES } from './admin/definition-routes.ts';
import { IMPORT_ROUTES } from './admin/import-routes.ts';
import { INDEXES_ROUTE } from './admin/index-routes.ts';
import { keyspaceRoutes } from './admin/keyspace-routes.ts';
import { LOAD_ROUTES } from './admin/load-routes.ts';
import { MEMBER_ROUTES } from './admin/member-routes.ts';
import { REPAIR_ROUTES } from './admin/repair-routes.ts';
import { OWN_TRAFFIC_ROUTES, REPORT_ROUTES } from './admin/report-routes.ts';
import { RESTORE_ROUTES } from './admin/restore-routes.ts';
import { COMMANDS_ROUTE, SESSION_ROUTE } from './admin/session-routes.ts';
import { SETTING_ROUTES } from './admin/setting-routes.ts';
import { BACKUP_CONSUMER_ROUTES, SNAPSHOT_ROUTES } from './admin/snapshot-routes.ts';
import { PROBE_ROUTES, STATUS_ROUTE } from './admin/status-routes.ts';
import { addDocument, collectRoutes } from './api-document.ts';
import { addConsole } from './console-routes.ts';
import { guardOrigins } from './cross-origin.ts';
import { FEED_ROUTES } from './feed/feed-routes.ts';
import { rejectUnsupportedHeaders } from './keys/key-request.ts';
import { KEY_ROUTES } from './keys/key-routes.ts';
import { LIST_ROUTES } from './keys/list-routes.ts';
import { createLazyCompilers } from './lazy-schemas.ts';
import type { NodeView } from './node-view.ts';
import { limitPipelining } from './pipelined-requests.ts';
import {
  badRequest,
  malformedPath,
  methodNotAllowed,
  noSuchPath,
  notReady,
  Problem,
  problemBody,
  problemOf,
  unknownMethod,
  validationProblem,
} from './problem.ts';
import { addRedisRoutes, isRedisUrl, redisProblemBody, routableUrl } from './redis/redis-routes.ts';
import { RequestMemory } from './request-memory.ts';
import { HIDDEN_AND_OPEN, type Route, type RouteDependencies } from './route.ts';
import { guardRoutes, READ_METHODS } from './route-rights.ts';

const HEADERS_TIMEOUT_MS = 5_000;
/** Request timeout: enough for a 16 MiB value at 300 KB/s. */
const REQUEST_TIMEOUT_MS = 60_000;
/**
 * Interval at which Node.js checks the header and request timeouts. Its timer wakes up an idle
 * node.
 */
const TIMEOUT_CHECK_INTERVAL_MS = 5_000;
/** Maximum body size for requests that need no body. Writes have their own limit. */
const BODY_BYTES_MAX = 64 * 1024;
/** Maximum header size: enough for a 16 KiB key with every byte encoded as %XX, plus a context. */
const HEADER_BYTES_MAX = 64 * 1024;
/** A name in DNS has at most 253 characters; a dot and a port may follow. */
const HOST_CHARACTERS_MAX = 260;

export interface HttpAppOptions {
  readonly names: readonly string[];
  readonly view: NodeView;
  readonly log: Log;
  readonly metricsPage: () => Promise<MetricsPage>;
  /** Handles input that could not be parsed as a request. */
  readonly onUnreadable: (code: string | undefined, socket: Socket) => void;
}

export async function newHttpApp(options: HttpAppOptions): Promise<FastifyInstance> {
  const { view, log, metricsPage, onUnreadable } = options;
  const allowedNames = new AllowedHostNames(options.names);
  const app = fastify({
    bodyLimit: BODY_BYTES_MAX,
    requestTimeout: REQUEST_TIMEOUT_MS,
    forceCloseConnections: 'idle',
    http: {
      headersTimeout: HEADERS_TIMEOUT_MS,
      connectionsCheckingInterval: TIMEOUT_CHECK_INTERVAL_MS,
      maxHeaderSize: HEADER_BYTES_MAX,
    },
    routerOptions: { maxParamLength: HEADER_BYTES_MAX },
    ajv: {
      customOptions: {
        // Reject misspelled parameters instead of dropping them.
        removeAdditional: false,
        verbose: true,
        // Compiling the meta-schema would block the node at its first request.
        validateSchema: false,
      },
    },
    schemaController: { compilersFactory: createLazyCompilers() },
    rewriteUrl: ({ url = '' }) => routableUrl(url),
    schemaErrorFormatter: validationProblem,
    frameworkErrors: (error, _, reply) => sendProblem(reply, malformedPath(error.message)),
    return503OnClosing: false,
    clientErrorHandler: (error, socket) => onUnreadable(error.code, socket),
  });
  const { access, clock } = view.resp.info;
  const reporter = new Reporter(view);
  reporter.history.start();
  app.addHook('onClose', async () => reporter.history.close());
  const slices = TimeSlices.oncePerTick(clock);
  const shared = { view, log, reporter, metricsPage, slices, memory: new RequestMemory() };
  limitPipelining(app, shared);
  handleErrors(app, log);
  const methods = methodsByPath(app);
  watchConnections(app, view);
  awaitClockInquiries(app, view);
  // A revocation may be unread if the virtual machine was paused (flow/held-input.ts).
  app.addHook('preHandler', (_request, _reply, done) => {
    const { info } = view.resp;
    if (info.holdsLease) info.clock.afterNextPoll(done);
    else done();
  });
  app.addHook('onRequest', async (request, reply) => {
    // Every response may change, so caches must revalidate it.
    reply.header('cache-control', 'no-cache');
    const hostError = checkHost(request.headers.host, allowedNames);
    if (hostError !== undefined) throw hostError;
    // Requests of all methods wait for a snapshot, because a GET may carry a Redis command.
    // Health probes need no login, and do not wait.
    const { writePause } = view.store.gate;
    if (writePause !== undefined && request.routeOptions.config.right !== 'open') await writePause;
  });
  guardOrigins(app, view);
  guardRoutes(app, access, view.store);
  acceptAnyBody(app, shared.memory);
  await collectRoutes(app);
  addConsole(app, view);
  await addRoutes(app, shared);
  addDocument(app);
  handleOtherMethods(app, methods);
  return app;
}

/** Adds the routes of the API under their tags, in the order in which /v1/docs shows them. */
async function addRoutes(app: FastifyInstance, shared: RouteDependencies): Promise<void> {
  const { view } = shared;
  const add = (
    tag: string,
    routes: readonly Route[],
    prepare?: (scope: FastifyInstance) => void,
  ) => {
    app.register(async (scope) => {
      prepare?.(scope);
      for (const addTo of routes) addTo(scope, tag, shared);
    });
  };
  add('cluster', [...PROBE_ROUTES, ...OWN_TRAFFIC_ROUTES]);
  add('cluster', [SESSION_ROUTE, ...REPORT_ROUTES, INDEXES_ROUTE], acceptJson);
  add('cluster', [STATUS_ROUTE, ...SETTING_ROUTES], acceptJson);
  add('redis', [COMMANDS_ROUTE]);
  app.register(async (scope) => addRedisRoutes(scope, shared));
  add('changes', FEED_ROUTES, acceptJson);
  add('members', [...MEMBER_ROUTES, ...DATA_CENTER_ROUTES], acceptJson);
  add('keyspaces', keyspaceRoutes(view.keyspaceFormat), acceptJson);
  add('repair', REPAIR_ROUTES);
  add('backup', [...SNAPSHOT_ROUTES, ...BACKUP_ROUTES, ...LOAD_ROUTES, ...DEFINITION_ROUTES]);
  add('backup', [...BACKUP_CONSUMER_ROUTES, ...RESTORE_ROUTES, ...IMPORT_ROUTES], acceptJson);
  add('keys', [...KEY_ROUTES, ...LIST_ROUTES], (scope) => {
    scope.addHook('onRequest', async ({ headers }) => {
      if (view.stage() === 'starting') throw notReady('starting');
      rejectUnsupportedHeaders(headers);
    });
  });
  await app.after();
}

/** Parses the bodies of the routes of `app` as JSON, regardless of their Content-Type. */
function acceptJson(app: FastifyInstance): void {
  app.removeAllContentTypeParsers();
  app.addContentTypeParser('*', { parseAs: 'string' }, async (_: FastifyRequest, body: string) => {
    try {
      return body === '' ? undefined : JSON.parse(body);
    } catch (error) {
      throw badRequest(
        `the body is not valid JSON: ${error}`,
        'See GET /v1/docs for the expected body.',
      );
    }
  });
}

/** Accepts any Content-Type, or none, because values are opaque bytes. */
function acceptAnyBody(app: FastifyInstance, memory: RequestMemory): void {
  // fastify gives a parser only the request, but the body keeps its memory until the reply is sent.
  const replies = new WeakMap<FastifyRequest, FastifyReply>();
  app.addHook('onRequest', async (request, reply) => {
    request.headers['content-type'] = undefined;
    if (!READ_METHODS.includes(request.method)) replies.set(request, reply);
  });
  app.removeAllContentTypeParsers();
  app.addContentTypeParser('*', async (request: FastifyRequest) => {
    if (request.routeOptions.config.readsBody) return undefined;
    return await memory.readBody(request, replies.get(request) as FastifyReply);
  });
}

/** Returns a map from each path to its methods, which fills as routes are added. */
function methodsByPath(app: FastifyInstance): Map<string, string[]> {
  const methods = new Map<string, string[]>();
  app.addHook('onRoute', ({ url, method, schema }) => {
    const isDescribed = schema?.operationId !== undefined && schema.response !== undefined;
    assert(isDescribed || schema?.hide === true, `route ${url} is in the API document or hidden`);
    methods.set(url, (methods.get(url) ?? []).concat(method));
  });
  return methods;
}

/**
 * Adds routes for all other methods of each path: OPTIONS lists the allowed ones, the rest get 405.
 * Call it after all other routes are added.
 */
function handleOtherMethods(app: FastifyInstance, methods: ReadonlyMap<string, string[]>): void {
  for (const [url, routeMethods] of [...methods]) {
    const allowed = routeMethods.join(', ');
    app.route({
      method: app.supportedMethods.filter((method) => !routeMethods.includes(method)),
      url,
      exposeHeadRoute: false,
      ...HIDDEN_AND_OPEN,
      async handler(request, reply) {
        reply.header('allow', allowed);
        if (request.method === 'OPTIONS') return reply.code(204).send();
        return sendProblem(reply, methodNotAllowed(request.method, pathOf(request), allowed));
      },
    });
  }
}

function pathOf({ url }: FastifyRequest): string {
  return url.split('?', 1)[0] as string;
}

function handleErrors(app: FastifyInstance, log: Log): void {
  app.setErrorHandler((error, request, reply) => {
    const problem = problemOf(error);
    // fastify closes the connection after a parser error. A client that is still sending would then
    // lose the response.
    if (reply.hasHeader('connection')) reply.removeHeader('connection');
    if (problem.status === 500) {
      // The URL of a Redis command may hold a token, or the arguments of AUTH.
      const path = isRedisUrl(request.url) ? request.routeOptions.url : request.url;
      const stack = problem.code === 'BUG' && error instanceof Error ? error.stack : undefined;
      log.error('request failed', { path, why: messageOf(error), stack });
    }
    return sendProblem(reply, problem);
  });
  app.setNotFoundHandler((request, reply) => {
    const { method } = request;
    if (!app.supportedMethods.includes(method)) return sendProblem(reply, unknownMethod(method));
    // `OPTIONS *` only checks that the server responds.
    if (method === 'OPTIONS' && request.url === '*') return reply.code(204).send();
    return sendProblem(reply, noSuchPath(method, pathOf(request)));
  });
}

function sendProblem(reply: FastifyReply, problem: Problem): FastifyReply {
  if (problem.status === 503) reply.header('retry-after', '1');
  const isRedisRequest = isRedisUrl(reply.request.url);
  return reply
    .code(problem.status)
    .send((isRedisRequest ? redisProblemBody : problemBody)(problem));
}

/** The host names with dots that this node accepts. */
export class AllowedHostNames {
  readonly #names: ReadonlySet<string>;

  /** `*.example.org` accepts every subdomain of example.org. */
  constructor(names: Iterable<string>) {
    this.#names = new Set(Array.from(names, normalizeHostName));
  }

  has(name: string): boolean {
    if (this.#names.has(name)) return true;
    const parentDomains = name
      .split('.')
      .map((_, index, labels) => labels.slice(index + 1).join('.'));
    return parentDomains.some((domain) => domain !== '' && this.#names.has(`*.${domain}`));
  }
}

/**
 * Returns an error if the Host header is not a name of this node, and otherwise undefined.
 *
 * The check prevents DNS rebinding: a web page whose name is made to resolve to this node could
 * read and write everything as a same-origin page, but its requests carry that name as their Host.
 * Valid requests carry an address, a name of the cluster, or a name without a dot (`localhost`, a
 * Compose or Kubernetes service). Nobody can register a name without a dot, and an attacker who can
 * resolve one in the visitor's network could also resolve the names of nodes. Browsers always send
 * a Host.
 */
export function checkHost(
  header: string | undefined,
  allowedNames: AllowedHostNames,
): Problem | undefined {
  if (header === undefined || header === '') return undefined;
  if (header.length > HOST_CHARACTERS_MAX) {
    return badRequest('the Host header is longer than any host name', 'Send the name of the node.');
  }
  const host = header.replace(/:\d*$/, '').replace(/^\[(.*)\]$/, '$1');
  if (isIP(host) !== 0) return undefined;
  const name = normalizeHostName(host);
  if (name !== '' && (!name.includes('.') || allowedNames.has(name))) return undefined;
  return new Problem({
    status: 421,
    code: 'FOREIGN_HOST',
    message: `"${header}" is not a known host name of this node`,
    fix:
      "Use the node's IP address or its name in the member list, or allow the name on each " +
      `node: --http-names ${name || 'NAME'}, or http-names in the configuration file.`,
  });
}

/**
 * Normalizes a host name as browsers do: lower case, with non-ASCII characters in Punycode. Returns
 * an empty string for an invalid name.
 */
function normalizeHostName(name: string): string {
  return domainToASCII(name.replace(/\.$/, ''));
}
