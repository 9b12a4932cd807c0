// The Ring page: which node serves which slots, where the requests go, and where a given key lives.

import { useState } from 'preact/hooks';
import type { ExplanationResponse } from '../../api/keys.ts';
import type { LoadResponse } from '../../api/reports.ts';
import { decodeKeyName, encodeKeyName, explainKey, SLOTS } from '../api/key-access.ts';
import { keyAddress, ringAddress } from '../shell/addresses.ts';
import { type Cluster, useCluster, useUser } from '../shell/contexts.ts';
import { formatCount, formatPercent, sum } from '../text/formatting.ts';
import {
  card,
  dropdown,
  empty,
  meter,
  notice,
  page,
  pill,
  renderError,
  renderKeyName,
  renderMissing,
} from '../ui/components.ts';
import { onSubmit, useLoaded, useReport } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import {
  a,
  button,
  type Child,
  code,
  div,
  form,
  input,
  li,
  p,
  section,
  span,
  ul,
  use,
} from '../ui/tags.ts';
import { transferCards } from './membership.ts';
import { colorOf, nodeLink, statePill } from './node-marks.ts';
import { describeGathered } from './placement.ts';
import { ringFigure } from './ring-figure.ts';

const POLL_MS = 5_000;
const HOT_KEYS_SHOWN = 5;
const REPLICA_STATES = {
  has: ['Has the key', 'ok'],
  'has-nothing': ['Does not have the key', 'neutral'],
  silent: ['No response', 'warning'],
  refuses: ['Refuses', 'warning'],
} as const;

export function RingPage({
  route: [keyspace, keyCode],
}: {
  readonly route: readonly string[];
}): Child {
  const cluster = useCluster();
  const user = useUser();
  const { epoch } = cluster.status;
  const load = useReport<LoadResponse>('/v1/load', POLL_MS).data;
  const locate = async () =>
    keyspace && keyCode !== undefined ? explainKey(keyspace, keyCode) : undefined;
  const located = useLoaded(locate, [keyspace, keyCode, epoch]);
  const explanation = located.error === undefined ? located.data : undefined;
  const sectors = load?.sectors ?? [];
  const gathered = describeGathered(cluster.status);
  const legend = cluster.members.map(({ name }) => {
    return li(span({ class: 'swatch', style: { color: colorOf(cluster, name) } }), name);
  });
  return page(
    {
      title: 'Ring',
      note: `Every key belongs to one of ${formatCount(SLOTS)} slots · epoch ${epoch}`,
    },
    ...transferCards(cluster.status, user.isAdmin),
    load && renderMissing(load),
    gathered && notice('info', `${gathered} The ring shows the slots of keyspace 0.`),
    div(
      { class: 'grid' },
      card(
        {
          title: 'Slots and load',
          note: 'Bars show the Redis requests of the last minute, from a sample.',
        },
        ringFigure(cluster, sectors, explanation?.slot),
        ul({ class: 'legend centered' }, legend, li(span({ class: 'swatch load' }), 'Requests')),
      ),
      div(
        { class: 'stack' },
        user.may('kv.explain') &&
          card(
            'Where does a key live?',
            use(LocateForm, { keyspace, keyCode, key: `${keyspace}/${keyCode}` }),
            renderError(located.error),
            explanation && replicaList(cluster, explanation, keyAddress(keyspace ?? '', keyCode)),
          ),
        section({ class: 'card' }, shareTable(cluster, sectors)),
        user.isAdmin && card('Hot keys', hotKeyTable(load)),
      ),
    ),
  );
}

function LocateForm(props: {
  readonly keyspace: string | undefined;
  readonly keyCode: string | undefined;
}): Child {
  const keyspaces = useUser().keyspaces.map(({ name }) => name);
  const [keyspace, setKeyspace] = useState(props.keyspace || (keyspaces[0] ?? ''));
  const name = decodeKeyName(props.keyCode ?? '');
  const submit = onSubmit((values) => {
    location.hash = ringAddress(keyspace, encodeKeyName({ key: values('key'), encoding: 'utf8' }));
  });
  return form(
    { class: 'toolbar fill', onSubmit: submit },
    dropdown(keyspaces, keyspace, setKeyspace, 'Keyspace'),
    input({
      name: 'key',
      class: 'mono',
      'aria-label': 'Key',
      placeholder: 'user:1',
      required: true,
      defaultValue: name.encoding === 'utf8' ? name.key : '',
    }),
    button('Locate'),
  );
}

function replicaList(
  cluster: Cluster,
  { slot, replicas, standIns }: ExplanationResponse,
  href: string,
): Child {
  const rows = [
    ...replicas.map((replica, index) => ({ ...replica, role: `Replica ${index + 1}` })),
    ...standIns.map((replica) => ({ ...replica, role: 'Fallback' })),
  ];
  return [
    p(`The key belongs to slot ${formatCount(slot)}. `, a({ href }, 'Open the key')),
    table(rows, [
      { title: 'Role', cell: ({ role }) => role },
      { title: 'Node', cell: ({ node }) => nodeLink(cluster, node) },
      {
        title: 'State',
        cell: ({ state }) => pill(REPLICA_STATES[state][0], REPLICA_STATES[state][1]),
      },
    ]),
  ];
}

/** Shares are counted from `owners`, because other nodes serve the slots of a node that is down. */
function shareTable(cluster: Cluster, sectors: readonly number[]): Child {
  const width = SLOTS / sectors.length;
  const total = sum(sectors);
  const loadOf = (from: number, to: number) => {
    const overlap = (index: number) =>
      Math.min(to + 1, (index + 1) * width) - Math.max(from, index * width);
    return sum(sectors.map((rate, index) => (rate * Math.max(0, overlap(index))) / width));
  };
  const rows = cluster.members.map((member) => {
    const ranges = cluster.status.owners.filter(([, , name]) => name === member.name);
    const slots = sum(ranges.map(([from, to]) => to + 1 - from));
    return {
      member,
      slots,
      load: total === 0 ? 0 : sum(ranges.map(([from, to]) => loadOf(from, to))) / total,
    };
  });
  return table(rows, [
    { title: 'Node', cell: ({ member }) => nodeLink(cluster, member.name) },
    { title: 'State', cell: ({ member }) => statePill(member) },
    { title: 'Slots as first replica', kind: 'number', cell: ({ slots }) => formatCount(slots) },
    {
      title: 'Load on its slots',
      kind: 'text',
      cell: ({ load }) => meter(load, 'Share of requests', formatPercent(100 * load)),
    },
  ]);
}

function hotKeyTable(load: LoadResponse | undefined): Child {
  const keys = load?.keys.slice(0, HOT_KEYS_SHOWN) ?? [];
  if (keys.length === 0) return empty('key', 'No key had many requests in the last minute');
  return table(keys, [
    {
      title: 'Key',
      kind: 'data',
      cell: (key) =>
        a({ href: ringAddress(key.keyspace, encodeKeyName(key)) }, code(renderKeyName(key))),
    },
    { title: 'Keyspace', cell: ({ keyspace }) => keyspace },
    { title: 'Requests / s', kind: 'number', cell: ({ perSecond }) => formatCount(perSecond) },
  ]);
}
