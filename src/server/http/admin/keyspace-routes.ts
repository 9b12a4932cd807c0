// Routes that list, create, alter and drop keyspaces. Any node accepts these requests on behalf of
// the whole cluster.

import Type from 'typebox';
import { KvorumError } from '../../../base/errors.ts';
import type {
  KeyspaceChange,
  KeyspaceReport,
} from '../../../cluster/node/control/keyspaces/keyspace-changes.ts';
import {
  asDatabase,
  findKeyspace,
  KEYSPACE_NUMBER_MAX,
} from '../../../dynamo/protocol/keyspace.ts';
import { ChangeResponse, DropResponse, ListResponse, ReportResponse } from '../../api/keyspaces.ts';
import { boolean, exactObject, type Json, optional, text } from '../../api/schema.ts';
import type { KeyspaceFormat, Options } from '../keyspace-format.ts';
import type { NodeView } from '../node-view.ts';
import { requireDecided } from '../problem.ts';
import { KeyspaceParams, type Route, route } from '../route.ts';

const FAILURES = {
  403: 'The user does not have permission, or the request came from a web page.',
  409: 'The change was not confirmed, or the name or number is taken. Nothing was changed.',
  504: 'Too few voters agreed in time; the change may still take effect.',
};

const Name = Type.String({ maxLength: 64 });
const NewNumber = Type.Integer({
  minimum: 1,
  maximum: KEYSPACE_NUMBER_MAX,
  description: 'The database number; by default the first free number from 16.',
});
const dryRun = optional(boolean('Only returns what would happen.'));
export const ChangeQuery = exactObject({
  dryRun,
  force: optional(
    boolean('Accepts fewer copies, disks without room, or users of a reused number.'),
  ),
});

export function keyspaceRoutes(format: KeyspaceFormat): Route[] {
  // The options are checked by their schemas, but their types are known only to `format`.
  const options: object = format.schema.properties;
  return [
    route('GET /v1/keyspaces', {
      id: 'listKeyspaces',
      summary: 'List all keyspaces',
      right: 'info',
      returns: ['All keyspaces.', ListResponse],
      async run({ node: { keyspaceChanges, members } }) {
        await members.surveyProgress();
        return {
          keyspaces: keyspaceChanges.report().map((each) => withOptions(format, each)),
          dropping: keyspaceChanges.reportDropped(),
        };
      },
    }),
    route('GET /v1/keyspaces/:keyspace', {
      id: 'getKeyspace',
      summary: 'Get one keyspace',
      right: 'info',
      params: KeyspaceParams,
      returns: ['The keyspace.', ReportResponse],
      async run({ node, params }) {
        await node.members.surveyProgress();
        const reports = node.keyspaceChanges.report();
        return withOptions(format, findKeyspace(reports, params.keyspace) as KeyspaceReport);
      },
    }),
    route('POST /v1/keyspaces', {
      id: 'createKeyspace',
      summary: 'Create a keyspace on all nodes',
      query: ChangeQuery,
      body: exactObject({ name: Name, number: optional(NewNumber), ...options }),
      returns: ['A dry run, or the keyspace exists as requested.', ChangeResponse],
      alsoReturns: { 201: ['The keyspace can be used.', ChangeResponse] },
      problems: FAILURES,
      async run({ view, node, body: { name, number, ...chosen }, query, reply }) {
        const { access } = view.resp.info;
        const checkReuse = (reused: number) => access.refuseReuse({ name, number: reused });
        const change = await node.keyspaceChanges.create(
          {
            name,
            number,
            define: (number, first) => format.create({ name, number }, chosen, first),
            checkReuse: query.force || query.dryRun ? undefined : checkReuse,
          },
          parseChangeQuery(query),
        );
        const existed = change.before !== undefined;
        if (!query.dryRun && !existed) reply.code(201);
        const { keyspace, plan } = describeChange(view, change);
        const users = existed ? [] : access.listUsersOf(keyspace);
        const notes = users.map((user) => `the existing user ${user} has access to it`);
        return { keyspace, plan: { ...plan, warnings: [...plan.warnings, ...notes] }, existed };
      },
    }),
    route('PATCH /v1/keyspaces/:keyspace', {
      id: 'alterKeyspace',
      summary: 'Change some options of a keyspace',
      description: 'N, R and W change through a slot migration, whose progress the keyspace shows.',
      params: KeyspaceParams,
      query: ChangeQuery,
      body: exactObject({ name: optional(Name), ...options }),
      returns: ['The change is decided, unless it was a dry run.', ChangeResponse],
      problems: FAILURES,
      async run({ view, node, body, params, query }) {
        const change = await node.keyspaceChanges.alter(
          params.keyspace,
          (current) => format.alter(current, body),
          parseChangeQuery(query),
        );
        return describeChange(view, change);
      },
    }),
    DROP_ROUTE,
  ];
}

const DROP_ROUTE = route('DELETE /v1/keyspaces/:keyspace', {
  id: 'dropKeyspace',
  summary: 'Drop a keyspace with all its keys',
  description: 'The request is refused while the rules of a user name the keyspace.',
  params: KeyspaceParams,
  query: exactObject({ dryRun, confirm: optional(text('The name of the keyspace.')) }),
  returns: ['The keyspace is dropped, unless it was a dry run.', DropResponse],
  problems: FAILURES,
  async run({ view, node: { keyspaceChanges }, params, query }) {
    const { name, number, database = number } = keyspaceChanges.findDroppable(params.keyspace);
    const checkUsers = () => view.resp.info.access.refuseDrop({ name, number: database });
    checkUsers();
    const keys = await view.store.countKeys(number).catch((error) => {
      if (!(error instanceof KvorumError)) throw error;
    });
    const response = { name, number: database, waitsFor: keyspaceChanges.downMembers };
    if (!query.dryRun && query.confirm !== name) {
      const what = keys === undefined ? 'all its keys' : `all its keys (${keys})`;
      const fix = `Nothing was changed. Confirm it with --yes (?confirm=${name} over HTTP).`;
      throw new KvorumError('CONFIRMATION_REQUIRED', `dropping "${name}" deletes ${what}`, fix);
    }
    if (!query.dryRun) requireDecided(await keyspaceChanges.drop(name, checkUsers));
    return keys === undefined ? response : { ...response, keys };
  },
});

export function withOptions(format: KeyspaceFormat, { definition, ...report }: KeyspaceReport) {
  return { ...report, options: format.optionsOf(definition) };
}

function describeChange(view: NodeView, { before, keyspace, outcome, plan }: KeyspaceChange) {
  if (outcome !== undefined) requireDecided(outcome);
  const reports = outcome && view.running()?.keyspaceChanges.report();
  const planned = { ...asDatabase(keyspace), definition: keyspace, definedBy: 'cluster' } as const;
  const report = reports?.find(({ name }) => name === keyspace.name) ?? planned;
  const [from, to] = [before ?? keyspace, keyspace].map((each): Options => {
    return { name: each.name, order: 'connection', ...view.keyspaceFormat.optionsOf(each) };
  }) as [Options, Options];
  const changes = Object.keys({ ...from, ...to })
    .map((option) => ({ option, from: formatValue(from[option]), to: formatValue(to[option]) }))
    .filter((change) => change.from !== change.to);
  return { keyspace: withOptions(view.keyspaceFormat, report), plan: { changes, ...plan } };
}

function formatValue(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value ?? 'none');
  return Object.entries(value)
    .map(([dataCenter, copies]) => `${dataCenter}=${copies}`)
    .join(',');
}

export function parseChangeQuery({ dryRun, force }: Json<typeof ChangeQuery>) {
  return { isDryRun: dryRun, isConfirmed: force === true };
}
