// The Redis connections of all nodes.

import { useState } from 'preact/hooks';
import type { ClientsResponse } from '../../api/reports.ts';
import { runCommand } from '../api/redis.ts';
import { useUser } from '../shell/contexts.ts';
import { formatAmount, formatCommand, formatCount, formatDuration } from '../text/formatting.ts';
import { empty, iconButton, page, pill, renderMissing, whenLoaded } from '../ui/components.ts';
import { confirm } from '../ui/dialog.ts';
import { onText, useReport } from '../ui/hooks.ts';
import { numberColumn, table } from '../ui/table.ts';
import { type Child, code, input, section, small } from '../ui/tags.ts';

type Client = ClientsResponse['clients'][number];

const POLL_MS = 3_000;

export function ClientsPage(): Child {
  const { may } = useUser();
  const [filter, setFilter] = useState('');
  const loaded = useReport<ClientsResponse>('/v1/clients', POLL_MS);
  const { total, clients: listed = [] } = loaded.data ?? {};
  const disconnect = ({ id, address, node }: Client) => {
    const question = {
      title: 'Disconnect this client?',
      text: `The connection from ${address} to ${node} will be closed.`,
      submitText: 'Disconnect',
    };
    confirm(question, async () => {
      const closed = await runCommand(['CLIENT', 'KILL', 'ID', id]);
      loaded.reload();
      return closed === 0n ? 'The client was already gone' : 'Client disconnected';
    });
  };
  const matches = ({ address, clientName, user, node, library }: Client) => {
    return [address, clientName, user, node, library].some((text) =>
      text.toLowerCase().includes(filter.toLowerCase()),
    );
  };
  const cut =
    total !== undefined && total > listed.length
      ? `; the ${formatCount(listed.length)} most recently active are listed`
      : '';
  return page(
    {
      title: 'Clients',
      note: total !== undefined && `${formatAmount(total, 'Redis connection')} on all nodes${cut}`,
      actions: input({
        type: 'search',
        placeholder: 'Filter',
        'aria-label': 'Filter clients',
        value: filter,
        onInput: onText(setFilter),
      }),
    },
    whenLoaded(loaded, (report) => {
      // A fixed order keeps a row in place while the user reaches for its button.
      const clients = report.clients.filter(matches).sort((x, y) => x.id - y.id);
      const content =
        clients.length === 0
          ? empty('clients', 'No clients')
          : clientTable(clients, may('client|kill') && disconnect);
      return [renderMissing(report), section({ class: 'card' }, content)];
    }),
  );
}

function clientTable(
  clients: readonly Client[],
  disconnect: false | ((client: Client) => void),
): Child {
  const nameOf = ({ address, clientName }: Client) => clientName || address;
  const describe = (client: Client) => {
    const details = [client.clientName && client.address, client.library].filter(Boolean);
    return [nameOf(client), small({ class: 'line' }, details.join(' · '))];
  };
  const activity = ({ isBlocked, subscriptions, lastCommand }: Client) => {
    if (isBlocked) return pill(`Blocked in ${formatCommand(lastCommand)}`, 'info');
    return subscriptions > 0
      ? pill(formatAmount(subscriptions, 'subscription'), 'info')
      : code(formatCommand(lastCommand));
  };
  return table(clients, [
    { title: 'Client', kind: 'text', cell: describe, sortBy: nameOf },
    { title: 'Node', cell: ({ node }) => node, sortBy: ({ node }) => node },
    { title: 'User', from: 'medium', cell: ({ user }) => user, sortBy: ({ user }) => user },
    { title: 'Last command', from: 'medium', cell: activity },
    numberColumn('Commands', ({ commands }) => commands),
    { ...numberColumn('Idle', ({ idleMs }: Client) => idleMs, formatDuration), from: 'wide' },
    { ...numberColumn('Connected for', ({ ageMs }) => ageMs, formatDuration), from: 'wide' },
    disconnect && {
      title: '',
      cell: (client) =>
        iconButton('close', `Disconnect ${nameOf(client)}`, () => disconnect(client)),
    },
  ]);
}
