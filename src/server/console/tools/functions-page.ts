// The Lua function libraries that the cluster stores.

import { runCommand } from '../api/redis.ts';
import { unseenChangeError } from '../api/unseen-change.ts';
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

async function loadLibraries(): Promise<Library[]> {
  const reply = await runCommand(['FUNCTION', 'LIST', 'WITHCODE'], { isRead: true });
  return itemsOf(reply).map(parseLibrary);
}

/**
 * Loads the code, and resolves with the name of its library. It replaces only the library that was
 * `opened`, and only if that still has the code which the user saw.
 */
async function saveLibrary(source: string, opened: Library | undefined): Promise<Reply> {
  if (opened !== undefined) {
    const stored = (await loadLibraries()).find(({ name }) => name === opened.name);
    if (stored === undefined) throw unseenChangeError('deleted this library', '');
    if (stored.source !== opened.source) throw unseenChangeError('changed this library');
  }
  // The node's refusal tells which library the code names.
  return await runCommand(['FUNCTION', 'LOAD', source]).catch((error: Error) => {
    if (opened === undefined || error.message !== `Library '${opened.name}' already exists`) {
      throw error;
    }
    return runCommand(['FUNCTION', 'LOAD', 'REPLACE', source]);
  });
}

export function FunctionsPage(): Child {
  const { may } = useUser();
  const loaded = useLoaded(loadLibraries, []);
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
        const name = await saveLibrary(values('source'), library).finally(loaded.refresh);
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
