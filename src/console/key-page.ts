// The page for one key: its value as text, JSON or bytes, its siblings side by side, its state on
// each node, and the forms that change, expire and delete it.

import { type ComponentChild, h } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { type LoadedCollection, loadCollection, renderCollection } from './collection-view.ts';
import {
  ConfirmButton,
  ConfirmDialog,
  panel,
  renderError,
  renderKeyName,
  useTask,
} from './components.ts';
import { dataAddress } from './data-address.ts';
import { formatAgo, formatList, formatSize } from './formatting.ts';
import {
  decodeKeyName,
  deleteKey,
  type Explanation,
  explainKey,
  fetchWholeValue,
  type LoadedKey,
  type LoadedValue,
  loadKey,
  type ReplicaState,
  saveKey,
} from './key-access.ts';
import { clusterMs } from './node-api.ts';
import { bytesOfText, detectLineEnding, formatHexDump, indentedJson } from './value-text.ts';

type View = 'Text' | 'JSON' | 'Bytes';

interface KeyLocation {
  readonly keyspace: string;
  readonly code: string;
}

interface KeyPageProps extends KeyLocation {
  /** The keyspace's default TTL; 0 means no expiry. */
  readonly usualTtlMs: number;
  /** Called when the key was created or deleted. */
  readonly onListChange: () => void;
}

export function KeyPage({
  keyspace,
  code,
  usualTtlMs,
  onListChange,
}: KeyPageProps): ComponentChild {
  const [loaded, setLoaded] = useState<LoadedKey>();
  const [collection, setCollection] = useState<LoadedCollection>();
  const [explanation, setExplanation] = useState<Explanation | Error>();
  const [round, setRound] = useState(0);
  const loading = useTask();
  useEffect(() => {
    loading.run(async () => {
      const key = await loadKey(keyspace, code);
      const type = key.collectionType;
      setCollection(type === undefined ? undefined : await loadCollection(keyspace, code, type));
      setLoaded(key);
    });
    // The explanation loads separately, because it waits for unresponsive nodes and must not delay
    // the value.
    let isLatest = true;
    explainKey(keyspace, code)
      .catch((error: Error) => error)
      .then((result) => isLatest && setExplanation(result));
    return () => {
      isLatest = false;
    };
  }, [round]);
  const again = () => setRound(round + 1);
  const name = decodeKeyName(code);
  const first = loaded?.values[0];
  return h(
    'section',
    { class: 'panel key' },
    h('a', { class: 'back', href: dataAddress(keyspace) }, 'All keys'),
    h('h2', null, renderKeyName(name)),
    renderError(loading.error),
    collection !== undefined && renderCollection(collection),
    collection !== undefined &&
      loaded !== undefined &&
      h('p', { class: 'actions' }, h(DeleteButton, { keyspace, code, loaded, onListChange })),
    loaded !== undefined &&
      collection === undefined &&
      first === undefined &&
      h('p', null, 'This key does not exist. Save a value to create it.'),
    loaded !== undefined &&
      collection === undefined &&
      h(
        'fieldset',
        { disabled: loading.isRunning },
        h(ValueForm, {
          ...{ keyspace, code, usualTtlMs, onListChange },
          ...{ loaded, again, key: loaded.context ?? 'new' },
        }),
      ),
    explanation instanceof Error
      ? loading.error === undefined && renderError(explanation)
      : explanation && renderVersionTable(explanation),
    h(
      'p',
      { class: 'actions' },
      h('button', { type: 'button', disabled: loading.isRunning, onClick: again }, 'Reload'),
    ),
  );
}

/**
 * Renders all siblings side by side. Any of them can be chosen as the starting point for the new
 * value.
 */
function renderSiblings({ values }: LoadedKey, take: (value: LoadedValue) => void): ComponentChild {
  const why = 'They were written concurrently. Saving replaces all of them.';
  return h(
    'div',
    null,
    h(
      'p',
      { class: 'trouble' },
      h('b', null, `This key has ${values.length} conflicting values (siblings). `),
      why,
    ),
    h(
      'div',
      { class: 'siblings' },
      values.map((value, index) =>
        h(
          'article',
          { key: index },
          h('h3', null, `Value ${index + 1}`),
          h('pre', null, formatValue(value, 'JSON')),
          h('button', { type: 'button', onClick: () => take(value) }, `Use value ${index + 1}`),
        ),
      ),
    ),
  );
}

/** Returns the views that can show a value. The first shows exactly what is stored. */
function viewsOf({ text }: Pick<LoadedValue, 'text'>): readonly View[] {
  if (text === undefined) return ['Bytes'];
  return indentedJson(text) === undefined ? ['Text', 'Bytes'] : ['Text', 'JSON', 'Bytes'];
}

function viewOf(value: LoadedValue): View {
  return viewsOf(value)[0] as View;
}

function formatValue({ bytes, text }: Pick<LoadedValue, 'bytes' | 'text'>, view: View): string {
  if (view === 'Bytes' || text === undefined) return formatHexDump(bytes);
  return view === 'JSON' ? (indentedJson(text) ?? text) : text;
}

function ValueForm({
  keyspace,
  code,
  loaded,
  again,
  usualTtlMs,
  onListChange,
}: KeyPageProps & { readonly loaded: LoadedKey; readonly again: () => void }): ComponentChild {
  const [chosen, setChosen] = useState(loaded.values[0]);
  const [view, setView] = useState<View>(chosen === undefined ? 'Text' : viewOf(chosen));
  /**
   * The text that the user has typed; undefined until the user types. Until then the value keeps
   * its exact bytes in every view.
   */
  const [typedText, setTypedText] = useState<string>();
  const [typedSeconds, setTypedSeconds] = useState<string>();
  const task = useTask();
  const isWhole = chosen === undefined || chosen.size === chosen.bytes.length;
  const { bytes, text, possible, isEditable } = useMemo(
    () => computeFormState(chosen, typedText, view),
    [chosen, typedText, view],
  );
  const take = (value: LoadedValue) => {
    setChosen(value);
    setTypedText(undefined);
    setTypedSeconds(undefined);
    setView(viewOf(value));
  };
  const store = (value: BlobPart) =>
    task.run(async () => {
      await saveKey(keyspace, code, loaded, { value, ttlMs: ttlOf(typedSeconds, chosen) });
      if (loaded.values.length === 0) onListChange();
      again();
    });
  const save = (event: Event) => {
    event.preventDefault();
    store(bytes);
  };
  const download = () =>
    task.run(async () => {
      const blob = isWhole ? new Blob([bytes]) : await fetchWholeValue(keyspace, code);
      offerFile(blob, decodeKeyName(code).key);
    });
  const notes = [
    chosen === undefined ? [] : formatSize(isWhole ? bytes.length : chosen.size),
    isWhole ? [] : `only the first ${formatSize(bytes.length)} are shown`,
    view === 'JSON' ? 'indented only for reading: edit it as Text' : [],
    isEditable ? [] : 'it has mixed line endings, so it cannot be edited here',
  ].flat();
  return h(
    'form',
    { class: 'value', onSubmit: save },
    loaded.values.length > 1 && renderSiblings(loaded, take),
    viewButtons(view, setView, possible, notes),
    h('textarea', {
      value: text,
      onInput: inputHandler(setTypedText),
      readOnly: view !== 'Text' || !isWhole || !isEditable,
      rows: 12,
      spellcheck: false,
      'aria-label': 'Value',
    }),
    h(
      'label',
      null,
      'Expires in seconds ',
      h('input', {
        type: 'number',
        min: 1,
        value: typedSeconds ?? secondsLeft(chosen),
        onInput: inputHandler(setTypedSeconds),
        placeholder: usualTtlMs === 0 ? 'never' : String(usualTtlMs / 1_000),
      }),
    ),
    h(
      'p',
      { class: 'actions' },
      h('button', { class: 'main', disabled: task.isRunning || !isWhole }, 'Save'),
      h(UploadButton, { loaded, isEdited: typedText !== undefined, store }),
      chosen !== undefined && h('button', { type: 'button', onClick: download }, 'Download'),
      chosen !== undefined && h(DeleteButton, { keyspace, code, loaded, onListChange }),
    ),
    renderError(task.error),
  );
}

/** Computes what the form shows and would save, given the value and the text typed in its place. */
function computeFormState(
  value: LoadedValue | undefined,
  typedText: string | undefined,
  view: View,
) {
  const { text = '' } = value ?? {};
  const lineEnd = detectLineEnding(text);
  const isEditable = lineEnd !== undefined;
  if (typedText === undefined) {
    const { bytes } = value ?? { bytes: bytesOfText('') };
    const now = { bytes, text: value === undefined ? '' : value.text };
    return { bytes, text: formatValue(now, view), possible: viewsOf(now), isEditable };
  }
  // A text field uses `
  // ` between lines, so the value's original line ending is restored.
  const bytes = bytesOfText(typedText.replaceAll('\n', lineEnd ?? '\n'));
  const possible = viewsOf({ text: typedText });
  return { bytes, text: formatValue({ bytes, text: typedText }, view), possible, isEditable };
}

/** Returns the TTL to save. A value keeps its expiry time unless the user typed another. */
function ttlOf(typedSeconds: string | undefined, value: LoadedValue | undefined) {
  if (typedSeconds !== undefined) {
    return typedSeconds === '' ? undefined : Math.round(Number(typedSeconds) * 1_000);
  }
  if (value?.expiresAt === undefined) return undefined;
  return Math.max(1, value.expiresAt - clusterMs());
}

function offerFile(blob: Blob, name: string): void {
  const url = URL.createObjectURL(blob);
  const link = document.createElement('a');
  link.href = url;
  link.download = name.replaceAll(/[^\p{L}\p{N}.-]+/gu, '_').slice(0, 100) || 'value';
  link.click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

function inputHandler(set: (value: string) => void): (event: Event) => void {
  return ({ currentTarget }) =>
    set((currentTarget as HTMLInputElement | HTMLTextAreaElement).value);
}

function viewButtons(
  current: View,
  show: (view: View) => void,
  possible: readonly View[],
  notes: readonly string[],
): ComponentChild {
  return h(
    'div',
    { class: 'views', role: 'group', 'aria-label': 'Show the value as' },
    (['Text', 'JSON', 'Bytes'] as const).map((view) =>
      h(
        'button',
        {
          ...{ type: 'button', key: view, onClick: () => show(view) },
          ...{ 'aria-pressed': view === current, disabled: !possible.includes(view) },
        },
        view,
      ),
    ),
    h('small', null, notes.join(' · ')),
  );
}

/** Stores a file as the value, after a confirmation if that would replace anything. */
function UploadButton({
  loaded: { values },
  isEdited,
  store,
}: {
  readonly loaded: LoadedKey;
  readonly isEdited: boolean;
  readonly store: (file: File) => void;
}): ComponentChild {
  const [offered, setOffered] = useState<File>();
  if (offered !== undefined) {
    const stored = values.length === 1 ? 'the stored value' : `all ${values.length} stored values`;
    const replaced = values.length === 0 ? 'what you typed' : stored;
    const no = () => setOffered(undefined);
    const yes = () => {
      store(offered);
      no();
    };
    const call = `Replace ${replaced} with ${offered.name} (${formatSize(offered.size)})?`;
    return h(ConfirmDialog, { label: 'Replace', yes, no }, call);
  }
  const onChange = (event: Event) => {
    const input = event.currentTarget as HTMLInputElement;
    const file = input.files?.[0];
    // Clear the file input, because otherwise choosing the same file again would not count as a
    // change.
    input.value = '';
    if (file === undefined) return;
    if (values.length > 0 || isEdited) setOffered(file);
    else store(file);
  };
  return h('label', { class: 'file' }, 'Upload a file', h('input', { type: 'file', onChange }));
}

function DeleteButton({
  keyspace,
  code,
  loaded,
  onListChange,
}: Pick<KeyPageProps, 'keyspace' | 'code' | 'onListChange'> & {
  readonly loaded: LoadedKey;
}): ComponentChild {
  const action = async () => {
    await deleteKey(keyspace, code, loaded);
    onListChange();
    location.hash = dataAddress(keyspace);
  };
  return h(ConfirmButton, { label: 'Delete', call: 'Delete this key on all nodes?', action });
}

function secondsLeft(value: LoadedValue | undefined): string {
  if (value?.expiresAt === undefined) return '';
  return String(Math.max(1, Math.round((value.expiresAt - clusterMs()) / 1_000)));
}

const WRITE_OUTCOMES = {
  answered: 'returned by reads',
  deleted: 'deleted the key',
  expired: 'has expired',
  replaced: 'was replaced',
  older: 'older than a concurrent write',
} as const;

/** Describes whether the replicas that responded agree. */
function describeAgreement({ replicas, writes, isAgreed }: Explanation): string {
  if (isAgreed) return 'All replicas agree.';
  const [silent, answered] = [true, false].map((wanted) => {
    return replicas
      .filter(({ state }) => (state === 'silent' || state === 'refuses') === wanted)
      .map(({ node }) => node);
  }) as [string[], string[]];
  const isSame = writes.every(({ nodes }) => {
    const replicaNodes = answered.filter((node) => nodes.includes(node));
    return replicaNodes.length === 0 || replicaNodes.length === answered.length;
  });
  if (!isSame || silent.length === 0) return 'The replicas do not agree yet.';
  const others = answered.length > 1 ? ' The other replicas agree.' : '';
  return `No response from ${formatList(silent)}.${others}`;
}

/** Renders which node has which version: one column per node, one row per write. */
function renderVersionTable(explanation: Explanation): ComponentChild {
  const { replicas, standIns, writes, hintsFor, slot } = explanation;
  const replicaNodes = [...replicas, ...standIns];
  const verdict = describeAgreement(explanation);
  const late = hintsFor.length > 0 ? ` Hints are pending for ${hintsFor.join(', ')}.` : '';
  return panel(
    'Replicas',
    h('p', null, `Slot ${slot}. ${verdict}${late}`),
    h(
      'table',
      { class: 'who' },
      h(
        'thead',
        null,
        h(
          'tr',
          null,
          h('th', null, 'Write'),
          replicaNodes.map((each) => h('th', { key: each.node }, each.node)),
          h('th', null, 'Status'),
        ),
      ),
      h(
        'tbody',
        null,
        writes.map(({ dot, fate, writtenMs, nodes }) =>
          h(
            'tr',
            { key: dot, class: fate },
            h('td', null, formatAgo(writtenMs)),
            replicaNodes.map((replica) =>
              h('td', { key: replica.node }, renderMark(replica, nodes)),
            ),
            h('td', null, WRITE_OUTCOMES[fate]),
          ),
        ),
        writes.length === 0 &&
          h(
            'tr',
            null,
            h(
              'td',
              { colSpan: replicaNodes.length + 2 },
              'No node stores any version of this key.',
            ),
          ),
      ),
    ),
  );
}

function renderMark({ node, state }: ReplicaState, nodes: readonly string[]): ComponentChild {
  if (state === 'silent') return h('span', { class: 'mark silent' }, 'silent');
  if (state === 'refuses') return h('span', { class: 'mark silent' }, 'refuses');
  const has = nodes.includes(node);
  return h('span', { class: `mark ${has ? 'has' : ''}` }, has ? 'stored' : '–');
}
