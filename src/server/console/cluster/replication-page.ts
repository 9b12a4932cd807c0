// The Replication page: whether the replicas of all nodes are in sync, the pending hints, the
// verification of files, and repairs.

import { useState } from 'preact/hooks';
import type { RepairResponse } from '../../api/maintenance.ts';
import type { NodeReport } from '../../api/reports.ts';
import { currentOrigin, requestNode } from '../api/node-api.ts';
import { type Cluster, useCluster, useUser } from '../shell/contexts.ts';
import {
  compareNames,
  formatAmount,
  formatCount,
  formatDuration,
  formatList,
  formatSize,
} from '../text/formatting.ts';
import {
  action,
  card,
  empty,
  meter,
  notice,
  page,
  pill,
  renderAgo,
  renderError,
  renderMissing,
} from '../ui/components.ts';
import { useTask } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import { type Child, div, p, small, use } from '../ui/tags.ts';
import { isDown } from './advice.ts';
import { nodeLink } from './node-marks.ts';

type NamedReport = NodeReport & { readonly name: string };

const POLL_MS = 500;

export function ReplicationPage(): Child {
  const cluster = useCluster();
  const { isAdmin } = useUser();
  const reports = cluster.nodes.flatMap(({ name, report }) => (report ? { ...report, name } : []));
  const missing = cluster.nodes.flatMap(({ name, missing: why }) => (why ? { name, why } : []));
  const comparing = 'Nodes compare their replicas in the background and fix the differences.';
  const hinting = 'Writes that a node missed are stored as hints, and delivered when it returns.';
  const scrubbing = 'Every node verifies its files, and rebuilds corrupt data from other replicas.';
  return page(
    { title: 'Replication', note: 'The state of the replicas on all nodes' },
    renderMissing({ missing }),
    div(
      { class: 'grid' },
      card({ title: 'Anti-entropy', note: comparing }, pairTable(cluster, reports)),
      card({ title: 'Hinted handoff', note: hinting }, hintTable(cluster, reports)),
      card({ title: 'Scrubbing', note: scrubbing }, scrubTable(cluster, reports)),
      isAdmin && use(RepairCard, { node: cluster.status.self.name }),
    ),
  );
}

/** Shows each pair of nodes once, with the later of the two results. */
function pairTable(cluster: Cluster, reports: readonly NamedReport[]): Child {
  const states = reports.flatMap(({ name, sync }) => {
    return Object.entries(sync).map(([peer, state]) => ({
      pair: [name, peer].sort(compareNames),
      ...state,
    }));
  });
  const latest = new Map(
    states.sort((x, y) => x.inSyncMs - y.inSyncMs).map((each) => [each.pair.join(' '), each]),
  );
  const rows = [...latest].sort(([x], [y]) => compareNames(x, y)).map(([, row]) => row);
  if (rows.length === 0) return empty('copy', 'No other node holds replicas');
  const down = cluster.members.filter(isDown).map(({ name }) => name);
  const stateOf = ({ pair, inSyncMs, slotsDiffering }: (typeof rows)[number]) => {
    if (pair.some((name) => down.includes(name))) return pill('No contact', 'bad');
    if (slotsDiffering > 0) return pill(`${formatAmount(slotsDiffering, 'slot')} differed`, 'info');
    return inSyncMs > 0 ? pill('In sync', 'ok') : pill('Not compared yet');
  };
  return table(rows, [
    { title: 'Nodes', cell: ({ pair }) => pair.map((name) => nodeLink(cluster, name)) },
    { title: 'Last comparison', cell: stateOf },
    {
      title: 'Last in sync',
      kind: 'number',
      cell: ({ inSyncMs }) => (inSyncMs > 0 ? renderAgo(inSyncMs) : '–'),
      sortBy: ({ inSyncMs }) => -inSyncMs,
    },
  ]);
}

function hintTable(cluster: Cluster, reports: readonly NamedReport[]): Child {
  const rows = reports.flatMap(({ name, hints }) => hints.map((each) => ({ name, ...each })));
  if (rows.length === 0) return empty('ok', 'No hints are pending');
  return table(rows, [
    { title: 'Stored on', cell: ({ name }) => nodeLink(cluster, name) },
    { title: 'For', cell: ({ target }) => nodeLink(cluster, target) },
    { title: 'Writes', kind: 'number', cell: ({ count }) => formatCount(count) },
    { title: 'Size', kind: 'number', from: 'medium', cell: ({ bytes }) => formatSize(bytes) },
    { title: 'Oldest', kind: 'number', cell: ({ sinceMs }) => renderAgo(sinceMs) },
  ]);
}

function scrubTable(cluster: Cluster, reports: readonly NamedReport[]): Child {
  const stateOf = ({ damagedFiles, slotsRebuilding }: NodeReport) => {
    if (damagedFiles > 0) return pill(formatAmount(damagedFiles, 'corrupt file'), 'bad');
    if (slotsRebuilding > 0)
      return pill(`Rebuilding ${formatAmount(slotsRebuilding, 'slot')}`, 'info');
    return pill('No corruption', 'ok');
  };
  return table(reports, [
    { title: 'Node', cell: ({ name }) => nodeLink(cluster, name) },
    { title: 'State', cell: stateOf },
    {
      title: 'Last full pass',
      kind: 'number',
      cell: ({ scrubbedAsOfMs: ms }) => (ms > 0 ? renderAgo(ms) : small('not yet')),
    },
  ]);
}

function RepairCard({ node }: { readonly node: string }): Child {
  const [repair, setRepair] = useState<RepairResponse>();
  const task = useTask();
  const start = () =>
    task.run(async (signal) => {
      // Keep polling the same node, because only that node knows the repair.
      const origin = currentOrigin();
      let latest: RepairResponse = await (
        await requestNode(origin, '/v1/repairs', { method: 'POST' })
      ).json();
      setRepair(latest);
      while (latest.isRunning) {
        await new Promise((resolve) => setTimeout(resolve, POLL_MS));
        latest = await (await requestNode(origin, `/v1/repairs/${latest.id}`, { signal })).json();
        setRepair(latest);
      }
    });
  return card(
    {
      title: 'Repair',
      note: `Compares the replicas of ${node} with the other nodes at once.`,
    },
    div(action('Repair now', start, { isDisabled: task.isRunning })),
    repair?.isRunning && [
      meter(repair.slotsDone / Math.max(repair.slotsTotal, 1), 'Slots compared'),
      p(
        repair.leftMs === undefined
          ? 'Comparing…'
          : `Comparing, ${formatDuration(repair.leftMs)} left…`,
      ),
    ],
    div({ role: 'status' }, repair?.isRunning === false && renderResult(repair)),
    renderError(task.error),
  );
}

function renderResult({ keys, bytes, missed }: RepairResponse): Child {
  const found =
    keys === 0 ? 'No key differed' : `${formatAmount(keys, 'key')} differed (${formatSize(bytes)})`;
  const unseen = missed.length > 0 ? ` ${formatList(missed)} could not be compared.` : '';
  return notice(
    missed.length > 0 ? 'warning' : 'ok',
    `The repair has finished. ${found}.${unseen}`,
  );
}
