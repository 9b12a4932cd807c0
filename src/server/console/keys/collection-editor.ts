// The editor for hashes, lists, sets, sorted sets and streams. It holds one page of elements at a
// time, so the size of a collection does not matter.

import { useState } from 'preact/hooks';
import { type Command, runCommand, runCommands } from '../api/redis.ts';
import { quoteWord } from '../text/command-words.ts';
import { capitalize, formatAmount, formatDateTime } from '../text/formatting.ts';
import { pairsOf, type Reply, textOf } from '../text/replies.ts';
import { detectLineEnding, textOfBytes } from '../text/value-text.ts';
import {
  action,
  empty,
  field,
  iconButton,
  notice,
  renderText,
  segmented,
  toolbar,
  whenLoaded,
} from '../ui/components.ts';
import { confirm, openForm } from '../ui/dialog.ts';
import { type FormValues, onSubmit, useLoaded } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import { type Child, code, div, form, input, p, small, span, textarea } from '../ui/tags.ts';
import {
  type CollectionView,
  type Element,
  type ElementEdit,
  elementFields,
} from './collection-types.ts';
import { renderTimeLeft } from './expiry.ts';
import { writeIfUnchanged } from './guarded-write.ts';

const CELL_BYTES_MAX = 300;

export interface OpenKey {
  readonly keyspace: string;
  readonly keyBytes: Uint8Array;
  /** Whether the user may run the command on this key. */
  readonly may: (command: string) => boolean;
  /** A value that changes whenever the key has been loaded again. */
  readonly version: unknown;
  readonly reload: () => void;
  /** Loads what the editor shows again; see Loaded.refresh(). */
  readonly refresh: () => Promise<boolean>;
}

type EditorProps = OpenKey & { readonly type: CollectionView };

export function CollectionEditor(props: EditorProps): Child {
  const { keyspace, keyBytes: key, type, may, version } = props;
  const [view, setView] = useState({ filter: '', isReversed: false, positions: [] as string[] });
  const { filter, isReversed, positions } = view;
  const load = async (signal: AbortSignal) => {
    const run = (command: Command) => runCommand(command, { keyspace, isRead: true, signal });
    const reading = type.load({ key, from: positions.at(-1), filter, isReversed, run, may });
    const [page, size] = await Promise.all([reading, run([type.sizeCommand, key])]);
    return { ...page, size: Number(size) };
  };
  const loaded = useLoaded(load, [view, version]);
  const search = (text: string) => setView({ ...view, filter: text, positions: [] });
  const [normal, reversed] = type.orders ?? [];
  const order = (chosen: string) =>
    setView({ filter: '', isReversed: chosen === 'reversed', positions: [] });
  const controls = form(
    { class: 'toolbar fill', onSubmit: onSubmit((values) => search(values('filter'))) },
    input({
      name: 'filter',
      type: 'search',
      key: String(isReversed),
      placeholder: type.filterHint,
      'aria-label': type.filterHint,
      autocomplete: 'off',
    }),
    normal && segmented('Order', { normal, reversed }, isReversed ? 'reversed' : 'normal', order),
    may(type.add.right) &&
      action(`Add ${type.noun[0]}`, () => openAddDialog(props), { icon: 'plus' }),
  );
  return [
    controls,
    whenLoaded(loaded, ({ elements, next, size }) => {
      const go = (to: string[]) => () => setView({ ...view, positions: to });
      const { isLoading } = loaded;
      const hasPages = positions.length > 0 || next !== undefined;
      const pageNumber = hasPages ? ` · page ${positions.length + 1}` : '';
      return [
        elements.length === 0
          ? empty('search', `No ${type.noun[1]} found`)
          : div(
              { class: 'elements' },
              elementTable({ ...props, refresh: loaded.refresh }, elements),
            ),
        div(
          { class: 'pager' },
          small(
            { role: 'status' },
            isLoading ? 'Loading…' : `${formatAmount(size, ...type.noun)}${pageNumber}`,
          ),
          hasPages &&
            toolbar(
              action('Previous', go(positions.slice(0, -1)), {
                isDisabled: isLoading || positions.length === 0,
              }),
              action('Next', go([...positions, next ?? '']), {
                isDisabled: isLoading || next === undefined,
              }),
            ),
        ),
      ];
    }),
  ];
}

function findEdit({ type, may }: EditorProps): ElementEdit | undefined {
  return type.edits.find(({ right }) => may(right));
}

function elementTable(props: EditorProps, elements: readonly Element[]): Child {
  const { type, may } = props;
  const [idTitle, valueTitle] = type.columns;
  const mayEdit = findEdit(props) !== undefined;
  const mayRemove = may(type.remove.right);
  const buttons = (element: Element) => {
    const name = `${type.noun[0]} ${textOf(element[0]).slice(0, 40)}`;
    const isLong = element.some(
      (part) => part instanceof Uint8Array && part.length > CELL_BYTES_MAX,
    );
    return [
      (mayEdit || isLong || Array.isArray(element[1])) &&
        iconButton(mayEdit ? 'edit' : 'search', `${mayEdit ? 'Edit' : 'View'} ${name}`, () =>
          openElementDialog(props, element),
        ),
      mayRemove && iconButton('trash', `Remove ${name}`, () => confirmRemoval(props, element)),
    ];
  };
  const isShortId = idTitle === 'Index' || idTitle === 'ID';
  return table(elements, [
    {
      title: idTitle,
      kind: isShortId ? undefined : 'data',
      cell: ([id]) => (idTitle === 'ID' ? renderStreamId(id) : renderCell(id)),
    },
    valueTitle !== undefined && {
      title: valueTitle,
      kind: valueTitle === 'Score' ? 'number' : 'data',
      cell: ([, value]) => renderCell(value),
    },
    elements.some(([, , expiresAt]) => expiresAt) && {
      title: 'Expires in',
      cell: ([, , expiresAt]) => (expiresAt ? renderTimeLeft(expiresAt) : small('never')),
    },
    { title: '', cell: buttons },
  ]);
}

export function renderCell(reply: Reply): Child {
  if (Array.isArray(reply)) {
    const pairs = pairsOf(reply).slice(0, 20);
    return pairs.map(([name, value]) =>
      span({ class: 'pair' }, small(renderCell(name)), ' ', renderCell(value)),
    );
  }
  if (!(reply instanceof Uint8Array)) return code(textOf(reply));
  if (reply.length === 0) return small('(empty)');
  const shown = reply.subarray(0, CELL_BYTES_MAX);
  const isCut = shown.length < reply.length;
  const text = textOfBytes(shown, isCut);
  return code(text === undefined ? quoteWord(shown) : renderText(text), isCut && '…');
}

function renderStreamId(id: Reply): Child {
  const atMs = Number.parseInt(textOf(id), 10);
  // Smaller and larger ids were chosen by the application, and are not times.
  return [
    code(textOf(id)),
    atMs > 1e12 && atMs < 1e13 && small({ class: 'line' }, formatDateTime(atMs)),
  ];
}

function wordOf(id: Reply): Uint8Array | string {
  return id instanceof Uint8Array ? id : textOf(id);
}

function openAddDialog({ keyspace, keyBytes, type: { add, noun }, reload }: EditorProps): void {
  openForm({
    title: `Add ${noun[0]}`,
    body: elementFields(add.fields),
    submitText: 'Add',
    async submit(values) {
      const reply = await runCommand(add.command(keyBytes, values), { keyspace });
      if (add.isUnique && reply === 0n) throw new Error(`This ${noun[0]} already exists`);
      reload();
      return `${capitalize(noun[0])} added`;
    },
  });
}

async function change(
  props: EditorProps,
  [id, value]: Element,
  writes: readonly Command[],
): Promise<void> {
  const { keyspace, keyBytes: key, type, may, reload, refresh } = props;
  if (type.read === undefined) await runCommands(writes, { keyspace });
  else
    await writeIfUnchanged({
      keyspace,
      key,
      read: type.read(key, wordOf(id)),
      expected: value as Uint8Array,
      writes,
      may,
    });
  await refresh();
  reload();
}

/** Formats the whole of a value, or the fields of a stream entry. */
function formatWhole(reply: Reply): string {
  if (Array.isArray(reply))
    return pairsOf(reply)
      .map((pair) => pair.map(formatWhole).join('='))
      .join('\n');
  return reply instanceof Uint8Array ? (textOfBytes(reply) ?? quoteWord(reply)) : textOf(reply);
}

function openElementDialog(props: EditorProps, element: Element): void {
  const { keyBytes, type } = props;
  const { noun, columns } = type;
  const edit = findEdit(props);
  const [id, value, expiresAt] = element;
  const text = value instanceof Uint8Array ? textOfBytes(value) : undefined;
  // A text field would change binary data and mixed line endings.
  const lineEnd = text === undefined ? undefined : detectLineEnding(text);
  const mayEdit = edit !== undefined;
  const isEditable = mayEdit && lineEnd !== undefined;
  const attributes = {
    name: 'value',
    class: 'mono',
    defaultValue: formatWhole(value ?? id),
    readOnly: !isEditable,
  };
  const control =
    columns[1] === 'Score'
      ? input(attributes)
      : textarea({ ...attributes, rows: 8, spellcheck: false });
  const submit = async (values: FormValues) => {
    if (!isEditable) return undefined;
    await change(props, element, [
      edit.command(keyBytes, wordOf(id), values('value').replaceAll('\n', lineEnd)),
    ]);
    return 'Saved';
  };
  openForm({
    title: isEditable ? `Edit ${noun[0]}` : capitalize(noun[0]),
    submitText: isEditable ? 'Save' : undefined,
    submit,
    body: [
      value !== null && p(`${columns[0]} `, renderCell(id)),
      field(columns[1] ?? columns[0], control),
      typeof expiresAt === 'number' && p('Expires in ', renderTimeLeft(expiresAt)),
      isEditable &&
        edit.removesExpiry &&
        expiresAt !== null &&
        notice(
          'warning',
          'Saving removes any expiry of this field, because you may not run HSETEX.',
        ),
      mayEdit &&
        !isEditable &&
        notice('info', 'Binary data and mixed line endings can be changed on the command line.'),
    ],
  });
}

function confirmRemoval(props: EditorProps, element: Element): void {
  const { noun, remove, columns } = props.type;
  const [id, value] = element;
  const text = [
    `${columns[0]} `,
    renderCell(id),
    columns[0] === 'Index' && [': ', renderCell(value)],
  ];
  confirm({ title: `Remove this ${noun[0]}?`, text, submitText: 'Remove' }, async () => {
    await change(props, element, remove.commands(props.keyBytes, wordOf(id)));
    return `${capitalize(noun[0])} removed`;
  });
}
