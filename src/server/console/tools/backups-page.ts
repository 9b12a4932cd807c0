// The Backups page: when the last backups were taken, and how to take and restore a backup.

import type { BackupRecord, BackupsResponse } from '../../api/reports.ts';
import { clusterMs } from '../api/node-api.ts';
import { useUser } from '../shell/contexts.ts';
import {
  formatCount,
  formatDateTime,
  formatDuration,
  formatMillis,
  formatSize,
} from '../text/formatting.ts';
import {
  CopyText,
  card,
  notice,
  page,
  renderAgo,
  renderMissing,
  renderText,
  whenLoaded,
} from '../ui/components.ts';
import { useReport } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import { b, type Child, code, div, use } from '../ui/tags.ts';
import { isOverdue } from './backup-age.ts';

const POLL_MS = 10_000;

export function BackupsPage(): Child {
  const { isOpen } = useUser();
  const loaded = useReport<BackupsResponse>('/v1/backups', POLL_MS);
  const snippet = (...commands: string[]) => {
    const login = isOpen ? [] : ['export KVORUM_USER=USER KVORUM_PASSWORD_FILE=FILE'];
    const lines = commands.map((command) => `npx kvorum ${command} --url ${location.origin}`);
    return use(CopyText, { text: [...login, ...lines].join('\n') });
  };
  return page(
    {
      title: 'Backups',
      note: 'The command line takes backups while the cluster runs, and reports them here.',
    },
    whenLoaded(loaded, (report) => [renderMissing(report), renderBackups(report.backups)]),
    div(
      { class: 'grid' },
      card(
        {
          title: 'Take a backup',
          note: 'To a directory or to object storage. Later backups fetch only what has changed.',
        },
        snippet('backup ./backups --keep 7'),
        snippet('backup s3://BUCKET/PREFIX --keep 7'),
      ),
      card(
        { title: 'Restore a backup', note: 'If the cluster has keys, add --missing or --replace.' },
        snippet('restore ./backups'),
        snippet('restore s3://BUCKET/PREFIX'),
      ),
      card(
        {
          title: 'Make restore points',
          note: 'This command keeps running, and backs up every minute.',
        },
        snippet('backup ./backups --every 1m'),
      ),
      card(
        { title: 'Go back to a time', note: 'Writes the keys of that time into a new keyspace.' },
        snippet('restore ./backups --at "10m ago" --keyspace default --into before'),
      ),
    ),
  );
}

function renderBackups(backups: readonly BackupRecord[]): Child {
  const [last] = backups;
  if (last === undefined)
    return notice(
      'warning',
      b('No backup has been reported. '),
      'Replicas do not protect against deleting the wrong keys.',
    );
  const stalled = backups.filter(
    (each) => each.everyMs !== undefined && isOverdue(each, clusterMs()),
  );
  return [
    stalled.map((backup) =>
      notice(
        'warning',
        b('A restore point is overdue in ', code(renderText(backup.location)), '. '),
        'Check that kvorum backup --every is running, and read its warnings.',
      ),
    ),
    notice(
      isOverdue(last, clusterMs()) ? 'warning' : 'ok',
      b('The last backup finished ', renderAgo(last.atMs), '.'),
    ),
    card(
      {
        title: 'Latest backups',
        note: 'Of the restore points in a location, only the latest is listed.',
      },
      table(backups, [
        { title: 'Finished', cell: ({ atMs }) => formatDateTime(atMs) },
        {
          title: 'Location',
          kind: 'data',
          from: 'medium',
          cell: (backup) => code(renderText(backup.location)),
        },
        {
          title: 'Interval',
          from: 'medium',
          cell: ({ everyMs }) => (everyMs === undefined ? '–' : formatDuration(everyMs, 2)),
        },
        { title: 'Number', kind: 'number', from: 'medium', cell: ({ number }) => number },
        { title: 'Keys', kind: 'number', cell: ({ keys }) => formatCount(keys) },
        { title: 'Size', kind: 'number', cell: ({ bytes }) => formatSize(bytes) },
        {
          title: 'Duration',
          kind: 'number',
          from: 'wide',
          cell: ({ tookMs }) => formatMillis(tookMs),
        },
      ]),
    ),
  ];
}
