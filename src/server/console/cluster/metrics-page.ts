// The Metrics page: all charts of the cluster or of one node, and the Redis commands by name.

import { useState } from 'preact/hooks';
import type { Series } from '../../api/reports.ts';
import { useCluster } from '../shell/contexts.ts';
import { formatCommand, formatPercent, sum } from '../text/formatting.ts';
import { card, dropdown, empty, meter, page, renderMissing } from '../ui/components.ts';
import { numberColumn, table } from '../ui/table.ts';
import { type Child, code, div } from '../ui/tags.ts';
import { nodeCharts, seriesOf, trafficCharts, useHistory } from './history-charts.ts';

export function MetricsPage(): Child {
  const cluster = useCluster();
  const [chosen, setChosen] = useState('');
  const { history, rangeButtons } = useHistory();
  const node = chosen === '' ? undefined : chosen;
  const choices = [['', 'All nodes'] as const, ...cluster.members.map(({ name }) => name)];
  const charts = [
    'requests',
    'cpu',
    'diskReads',
    'cacheHits',
    'keys',
    'data',
    'memory',
    'clients',
  ] as const;
  return page(
    {
      title: 'Metrics',
      note: 'Each node keeps its last 24 hours until it restarts.',
      actions: [dropdown(choices, chosen, setChosen, 'Node'), rangeButtons],
    },
    history && renderMissing(history),
    div(
      { class: 'grid' },
      trafficCharts(history, node),
      nodeCharts(cluster, history, charts, node),
    ),
    card(
      { title: 'Redis commands', note: 'Calls in the chosen time range' },
      commandTable(seriesOf(history, node)),
    ),
  );
}

function commandTable({ commands }: Series): Child {
  const rows = Object.entries(commands).map(([name, [calls, failed]]) => ({ name, calls, failed }));
  if (rows.length === 0) return empty('terminal', 'No commands in this time range');
  const total = Math.max(1, sum(rows.map(({ calls }) => calls)));
  const share = (calls: number) =>
    meter(calls / total, 'Share of calls', formatPercent((100 * calls) / total));
  return table(
    rows.sort((x, y) => y.calls - x.calls),
    [
      {
        title: 'Command',
        cell: ({ name }) => code(formatCommand(name)),
        sortBy: ({ name }) => name,
      },
      { title: 'Share', kind: 'text', from: 'medium', cell: ({ calls }) => share(calls) },
      numberColumn('Calls', ({ calls }) => calls),
      numberColumn('Failed', ({ failed }) => failed),
    ],
  );
}
