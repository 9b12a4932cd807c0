// UI components shared by several pages of the console.

import { type ComponentChild, type ComponentChildren, h } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { KeyName } from './key-access.ts';
import { NodeError } from './node-api.ts';
import { visiblePieces } from './value-text.ts';

export function panel(title: string, ...children: ComponentChildren[]): ComponentChild {
  return h('section', { class: 'panel' }, h('h2', null, title), ...children);
}

export function table(
  titles: readonly string[],
  rows: readonly (readonly ComponentChild[])[],
): ComponentChild {
  return h(
    'table',
    null,
    h(
      'thead',
      null,
      h(
        'tr',
        null,
        titles.map((title) => h('th', null, title)),
      ),
    ),
    h(
      'tbody',
      null,
      rows.map((cells) =>
        h(
          'tr',
          null,
          cells.map((cell) => h('td', null, cell)),
        ),
      ),
    ),
  );
}

/** Returns the colour of a node, which is the same on every page. */
export function colorOf(name: string, names: readonly string[]): string {
  return `var(--node-${names.indexOf(name) % 8})`;
}

export function bar(share: number, label: string): ComponentChild {
  const percent = Math.round(100 * Math.min(Math.max(share, 0), 1));
  return h(
    'span',
    { class: 'bar' },
    h('progress', { max: 100, value: percent, 'aria-label': label }),
    h('small', null, `${percent} %`),
  );
}

/** Renders a key name, with invisible characters shown as escapes. */
export function renderKeyName({ key, encoding }: KeyName): ComponentChild {
  if (key === '') return h('small', null, 'the empty key');
  if (encoding === 'base64') return [key, h('small', null, ' base64')];
  return visiblePieces(key).map(({ text, isEscape }) => (isEscape ? h('small', null, text) : text));
}

export interface Task {
  readonly isRunning: boolean;
  readonly error: unknown;
  /** Runs the action unless one is already running. Anything that it throws becomes `error`. */
  readonly run: (action: () => Promise<void>) => void;
}

export function useTask(): Task {
  const [state, setState] = useState<Pick<Task, 'isRunning' | 'error'>>({
    isRunning: false,
    error: undefined,
  });
  const run = (action: () => Promise<void>) => {
    if (state.isRunning) return;
    setState({ isRunning: true, error: undefined });
    action().then(
      () => setState({ isRunning: false, error: undefined }),
      (error: unknown) => setState({ isRunning: false, error }),
    );
  };
  return { ...state, run };
}

/** Renders an error with its fix, or nothing if there is no error. */
export function renderError(error: unknown): ComponentChild | null {
  if (error === undefined) return null;
  const fix = error instanceof NodeError ? error.fix : '';
  const text = error instanceof Error ? error.message : String(error);
  return h(
    'p',
    { class: 'trouble', role: 'alert' },
    h('b', null, `${text.replace(/\.$/, '')}.`),
    ' ',
    fix,
  );
}

/**
 * Polls `load` every `everyMs` and returns its latest result; undefined until the first one. A
 * failed poll keeps the previous result.
 */
export function useLatest<T>(
  load: () => Promise<T>,
  everyMs: number,
  of: unknown = '',
): T | undefined {
  const [latest, setLatest] = useState<T>();
  useEffect(() => {
    let isUnmounted = false;
    let timer = 0;
    const next = async () => {
      const result = await load().catch(() => undefined);
      if (isUnmounted) return;
      if (result !== undefined) setLatest(() => result);
      timer = setTimeout(next, everyMs);
    };
    next();
    return () => {
      isUnmounted = true;
      clearTimeout(timer);
    };
  }, [of]);
  return latest;
}

/** A confirmation dialog. The keyboard focus starts on the harmless "No" button. */
export function ConfirmDialog({
  children,
  label,
  isBusy = false,
  yes,
  no,
}: {
  readonly children?: ComponentChildren;
  /** The label of the confirming button. */
  readonly label: string;
  readonly isBusy?: boolean;
  readonly yes: () => void;
  readonly no: () => void;
}): ComponentChild {
  const cancelButton = useRef<HTMLButtonElement>(null);
  useEffect(() => cancelButton.current?.focus(), []);
  const onKeyDown = ({ key }: KeyboardEvent) => {
    if (key === 'Escape') no();
  };
  return h(
    'div',
    { class: 'question', role: 'alertdialog', 'aria-label': label, onKeyDown },
    h('p', null, children),
    h('button', { type: 'button', class: 'danger', disabled: isBusy, onClick: yes }, label),
    h('button', { type: 'button', ref: cancelButton, onClick: no }, 'No'),
  );
}

/** A button that asks for confirmation before it acts. */
export function ConfirmButton({
  label,
  call,
  action,
}: {
  readonly label: string;
  readonly call: string;
  readonly action: () => Promise<void>;
}): ComponentChild {
  const [isAsking, setAsking] = useState(false);
  const task = useTask();
  const yes = () => {
    task.run(action);
    setAsking(false);
  };
  if (isAsking) return h(ConfirmDialog, { label, yes, no: () => setAsking(false) }, call);
  const open = {
    type: 'button',
    class: 'danger',
    disabled: task.isRunning,
    onClick: () => setAsking(true),
  } as const;
  return h('div', null, h('button', open, `${label} …`), renderError(task.error));
}

export function CopyText({ text }: { readonly text: string }): ComponentChild {
  const [isCopied, setCopied] = useState(false);
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), 1_500);
  };
  const label = isCopied ? 'Copied' : 'Copy';
  // Browsers provide the clipboard only on localhost and over TLS.
  const button = navigator.clipboard && h('button', { type: 'button', onClick: copy }, label);
  return h('div', { class: 'snippet' }, h('pre', null, h('code', null, text)), button);
}
