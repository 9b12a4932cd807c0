// Routes that describe all nodes through one node (reporter.ts), and the two routes for the traffic
// of this node alone. A member that does not report is named in the response; it fails no request.

import type { FastifyInstance } from 'fastify';
import Type from 'typebox';
import type { Log } from '../../../host/host.ts';
import { acceptJson } from '../member-routes.ts';
import type { NodeView } from '../node-view.ts';
import { notReady, ProblemError } from '../problem.ts';
import { problems, SERIALIZE_UNCHANGED } from '../response-schemas.ts';
import { accountOf } from '../route-rights.ts';
import { BackupBody, type BackupRecord, mergeBackups } from './backup-history.ts';
import { mergeEvents } from './events.ts';
import { hottestOf, RANGES, type Range, SAMPLE_MS } from './history.ts';
import type { NodesPage } from './node-report.ts';
import {
  BackupsResponse,
  ClientsResponse,
  EventsResponse,
  HistoryResponse,
  HotKeysResponse,
  LoadResponse,
  NodesResponse,
  SlowCommandsResponse,
  TrafficResponse,
} from './report-schemas.ts';
import { Reporter } from './reporter.ts';
import { addCalls, addCounts, pointsOf, quantileOf, sum } from './samples.ts';

/** A sample is reported only after this time, within which all nodes have taken it. */
const SAMPLING_DELAY_MS = 1_000;

interface RouteDescription {
  readonly operationId: string;
  readonly summary: string;
  /** The command that the user must be allowed to run; an administrator is required without it. */
  readonly right?: string;
  readonly response: Type.TSchema;
  readonly request?: object;
}

function describe({ right, response, request, ...names }: RouteDescription) {
  const responses = { 200: { description: 'The report.', ...response }, ...problems() };
  const schema = { ...names, ...request, tags: ['cluster'], response: responses };
  return { schema, config: { right }, ...SERIALIZE_UNCHANGED };
}

/** Adds the routes, and records the history until the server closes. */
export function addReportRoutes(app: FastifyInstance, view: NodeView, log: Log): void {
  const reporter = new Reporter(view);
  reporter.history.start();
  app.addHook('onClose', async () => reporter.history.close());
  addOwnTraffic(app, view, reporter);
  app.register(async (scope) => {
    scope.addHook('preHandler', async () => {
      if (view.running() === undefined) throw new ProblemError(notReady(view.stage()));
    });
    acceptJson(scope);
    addNodes(scope, reporter);
    addHistory(scope, view, reporter);
    addActivity(scope, view, reporter);
    addBackups(scope, { view, log }, reporter);
  });
}

function addNodes(app: FastifyInstance, reporter: Reporter): void {
  const nodes = describe({
    ...{ operationId: 'listNodes', right: 'info', response: NodesResponse },
    summary: 'Get the release, keys, data size and replication state of every node',
  });
  app.get('/v1/nodes', nodes, async (): Promise<NodesPage> => {
    const { reports, missing } = await reporter.gather('node');
    const all = [...reports, ...missing.map(({ name, why }) => ({ name, missing: why }))];
    return { nodes: all.sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true })) };
  });
  const events = describe({
    ...{ operationId: 'listEvents', right: 'info', response: EventsResponse },
    summary: 'Get the recent events of all nodes, newest first',
  });
  app.get('/v1/events', events, async (request) => {
    const { reports, missing } = await reporter.gather('events', accountOf(request).rights.isAdmin);
    return { events: mergeEvents(reports.flatMap(({ report }) => report)), missing };
  });
}

function addHistory(app: FastifyInstance, view: NodeView, reporter: Reporter): void {
  const range = Type.Optional(Type.Enum(Object.keys(RANGES), { default: '1h' }));
  const history = describe({
    ...{ operationId: 'getHistory', right: 'info', response: HistoryResponse },
    summary: 'Get the traffic and size of the cluster and of each node over time',
    request: { querystring: Type.Object({ range }, { additionalProperties: false }) },
  });
  app.get<{ Querystring: { range: Range } }>('/v1/history', history, async ({ query }) => {
    const { ms, everyMs } = RANGES[query.range];
    const endMs = Math.floor((view.store.wallMs() - SAMPLING_DELAY_MS) / SAMPLE_MS) * SAMPLE_MS;
    const { reports, missing } = await reporter.gather('history', { range: query.range, endMs });
    const toMs = Math.ceil(endMs / everyMs) * everyMs;
    return {
      ...{ fromMs: toMs - ms, toMs, everyMs },
      points: pointsOf(reports.flatMap(({ report }) => report.samples)),
      commands: addCalls(reports.map(({ report }) => report.commands)),
      nodes: reports.map(({ name, report }) => {
        return { name, points: pointsOf(report.samples), commands: report.commands };
      }),
      missing,
    };
  });
  const load = describe({
    ...{ operationId: 'getLoad', right: 'info', response: LoadResponse },
    summary:
      'Get the Redis requests of the last minute by slot range, and for administrators by key',
  });
  app.get('/v1/load', load, async (request) => {
    const { reports, missing } = await reporter.gather('load', accountOf(request).rights.isAdmin);
    return {
      sectors: addCounts(reports.map(({ report }) => report.sectors)),
      keys: hottestOf(reports.flatMap(({ report }) => report.keys)),
      missing,
    };
  });
}

function addActivity(app: FastifyInstance, view: NodeView, reporter: Reporter): void {
  const slow = describe({
    ...{ operationId: 'listSlowCommands', right: 'slowlog|get', response: SlowCommandsResponse },
    summary: 'Get the slow logs of all nodes, newest first',
  });
  app.get('/v1/slow-commands', slow, async () => {
    const { reports, missing } = await reporter.gather('slowCommands');
    const commands = reports.flatMap(({ name, report }) => {
      return report.map((command) => ({ node: name, ...command }));
    });
    const slowerThanMs = view.resp.info.diagnostics.slowLog.slowerThanUs / 1_000;
    return { commands: commands.sort((a, b) => b.atMs - a.atMs), slowerThanMs, missing };
  });
  const clients = describe({
    ...{ operationId: 'listClients', right: 'client|list', response: ClientsResponse },
    summary: 'Get the Redis connections of all nodes',
  });
  app.get('/v1/clients', clients, async () => {
    const { reports, missing } = await reporter.gather('clients');
    return {
      total: sum(reports.map(({ report }) => report.total)),
      clients: reports.flatMap(({ name, report }) => {
        return report.clients.map((client) => ({ node: name, ...client }));
      }),
      missing,
    };
  });
}

function addBackups(
  app: FastifyInstance,
  { view, log }: { readonly view: NodeView; readonly log: Log },
  reporter: Reporter,
): void {
  const exchange = async (added: BackupRecord | null) => {
    const { reports, missing } = await reporter.gather('backups', added);
    return { backups: mergeBackups(reports.flatMap(({ report }) => report)), missing };
  };
  const list = describe({
    ...{ operationId: 'listBackups', response: BackupsResponse },
    summary: 'Get the latest backups that were reported, newest first',
  });
  app.get('/v1/backups', list, () => exchange(null));
  const record = describe({
    ...{ operationId: 'recordBackup', response: BackupsResponse, request: { body: BackupBody } },
    summary: 'Report a finished backup, as `kvorum backup` does',
  });
  app.post<{ Body: Omit<BackupRecord, 'atMs'> }>('/v1/backups', record, ({ body }) => {
    log.info('backup recorded', { number: body.number, keys: body.keys });
    return exchange({ ...body, atMs: Math.round(view.store.wallMs()) });
  });
}

function addOwnTraffic(app: FastifyInstance, view: NodeView, { history }: Reporter): void {
  const traffic = describe({
    ...{ operationId: 'getTraffic', right: 'info', response: TrafficResponse },
    summary: 'Get the requests, failures and latencies of this node in the last hour',
  });
  app.get('/v1/traffic', traffic, async () => ({
    node: view.name,
    everyMs: SAMPLE_MS,
    points: history.samples.recent.map(({ atMs, reads, writes, failed, commands }) => ({
      ...{ atMs, reads: sum(reads), writes: sum(writes), failed },
      readP50Ms: quantileOf(reads, 0.5) ?? 0,
      readP99Ms: quantileOf(reads, 0.99) ?? 0,
      writeP50Ms: quantileOf(writes, 0.5) ?? 0,
      writeP99Ms: quantileOf(writes, 0.99) ?? 0,
      commands,
    })),
  }));
  const hot = describe({
    ...{ operationId: 'getHotKeys', response: HotKeysResponse },
    summary:
      'Get the keys that Redis clients requested most often from this node in the last minute',
  });
  app.get('/v1/hot-keys', hot, async () => ({ keys: history.hotKeys() }));
}
