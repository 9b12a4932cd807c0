// Cards on what the cluster is doing at the moment: its large commands, its transactions, and its
// autoscaler. Each is left out if it has nothing to show.

import type { StatusResponse } from '../../api/status.ts';
import type { Cluster } from '../shell/contexts.ts';
import { capitalize, formatAmount, formatDuration } from '../text/formatting.ts';
import { card, notice } from '../ui/components.ts';
import { numberColumn, table } from '../ui/table.ts';
import { b, type Child, code, p } from '../ui/tags.ts';
import { countMachines } from './machines.ts';
import { nodeLink } from './node-marks.ts';

/** Lists the running large commands of all nodes, or only of `only`. */
export function largeCommandsCard(cluster: Cluster, only?: string): Child {
  const rows = cluster.nodes
    .filter(({ name }) => only === undefined || name === only)
    .flatMap(
      ({ name, report }) => report?.largeCommands.map((each) => ({ ...each, node: name })) ?? [],
    );
  if (rows.length === 0) return null;
  return card(
    {
      title: 'Large commands running',
      note: 'A large command locks its keys. Commands on other keys go on.',
    },
    table(rows, [
      { title: 'Command', cell: ({ name }) => code(name) },
      { title: 'Node', cell: ({ node }) => nodeLink(cluster, node) },
      { title: 'Keyspace', from: 'medium', cell: ({ keyspace }) => keyspace },
      { ...numberColumn('Slot', ({ slot }) => slot, String), from: 'medium' },
      numberColumn('Running for', ({ runningMs }) => runningMs, formatDuration),
      numberColumn('Waiting commands', ({ waiting }) => waiting),
    ]),
  );
}

/** Lists the transactions across replica groups of all nodes, or only of `only`. */
export function transactionsCard(cluster: Cluster, only?: string): Child {
  const rows = cluster.nodes
    .filter(({ name }) => only === undefined || name === only)
    .flatMap(({ name, report }) => (report ? { ...report.acrossGroups, name } : []))
    .filter(({ committed, conflicts, open }) => committed + conflicts + open > 0);
  if (rows.length === 0) return null;
  return card(
    {
      title: 'Transactions across replica groups',
      note: 'A command is tried again after a conflict. An open transaction locks its keys.',
    },
    table(rows, [
      { title: 'Node', cell: ({ name }) => nodeLink(cluster, name) },
      { ...numberColumn('Committed', ({ committed }) => committed), from: 'medium' },
      numberColumn('Conflicts', ({ conflicts }) => conflicts),
      numberColumn('Open', ({ open }) => open),
      numberColumn('Oldest open', ({ oldestOpenMs }) => oldestOpenMs, formatDuration),
    ]),
  );
}

export function autoscalingCard({ members, scale }: StatusResponse): Child {
  if (scale?.range === undefined) return null;
  const { nodes, wanted, range, why = 'no decision is known yet', problem } = scale;
  const count = formatAmount(wanted, 'node');
  const target = wanted === nodes ? `Stays at ${count}.` : `Goes from ${nodes} to ${count}.`;
  const unit = countMachines(members) < members.length ? '. A machine counts as one node.' : '';
  return card(
    { title: 'Autoscaling', note: `Within ${range.min} to ${range.max} nodes${unit}` },
    p(b(target), ` ${capitalize(why)}.`),
    problem && notice('warning', `Machines do not start or stop: ${problem}`),
  );
}
