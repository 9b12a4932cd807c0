// The HTTP API of one node. http-server.ts does the listening.
//
//   GET /healthz     200 as long as the event loop turns
//   GET /readyz      200 if client requests are served, otherwise 503: readiness.ts
//   GET /metrics     Prometheus text
//   GET /v1/status   the cluster as this node sees it
//       /v1/keyspaces/…            keys: keys/
//       /v1/topology, /v1/members, /v1/plan   member-routes.ts
//       /v1/repairs                repair-routes.ts
//       /v1/keyspaces/…/copies     backup-routes.ts, with /digests and /chunks
//       /redis/…     Redis commands: redis/
//   GET /v1/nodes, /v1/history, /v1/events, …   reports of all nodes: reports/
//   GET /v1/session  what the user may do: session-routes.ts
//   GET /v1/openapi.json, /v1/docs the API description for programs and for people: api-document.ts
//   GET /            the console: console-routes.ts
//
// Web pages of other origins cannot reach a node through their visitor's browser: cross-origin.ts.

import { isIP, type Socket } from 'node:net';
import { domainToASCII } from 'node:url';
import fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify';
import Type from 'typebox';
import { assert } from '../../base/assert.ts';
import { messageOf } from '../../base/errors.ts';
import type { Log } from '../../host/host.ts';
import type { AccessControl } from '../access/access-control.ts';
import { SharedTimeSlice } from '../shared-time-slice.ts';
import { addDocument, collectRoutes } from './api-document.ts';
import { addBackupRoutes } from './backup-routes.ts';
import { addConsole } from './console-routes.ts';
import { guardOrigins } from './cross-origin.ts';
import { rejectUnsupportedHeaders } from './keys/key-request.ts';
import { addKeyRoutes } from './keys/key-routes.ts';
import { addListRoutes } from './keys/list-routes.ts';
import { addKeyspaceRoutes } from './keyspace-routes.ts';
import { createLazyCompilers } from './lazy-schemas.ts';
import { addMemberRoutes } from './member-routes.ts';
import type { MetricsPage } from './metric-table.ts';
import type { NodeView } from './node-view.ts';
import { limitPipelining } from './pipelined-requests.ts';
import {
  badRequest,
  malformedPath,
  methodNotAllowed,
  noSuchPath,
  notReady,
  type Problem,
  ProblemError,
  problemBody,
  problemOf,
  unknownMethod,
  validationProblem,
} from './problem.ts';
import { REQUEST_KINDS, type RequestKind, readinessOf, statusPage } from './readiness.ts';
import { addRedisRoutes, isRedisUrl, redisProblemBody, routableUrl } from './redis/redis-routes.ts';
import { addRepairRoutes } from './repair-routes.ts';
import { addReportRoutes } from './reports/report-routes.ts';
import { RequestMemory } from './request-memory.ts';
import type { SharedResources } from './response-body.ts';
import {
  HealthResponse,
  problems,
  ReadinessResponse,
  SERIALIZE_UNCHANGED,
  StatusResponse,
} from './response-schemas.ts';
import { guardRoutes, READ_METHODS } from './route-rights.ts';
import { addSessionRoutes } from './session-routes.ts';
import { addSettingRoutes } from './setting-routes.ts';

/** Maximum body size for requests that need no body. Writes have their own limit. */
const BODY_BYTES_MAX = 64 * 1024;
/** Maximum header size: enough for a 16 KiB key with every byte encoded as %XX, plus a context. */
const HEADER_BYTES_MAX = 64 * 1024;
/** A name in DNS has at most 253 characters; a dot and a port may follow. */
const HOST_CHARACTERS_MAX = 260;
const UNAUTHENTICATED_ROUTE = { config: { right: 'open' } };

export interface HttpAppOptions {
  readonly names: readonly string[];
  readonly view: NodeView;
  readonly access: AccessControl;
  readonly log: Log;
  readonly metricsPage: () => Promise<MetricsPage>;
  /** Request and header timeouts, and the interval at which they are checked, in milliseconds. */
  readonly times: {
    readonly requestMs: number;
    readonly headersMs: number;
    readonly checkMs: number;
  };
  /** Handles input that could not be parsed as a request. */
  readonly onUnreadable: (code: string | undefined, socket: Socket) => void;
}

export async function newHttpApp(options: HttpAppOptions): Promise<FastifyInstance> {
  const { view, log, metricsPage, times, onUnreadable } = options;
  const allowedNames = new AllowedHostNames(options.names);
  const app = fastify({
    bodyLimit: BODY_BYTES_MAX,
    requestTimeout: times.requestMs,
    forceCloseConnections: 'idle',
    http: {
      headersTimeout: times.headersMs,
      connectionsCheckingInterval: times.checkMs,
      maxHeaderSize: HEADER_BYTES_MAX,
    },
    routerOptions: { maxParamLength: HEADER_BYTES_MAX },
    // Reject misspelled parameters instead of dropping them.
    ajv: { customOptions: { removeAdditional: false, verbose: true } },
    schemaController: { compilersFactory: createLazyCompilers() },
    rewriteUrl: ({ url = '' }) => routableUrl(url),
    schemaErrorFormatter: validationProblem,
    frameworkErrors: (error, _, reply) => sendProblem(reply, malformedPath(error.message)),
    return503OnClosing: false,
    clientErrorHandler: (error, socket) => onUnreadable(error.code, socket),
  });
  const shared = { memory: new RequestMemory(), slice: new SharedTimeSlice(view.resp.info.clock) };
  limitPipelining(app, shared);
  handleErrors(app, log);
  const methods = methodsByPath(app);
  app.addHook('onRequest', async (request, reply) => {
    // Every response may change, so caches must revalidate it.
    reply.header('cache-control', 'no-cache');
    const hostError = checkHost(request.headers.host, allowedNames);
    if (hostError !== undefined) throw hostError;
    const stopError = READ_METHODS.includes(request.method) ? undefined : view.store.gate.afterStop;
    if (stopError !== undefined) throw stopError;
  });
  guardOrigins(app, view);
  guardRoutes(app, options.access, view.store);
  acceptAnyBody(app, shared.memory);
  await collectRoutes(app);
  addConsole(app, view);
  addHealth(app, view);
  addMetrics(app, metricsPage);
  addReportRoutes(app, view, log);
  addSessionRoutes(app, view, options.access);
  addRedisRoutes(app, { view, access: options.access, shared });
  await app.register(async (api) => addApi(api, view, shared));
  addDocument(app);
  handleOtherMethods(app, methods);
  return app;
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
  app.addContentTypeParser('*', (request: FastifyRequest) => {
    return memory.readBody(request, replies.get(request) as FastifyReply);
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
      schema: { hide: true },
      ...UNAUTHENTICATED_ROUTE,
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
    reply.removeHeader('connection');
    if (problem.status === 500) {
      // The URL of a Redis command may hold a token, or the arguments of AUTH.
      const path = isRedisUrl(request.url) ? request.routeOptions.url : request.url;
      log.error('request failed', { path, why: messageOf(error) });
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

function addHealth(app: FastifyInstance, view: NodeView): void {
  const tags = ['cluster'];
  const health = {
    operationId: 'getHealth',
    summary: 'Check that the process is alive and its event loop is running',
    tags,
    response: { 200: { description: 'The process is alive.', ...HealthResponse } },
  };
  app.get('/healthz', { schema: health, ...UNAUTHENTICATED_ROUTE }, async () => ({
    isAlive: true,
    node: view.name,
  }));
  const ready = {
    operationId: 'getReadiness',
    summary: 'Check whether the node serves client requests',
    tags,
    querystring: Type.Object(
      {
        for: Type.Optional(Type.Enum([...REQUEST_KINDS], { description: 'Check only this kind.' })),
      },
      { additionalProperties: false },
    ),
    response: {
      ...problems(),
      200: { description: 'The node is ready.', ...ReadinessResponse },
      503: { description: 'The node is not ready; `reason` says why.', ...ReadinessResponse },
    },
  };
  app.get<{ Querystring: { for?: RequestKind } }>(
    '/readyz',
    { schema: ready, ...UNAUTHENTICATED_ROUTE, ...SERIALIZE_UNCHANGED },
    async ({ query }, reply) => {
      const readiness = readinessOf(view, query.for && [query.for]);
      return reply.code(readiness.isReady ? 200 : 503).send(readiness);
    },
  );
}

function addMetrics(app: FastifyInstance, metricsPage: HttpAppOptions['metricsPage']): void {
  const text = { 'text/plain': { schema: { type: 'string' } } };
  const schema = {
    operationId: 'getMetrics',
    summary: 'Get the metrics of this node, for Prometheus',
    tags: ['cluster'],
    response: { 200: { description: 'Prometheus text format.', content: text } },
  };
  app.get('/metrics', { schema, config: { right: 'info' } }, async (_, reply) => {
    const page = await metricsPage();
    return reply.type(page.contentType).send(await page.text());
  });
}

/** Adds the routes that need a running node. */
function addApi(api: FastifyInstance, view: NodeView, shared: SharedResources): void {
  const schema = {
    operationId: 'getStatus',
    summary: 'Get the cluster status as this node sees it',
    tags: ['cluster'],
    response: {
      200: { description: 'All members, including this node.', ...StatusResponse },
      ...problems(),
    },
  };
  api.get(
    '/v1/status',
    { schema, config: { right: 'info' }, ...SERIALIZE_UNCHANGED },
    (_, reply) => {
      const node = view.running();
      if (node !== undefined) return reply.send(statusPage(node, view));
      return sendProblem(reply, notReady(view.stage()));
    },
  );
  addMemberRoutes(api, view);
  addKeyspaceRoutes(api, view);
  addSettingRoutes(api, view);
  addRepairRoutes(api, view);
  addBackupRoutes(api, view);
  api.register(async (keys) => {
    keys.addHook('onRequest', async (_, reply) => {
      if (view.stage() !== 'starting') return;
      await sendProblem(reply, notReady('starting'));
    });
    keys.addHook('onRequest', async ({ headers }) => rejectUnsupportedHeaders(headers));
    addKeyRoutes(keys, { store: view.store, events: view.resp.info.events }, shared);
    addListRoutes(keys, view.store, shared);
  });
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
): ProblemError | undefined {
  if (header === undefined || header === '') return undefined;
  if (header.length > HOST_CHARACTERS_MAX) {
    return badRequest('the Host header is longer than any host name', 'Send the name of the node.');
  }
  const host = header.replace(/:\d*$/, '').replace(/^\[(.*)\]$/, '$1');
  if (isIP(host) !== 0) return undefined;
  const name = normalizeHostName(host);
  if (name !== '' && (!name.includes('.') || allowedNames.has(name))) return undefined;
  return new ProblemError({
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
