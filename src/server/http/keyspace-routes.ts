// Routes that list, create, alter and drop keyspaces. Any node accepts these requests on behalf of
// the whole cluster.

import type { FastifyInstance } from 'fastify';
import Type, { type Static } from 'typebox';
import { KvorumError } from '../../base/errors.ts';
import {
  type ChangeOutcome,
  findKeyspace,
  KEYSPACE_NUMBER_MAX,
  type KeyspaceChange,
  type KeyspaceReport,
} from '../../node/store.ts';
import { KeyspaceParams } from './keys/key-schemas.ts';
import type { Options } from './keyspace-format.ts';
import {
  ChangeQuery,
  ChangeResponse,
  DropQuery,
  DropResponse,
  ListResponse,
  ReportResponse,
} from './keyspace-schemas.ts';
import { acceptJson, requireRunningNode } from './member-routes.ts';
import type { NodeView } from './node-view.ts';
import { indeterminateChange, ProblemError } from './problem.ts';
import { problems } from './response-schemas.ts';

const ALL = '/v1/keyspaces';
const ONE = '/v1/keyspaces/:keyspace';
const tags = ['keyspaces'];
const UNKNOWN = { 404: 'There is no such keyspace.' };
const FAILURES = {
  403: 'The user does not have permission, or the request came from a web page.',
  409:
    'The change was not confirmed, the name or number is taken, or a node runs an earlier ' +
    'release. Nothing was changed.',
  504: 'Too few voters agreed in time; the change may still take effect.',
};

const Name = Type.String({ maxLength: 64 });

type Named = { Params: { keyspace: string } };
type Changing = { Querystring: Static<typeof ChangeQuery> };

export function addKeyspaceRoutes(app: FastifyInstance, view: NodeView): void {
  addReports(app, view);
  app.register(async (api) => {
    acceptJson(api);
    addCreate(api, view);
    addAlter(api, view);
    addDrop(api, view);
  });
}

function addReports(app: FastifyInstance, view: NodeView): void {
  const config = { right: 'info' };
  const all = {
    operationId: 'listKeyspaces',
    summary: 'List all keyspaces',
    tags,
    response: { 200: { description: 'All keyspaces.', ...ListResponse }, ...problems() },
  };
  app.get(ALL, { schema: all, config }, async () => {
    const { keyspaceChanges } = requireRunningNode(view);
    const keyspaces = keyspaceChanges.report().map((each) => withOptions(view, each));
    return { keyspaces, dropping: keyspaceChanges.reportDropped() };
  });

  const one = {
    operationId: 'getKeyspace',
    summary: 'Get one keyspace',
    tags,
    params: KeyspaceParams,
    response: { 200: { description: 'The keyspace.', ...ReportResponse }, ...problems(UNKNOWN) },
  };
  app.get<Named>(ONE, { schema: one, config }, async ({ params }) => {
    const reports = requireRunningNode(view).keyspaceChanges.report();
    return withOptions(view, findKeyspace(reports, params.keyspace) as KeyspaceReport);
  });
}

function addCreate(app: FastifyInstance, view: NodeView): void {
  const format = view.keyspaceFormat;
  const description = 'The database number; by default the first free number from 16.';
  const id = {
    name: Name,
    number: Type.Optional(Type.Integer({ minimum: 1, maximum: KEYSPACE_NUMBER_MAX, description })),
  };
  const schema = {
    operationId: 'createKeyspace',
    summary: 'Create a keyspace on all nodes',
    tags,
    querystring: ChangeQuery,
    body: Type.Object({ ...id, ...format.schema.properties }, { additionalProperties: false }),
    response: {
      200: { description: 'A dry run, or the keyspace exists as requested.', ...ChangeResponse },
      201: { description: 'The keyspace can be used.', ...ChangeResponse },
      ...problems(FAILURES),
    },
  };
  type Route = Changing & { Body: Options & { name: string; number?: number } };
  app.post<Route>(ALL, { schema }, async ({ body, query }, reply) => {
    const { name, number, ...options } = body;
    const change = await requireRunningNode(view).keyspaceChanges.create(
      { name, number, define: (number, first) => format.create({ name, number }, options, first) },
      { isDryRun: query.dryRun, isConfirmed: query.force === true },
    );
    const existed = change.before !== undefined;
    const response = { ...describeChange(view, change), existed };
    return reply.code(query.dryRun || existed ? 200 : 201).send(response);
  });
}

function addAlter(app: FastifyInstance, view: NodeView): void {
  const format = view.keyspaceFormat;
  const schema = {
    operationId: 'alterKeyspace',
    summary: 'Change some options of a keyspace',
    description: 'N, R and W change through a slot migration, whose progress the keyspace shows.',
    tags,
    params: KeyspaceParams,
    querystring: ChangeQuery,
    body: Type.Object(
      { name: Type.Optional(Name), ...format.schema.properties },
      { additionalProperties: false },
    ),
    response: {
      200: { description: 'The change is decided, unless it was a dry run.', ...ChangeResponse },
      ...problems({ ...FAILURES, ...UNKNOWN }),
    },
  };
  app.patch<Named & Changing & { Body: Options }>(ONE, { schema }, async (request) => {
    const { body, params, query } = request;
    const change = await requireRunningNode(view).keyspaceChanges.alter(
      params.keyspace,
      (current) => format.alter(current, body),
      { isDryRun: query.dryRun, isConfirmed: query.force === true },
    );
    return describeChange(view, change);
  });
}

function addDrop(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'dropKeyspace',
    summary: 'Drop a keyspace with all its keys',
    tags,
    params: KeyspaceParams,
    querystring: DropQuery,
    response: {
      200: { description: 'The keyspace is dropped, unless it was a dry run.', ...DropResponse },
      ...problems({ ...FAILURES, ...UNKNOWN }),
    },
  };
  type Route = Named & { Querystring: Static<typeof DropQuery> };
  app.delete<Route>(ONE, { schema }, async ({ params, query }): Promise<DropResponse> => {
    const { keyspaceChanges } = requireRunningNode(view);
    const { name, number } = keyspaceChanges.findDroppable(params.keyspace);
    const keys = await view.store.countKeys(number).catch((error) => {
      if (!(error instanceof KvorumError)) throw error;
    });
    const response = { name, number, waitsFor: keyspaceChanges.downMembers };
    if (!query.dryRun && query.confirm !== name) {
      const what = keys === undefined ? 'all its keys' : `all its keys (${keys})`;
      const fix = `Nothing was changed. Confirm it with --yes (?confirm=${name} over HTTP).`;
      throw new KvorumError('CONFIRMATION_REQUIRED', `dropping "${name}" deletes ${what}`, fix);
    }
    if (!query.dryRun) requireDecided(await keyspaceChanges.drop(name));
    return keys === undefined ? response : { ...response, keys };
  });
}

function withOptions({ keyspaceFormat }: NodeView, { definition, ...report }: KeyspaceReport) {
  return { ...report, options: keyspaceFormat.optionsOf(definition) };
}

function describeChange(view: NodeView, { before, keyspace, outcome, plan }: KeyspaceChange) {
  if (outcome !== undefined) requireDecided(outcome);
  const reports = outcome && requireRunningNode(view).keyspaceChanges.report();
  const planned = { ...keyspace, definition: keyspace, definedBy: 'cluster' } as const;
  const report = reports?.find(({ name }) => name === keyspace.name) ?? planned;
  const [from, to] = [before ?? keyspace, keyspace].map((each): Options => {
    return { name: each.name, ...view.keyspaceFormat.optionsOf(each) };
  }) as [Options, Options];
  const changes = Object.keys({ ...from, ...to })
    .map((option) => ({ option, from: formatValue(from[option]), to: formatValue(to[option]) }))
    .filter((change) => change.from !== change.to);
  return { keyspace: withOptions(view, report), plan: { changes, ...plan } };
}

function formatValue(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value ?? 'none');
  return Object.entries(value)
    .map(([dataCenter, copies]) => `${dataCenter}=${copies}`)
    .join(',');
}

function requireDecided(outcome: ChangeOutcome): void {
  if (outcome.kind === 'no-majority') throw new ProblemError(indeterminateChange(outcome));
}
