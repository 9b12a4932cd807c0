// The Lua function libraries that the cluster stores.

import { runCommand } from '../api/redis.ts';
import { useUser } from '../shell/contexts.ts';
import { formatAmount } from '../text/formatting.ts';
import { fieldsOf, itemsOf, type Reply, textOf } from '../text/replies.ts';
import { action, CopyText, card, empty, field, page, pill, whenLoaded } from '../ui/components.ts';
import { confirm, openForm } from '../ui/dialog.ts';
import { useLoaded } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import { type Child, code, section, tag, textarea, use } from '../ui/tags.ts';

const TEMPLATE = `#!lua name=greetings

redis.register_function('hello', function(keys, args)
  return 'Hello, ' .. args[1]
end)
`;

function parseLibrary(reply: Reply) {
  const fields = fieldsOf(reply);
  const functions = itemsOf(fields.get('functions'))
    .map(fieldsOf)
    .map((each) => ({
      name: textOf(each.get('name')),
      description: textOf(each.get('description')),
      flags: itemsOf(each.get('flags')).map(textOf),
    }));
  return {
    name: textOf(fields.get('library_name')),
    source: textOf(fields.get('library_code')),
    functions,
  };
}

type Library = ReturnType<typeof parseLibrary>;

export function FunctionsPage(): Child {
  const { may } = useUser();
  const loaded = useLoaded(
    async () =>
      itemsOf(await runCommand(['FUNCTION', 'LIST', 'WITHCODE'], { isRead: true })).map(
        parseLibrary,
      ),
    [],
  );
  const edit = (library?: Library) =>
    openForm({
      title: library === undefined ? 'New library' : `Edit the library ${library.name}`,
      body: field(
        'Code',
        textarea({
          name: 'source',
          rows: 14,
          spellcheck: false,
          defaultValue: library?.source ?? TEMPLATE,
        }),
      ),
      submitText: 'Load',
      async submit(values) {
        const name = await runCommand([
          'FUNCTION',
          'LOAD',
          ...(library ? ['REPLACE'] : []),
          values('source'),
        ]);
        await loaded.refresh();
        return `Library ${textOf(name)} loaded`;
      },
    });
  const remove = ({ name }: Library) =>
    confirm(
      {
        title: `Delete the library ${name}?`,
        text: 'Calls of its functions will fail on all nodes.',
        submitText: 'Delete',
      },
      async () => {
        await runCommand(['FUNCTION', 'DELETE', name]);
        loaded.reload();
        return 'Library deleted';
      },
    );
  const renderLibrary = (library: Library) =>
    card(
      {
        title: library.name,
        note: formatAmount(library.functions.length, 'function'),
        actions: [
          may('function|load') && action('Edit…', () => edit(library)),
          may('function|delete') && action('Delete…', () => remove(library), { kind: 'danger' }),
        ],
      },
      table(library.functions, [
        { title: 'Function', kind: 'data', cell: ({ name }) => code(name) },
        {
          title: 'Description',
          kind: 'data',
          from: 'medium',
          cell: ({ description }) => description || '–',
        },
        {
          title: 'Flags',
          kind: 'text',
          cell: ({ flags }) => (flags.length === 0 ? '–' : flags.map((flag) => pill(flag))),
        },
      ]),
      tag('details')(tag('summary')('Code'), use(CopyText, { text: library.source })),
    );
  return page(
    {
      title: 'Functions',
      note: 'Lua libraries that all nodes store. Clients call them with FCALL.',
      actions:
        may('function|load') && action('New library', edit, { kind: 'primary', icon: 'plus' }),
    },
    whenLoaded(loaded, (libraries) =>
      libraries.length === 0
        ? section({ class: 'card' }, empty('code', 'No libraries are loaded'))
        : libraries.map(renderLibrary),
    ),
  );
}
