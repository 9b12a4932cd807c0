// The consumers of the change feed, with their lag.

import type { ConsumerStatus, ConsumersResponse } from '../../api/feed.ts';
import { requestCluster } from '../api/node-api.ts';
import { useUser } from '../shell/contexts.ts';
import { formatDuration } from '../text/formatting.ts';
import { empty, iconButton, page, pill, renderText, whenLoaded } from '../ui/components.ts';
import { confirm } from '../ui/dialog.ts';
import { useReport } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import { type Child, code, div, section } from '../ui/tags.ts';

const POLL_MS = 3_000;

export function ConsumersPage(): Child {
  const viewer = useUser();
  const loaded = useReport<ConsumersResponse>('/v1/consumers', POLL_MS);
  const remove = (name: string) => {
    const question = {
      title: 'Remove this consumer?',
      text: `The cursor of ${name} will expire, so it must start again from a full copy.`,
      submitText: 'Remove',
    };
    confirm(question, async () => {
      await requestCluster(`/v1/consumers/${encodeURIComponent(name)}`, { method: 'DELETE' });
      loaded.reload();
      return 'Consumer removed';
    });
  };
  const renderButton = ({ name, user }: ConsumerStatus) => {
    const mayRemove = viewer.isAdmin || viewer.user === user;
    return mayRemove && iconButton('trash', `Remove ${name}`, () => remove(name));
  };
  return page(
    {
      title: 'Change feed',
      note:
        'A consumer reads the changes of a keyspace, and is removed if its lag reaches its ' +
        'retention. Each backup location has a consumer too.',
    },
    whenLoaded(loaded, ({ consumers }) => {
      if (consumers.length === 0)
        return section({ class: 'card' }, empty('reload', 'No consumers'));
      const rows = table(consumers, [
        { title: 'Consumer', kind: 'text', cell: renderName, sortBy: ({ name }) => name },
        { title: 'Keyspace', from: 'medium', cell: ({ keyspace }) => keyspace ?? 'All' },
        { title: 'User', from: 'medium', cell: ({ user }) => user },
        { title: 'Lag', kind: 'number', cell: renderLag, sortBy: ({ lagSeconds }) => lagSeconds },
        {
          title: 'Retention',
          kind: 'number',
          from: 'medium',
          cell: ({ retentionSeconds }) => formatDuration(retentionSeconds * 1_000),
        },
        { title: '', cell: renderButton },
      ]);
      return section({ class: 'card' }, rows);
    }),
  );
}

function renderName({ name, location }: ConsumerStatus): Child {
  return [name, location !== undefined && div(code(renderText(location)))];
}

function renderLag({ lagSeconds, retentionSeconds }: ConsumerStatus): Child {
  const lag = formatDuration(lagSeconds * 1_000);
  return lagSeconds > retentionSeconds / 2 ? pill(lag, 'warning') : lag;
}
