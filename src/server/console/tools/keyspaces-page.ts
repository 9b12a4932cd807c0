// The keyspaces with their definitions and running changes, and the settings of the whole cluster.

import { useState } from 'preact/hooks';
import type {
  ReportResponse as Keyspace,
  ListResponse,
  SettingsResponse,
} from '../../api/keyspaces.ts';
import { requestJson, sendJson } from '../api/node-api.ts';
import { unseenChangeError } from '../api/unseen-change.ts';
import { areAllKeysCounted } from '../cluster/advice.ts';
import { describePlacement, explainPlacement } from '../cluster/placement.ts';
import { keyAddress } from '../shell/addresses.ts';
import { useCluster, useUser } from '../shell/contexts.ts';
import { capitalize, formatCount, formatDuration, formatList, sum } from '../text/formatting.ts';
import {
  action,
  card,
  field,
  iconButton,
  meter,
  notice,
  page,
  pill,
  whenLoaded,
} from '../ui/components.ts';
import { openDialog, openForm } from '../ui/dialog.ts';
import { useReport } from '../ui/hooks.ts';
import { numberColumn, table } from '../ui/table.ts';
import { a, b, type Child, code, div, input, section, small, use } from '../ui/tags.ts';
import { DropDialog, KeyspaceDialog } from './keyspace-dialogs.ts';

type Setting = SettingsResponse['settings'][number];

const POLL_MS = 2_000;

export function KeyspacesPage(): Child {
  const user = useUser();
  const cluster = useCluster();
  const { nodes, status } = cluster;
  const [showsAll, setShowsAll] = useState(false);
  const loaded = useReport<ListResponse>('/v1/keyspaces', POLL_MS);
  const onChange = () => {
    loaded.reload();
    user.reload();
  };
  const counts = nodes.flatMap(({ report }) => report?.keyspaces ?? []);
  const keysOf = ({ name }: Keyspace) =>
    sum(counts.filter((each) => each.name === name).map(({ keys }) => keys));
  const isDatabase = ({ name, number }: Keyspace) => name === String(number);
  const nameCell = (keyspace: Keyspace) => {
    const { name } = keyspace;
    const title = b(isDatabase(keyspace) ? `Database ${name}` : name);
    return user.keyspaces.some((each) => each.name === name)
      ? a({ href: keyAddress(name) }, title)
      : title;
  };
  const placementCell = ({ name }: Keyspace) => {
    const partition = status.partitions.find(({ keyspace }) => keyspace === name);
    return [
      capitalize(describePlacement(partition)),
      partition && small({ class: 'line' }, explainPlacement(partition)),
    ];
  };
  const buttons = (keyspace: Keyspace) => [
    iconButton('edit', `Alter ${keyspace.name}`, () =>
      openDialog(KeyspaceDialog, { keyspace, onChange }),
    ),
    keyspace.number !== 0 &&
      !isDatabase(keyspace) &&
      iconButton('trash', `Drop ${keyspace.name}`, () =>
        openDialog(DropDialog, { name: keyspace.name, onChange }),
      ),
  ];
  const render = ({ keyspaces, dropping = [] }: ListResponse) => {
    const shown = keyspaces.filter((each) => showsAll || !isDatabase(each) || keysOf(each) > 0);
    const hidden = keyspaces.length - shown.length;
    return [
      shown.map(renderChange),
      dropping.map(({ name, waitsFor }) =>
        notice('info', `The keyspace ${name} is being erased.${describeWait(waitsFor)}`),
      ),
      section(
        { class: 'card' },
        table(shown, [
          { title: 'Keyspace', cell: nameCell, sortBy: ({ name }) => name },
          {
            title: 'Number',
            kind: 'number',
            from: 'wide',
            cell: ({ number }) => number,
            sortBy: ({ number }) => number,
          },
          numberColumn('Keys', keysOf, areAllKeysCounted(cluster) ? undefined : () => '–'),
          { title: 'Copies', kind: 'number', cell: ({ n }) => n },
          { title: 'Placement', kind: 'text', from: 'medium', cell: placementCell },
          { title: 'Quorums', from: 'medium', cell: ({ r, w }) => `R ${r} · W ${w}` },
          { title: 'Consistency', from: 'medium', cell: describeConsistency },
          { title: 'Durability', from: 'wide', cell: ({ durability }) => durability },
          {
            title: 'Default expiry',
            from: 'wide',
            cell: ({ ttlMs }) => (ttlMs === 0 ? 'none' : formatDuration(ttlMs, 2)),
          },
          user.isAdmin && { title: '', cell: buttons },
        ]),
        hidden > 0 && div(action(`Show empty databases (${hidden})`, () => setShowsAll(true))),
      ),
    ];
  };
  const create = () => openDialog(KeyspaceDialog, { keyspace: undefined, onChange });
  return page(
    {
      title: 'Keyspaces',
      note: 'Each keyspace has its own number of copies, quorums and consistency.',
      actions: user.isAdmin && action('New keyspace', create, { kind: 'primary', icon: 'plus' }),
    },
    whenLoaded(loaded, render),
    user.isAdmin && use(Settings, {}),
  );
}

function describeConsistency(keyspace: Keyspace): Child {
  const { conflictRule, isActiveActive, isLinearizable, merge } = keyspace;
  if (isActiveActive) return pill('Active-active', 'info');
  if (isLinearizable) return pill('Linearizable', 'info');
  if (merge !== undefined) return pill(`Merged by ${merge.name}`);
  return pill(conflictRule === 'latest' ? 'Latest write wins' : 'Keeps siblings');
}

function describeWait(nodes: readonly string[]): string {
  return nodes.length === 0 ? '' : ` Waiting for ${formatList(nodes)}.`;
}

function renderChange({ name, change }: Keyspace): Child {
  if (change === undefined) return null;
  const { to, state, slotsTotal, slotsLeft, waitsFor } = change;
  const done = state === 'waiting' ? 0 : slotsTotal - slotsLeft;
  const progress =
    state === 'waiting'
      ? 'The migration has not started yet.'
      : `${formatCount(done)} of ${formatCount(slotsTotal)} slots are done.`;
  return card(
    {
      title: `${name} is changing to N ${to.n} · R ${to.r} · W ${to.w}`,
      note: progress + describeWait(waitsFor),
    },
    meter(done / Math.max(1, slotsTotal), 'Slots done'),
  );
}

/** Resolves with a confirmation. A value may be a list that the user has edited only in part. */
async function saveSetting(seen: Setting, value: string): Promise<string> {
  if (value === seen.value) return 'Nothing was changed';
  const { settings } = await requestJson<SettingsResponse>('/v1/settings');
  const stored = settings.find(({ name }) => name === seen.name);
  if (stored?.value !== seen.value) throw unseenChangeError('changed this setting');
  await sendJson('PATCH', '/v1/settings', { [seen.name]: value });
  return 'Setting saved';
}

function Settings(): Child {
  const loaded = useReport<SettingsResponse>('/v1/settings');
  const edit = (setting: Setting) => {
    const { name, value, description } = setting;
    openForm({
      title: 'Change a setting on all nodes',
      body: field(name, input({ name: 'value', class: 'mono', defaultValue: value }), description),
      submitText: 'Save',
      submit: (values) => saveSetting(setting, values('value')).finally(loaded.refresh),
    });
  };
  return card(
    { title: 'Cluster settings', note: 'A change applies on all nodes without a restart.' },
    whenLoaded(loaded, ({ settings }) =>
      table(settings, [
        {
          title: 'Setting',
          kind: 'text',
          cell: ({ name, description }) => [code(name), small({ class: 'line' }, description)],
        },
        { title: 'Value', cell: ({ value }) => (value === '' ? '–' : code(value)) },
        {
          title: 'Set by',
          from: 'medium',
          cell: ({ source }) => (source === 'cluster' ? 'the cluster' : small('default or node')),
        },
        {
          title: '',
          cell: (setting) => iconButton('edit', `Change ${setting.name}`, () => edit(setting)),
        },
      ]),
    ),
  );
}
