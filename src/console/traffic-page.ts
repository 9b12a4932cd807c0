// The Traffic page: requests, errors and latencies of the last hour, by node and command. Every
// node keeps its own history, so this page queries each of them.

import { type ComponentChild, h } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { Chart, type Line } from './chart.ts';
import { colorOf, panel, renderKeyName, table, useLatest } from './components.ts';
import { dataAddress } from './data-address.ts';
import { formatCount, formatList, formatMillis } from './formatting.ts';
import { encodeKeyName, type KeyName } from './key-access.ts';
import {
  currentOrigin,
  isBlockedByBrowser,
  type Member,
  NodeError,
  originOf,
  requestNode,
  type Status,
} from './node-api.ts';

/** The response of GET /v1/traffic, with one point per `everyMs`. */
interface Traffic {
  /** The node's name. Nodes of older releases do not report it. */
  readonly node?: string;
  readonly everyMs: number;
  readonly points: readonly Point[];
}

interface Point {
  readonly atMs: number;
  readonly reads: number;
  readonly writes: number;
  readonly failed: number;
  readonly readP50Ms: number;
  readonly readP99Ms: number;
  readonly writeP50Ms: number;
  readonly writeP99Ms: number;
  readonly commands: Readonly<Record<string, readonly [calls: number, failed: number]>>;
}

interface NodeTraffic extends Traffic {
  readonly name: string;
}

const POLL_MS = 5_000;
const HOT_SHOWN = 10;
const ALL = '';

export function TrafficPage({ status }: { readonly status: Status }): ComponentChild {
  const [chosen, setChosen] = useState(ALL);
  const members = status.members.filter(({ isAlive }) => isAlive);
  const names = status.members.map(({ name }) => name);
  const load = async (): Promise<readonly NodeTraffic[]> => {
    const requests = originsOf(members, status).map(async ([member, origin]) => {
      const response = await requestNode(origin, '/v1/traffic', { timeoutMs: POLL_MS });
      const { node = member.name, everyMs, points } = (await response.json()) as Traffic;
      // Points are aligned to a common grid, because the nodes do not sample at the same moment.
      const aligned = points.map((each) => ({
        ...each,
        atMs: everyMs * Math.round(each.atMs / everyMs),
      }));
      return { name: node, everyMs, points: aligned };
    });
    const settled = await Promise.allSettled(requests);
    const results = settled.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []));
    return [...new Map(results.map((each) => [each.name, each])).values()];
  };
  const known = useLatest(load, POLL_MS, pollingKeyOf(members, status));
  const nodes = (known ?? []).filter(({ name }) => chosen === ALL || name === chosen);
  const silent = members.filter(
    ({ name }) => known !== undefined && !known.some((each) => each.name === name),
  );
  const choose = (event: Event) => setChosen((event.currentTarget as HTMLSelectElement).value);
  return h(
    'div',
    { class: 'page' },
    h('h1', null, 'Traffic'),
    h(
      'p',
      null,
      h(
        'label',
        null,
        'Node ',
        h(
          'select',
          { value: chosen, onChange: choose },
          h('option', { value: ALL }, 'all'),
          members.map(({ name }) => h('option', { key: name, value: name }, name)),
        ),
      ),
      h('small', null, ' last hour, one point every 10 seconds'),
    ),
    silent.length > 0 && h('p', { class: 'trouble' }, describeUnreachable(silent)),
    known === undefined ? h('p', null, 'Loading …') : charts(nodes, names),
    known !== undefined && commandTable(nodes),
    h(HotKeyTable, { members, status }),
  );
}

/**
 * Returns the origin at which to query each member. The node that serves the console is queried at
 * its current origin, because its own address may be unreachable from the browser, as in a
 * container.
 */
function originsOf(
  members: readonly Member[],
  { self }: Status,
): readonly (readonly [member: Member, origin: string])[] {
  return members.map((member) => {
    return [member, member.name === self.name ? currentOrigin() : originOf(member)];
  });
}

/** Returns a key for the set of queried nodes. Polling restarts when it changes. */
function pollingKeyOf(members: readonly Member[], { self }: Status): string {
  return [self, ...members].map(({ name }) => name).join();
}

function describeUnreachable(silent: readonly Member[]): string {
  const [later, others] = [true, false].map((wanted) => {
    return silent.filter((each) => isBlockedByBrowser(each) === wanted).map(({ name }) => name);
  }) as [string[], string[]];
  return [
    others.length === 0 ? [] : `This browser cannot reach ${formatList(others)}.`,
    later.length === 0 ? [] : `Reload this page to see ${formatList(later)} too.`,
  ]
    .flat()
    .join(' ');
}

function charts(nodes: readonly NodeTraffic[], names: readonly string[]): ComponentChild[] {
  const times = [...new Set(nodes.flatMap(({ points }) => points.map(({ atMs }) => atMs)))].sort(
    (a, b) => a - b,
  );
  const lineOf = (node: NodeTraffic, value: (point: Point) => number): Line => {
    const byTime = new Map(node.points.map((point) => [point.atMs, value(point)]));
    return {
      name: node.name,
      color: colorOf(node.name, names),
      values: times.map((at) => byTime.get(at)),
    };
  };
  const rate = (value: (point: Point) => number) =>
    nodes.map((node) => lineOf(node, (point) => (value(point) * 1_000) / node.everyMs));
  const worst = (name: string, color: string, value: (point: Point) => number): Line => {
    const lines = nodes.map((node) => lineOf(node, value).values);
    const values = times.map((_, index) => Math.max(...lines.map((line) => line[index] ?? 0)));
    return { name, color, values };
  };
  const latencies = [
    worst('reads p99', 'var(--node-0)', ({ readP99Ms }) => readP99Ms),
    worst('reads p50', 'var(--node-4)', ({ readP50Ms }) => readP50Ms),
    worst('writes p99', 'var(--node-1)', ({ writeP99Ms }) => writeP99Ms),
    worst('writes p50', 'var(--node-5)', ({ writeP50Ms }) => writeP50Ms),
  ];
  const chart = (title: string, lines: readonly Line[], text: (value: number) => string) =>
    panel(title, h(Chart, { title, times, lines, text }));
  return [
    chart(
      'Requests per second',
      rate(({ reads, writes }) => reads + writes),
      formatCount,
    ),
    chart('Latency', latencies, formatMillis),
    chart(
      'Failed requests per second',
      rate(({ failed }) => failed),
      formatCount,
    ),
  ];
}

function commandTable(nodes: readonly NodeTraffic[]): ComponentChild {
  const totals = new Map<string, readonly [calls: number, failed: number]>();
  for (const { commands } of nodes.flatMap(({ points }) => points)) {
    for (const [name, [calls, failed]] of Object.entries(commands)) {
      const [before, failedBefore] = totals.get(name) ?? [0, 0];
      totals.set(name, [before + calls, failedBefore + failed]);
    }
  }
  const rows = [...totals].sort(([, [a]], [, [b]]) => b - a);
  return panel(
    'Redis commands',
    rows.length === 0
      ? h('p', null, 'None in the last hour.')
      : table(
          ['Command', 'Calls', 'Failed'],
          rows.map(([name, [calls, failed]]) => [
            name.replace('|', ' ').toUpperCase(),
            formatCount(calls),
            formatCount(failed),
          ]),
        ),
  );
}

interface HotKey extends KeyName {
  readonly keyspace: string;
  readonly perSecond: number;
}

/**
 * The table of hot keys. It is hidden without the permission, because key names reveal more than
 * statistics do.
 */
function HotKeyTable({
  members,
  status,
}: {
  readonly members: readonly Member[];
  readonly status: Status;
}): ComponentChild {
  /** Polling stops after a denial, because each further request would add an ACL LOG entry. */
  const isRefused = useRef(false);
  const load = async (): Promise<readonly HotKey[]> => {
    if (isRefused.current) return [];
    const requests = originsOf(members, status).map(async ([, origin]) => {
      const response = await requestNode(origin, '/v1/hot-keys', { timeoutMs: POLL_MS });
      return ((await response.json()) as { readonly keys: readonly HotKey[] }).keys;
    });
    const settled = await Promise.allSettled(requests);
    isRefused.current = settled.some((each) => {
      return (
        each.status === 'rejected' && each.reason instanceof NodeError && each.reason.status === 403
      );
    });
    const all = settled.flatMap((each) => (each.status === 'fulfilled' ? each.value : []));
    const same = Map.groupBy(all, (each) => `${each.keyspace}/${encodeKeyName(each)}`);
    const summed = [...same.values()].map((each) => {
      const perSecond = each.reduce((sum, one) => sum + one.perSecond, 0);
      return { ...(each[0] as HotKey), perSecond };
    });
    return summed.sort((a, b) => b.perSecond - a.perSecond).slice(0, HOT_SHOWN);
  };
  const keys = useLatest(load, POLL_MS, pollingKeyOf(members, status));
  if (keys === undefined || keys.length === 0) return null;
  return panel(
    'Hot keys in the last minute',
    table(
      ['Key', 'Requests'],
      keys.map((each) => [
        h('a', { href: dataAddress(each.keyspace, encodeKeyName(each)) }, renderKeyName(each)),
        `${formatCount(each.perSecond)} / s`,
      ]),
    ),
  );
}
