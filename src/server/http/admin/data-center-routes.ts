// Routes that add and remove data centers. Any node accepts these requests on behalf of the whole
// cluster.

import Type from 'typebox';
import type { DataCenterChange } from '../../../cluster/node/control/keyspaces/data-center-changes.ts';
import { DataCenterChangeResponse, NewDataCenterBody } from '../../api/data-center-changes.ts';
import { text } from '../../api/schema.ts';
import { requireDecided } from '../problem.ts';
import { NO_KEYSPACE, route } from '../route.ts';
import { ChangeQuery, parseChangeQuery } from './keyspace-routes.ts';

const NameParams = Type.Object({ name: text('The name that its nodes have in --dc.') });

const FAILURES = {
  403: 'The user does not have permission, or the request came from a web page.',
  409: 'The change discards replicas or lacks room, and was not confirmed. Nothing was changed.',
  504: 'Too few voters agreed in time. The change may still take effect, and is safe to retry.',
};

export const DATA_CENTER_ROUTES = [
  route('PUT /v1/data-centers/:name', {
    id: 'addDataCenter',
    summary: 'Give copies to a data center whose nodes have joined',
    description: 'Keyspaces that are not named stay where they are. The request is idempotent.',
    params: NameParams,
    query: ChangeQuery,
    body: NewDataCenterBody,
    returns: ['Slots migrate, unless it was a dry run.', DataCenterChangeResponse],
    problems: { ...FAILURES, ...NO_KEYSPACE },
    run({ view, node, params, query, body }) {
      const { alter } = view.keyspaceFormat;
      const wanted = { ...body, name: params.name };
      return report(node.keyspaceChanges.dataCenters.add(wanted, alter, parseChangeQuery(query)));
    },
  }),
  route('DELETE /v1/data-centers/:name', {
    id: 'removeDataCenter',
    summary: 'Remove a running data center from all keyspaces, and let its nodes leave',
    description: 'Its nodes first hand over all their writes. The request is idempotent.',
    params: NameParams,
    query: ChangeQuery,
    returns: ['Slots migrate, unless it was a dry run.', DataCenterChangeResponse],
    problems: FAILURES,
    run({ node, params: { name }, query }) {
      return report(node.keyspaceChanges.dataCenters.remove(name, parseChangeQuery(query)));
    },
  }),
];

async function report(changing: Promise<DataCenterChange>) {
  const { outcome, ...change } = await changing;
  if (outcome !== undefined) requireDecided(outcome);
  return change;
}
