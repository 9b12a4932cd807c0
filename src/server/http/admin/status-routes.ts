// Routes for probes, scrapers and `kvorum status`. Probes and metrics work while the node starts.

import Type from 'typebox';
import { judgeHealth, severityOf } from '../../../cluster/node/conditions/condition.ts';
import { reportExtents } from '../../../cluster/node/served-requests.ts';
import { exactObject, optional, text } from '../../api/schema.ts';
import { HealthResponse, ReadinessResponse, StatusResponse } from '../../api/status.ts';
import { withLocations } from '../../reports/backup-history.ts';
import { REQUEST_KINDS, readinessOf } from '../../reports/readiness.ts';
import type { NodeView, RunningNode } from '../node-view.ts';
import { route } from '../route.ts';

export const PROBE_ROUTES = [
  route('GET /healthz', {
    id: 'getHealth',
    summary: 'Check that the process is alive and its event loop is running',
    right: 'open',
    returns: ['The process is alive.', HealthResponse],
    problems: 'none',
    run: ({ view }) => ({ isAlive: true, node: view.name }),
  }),
  route('GET /readyz', {
    id: 'getReadiness',
    summary: 'Check whether the node serves client requests',
    right: 'open',
    query: exactObject({
      for: optional(Type.Enum([...REQUEST_KINDS], { description: 'Check only this kind.' })),
    }),
    returns: ['The node is ready.', ReadinessResponse],
    alsoReturns: { 503: ['The node is not ready; `reason` says why.', ReadinessResponse] },
    isVerbatim: true,
    run({ view, query, reply }) {
      const readiness = readinessOf(view, query.for && [query.for]);
      if (!readiness.isReady) reply.code(503);
      return readiness;
    },
  }),
  route('GET /metrics', {
    id: 'getMetrics',
    summary: 'Get the metrics of this node, for Prometheus',
    right: 'info',
    returns: ['Prometheus text format.', { content: { 'text/plain': { schema: text() } } }],
    problems: 'none',
    async run({ reply, shared }) {
      const page = await shared.metricsPage();
      return reply.type(page.contentType).send(await page.text());
    },
  }),
];

export const STATUS_ROUTE = route('GET /v1/status', {
  id: 'getStatus',
  summary: 'Get the cluster status as this node sees it',
  right: 'info',
  returns: ['All members, including this node.', StatusResponse],
  isVerbatim: true,
  run: ({ node, view }) => statusPage(node, view),
});

/** StatusResponse, with the node's own types for the identifiers and the engine statistics. */
export type StatusPage = Awaited<ReturnType<typeof statusPage>>;

async function statusPage(node: RunningNode, view: NodeView) {
  await node.members.surveyProgress();
  const status = node.cluster.status();
  const { consumers, engine, sync, slotsRebuilding } = node.metrics();
  const { isInMinority, moves, partitions } = node.members.report();
  const served = node.servedToClients();
  const conditions = node.conditions();
  const dataCenters = node.dataCenters();
  const names = new Map(status.members.map(({ id, name }) => [id, name]));
  return {
    clusterId: status.clusterId,
    clusterUuid: status.clusterUuid,
    epoch: status.epoch,
    self: { id: status.self as string, name: view.name, stage: view.stage() },
    isInMinority,
    isServing: status.isServing,
    hasQuorum: served.hasQuorum,
    ...reportExtents(served),
    refusals: served.refusals,
    verdict: judgeHealth(conditions, node.served()),
    conditions: conditions.map((each) => ({ ...each, severity: severityOf(each) })),
    members: status.members,
    dataCenters: dataCenters.length === 0 ? undefined : dataCenters,
    owners: status.owners.map(
      ({ from, to, owner }) => [from, to, names.get(owner) ?? owner] as const,
    ),
    engine: { ...engine },
    sync: Object.fromEntries(sync),
    slotsRefilling: slotsRebuilding,
    moves,
    rebuilds: node.members.progress.rebuilds,
    partitions,
    scale: node.scale,
    consumers: withLocations(consumers, view.backups),
  };
}
