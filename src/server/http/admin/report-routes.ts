// Routes that describe all nodes through one node (reporter.ts), and the two routes for the traffic
// of this node alone. A member that does not report is named in the response; it fails no request.

import Type from 'typebox';
import { sum } from '../../../base/lists/sums.ts';
import {
  BackupBody,
  type BackupRecord,
  BackupsResponse,
  ClientsResponse,
  EventsResponse,
  HistoryResponse,
  HotKeysResponse,
  LoadResponse,
  NodesResponse,
  SlowCommandsResponse,
  TrafficResponse,
} from '../../api/reports.ts';
import { exactObject, optional } from '../../api/schema.ts';
import {
  isPeriodic,
  mergeBackups,
  withoutCredentials,
  withoutSchedule,
} from '../../reports/backup-history.ts';
import { mergeEvents } from '../../reports/events.ts';
import { hottestOf, RANGES, type Range, SAMPLE_MS } from '../../reports/history.ts';
import type { Reporter } from '../../reports/reporter.ts';
import { addCalls, addCounts, pointsOf, quantileOf } from '../../reports/samples.ts';
import { badRequest } from '../problem.ts';
import { route } from '../route.ts';
import { accountOf } from '../route-rights.ts';

/** A sample is reported only after this time, within which all nodes have taken it. */
const SAMPLING_DELAY_MS = 1_000;

const HistoryQuery = exactObject({
  range: optional(Type.Enum(Object.keys(RANGES), { default: '1h' })),
});

function returnsReport<Schema extends Type.TSchema>(schema: Schema) {
  return { returns: ['The report.', schema] as const, isVerbatim: true };
}

export const OWN_TRAFFIC_ROUTES = [
  route('GET /v1/traffic', {
    id: 'getTraffic',
    summary: 'Get the requests, failures and latencies of this node in the last hour',
    right: 'info',
    ...returnsReport(TrafficResponse),
    run: ({ view, shared: { reporter } }) => ({
      node: view.name,
      everyMs: SAMPLE_MS,
      points: reporter.history.samples.recent.map(({ atMs, reads, writes, failed, commands }) => ({
        atMs,
        reads: sum(reads),
        writes: sum(writes),
        failed,
        readP50Ms: quantileOf(reads, 0.5) ?? 0,
        readP99Ms: quantileOf(reads, 0.99) ?? 0,
        writeP50Ms: quantileOf(writes, 0.5) ?? 0,
        writeP99Ms: quantileOf(writes, 0.99) ?? 0,
        commands,
      })),
    }),
  }),
  route('GET /v1/hot-keys', {
    id: 'getHotKeys',
    summary:
      'Get the keys that Redis clients requested most often from this node in the last minute',
    ...returnsReport(HotKeysResponse),
    run: ({ shared }) => ({ keys: shared.reporter.history.hotKeys() }),
  }),
];

export const REPORT_ROUTES = [
  route('GET /v1/nodes', {
    id: 'listNodes',
    summary: 'Get the release, keys, data size and replication state of every node',
    right: 'info',
    ...returnsReport(NodesResponse),
    async run({ reporter }) {
      const { reports, missing } = await reporter.gather('node');
      const all = [...reports, ...missing.map(({ name, why }) => ({ name, missing: why }))];
      return { nodes: all.sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true })) };
    },
  }),
  route('GET /v1/events', {
    id: 'listEvents',
    summary: 'Get the recent events of all nodes, newest first',
    right: 'info',
    ...returnsReport(EventsResponse),
    async run({ reporter, request }) {
      const { isAdmin } = accountOf(request).rights;
      const { reports, missing } = await reporter.gather('events', isAdmin);
      return { events: mergeEvents(reports.flatMap(({ report }) => report)), missing };
    },
  }),
  route('GET /v1/history', {
    id: 'getHistory',
    summary: 'Get the traffic and size of the cluster and of each node over time',
    right: 'info',
    query: HistoryQuery,
    ...returnsReport(HistoryResponse),
    async run({ reporter, view, query }) {
      const range = query.range as Range;
      const { ms, everyMs } = RANGES[range];
      const endMs = Math.floor((view.store.wallMs() - SAMPLING_DELAY_MS) / SAMPLE_MS) * SAMPLE_MS;
      const { reports, missing } = await reporter.gather('history', { range, endMs });
      const toMs = Math.ceil(endMs / everyMs) * everyMs;
      return {
        fromMs: toMs - ms,
        toMs,
        everyMs,
        points: pointsOf(reports.flatMap(({ report }) => report.samples)),
        commands: addCalls(reports.map(({ report }) => report.commands)),
        nodes: reports.map(({ name, report }) => {
          return { name, points: pointsOf(report.samples), commands: report.commands };
        }),
        missing,
      };
    },
  }),
  route('GET /v1/load', {
    id: 'getLoad',
    summary:
      'Get the Redis requests of the last minute by slot range, and for administrators by key',
    right: 'info',
    ...returnsReport(LoadResponse),
    async run({ reporter, request }) {
      const { isAdmin } = accountOf(request).rights;
      const { reports, missing } = await reporter.gather('load', isAdmin);
      const sectors = addCounts(reports.map(({ report }) => report.sectors));
      return { sectors, keys: hottestOf(reports.flatMap(({ report }) => report.keys)), missing };
    },
  }),
  route('GET /v1/slow-commands', {
    id: 'listSlowCommands',
    summary: 'Get the slow logs of all nodes, newest first',
    right: 'slowlog|get',
    ...returnsReport(SlowCommandsResponse),
    async run({ reporter, view }) {
      const { reports, missing } = await reporter.gather('slowCommands');
      const commands = reports.flatMap(({ name, report }) => {
        return report.map((command) => ({ node: name, ...command }));
      });
      const slowerThanMs = view.resp.info.diagnostics.slowLog.slowerThanUs / 1_000;
      return { commands: commands.sort((a, b) => b.atMs - a.atMs), slowerThanMs, missing };
    },
  }),
  route('GET /v1/clients', {
    id: 'listClients',
    summary: 'Get the Redis connections of all nodes',
    right: 'client|list',
    ...returnsReport(ClientsResponse),
    async run({ reporter }) {
      const { reports, missing } = await reporter.gather('clients');
      const clients = reports.flatMap(({ name, report }) => {
        return report.clients.map((client) => ({ node: name, ...client }));
      });
      return { total: sum(reports.map(({ report }) => report.total)), clients, missing };
    },
  }),
  route('GET /v1/backups', {
    id: 'listBackups',
    summary: 'Get the latest backups that were reported, newest first',
    ...returnsReport(BackupsResponse),
    run: ({ reporter }) => exchangeBackups(reporter, null),
  }),
  route('POST /v1/backups', {
    id: 'recordBackup',
    summary: 'Report a finished backup, as `kvorum backup` does',
    query: Type.Object({
      consumer: Type.Optional(
        Type.String({ maxLength: 64, description: 'The consumer of the location.' }),
      ),
    }),
    body: BackupBody,
    ...returnsReport(BackupsResponse),
    run({ reporter, body, query, view, shared }) {
      shared.log.info('backup recorded', {
        number: body.number,
        keys: body.keys,
        isPeriodic: body.everyMs !== undefined,
      });
      return exchangeBackups(reporter, {
        ...body,
        location: withoutCredentials(body.location),
        consumer: query.consumer,
        atMs: Math.round(view.store.wallMs()),
      });
    },
  }),
  route('DELETE /v1/backups/schedule', {
    id: 'endBackupSchedule',
    summary: 'Expect no further restore points in a location, which ends its alert',
    query: Type.Object({ location: BackupBody.properties.location }),
    ...returnsReport(BackupsResponse),
    async run({ reporter, query }) {
      const { backups } = await exchangeBackups(reporter, null);
      const latest = backups.find(({ location }) => location === query.location);
      if (latest === undefined) {
        const fix = 'Give the location as the alert or GET /v1/backups shows it.';
        throw badRequest('no backup was reported for this location', fix);
      }
      // A repeated request reaches the nodes that were down.
      return exchangeBackups(reporter, isPeriodic(latest) ? withoutSchedule(latest) : latest);
    },
  }),
];

async function exchangeBackups(reporter: Reporter, added: BackupRecord | null) {
  const { reports, missing } = await reporter.gather('backups', added);
  return { backups: mergeBackups(reports.flatMap(({ report }) => report)), missing };
}
