// The list of nodes, and the page of one node.

import type { HistoryResponse, NodeReport } from '../../api/reports.ts';
import type { Member } from '../../api/status.ts';
import { isLoggedIn } from '../api/node-api.ts';
import { type Cluster, useCluster, useUser } from '../shell/contexts.ts';
import { formatCount, formatDuration, formatPercent, formatSize } from '../text/formatting.ts';
import {
  ABSENCE_TEXTS,
  action,
  CopyText,
  card,
  empty,
  facts,
  meter,
  notice,
  page,
} from '../ui/components.ts';
import { openDialog } from '../ui/dialog.ts';
import { numberColumn, table } from '../ui/table.ts';
import { a, type Child, code, div, section, use } from '../ui/tags.ts';
import { autoscalingCard, largeCommandsCard, transactionsCard } from './activity-cards.ts';
import { dataCenterCard } from './data-center-card.ts';
import { RecentEvents } from './events-page.ts';
import {
  headlineTiles,
  nodeCharts,
  seriesOf,
  trafficCharts,
  useHistory,
} from './history-charts.ts';
import { suggestJoinCommand } from './join-command.ts';
import { formatClusterSize, listProcesses, machineOf } from './machines.ts';
import { AdditionDialog, memberActions, transferCards } from './membership.ts';
import { nodeLink, reportOf, statePill } from './node-marks.ts';

export function NodesPage({ route: [name] }: { readonly route: readonly string[] }): Child {
  const cluster = useCluster();
  const { isAdmin } = useUser();
  const { history, recent, rangeButtons } = useHistory();
  if (name) return use(NodePage, { name, history, recent, rangeButtons, key: name });
  const protection = { hasTls: location.protocol === 'https:', hasPassword: isLoggedIn() };
  const { command, node, note } = suggestJoinCommand(cluster.status.members, protection);
  const joining = `${note} Slots migrate to the node without interrupting clients.`;
  const showPlan = action('Show plan…', () => openDialog(AdditionDialog, node));
  return page(
    {
      title: 'Nodes',
      note: `${formatClusterSize(cluster.members)} · Keys and sizes include all replicas on a node`,
      actions: rangeButtons,
    },
    ...transferCards(cluster.status, isAdmin),
    dataCenterCard(cluster.status),
    section({ class: 'card' }, nodeTable(cluster, recent)),
    autoscalingCard(cluster.status),
    div(
      { class: 'grid' },
      nodeCharts(cluster, history, ['requests', 'cpu', 'diskReads', 'cacheHits']),
    ),
    isAdmin &&
      card(
        { title: 'Add a node', note: joining, actions: showPlan },
        use(CopyText, { text: command }),
      ),
  );
}

export function nodeTable(cluster: Cluster, recent: HistoryResponse | undefined): Child {
  const rows = cluster.members.map((member) => {
    const report = reportOf(cluster, member.name);
    const point = report && seriesOf(recent, member.name).points.at(-1);
    return { member, report, rate: point && point.reads + point.writes, cpu: point?.cpuPercent };
  });
  const formatUptime = (ms: number) => formatDuration(ms, 2);
  return table(rows, [
    {
      title: 'Node',
      cell: ({ member }) => nodeLink(cluster, member.name),
      sortBy: ({ member }) => member.name,
    },
    { title: 'State', cell: ({ member }) => statePill(member) },
    { title: 'Address', from: 'wide', cell: ({ member }) => code(member.clientAddress) },
    { title: 'Release', from: 'wide', cell: ({ report }) => report?.release ?? '–' },
    numberColumn('Keys', ({ report }) => report?.storedKeys),
    numberColumn('On disk', ({ report }) => report?.dataBytes, formatSize),
    numberColumn('Disk used', ({ report }) => report && computeDiskPercent(report), formatPercent),
    { ...numberColumn('Requests / s', ({ rate }) => rate), from: 'medium' },
    { ...numberColumn('CPU', ({ cpu }) => cpu, formatPercent), from: 'wide' },
    { ...numberColumn('Memory', ({ report }) => report?.memoryBytes, formatSize), from: 'medium' },
    { ...numberColumn('Clients', ({ report }) => report?.clients), from: 'wide' },
    { ...numberColumn('Uptime', ({ report }) => report?.uptimeMs, formatUptime), from: 'medium' },
  ]);
}

/** Returns how full the node's file system is, with the files of other programs. */
function computeDiskPercent({ disk }: NodeReport): number | undefined {
  return disk && Math.round(100 * (1 - disk.freeBytes / disk.totalBytes));
}

type NodePageProps = ReturnType<typeof useHistory> & { readonly name: string };

function NodePage({ name, history, recent, rangeButtons }: NodePageProps): Child {
  const cluster = useCluster();
  const { isAdmin } = useUser();
  const member = cluster.members.find((each) => each.name === name);
  if (member === undefined)
    return empty('nodes', `${name} is not a member`, a({ href: '#/nodes' }, 'All nodes'));
  const report = reportOf(cluster, name);
  const { missing } = cluster.nodes.find((each) => each.name === name) ?? {};
  const processes = listProcesses(cluster.members, name);
  const machine = processes.find((each) => each.name === machineOf(name)) ?? member;
  const shared = processes.length > 1 && `Changes apply to all processes of ${machine.name}.`;
  const links = processes.map((each) => nodeLink(cluster, each.name));
  const about =
    report &&
    `Kvorum ${report.release} on Node.js ${report.runtime} · ` +
      `up ${formatDuration(report.uptimeMs, 2)}`;
  return page(
    {
      title: [a({ href: '#/nodes', class: 'crumb' }, 'Nodes'), name, statePill(member)],
      note: about,
      actions: report && rangeButtons,
    },
    missing && notice('info', `${name} reports no figures: ${ABSENCE_TEXTS[missing]}.`),
    largeCommandsCard(cluster, name),
    transactionsCard(cluster, name),
    report && headlineTiles([report], seriesOf(recent, name), 'node'),
    report &&
      div(
        { class: 'grid' },
        trafficCharts(history, name),
        nodeCharts(cluster, history, ['cpu', 'memory', 'diskReads', 'cacheHits'], name),
      ),
    div(
      { class: 'grid' },
      card(
        {
          title: 'Membership',
          note: shared,
          actions: isAdmin && memberActions(machine, cluster.status),
        },
        memberFacts(member, report, processes.length > 1 && links),
      ),
      report && card('Storage', storageFacts(report)),
    ),
    use(RecentEvents, { node: name }),
  );
}

function memberFacts(member: Member, report: NodeReport | undefined, processes: Child): Child {
  return facts([
    ['Processes of its machine', processes],
    ['Redis address', code(member.clientAddress)],
    ['HTTP address', code(member.httpAddress)],
    ['Location', `${member.dataCenter} · rack ${member.rack} · host ${member.host}`],
    ['Share', String(member.capacity)],
    ['Slots held of keyspace 0', report?.slotsHeld.toLocaleString('en')],
    ['Slots owned in a spread keyspace', formatCount(member.slots)],
    ['Replica groups led', report && formatCount(report.groupsLed)],
  ]);
}

function storageFacts({
  tableBytes,
  valueFileBytes,
  deadBytes,
  logBytes,
  disk,
  keyspaces,
  cache,
}: NodeReport): Child {
  const free = disk && `${formatSize(disk.freeBytes)} of ${formatSize(disk.totalBytes)} free`;
  return facts([
    ['Tables', formatSize(tableBytes)],
    ['Large values', formatSize(valueFileBytes)],
    ['Dead data in these files', formatSize(deadBytes)],
    ['Commit log', formatSize(logBytes)],
    ['Block cache', formatSize(cache.bytes)],
    [
      'Cache hits, last minute',
      cache.hitPercent === undefined ? 'No lookups' : formatPercent(cache.hitPercent),
    ],
    ['Reads from disk, last minute', `${formatCount(cache.diskReads)} / s`],
    ['Keyspaces with data', formatCount(keyspaces.length)],
    [
      'Whole file system',
      disk && meter(1 - disk.freeBytes / disk.totalBytes, 'File system used', free),
    ],
  ]);
}
