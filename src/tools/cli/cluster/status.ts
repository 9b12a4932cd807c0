// `kvorum status` shows the members of the cluster and its health, as one node sees them.

import type { Command } from 'commander';
import { escapeControls } from '../../../base/byte-text.ts';
import { KvorumError } from '../../../base/errors.ts';
import { machineOf } from '../../../base/process-names.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import { formatCondition } from '../../../cluster/node/conditions/condition.ts';
import type { NodesResponse } from '../../../server/api/reports.ts';
import type { StatusPage } from '../../../server/http/admin/status-routes.ts';
import { fetchJson, type HttpFlags } from '../../admin/http-request.ts';
import { EXIT } from '../terminal/exit-code.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printOutput, styled } from '../terminal/output.ts';
import { adaptCommands } from '../terminal/suggested-commands.ts';
import { dataCenterLines } from './data-center-table.ts';
import {
  compareNames,
  formatSilence,
  largeCommandLines,
  type MemberRow,
  memberTable,
  totalLines,
} from './member-table.ts';
import { formatBlockingNodes, formatMigration, listTransferFigures } from './migration-format.ts';
import { formatPartitions } from './partition-format.ts';

const HELP = `
Examples:
  $ kvorum status
  Cluster 554aac8ab1cb, epoch 1, as n1 sees it
  Node  State         Address         Release    Keys  Data on disk  Busy  Slots held
  n1    up            127.0.0.1:7001  0.7.0    10,014        2.1 MB   34%      100.0%
  n2    up            127.0.0.1:7002  0.7.0    10,014        2.1 MB   31%      100.0%
  n3    down for 3 s  127.0.0.1:7003  –             –             –     –           –
  Degraded: 2 of 3 nodes up, every slot is served
    n3 is down; n1 cannot reach n3 at 127.0.0.1:9003, because …
  Data: 10,014 keys, each counted once; 4.2 MB with all copies
  Disk of n1: 79 GB of 252 GB free, checked as of 2026-11-20T04:10Z
  Copies of n1, compared: n2 in sync as of 3 s ago; n3 in sync as of 61 s ago
  $ kvorum status --json

"Keys" and "Slots held" count every replica on a node; the slots are those of the first keyspace.
"Dead" appears while a node has much data that is expired, replaced or given to other nodes.
If nodes have read their tables in the last minute, two more columns show the reads that missed
the block cache, and its hit rate. Large commands and the autoscaler have lines of their own:
  Large command on n2: ZUNIONSTORE in slot 866 of keyspace default, for 4 s; 3 commands wait
  Autoscaling within 3 to 12 nodes stays at 3: it waits while n3 is down

Each condition has a line with advice. "Healthy" means that all conditions are mere notes.
A node is "unreachable" if it may be running, and a line names the cause. If the queried node
reaches no majority, it may itself be cut off: ask another node with --url.

During a slot migration, a node that is down blocks the slots that it holds:
  Moving: 3011 of 8190 slots moved, 2.1 GB copied, 1.3 GB left
    5179 slots wait for n3, down for 14 min: start it, replace it, or kvorum leave n3 --lost

A keyspace that is not partitioned is listed with its nodes and the reason:
  Keyspace jobs is not partitioned and stays on n1, n2, n3, because of partition = "none"

With several data centers, the table of kvorum data-center list follows the nodes.

Exit code 3 when reads or writes of any keys are refused, even if plain strings are served.
KVORUM_URL is the default for --url.`;

export function defineStatus(command: Command): void {
  addHttpOptions(command)
    .addHelpText('after', HELP)
    .action(async (flags: HttpFlags) => {
      const [status, nodes] = await Promise.all([
        fetchJson<StatusPage>(flags, '/v1/status'),
        fetchNodes(flags),
      ]);
      const page = withFigures(status, nodes);
      printOutput(flags, page, () => adaptCommands(formatStatus(page)));
      if (!areAllServed(page)) process.exitCode = EXIT.unhealthy;
    });
}

/** Fetches the figures of the nodes. The status is useful without them, so a failure is ignored. */
async function fetchNodes(flags: HttpFlags): Promise<NodesResponse['nodes']> {
  try {
    return (await fetchJson<NodesResponse>(flags, '/v1/nodes')).nodes;
  } catch (error) {
    if (error instanceof KvorumError) return [];
    throw error;
  }
}

function withFigures(page: StatusPage, nodes: NodesResponse['nodes']): StatusPage {
  const members = page.members.map((member): MemberRow => {
    const report = nodes.find(({ name }) => name === member.name)?.report;
    if (report === undefined) return member;
    const { release, uptimeMs, keys, dataBytes, deadBytes, memoryBytes } = report;
    const { storedKeys, slotsHeld, cache, largeCommands } = report;
    const sizes = { keys, storedKeys, slotsHeld, dataBytes, deadBytes, memoryBytes };
    return { ...member, release, uptimeMs, ...sizes, cache, largeCommands };
  });
  return { ...page, members };
}

function formatStatus(page: StatusPage): string {
  const { clusterId, clusterUuid, epoch, self, members } = page;
  const stage = self.stage === 'serving' ? '' : `, which is ${self.stage}`;
  const cluster = `Cluster ${(clusterUuid ?? clusterId.slice(0, 12)).slice(-12)}, epoch ${epoch}`;
  return [
    `${cluster}, as ${self.name} sees it${stage}`,
    memberTable(members),
    ...(page.dataCenters === undefined ? [] : dataCenterLines(page.dataCenters)),
    ...healthLines(page),
    ...scaleLines(page),
    ...largeCommandLines(members),
    ...formatPartitions(page.partitions),
    ...consumerLines(page),
    // The nodes of a minority may hold only a part of the keys.
    ...(page.isInMinority ? [] : totalLines(members)),
    ...storageLines(page),
    ...syncLines(page),
    ...machineLines(page),
  ].join('\n');
}

/** Returns lines on the machines with several processes, and on a cluster of a single machine. */
export function machineLines({ members }: Pick<StatusPage, 'members'>): string[] {
  const sorted = members.toSorted((a, b) => compareNames(a.name, b.name));
  const machines = [...Map.groupBy(sorted, ({ name }) => machineOf(name))];
  const counts = machines.flatMap(([machine, processes]) => {
    const { length } = processes;
    const up = processes.filter(({ isAlive }) => isAlive).length;
    return length > 1 ? `${machine} runs ${up === length ? up : `${up} of ${length}`}` : [];
  });
  return [
    ...(counts.length > 0 ? [`Processes: ${counts.join(', ')}`] : []),
    ...(machines.length === 1 ? [`Copies: one of each key, on ${machines[0]?.[0]} alone`] : []),
  ];
}

function consumerLines({ consumers }: StatusPage): string[] {
  return consumers.map(({ name, keyspace, location, lagSeconds, retentionSeconds }) => {
    const source = keyspace === null ? 'all keyspaces' : `keyspace ${keyspace}`;
    const target = location === undefined ? '' : `, for ${escapeControls(location)}`;
    const lag = formatSilence(1000 * lagSeconds);
    const line = `Consumer ${name} of ${source}${target}: ${lag} behind`;
    if (lagSeconds < retentionSeconds / 2) return line;
    const warning = `${line}; it is removed at ${formatSilence(1000 * retentionSeconds)}`;
    return styled('yellow', warning, process.stdout);
  });
}

/** Returns lines on the autoscaler, if it is configured. */
export function scaleLines({ scale }: Pick<StatusPage, 'scale'>): string[] {
  if (scale.range === undefined) return [];
  const { nodes, wanted, range, why = 'no decision is known yet', problem } = scale;
  const target = wanted === nodes ? `stays at ${nodes}` : `goes from ${nodes} to ${wanted}`;
  const line = `Autoscaling within ${range.min} to ${range.max} nodes ${target}: ${why}`;
  if (problem === undefined) return [line];
  return [line, styled('yellow', `  machines do not start or stop: ${problem}`, process.stdout)];
}

function rebuildLines({ rebuilds }: StatusPage): string[] {
  return rebuilds.map((each) => `Rebuilding ${each.node}: ${listTransferFigures(each).join(', ')}`);
}

/** Returns lines on the slot migration, and on the dead nodes that block it. */
function migrationLines({ dataCenters, isInMinority, members, moves }: StatusPage): string[] {
  if (moves === undefined) return [];
  const sinceOf = (name: string) => {
    const silentMs = members.find((member) => member.name === name)?.health.silentMs;
    return silentMs === undefined ? '' : ` for ${formatSilence(silentMs)}`;
  };
  const mayBeRunning = (name: string) => {
    const outage = members.find((member) => member.name === name)?.outage;
    return isInMinority || outage?.state === 'unreachable';
  };
  // A data center cannot spare a node that its copies need, so the conditions have the advice.
  const hasAdvice = dataCenters !== undefined;
  const blocking = formatBlockingNodes(moves, { sinceOf, mayBeRunning, hasAdvice });
  const warnings = blocking.map((line) => styled('yellow', line, process.stdout));
  return [`Moving: ${formatMigration(moves)}`, ...warnings];
}

/**
 * Formats the live nodes per data center: ` (east 3 of 3, west 0 of 3)`. Empty if there is only one
 * data center.
 */
function formatDataCenters(members: StatusPage['members']): string {
  const names = [...new Set(members.map(({ dataCenter }) => dataCenter))].sort(compareNames);
  if (names.length < 2) return '';
  const counts = names.map((name) => {
    const there = members.filter(({ dataCenter }) => dataCenter === name);
    return `${name} ${there.filter(({ isAlive }) => isAlive).length} of ${there.length}`;
  });
  return ` (${counts.join(', ')})`;
}

/** The refusals of one node leave the quorums of the cluster intact, and may be intended. */
function areAllServed({ conditions, isServing, reads, refusals, writes }: StatusPage): boolean {
  if (refusals !== undefined) return !conditions.some(({ kind }) => kind === 'requests-refused');
  return isServing && reads === 'all' && writes === 'all';
}

const VERDICT_TITLES = { healthy: 'Healthy', degraded: 'Degraded', unhealthy: 'Unhealthy' };
const COLORS = { critical: 'red', warning: 'yellow', note: 'yellow' } as const;

export function healthLines(page: StatusPage): string[] {
  const { conditions, members, verdict } = page;
  const up = members.filter(({ isAlive }) => isAlive).length;
  const isOwnView = members.some(({ outage }) => outage?.state === 'unreachable');
  const state = isOwnView ? `reachable from ${page.self.name}` : 'up';
  const parts = [`${up} of ${members.length} nodes ${state}${formatDataCenters(members)}`];
  if (!areAllServed(page)) parts.push(formatRejections(page) + (isOwnView ? ' on this node' : ''));
  else if (conditions.some(({ kind }) => kind === 'stalled-leader')) {
    parts.push('a leader makes no progress');
  } else if (verdict !== 'healthy') parts.push('every slot is served');
  const isCritical = !areAllServed(page) || conditions.some((each) => each.severity === 'critical');
  const faultColor = isCritical ? 'red' : 'yellow';
  const headline = `${VERDICT_TITLES[verdict]}: ${parts.join(', ')}`;
  return [
    styled(verdict === 'healthy' ? 'green' : faultColor, headline, process.stdout),
    ...migrationLines(page),
    ...rebuildLines(page),
    ...(page.refusals ?? []).map((why) => `  ${page.self.name} refuses requests, because ${why}`),
    ...conditions.map((each) => {
      return styled(COLORS[each.severity], `  ${formatCondition(each)}`, process.stdout);
    }),
  ];
}

const SERVED = { all: 'are served', some: 'of some slots are refused', none: 'are refused' };

function formatRejections({ majority, mergeable, reads, strings, writes }: StatusPage): string {
  if (strings?.reads === 'all' && strings.writes === 'all') {
    const isTotal = majority?.reads === 'none' && majority.writes === 'none';
    const others = isTotal ? 'commands that need a majority' : 'some commands that need a majority';
    const merges = mergeable?.reads === 'all' && mergeable.writes === 'all';
    const further = merges ? ' and the mergeable commands of active-active keyspaces' : '';
    return `plain strings${further} are served, but ${others} are refused`;
  }
  if (reads === 'none' && writes === 'none') return 'reads and writes are refused';
  if (reads === writes) return 'some slots lack a quorum';
  return `reads ${SERVED[reads]}, writes ${SERVED[writes]}`;
}

type Engine = StatusPage['engine'];
type CorruptRange = Engine['damaged'][number];

/**
 * Returns lines on the queried node's disk: free space, time of the last complete scrub, and
 * damaged files.
 */
function storageLines({ engine, self }: StatusPage): string[] {
  const alarms = engine.damaged.map((each) => corruptionAlarm(each));
  const disk = [formatSpace(engine), formatScrub(engine)].filter((each) => each !== undefined);
  return [
    `Disk of ${self.name}: ${disk.join(', ')}`,
    ...alarms.map((alarm) => styled('red', `  ${alarm}`, process.stdout)),
  ];
}

function formatSpace({ disk, diskReservedBytes, state }: Engine): string | undefined {
  if (disk === undefined) return undefined;
  const free = `${formatByteSize(disk.freeBytes)} of ${formatByteSize(disk.totalBytes)} free`;
  return state === 'disk-full' ? `${free}, ${formatByteSize(diskReservedBytes)} reserved` : free;
}

function formatScrub({ scrub }: Engine): string {
  if (scrub.checkedAsOfMs === 0) return 'not yet fully checked';
  return `checked as of ${new Date(scrub.checkedAsOfMs).toISOString().slice(0, 16)}Z`;
}

function corruptionAlarm({ extent, file, ...range }: CorruptRange): string {
  // SWAPDB does not change these numbers, so they may differ from the database numbers.
  const from = `stored keyspace ${range.fromKeyspace} slot ${range.fromSlot}`;
  const to = `stored keyspace ${range.toKeyspace} slot ${range.toSlot}`;
  const what = extent === 'whole' ? 'cannot be read' : 'is partly unreadable';
  return `damaged: ${file} ${what}; its keys lie between ${from} and ${to}`;
}

type Sync = StatusPage['sync'][string];

/**
 * Returns lines on how far the queried node's replicas are in sync with the other nodes. Empty if
 * it shares no slots or has not compared any yet.
 */
export function syncLines(
  { sync, self, slotsRefilling }: Pick<StatusPage, 'sync' | 'self' | 'slotsRefilling'>,
  nowMs = Date.now(),
): string[] {
  const others = Object.entries(sync).map(([name, each]) => `${name} ${formatSync(each, nowMs)}`);
  const lines =
    others.length === 0 ? [] : [`Copies of ${self.name}, compared: ${others.join('; ')}`];
  if (slotsRefilling === 0) return lines;
  const text = '  being rebuilt: its copies count in reads after a comparison with other nodes';
  const left = others.length === 0 ? '' : ` (${slotsRefilling} slots of all keyspaces are left)`;
  return [...lines, styled('yellow', text + left, process.stdout)];
}

function formatSync({ slotsDiffering, inSyncMs, oldestSlotMs }: Sync, nowMs: number): string {
  if (slotsDiffering === 0) return `in sync as of ${formatAgo(inSyncMs, nowMs)}`;
  const differed = `${slotsDiffering} slots differed`;
  if (oldestSlotMs === 0) return `${differed}, some since they were first compared`;
  return `${differed}, the oldest was in sync ${formatAgo(oldestSlotMs, nowMs)}`;
}

function formatAgo(atMs: number, nowMs: number): string {
  const seconds = Math.max(0, Math.round((nowMs - atMs) / 1_000));
  return seconds < 120 ? `${seconds} s ago` : `${Math.round(seconds / 60)} min ago`;
}
