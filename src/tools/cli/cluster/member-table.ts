// The table of nodes that `kvorum status` prints, in words that need no legend.

import { SLOT_COUNT } from '../../../base/ids.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { machineOf } from '../../../base/process-names.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import type { MemberStatus } from '../../../cluster/node/status.ts';
import type { NodeReport } from '../../../server/api/reports.ts';
import { type Column, textTable } from '../terminal/output.ts';

type Figures = Pick<
  NodeReport,
  | 'release'
  | 'uptimeMs'
  | 'keys'
  | 'storedKeys'
  | 'slotsHeld'
  | 'dataBytes'
  | 'deadBytes'
  | 'memoryBytes'
  | 'cache'
  | 'largeCommands'
>;

/** A member with the figures that it reports, unless it is down. */
export type MemberRow = MemberStatus & Partial<Figures>;

export const UNKNOWN = '–';

const COLUMNS: readonly Column<MemberRow>[] = [
  { title: 'Node', text: ({ name }) => name },
  { title: 'State', text: formatState },
  { title: 'Address', text: ({ clientAddress }) => clientAddress },
  { title: 'Release', text: ({ release }) => release ?? UNKNOWN },
  { title: 'Keys', align: 'right', text: ({ storedKeys }) => formatCount(storedKeys) },
  { title: 'Data on disk', align: 'right', text: ({ dataBytes }) => formatSize(dataBytes) },
];

/** This column is shown only if a node has at least this share and size of dead data. */
const DEAD_MIN = { share: 1 / 20, bytes: 1024 * 1024 };
const DEAD_COLUMN: Column<MemberRow> = {
  title: 'Dead',
  align: 'right',
  text: ({ deadBytes }) => formatSize(deadBytes),
};

const LOAD_COLUMNS: readonly Column<MemberRow>[] = [
  { title: 'Busy', align: 'right', text: formatBusy },
  {
    title: 'Slots held',
    align: 'right',
    text: ({ slotsHeld }) => formatPercent(slotsHeld && (100 * slotsHeld) / SLOT_COUNT),
  },
];

/** These columns are shown only if a node has looked for keys on its disk in the last minute. */
const CACHE_COLUMNS: readonly Column<MemberRow>[] = [
  { title: 'Disk reads/s', align: 'right', text: ({ cache }) => formatCount(cache?.diskReads) },
  { title: 'Cache hits', align: 'right', text: ({ cache }) => formatPercent(cache?.hitPercent) },
];

/** These columns are shown only if they tell the nodes apart in a way that their names do not. */
const LOCATION_COLUMNS: readonly Column<MemberRow>[] = [
  { title: 'Data center', text: ({ dataCenter }) => dataCenter },
  { title: 'Rack', text: ({ rack }) => rack },
];
const HOST_COLUMN: Column<MemberRow> = { title: 'Host', text: ({ host }) => host };

export function memberTable(members: readonly MemberRow[]): string {
  const sorted = members.toSorted((a, b) => {
    return compareNames(a.dataCenter, b.dataCenter) || compareNames(a.name, b.name);
  });
  const locations = LOCATION_COLUMNS.filter(({ text }) => new Set(members.map(text)).size > 1);
  const hosts = members.some(({ name, host }) => machineOf(name) !== host) ? [HOST_COLUMN] : [];
  const caches = members.some(({ cache }) => cache?.hitPercent !== undefined) ? CACHE_COLUMNS : [];
  const dead = members.some(hasMuchDeadData) ? [DEAD_COLUMN] : [];
  const columns = [...COLUMNS, ...dead, ...LOAD_COLUMNS, ...caches, ...locations, ...hosts];
  return textTable(columns, sorted);
}

function hasMuchDeadData({ dataBytes = 0, deadBytes = 0 }: MemberRow): boolean {
  return deadBytes >= Math.max(DEAD_MIN.bytes, DEAD_MIN.share * dataBytes);
}

export function formatSize(bytes: number | undefined): string {
  return bytes === undefined ? UNKNOWN : formatByteSize(bytes);
}

/** Returns the line with the totals; there is none unless every live node has reported. */
export function totalLines(members: readonly MemberRow[]): string[] {
  const live = members.filter(({ isAlive }) => isAlive);
  if (live.some(({ keys }) => keys === undefined)) return [];
  const keys = sumOf(live, (member) => member.keys ?? 0);
  const bytes = sumOf(live, (member) => member.dataBytes ?? 0);
  const count = `${keys.toLocaleString('en')} ${keys === 1 ? 'key' : 'keys'}`;
  return [`Data: ${count}, each counted once; ${formatByteSize(bytes)} with all copies`];
}

export function largeCommandLines(members: readonly MemberRow[]): string[] {
  return members.flatMap(({ name: node, largeCommands = [] }) => {
    return largeCommands.map(({ name, keyspace, slot, runningMs, waiting }) => {
      const time = formatSilence(runningMs);
      const what = `${name} in slot ${slot} of keyspace ${keyspace}, for ${time}`;
      const others = waiting === 1 ? '1 command waits' : `${waiting} commands wait`;
      return `Large command on ${node}: ${what}${waiting === 0 ? '' : `; ${others}`}`;
    });
  });
}

function formatCount(count: number | undefined): string {
  return count === undefined
    ? UNKNOWN
    : count.toLocaleString('en', { maximumFractionDigits: count < 10 ? 1 : 0 });
}

function formatPercent(percent: number | undefined): string {
  return percent === undefined ? UNKNOWN : `${percent.toFixed(1)}%`;
}

function formatState({ state, health, outage }: MemberRow): string {
  const since = health.silentMs ? ` for ${formatSilence(health.silentMs)}` : '';
  const liveness = {
    alive: 'up',
    suspect: `silent${since}`,
    down: `down${since}`,
    left: `stopped${since}`,
    unheard: 'not seen yet',
  }[health.state];
  const { fault = '' } = health;
  const conditions = {
    joining: state === 'joining',
    standby: state === 'standby',
    leaving: state === 'leaving',
    slow: health.isSlow && health.state !== 'down' && health.state !== 'left',
    [fault.replace('-', ' ')]: fault !== '',
    rebuilding: health.load.isRebuilding,
  };
  const words = Object.entries(conditions).flatMap(([word, applies]) => (applies ? [word] : []));
  return [outage?.state === 'unreachable' ? 'unreachable' : liveness, ...words].join(', ');
}

export function formatSilence(silentMs: number): string {
  const seconds = Math.ceil(silentMs / 1_000);
  return seconds < 100 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
}

/** Formats the event-loop utilization, which is unknown for nodes that are down. */
function formatBusy({ isAlive, health: { load } }: MemberRow): string {
  return isAlive && load.busyPercent !== undefined ? `${load.busyPercent}%` : UNKNOWN;
}

export function compareNames(a: string, b: string): number {
  return a.localeCompare(b, 'en', { numeric: true });
}
