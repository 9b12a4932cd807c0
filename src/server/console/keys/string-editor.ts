// The editor for a string: as text, as formatted JSON or as bytes, with its siblings side by side.
// Saving changes nothing that the user did not touch, neither the layout of JSON, nor line endings,
// nor the expiry. Saving fails if another client has written the key since it was loaded.

import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import {
  decodeKeyName,
  fetchWholeValue,
  type LoadedKey,
  type LoadedValue,
  saveKey,
} from '../api/key-access.ts';
import { clusterMs } from '../api/node-api.ts';
import { formatSize } from '../text/formatting.ts';
import {
  bytesOfText,
  compactJson,
  detectLineEnding,
  findSyntaxError,
  formatHexDump,
  indentedJson,
} from '../text/value-text.ts';
import { action, notice, renderError, segmented, toolbar } from '../ui/components.ts';
import { confirm, showToast } from '../ui/dialog.ts';
import { onSubmit, onText, useTask } from '../ui/hooks.ts';
import {
  b,
  button,
  type Child,
  div,
  form,
  h3,
  input,
  label,
  pre,
  small,
  span,
  textarea,
} from '../ui/tags.ts';
import { confirmDiscard } from '../ui/unsaved-changes.ts';
import type { OpenKey } from './collection-editor.ts';
import { reportSyntaxError } from './syntax-error.ts';
import { useUnsavedEdit } from './unsaved-edit.ts';

type View = 'Text' | 'JSON' | 'Bytes';

/** What the user has typed, and the view in which it was typed. */
interface Edit {
  readonly text: string;
  readonly view: View;
}

const NO_VALUE: LoadedValue = { bytes: bytesOfText(''), text: '', size: 0, expiresAt: undefined };
/** Longer JSON is not coloured, so that typing stays fast. */
const COLORED_CHARACTERS_MAX = 20_000;
const JSON_TOKEN = /("(?:[^"\\\n]|\\.)*"(?: *:)?|-?\d[\d.eE+-]*|\b(?:true|false|null)\b)/;

type StringEditorProps = OpenKey & { readonly code: string; readonly loaded: LoadedKey };

export function StringEditor(props: StringEditorProps): Child {
  const { keyspace, code, may, refresh } = props;
  const [chosenIndex, setChosenIndex] = useState(0);
  const [chosenView, setView] = useState<View>();
  const editor = useUnsavedEdit<LoadedKey, Edit>({
    stored: props.loaded,
    isSame: (a, b) => describeValues(a) === describeValues(b),
    differs: (edit, { values }) =>
      values.length !== 1 || textOfEdit(edit, values[0]?.text ?? '') !== values[0]?.text,
    refresh,
  });
  const { base: loaded, edit } = editor;
  const value = loaded.values[chosenIndex] ?? loaded.values[0] ?? NO_VALUE;
  const element = useRef<HTMLFormElement>(null);
  const task = useTask();
  useLayoutEffect(() => setChosenIndex(0), [describeValues(loaded)]);
  const state = useMemo(() => computeState(value, edit, chosenView), [value, edit, chosenView]);
  const { bytes, view, views, shown, isWhole, obstacle } = state;
  const mayWrite = may('kv.put');
  const store = (content: BlobPart) =>
    saveKey(keyspace, code, loaded, { value: content, ttlMs: chooseTtl(loaded, value) });
  const save = () =>
    task.run(async () => {
      const fault = edit?.view === 'JSON' && view === 'JSON' && findSyntaxError(edit.text);
      if (fault) {
        const message = `This is not valid JSON (${fault}). Correct it, or save it as Text`;
        throw reportSyntaxError(message, element.current);
      }
      await store(bytes);
      showToast('Saved');
      // The old context makes another save fail, unless the key is loaded with this text.
      const saved = { ...value, bytes, text: state.text, size: bytes.length };
      await editor.finishSave({ ...loaded, values: [saved] });
    });
  const download = () =>
    task.run(async () => {
      offerFile(
        isWhole ? new Blob([bytes]) : await fetchWholeValue(keyspace, code),
        decodeKeyName(code).key,
      );
    });
  const upload = ({ currentTarget }: Event) => {
    const chooser = currentTarget as HTMLInputElement;
    const [file] = chooser.files ?? [];
    // Otherwise choosing the same file again would not count as a change.
    chooser.value = '';
    if (file === undefined) return;
    const replaced =
      loaded.values.length > 1 ? `All ${loaded.values.length} stored values` : 'The current value';
    const text = `${replaced} will be replaced with ${file.name} (${formatSize(file.size)}).`;
    confirm({ title: 'Replace the value?', text, submitText: 'Replace' }, async () => {
      await store(file);
      editor.discard();
      await refresh();
      return 'Saved';
    });
  };
  const choose = (index: number) => confirmDiscard() && setChosenIndex(index);
  const isChanged = editor.isUnsaved || loaded.values.length !== 1;
  const onInput = onText((text) => {
    setView(view);
    editor.setEdit({ text, view });
  });
  const isReadOnly = !mayWrite || view === 'Bytes' || obstacle !== undefined;
  const notes = [
    formatSize(isWhole ? bytes.length : value.size),
    (mayWrite || !isWhole) && obstacle,
  ];
  return form(
    { ref: element, class: 'stack', onSubmit: onSubmit(save) },
    loaded.values.length > 1 && renderSiblings(loaded, chosenIndex, mayWrite ? choose : undefined),
    toolbar(
      segmented(
        'Show the value as',
        Object.fromEntries(views.map((each) => [each, each])),
        view,
        (each) => setView(each as View),
      ),
      small(notes.filter(Boolean).join(' · ')),
    ),
    renderTextArea(shown, view, isReadOnly ? undefined : onInput),
    renderError(task.error),
    toolbar(
      mayWrite &&
        button({ class: 'primary', disabled: task.isRunning || !isWhole || !isChanged }, 'Save'),
      mayWrite &&
        label(
          { class: 'button' },
          'Upload…',
          input({ type: 'file', class: 'hidden', onChange: upload }),
        ),
      loaded.values.length > 0 && action('Download', download),
      editor.isUnsaved && small('Unsaved changes'),
    ),
  );
}

/** Returns a text that is equal for equal values, as far as the editor can change them. */
function describeValues({ values }: LoadedKey): string {
  return JSON.stringify(values.map(({ text, size }) => [text, size]));
}

/** The node can keep only the expiry of the newest sibling. */
function chooseTtl({ values }: LoadedKey, chosen: LoadedValue): number | 'keep' | undefined {
  if (chosen === values[0]) return 'keep';
  return chosen.expiresAt === undefined ? undefined : Math.max(1, chosen.expiresAt - clusterMs());
}

/** Returns undefined unless the text is a JSON object or array. */
function indentedStructure(text: string): string | undefined {
  return /^\s*[[{]/.test(text) ? indentedJson(text) : undefined;
}

function isCompactJson(text: string): boolean {
  return indentedStructure(text) !== undefined && compactJson(text) === text;
}

/** Returns what the user has typed, in the layout and with the line endings of the stored text. */
function textOfEdit({ text, view }: Edit, stored: string): string {
  if (view === 'JSON' && isCompactJson(stored) && indentedJson(text) !== undefined)
    return compactJson(text);
  return text.replaceAll('\n', detectLineEnding(stored) ?? '\n');
}

/** Computes what the editor shows and what it would save. */
function computeState(value: LoadedValue, edit: Edit | undefined, chosenView: View | undefined) {
  const isWhole = value.size === value.bytes.length;
  const stored = value.text ?? '';
  const lineEnd = detectLineEnding(stored);
  const storedJson = indentedStructure(stored);
  // The JSON view can be edited only if its layout can be turned back into the stored layout.
  const isReversible = isCompactJson(stored) || storedJson === stored;
  const text = edit === undefined ? value.text : textOfEdit(edit, stored);
  const bytes = edit === undefined ? value.bytes : bytesOfText(text ?? '');
  const json = text === undefined || storedJson === undefined ? undefined : indentedJson(text);
  const hasJson = json !== undefined || edit?.view === 'JSON';
  const views: View[] =
    text === undefined ? ['Bytes'] : hasJson ? ['JSON', 'Text', 'Bytes'] : ['Text', 'Bytes'];
  const usual = text === undefined ? 'Bytes' : hasJson && isReversible ? 'JSON' : 'Text';
  const view = chosenView !== undefined && views.includes(chosenView) ? chosenView : usual;
  let shown = (view === 'JSON' ? json : undefined) ?? text ?? '';
  if (view === 'Bytes') shown = formatHexDump(bytes);
  else if (edit?.view === view) shown = edit.text;
  let obstacle: string | undefined;
  if (!isWhole) obstacle = `only the first ${formatSize(bytes.length)} are shown`;
  else if (lineEnd === undefined) obstacle = 'mixed line endings cannot be edited here';
  else if (view === 'JSON' && !isReversible) obstacle = 'indented for reading; edit it as Text';
  return { text, bytes, view, views, shown, isWhole, obstacle };
}

/** Renders the text of a value. Without `onInput` it cannot be changed. */
export function renderTextArea(
  text: string,
  view: View,
  onInput: ReturnType<typeof onText> | undefined,
): Child {
  const isColored = view === 'JSON' && text.length <= COLORED_CHARACTERS_MAX;
  return div(
    { class: `editor ${view.toLowerCase()} ${isColored ? 'colored' : ''}` },
    div(
      pre({ 'aria-hidden': true }, isColored ? colorJson(text) : text, '\n'),
      textarea({
        value: text,
        onInput,
        readOnly: onInput === undefined,
        spellcheck: false,
        'aria-label': 'Value',
      }),
    ),
  );
}

function colorJson(text: string): Child {
  return text.split(JSON_TOKEN).map((piece, index) => {
    if (index % 2 === 0) return piece;
    const kind = piece.endsWith(':') ? 'name' : piece.startsWith('"') ? 'string' : 'literal';
    return span({ class: `json-${kind}` }, piece);
  });
}

/** Renders all siblings side by side. Any of them can be the starting point for the new value. */
function renderSiblings(
  { values }: LoadedKey,
  chosen: number,
  choose: ((index: number) => void) | undefined,
): Child {
  const sibling = ({ text, bytes }: LoadedValue, index: number) =>
    div(
      { class: index === chosen ? 'sibling chosen' : 'sibling' },
      h3(`Value ${index + 1}`, index === 0 && small(' newest')),
      pre(text === undefined ? formatHexDump(bytes) : (indentedJson(text) ?? text)),
      choose && action(`Use value ${index + 1}`, () => choose(index)),
    );
  return [
    notice(
      'info',
      b(`This key has ${values.length} siblings. `),
      'They were written concurrently. Saving replaces all of them.',
    ),
    div({ class: 'siblings' }, values.map(sibling)),
  ];
}

function offerFile(blob: Blob, name: string): void {
  const url = URL.createObjectURL(blob);
  const link = document.createElement('a');
  link.href = url;
  link.download = name.replaceAll(/[^\p{L}\p{N}.-]+/gu, '_').slice(0, 100) || 'value';
  link.click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}
