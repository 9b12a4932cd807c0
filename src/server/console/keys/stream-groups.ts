// The consumer groups of a stream, with their consumers and their oldest pending entries.

import { useState } from 'preact/hooks';
import { type Command, runCommand, runCommands } from '../api/redis.ts';
import { formatCount, formatDuration } from '../text/formatting.ts';
import { fieldsOf, itemsOf, type Reply, textOf } from '../text/replies.ts';
import { action, empty, field, iconButton, toolbar, whenLoaded } from '../ui/components.ts';
import { confirm, openForm } from '../ui/dialog.ts';
import { useLoaded } from '../ui/hooks.ts';
import { type Column, table } from '../ui/table.ts';
import { button, type Child, code, h3, input, option, select, use } from '../ui/tags.ts';
import { type OpenKey, renderCell } from './collection-editor.ts';

const PENDING_SHOWN = 20;

type Fields = ReadonlyMap<string, Reply>;

function countColumn(title: string, name: string): Column<Fields> {
  const cell = (fields: Fields) =>
    fields.get(name) === null ? '–' : formatCount(Number(fields.get(name)));
  return { title, kind: 'number', cell };
}

async function write(
  { keyspace, reload }: OpenKey,
  command: Command,
  confirmation: string,
): Promise<string> {
  await runCommand(command, { keyspace });
  reload();
  return confirmation;
}

export function StreamGroups(props: OpenKey): Child {
  const { keyspace, keyBytes: key, may, version } = props;
  const [chosen, setChosen] = useState<string>();
  const load = async () =>
    itemsOf(await runCommand(['XINFO', 'GROUPS', key], { keyspace, isRead: true })).map(fieldsOf);
  const loaded = useLoaded(load, [version]);
  const nameOf = (group: Fields) => group.get('name') as Uint8Array;
  const starts = select(
    { name: 'id' },
    option({ value: '$' }, 'New entries only'),
    option({ value: '0' }, 'All entries'),
  );
  const create = () =>
    openForm({
      title: 'New consumer group',
      body: [
        field('Name', input({ name: 'name', class: 'mono', required: true })),
        field('Delivers', starts),
      ],
      submitText: 'Create',
      submit: (values) =>
        write(props, ['XGROUP', 'CREATE', key, values('name'), values('id')], 'Group created'),
    });
  const destroy = (group: Uint8Array) => {
    const text = ['The group ', renderCell(group), ' loses its consumers and its pending entries.'];
    confirm({ title: 'Delete this group?', text, submitText: 'Delete' }, () =>
      write(props, ['XGROUP', 'DESTROY', key, group], 'Group deleted'),
    );
  };
  return [
    whenLoaded(loaded, (groups) => {
      const shown = groups.find((group) => textOf(nameOf(group)) === chosen) ?? groups[0];
      if (shown === undefined) return empty('clients', 'This stream has no consumer groups');
      const nameButton = (group: Fields) => {
        const onClick = () => setChosen(textOf(nameOf(group)));
        return button(
          { type: 'button', class: 'link', 'aria-pressed': group === shown, onClick },
          renderCell(nameOf(group)),
        );
      };
      return [
        table(groups, [
          { title: 'Group', kind: 'data', cell: nameButton },
          { ...countColumn('Consumers', 'consumers'), from: 'medium' },
          countColumn('Pending', 'pending'),
          countColumn('Lag', 'lag'),
          {
            title: 'Last delivered',
            from: 'medium',
            cell: (group) => code(textOf(group.get('last-delivered-id'))),
          },
          may('xgroup|destroy') && {
            title: '',
            cell: (group) =>
              iconButton('trash', `Delete group ${textOf(nameOf(group))}`, () =>
                destroy(nameOf(group)),
              ),
          },
        ]),
        use(GroupDetails, { ...props, group: nameOf(shown), key: textOf(nameOf(shown)) }),
      ];
    }),
    may('xgroup|create') && toolbar(action('New group', create, { icon: 'plus' })),
  ];
}

function GroupDetails(props: OpenKey & { readonly group: Uint8Array }): Child {
  const { keyspace, keyBytes: key, group, may } = props;
  const commands = [
    ['XINFO', 'CONSUMERS', key, group],
    ['XPENDING', key, group, '-', '+', PENDING_SHOWN],
  ];
  const loaded = useLoaded(() => runCommands(commands, { keyspace, isRead: true }), [group]);
  const acknowledge = (id: string) => {
    const question = {
      title: 'Acknowledge this entry?',
      text: `${id} will not be delivered to this group again.`,
      submitText: 'Acknowledge',
    };
    confirm(question, () => write(props, ['XACK', key, group, id], 'Entry acknowledged'));
  };
  return whenLoaded(loaded, ([consumers, pending]) => [
    itemsOf(consumers).length > 0 && [
      h3('Consumers of ', renderCell(group)),
      table(itemsOf(consumers).map(fieldsOf), [
        {
          title: 'Consumer',
          kind: 'data',
          cell: (fields) => renderCell(fields.get('name') ?? null),
        },
        countColumn('Pending', 'pending'),
        {
          title: 'Idle',
          kind: 'number',
          cell: (fields) => formatDuration(Number(fields.get('idle'))),
        },
      ]),
    ],
    itemsOf(pending).length > 0 && [
      h3('Oldest pending entries'),
      table(itemsOf(pending).map(itemsOf), [
        { title: 'ID', cell: ([id]) => code(textOf(id)) },
        { title: 'Consumer', kind: 'data', cell: ([, consumer = null]) => renderCell(consumer) },
        { title: 'Idle', kind: 'number', cell: ([, , idle]) => formatDuration(Number(idle)) },
        {
          title: 'Deliveries',
          kind: 'number',
          from: 'medium',
          cell: ([, , , count]) => textOf(count),
        },
        may('xack') && {
          title: '',
          cell: ([id]) =>
            iconButton('ok', `Acknowledge ${textOf(id)}`, () => acknowledge(textOf(id))),
        },
      ]),
    ],
  ]);
}
