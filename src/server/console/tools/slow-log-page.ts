// The slow logs of all nodes in one table.

import { useContext } from 'preact/hooks';
import type { SlowCommandsResponse } from '../../api/reports.ts';
import { runCommand } from '../api/redis.ts';
import { largeCommandsCard } from '../cluster/activity-cards.ts';
import { ClusterContext, useUser } from '../shell/contexts.ts';
import { joinWords } from '../text/command-words.ts';
import { formatMillis } from '../text/formatting.ts';
import { bytesOfBase64 } from '../text/value-text.ts';
import {
  action,
  empty,
  field,
  page,
  renderAgo,
  renderMissing,
  whenLoaded,
} from '../ui/components.ts';
import { openForm } from '../ui/dialog.ts';
import { useReport } from '../ui/hooks.ts';
import { numberColumn, table } from '../ui/table.ts';
import { type Child, code, input, section } from '../ui/tags.ts';

type SlowCommand = SlowCommandsResponse['commands'][number];

const POLL_MS = 5_000;

export function SlowLogPage(): Child {
  const { may } = useUser();
  const cluster = useContext(ClusterContext);
  const loaded = useReport<SlowCommandsResponse>('/v1/slow-commands', POLL_MS);
  const thresholdMs = loaded.data?.slowerThanMs;
  const note =
    (thresholdMs ?? 0) < 0
      ? 'The slow log is off.'
      : thresholdMs !== undefined &&
        `Commands on all nodes that took ${formatMillis(thresholdMs)} or longer`;
  const change = () =>
    openForm({
      title: 'Change the threshold',
      body: field(
        'Milliseconds',
        input({
          name: 'ms',
          type: 'number',
          step: 'any',
          required: true,
          defaultValue: String(thresholdMs),
        }),
        'Values below 1 ms cost throughput. A negative value turns the log off.',
      ),
      submitText: 'Save',
      async submit(values) {
        if (Number(values('ms')) === thresholdMs) return 'Nothing was changed';
        await runCommand([
          'CONFIG',
          'SET',
          'slowlog-log-slower-than',
          Math.round(1_000 * Number(values('ms'))),
        ]);
        loaded.reload();
        return 'Threshold saved';
      },
    });
  return page(
    { title: 'Slow log', note, actions: may('config|set') && action('Change threshold…', change) },
    cluster && largeCommandsCard(cluster),
    whenLoaded(loaded, (log) => [
      renderMissing(log),
      section(
        { class: 'card' },
        log.commands.length === 0 ? empty('clock', 'No slow commands') : commandTable(log.commands),
      ),
    ]),
  );
}

function commandTable(commands: readonly SlowCommand[]): Child {
  return table(commands, [
    { title: 'When', cell: ({ atMs }) => renderAgo(atMs), sortBy: ({ atMs }) => -atMs },
    numberColumn('Duration', ({ tookMs }) => tookMs, formatMillis),
    {
      title: 'Command',
      kind: 'data',
      cell: ({ words }) => code({ class: 'clamped' }, joinWords(words.map(bytesOfBase64))),
    },
    { title: 'Node', from: 'medium', cell: ({ node }) => node, sortBy: ({ node }) => node },
    {
      title: 'Client',
      from: 'wide',
      cell: ({ address, clientName }) => clientName.slice(0, 30) || code(address),
    },
  ]);
}
