// How a route is declared. One declaration gives the route's permission, the schemas that validate
// its requests and serialize its responses, its entry in the OpenAPI document, and the types of its
// handler:
//
//   route('GET /v1/repairs/:id', {
//     id: 'getRepair',
//     summary: 'Get the progress of a repair',
//     params: Type.Object({ id: integer() }),
//     returns: ['The progress so far.', RepairResponse],
//     problems: { 404: 'This node has no such repair.' },
//     run: ({ node, params }) => …,
//   })

import type { FastifyInstance, FastifyReply, FastifyRequest, RouteOptions } from 'fastify';
import Type from 'typebox';
import type { Log } from '../../base/host/host.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { findKeyspace, type Keyspace } from '../../dynamo/protocol/keyspace.ts';
import { type Json, optional, text } from '../api/schema.ts';
import type { MetricsPage } from '../reports/metrics/metrics-page.ts';
import type { Reporter } from '../reports/reporter.ts';
import type { NodeView, RunningNode } from './node-view.ts';
import { notReady } from './problem.ts';
import { discardUnreadBody } from './request-memory.ts';
import type { SharedResources } from './response-body.ts';

/** The parts of an HTTP server that its routes use. */
export interface RouteDependencies extends SharedResources {
  readonly view: NodeView;
  readonly log: Log;
  readonly reporter: Reporter;
  readonly metricsPage: () => Promise<MetricsPage>;
}

/** The argument of a handler: a validated request, and what the handler needs to serve it. */
export class Call<Params = unknown, Query = unknown, Body = unknown> {
  readonly request: FastifyRequest;
  readonly reply: FastifyReply;
  readonly params: Params;
  readonly query: Query;
  readonly body: Body;
  readonly view: NodeView;
  readonly shared: RouteDependencies;

  constructor(reply: FastifyReply, shared: RouteDependencies) {
    this.request = reply.request;
    this.reply = reply;
    this.params = reply.request.params as Params;
    this.query = reply.request.query as Query;
    this.body = reply.request.body as Body;
    this.view = shared.view;
    this.shared = shared;
  }

  /** The result of requireNode(), for handlers that destructure their argument. */
  get node(): RunningNode {
    return this.requireNode();
  }

  /** Returns the running node. Throws NOT_READY while the node is opening its data directory. */
  requireNode(): RunningNode {
    const node = this.view.running();
    if (node === undefined) throw notReady(this.view.stage());
    return node;
  }

  /** Throws NOT_READY while the node is starting, because it does not know the members yet. */
  get reporter(): Reporter {
    this.requireNode();
    return this.shared.reporter;
  }

  /** The keyspace that the path names. Throws NO_SUCH_KEYSPACE. */
  get keyspace(): Keyspace {
    return findKeyspace(this.view.store.keyspaces, (this.params as { keyspace: string }).keyspace);
  }

  /** The body of a route that accepts any bytes. */
  get bytes(): Buffer {
    return Buffer.isBuffer(this.body) ? this.body : Buffer.alloc(0);
  }
}

/** The schema of a body that is not JSON, or that the handler parses or encodes itself. */
interface RawBody {
  readonly content: object;
}

type BodySchema = Type.TSchema | RawBody;
type ValueOf<Schema> = Schema extends RawBody
  ? unknown
  : Schema extends Type.TSchema
    ? Json<Schema>
    : unknown;

/** The meaning of each error status at a route, with the headers of the response if it has any. */
type Problems = Readonly<Record<number, string | { description: string; headers: object }>>;

interface RouteSpec<Params, Query, Body, Response>
  extends Pick<RouteOptions, 'bodyLimit' | 'errorHandler'> {
  /** The operationId in the OpenAPI document. */
  readonly id: string;
  readonly summary: string;
  readonly description?: string;
  /** The required permission; see route-rights.ts. By default only administrators have it. */
  readonly right?: string;
  /** Whether a GET that requires an administrator is logged, as the other methods are. */
  readonly isLogged?: boolean;
  /** Whether the handler notices a SWAPDB itself, so that the swap need not wait for it. */
  readonly followsSwaps?: boolean;
  readonly params?: Params;
  readonly query?: Query;
  readonly headers?: Type.TObject;
  readonly body?: Body;
  /** Whether the handler calls RequestMemory.readBody() itself, to choose the memory. */
  readonly readsBody?: boolean;
  /** The status of a successful response; 200 by default. */
  readonly status?: number;
  readonly returns: readonly [description: string, body: Response, headers?: object];
  /** Further responses whose body is not a problem, by status. */
  readonly alsoReturns?: Readonly<Record<number, readonly [string, BodySchema, object?]>>;
  /** The errors besides those that all routes have; `none` to document no errors. */
  readonly problems?: Problems | 'none';
  /** Whether responses are sent unchanged. Otherwise fields that the schema lacks are left out. */
  readonly isVerbatim?: boolean;
  /** Returns the body of the response, or the reply if it has sent the response itself. */
  run(
    call: Call<ValueOf<Params>, ValueOf<Query>, ValueOf<Body>>,
  ): MaybePromise<NoInfer<ValueOf<Response>> | FastifyReply>;
}

export type Route = (app: FastifyInstance, tag: string, shared: RouteDependencies) => void;

export const KeyspaceParams = Type.Object({ keyspace: text('Name or number of the keyspace.') });
export const NO_KEYSPACE = { 404: 'There is no such keyspace.' };

/** The options of a route that needs no login and is not in the OpenAPI document. */
export const HIDDEN_AND_OPEN = { schema: { hide: true }, config: { right: 'open' } };

/** The schema of a body of raw bytes. */
export const BYTES = {
  content: { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } },
};

/** Returns the schema of a JSON body that is only documented, because the handler parses it. */
export function unparsedJson(schema: Type.TSchema): RawBody {
  return { content: { 'application/json': { schema } } };
}

/** The body of every error. The OpenAPI document defines it once, under this name. */
export const ProblemResponse = Type.Object(
  {
    code: text('See docs/reference/errors.md.'),
    message: text(),
    cause: optional(text()),
    fix: text('How to fix the problem.'),
    docs: text(),
  },
  { $id: 'Problem', description: 'What went wrong, and what to do about it.' },
);

/**
 * Declares a route. `endpoint` is its method and its path. A path with `:keyspace` implies
 * KeyspaceParams and the problem NO_KEYSPACE.
 */
export function route<Params, Query, Body, Response extends BodySchema>(
  endpoint: `${'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'} /${string}`,
  spec: RouteSpec<Params, Query, Body, Response>,
): Route {
  const [method = '', url = ''] = endpoint.split(' ');
  const hasKeyspace = url.includes('/:keyspace');
  const { id: operationId, summary, description, query: querystring, headers, body } = spec;
  const params = spec.params ?? (hasKeyspace ? KeyspaceParams : undefined);
  const { status = 200, right, isLogged, bodyLimit, errorHandler, problems = {} } = spec;
  const described = { operationId, summary, description, params, querystring, headers, body };
  const implied: Problems = hasKeyspace ? NO_KEYSPACE : {};
  const response = problems === 'none' ? {} : describeProblems({ ...implied, ...problems });
  for (const [code, each] of Object.entries({ [status]: spec.returns, ...spec.alsoReturns })) {
    const [description, body, headers] = each;
    response[code] = withoutUndefined({ description, headers, ...body });
  }
  const usesKeyspace = url.includes('/:keyspace/') && !spec.followsSwaps;
  return (app, tag, shared) => {
    const handle = async ({ params }: FastifyRequest, reply: FastifyReply) => {
      const run = () => spec.run(new Call(reply.code(status), shared));
      if (!usesKeyspace) return run();
      return shared.view.resp.info.databases.run((params as { keyspace: string }).keyspace, run);
    };
    const handleWithBody = (request: FastifyRequest, reply: FastifyReply) => {
      return handle(request, reply).finally(() => discardUnreadBody(request));
    };
    app.route({
      method,
      url,
      bodyLimit,
      errorHandler,
      config: { right, isLogged, readsBody: spec.readsBody },
      schema: { ...withoutUndefined(described), tags: [tag], response },
      ...(spec.isVerbatim && { serializerCompiler: () => JSON.stringify }),
      handler: spec.readsBody ? handleWithBody : handle,
    });
  };
}

/** Returns the error responses of a route: `problems` plus the errors common to all routes. */
function describeProblems(problems: Problems): Record<string, object> {
  const all = {
    400: 'A parameter or header is misspelled or malformed; `fix` says which.',
    401: 'The credentials are missing or wrong.',
    403: 'The user does not have permission for this request.',
    503:
      'Temporarily unavailable: the node is starting, or too few replicas responded. Nothing ' +
      'was changed.',
    ...problems,
    '4xx': 'The same request will fail again.',
    '5xx': 'An internal error on the node; see its log for details.',
  };
  const responses = Object.entries<Problems[number]>(all).map(([status, meaning]) => {
    const headers = status === '503' ? { headers: { 'Retry-After': text('Seconds.') } } : {};
    const about = typeof meaning === 'string' ? { description: meaning, ...headers } : meaning;
    return [status, { ...about, $ref: 'Problem#' }];
  });
  return Object.fromEntries(responses);
}

/** fastify warns about a part of a schema that is present but undefined. */
function withoutUndefined(fields: object): object {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}
