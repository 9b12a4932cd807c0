// Small building blocks that several pages of the console share.

import { useState } from 'preact/hooks';
import type { Absence, Gathered } from '../../api/reports.ts';
import { bytesOfKey, type KeyName } from '../api/key-access.ts';
import { clusterMs, NodeError } from '../api/node-api.ts';
import { quoteWord } from '../text/command-words.ts';
import { capitalize, formatDateTime, formatDuration, formatList } from '../text/formatting.ts';
import { visiblePieces } from '../text/value-text.ts';
import type { Loaded } from './hooks.ts';
import { type IconName, icon } from './icons.ts';
import {
  b,
  button,
  type Child,
  code,
  div,
  h1,
  h2,
  label,
  option,
  p,
  pre,
  section,
  select,
  small,
  span,
  tag,
} from './tags.ts';

export type Tone = 'ok' | 'warning' | 'bad' | 'info';

interface Heading {
  readonly title: Child;
  readonly note?: Child;
  readonly actions?: Child;
}

export function page({ title, note, actions }: Heading, ...children: Child[]): Child {
  const head = div(
    { class: 'page-head' },
    div(h1(title), note && p(note)),
    actions && toolbar(actions),
  );
  return div({ class: 'page' }, head, ...children);
}

export function card(heading: string | Heading, ...children: Child[]): Child {
  const { title, note, actions }: Heading =
    typeof heading === 'string' ? { title: heading } : heading;
  const head = div(
    { class: 'card-head' },
    div(h2(title), note && p(note)),
    actions && toolbar(actions),
  );
  return section({ class: 'card' }, head, ...children);
}

export function toolbar(...children: Child[]): Child {
  return div({ class: 'toolbar' }, ...children);
}

interface ButtonOptions {
  readonly kind?: 'primary' | 'danger';
  readonly icon?: IconName;
  readonly isDisabled?: boolean;
}

export function action(text: string, onClick: () => void, options: ButtonOptions = {}): Child {
  const attributes = { type: 'button', class: options.kind, disabled: options.isDisabled } as const;
  return button(
    { ...attributes, onClick: () => onClick() },
    options.icon && icon(options.icon),
    text,
  );
}

export function iconButton(name: IconName, text: string, onClick: () => void): Child {
  const attributes = { type: 'button', class: 'ghost', title: text, 'aria-label': text } as const;
  return button({ ...attributes, onClick: () => onClick() }, icon(name));
}

/** Renders a row of buttons of which one is chosen. `choices` maps values to their texts. */
export function segmented<Value extends string>(
  name: string,
  choices: Readonly<Partial<Record<Value, string>>>,
  chosen: Value,
  choose: (value: Value) => void,
): Child {
  const buttons = (Object.keys(choices) as Value[]).map((value) => {
    const attributes = { type: 'button', key: value, 'aria-pressed': value === chosen } as const;
    return button({ ...attributes, onClick: () => choose(value) }, choices[value]);
  });
  return div({ class: 'segmented', role: 'group', 'aria-label': name }, buttons);
}

export function field(name: string, control: Child, hint?: Child): Child {
  return label({ class: 'field' }, span(name), control, hint && small(hint));
}

/** Renders a drop-down list. A choice is a value, or a value and its text. */
export function dropdown(
  choices: readonly (string | readonly [value: string, text: string])[],
  chosen: string,
  choose: (value: string) => void,
  name?: string,
): Child {
  const onChange = ({ currentTarget }: Event) => choose((currentTarget as HTMLSelectElement).value);
  const pairs = choices.map((choice) => (typeof choice === 'string' ? [choice, choice] : choice));
  const options = pairs.map(([value, text]) => option({ key: value, value }, text));
  return select({ value: chosen, onChange, 'aria-label': name }, options);
}

export function pill(text: string, tone: Tone | 'neutral' = 'neutral'): Child {
  return span({ class: `pill ${tone}` }, text);
}

/** Renders pairs of a name and a value. Pairs without a value are left out. */
export function facts(pairs: readonly (readonly [name: string, value: Child])[]): Child {
  const shown = pairs.filter(([, value]) => value !== undefined && value !== false);
  const items = shown.map(([name, value]) => div({ key: name }, tag('dt')(name), tag('dd')(value)));
  return tag('dl')({ class: 'facts' }, items);
}

export function meter(share: number, name: string, text?: string): Child {
  const value = Math.round(1_000 * Math.min(Math.max(share, 0), 1));
  return span(
    { class: 'meter' },
    tag('progress')({ max: 1_000, value, 'aria-label': name }),
    text && span(text),
  );
}

export function empty(name: IconName, title: string, ...children: Child[]): Child {
  return div({ class: 'empty' }, icon(name), b(title), children.length > 0 && p(children));
}

export function notice(tone: Tone, ...children: Child[]): Child {
  const name = tone === 'bad' ? 'warning' : tone;
  return div(
    { class: `notice ${tone}`, role: tone === 'bad' ? 'alert' : undefined },
    icon(name),
    div(children),
  );
}

/** Renders an error with its fix, or nothing if there is no error. */
export function renderError(error: unknown): Child {
  if (error === undefined) return null;
  const text = error instanceof Error ? error.message : String(error);
  const sentence = /^[a-z]+ /.test(text) ? capitalize(text) : text;
  const fix = error instanceof NodeError ? error.fix : '';
  return notice('bad', b(`${sentence.replace(/\.$/, '')}.`), ' ', fix);
}

/** Renders the data once it has arrived, and any error above it. */
export function whenLoaded<T>({ data, error }: Loaded<T>, render: (data: T) => Child): Child {
  const waiting = error === undefined && p({ class: 'loading' }, 'Loading…');
  return [renderError(error), data === undefined ? waiting : render(data)];
}

export const ABSENCE_TEXTS: Readonly<Record<Absence, string>> = {
  down: 'down or unreachable',
  'no-response': 'no response',
};

/** Names the nodes whose part of a report is missing. */
export function renderMissing({ missing }: Gathered): Child {
  const names = missing.map(({ name, why }) => `${name} (${ABSENCE_TEXTS[why]})`);
  return names.length > 0 && notice('info', `This page has no figures from ${formatList(names)}.`);
}

export function renderAgo(atMs: number): Child {
  const ageMs = clusterMs() - atMs;
  const text = ageMs < 2_000 ? 'just now' : `${formatDuration(ageMs)} ago`;
  return tag('time')({ title: formatDateTime(atMs) }, text);
}

/** Renders a user's text, with invisible characters shown as escapes. */
export function renderText(text: string): Child {
  return visiblePieces(text).map((piece) => (piece.isEscape ? small(piece.text) : piece.text));
}

export function renderKeyName(name: KeyName): Child {
  if (name.key === '') return small('(empty key)');
  return name.encoding === 'base64' ? quoteWord(bytesOfKey(name)) : renderText(name.key);
}

export function CopyText({ text }: { readonly text: string }): Child {
  const [isCopied, setCopied] = useState(false);
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), 1_500);
  };
  // Browsers provide the clipboard only on localhost and over TLS.
  const copyButton =
    navigator.clipboard && iconButton(isCopied ? 'ok' : 'copy', isCopied ? 'Copied' : 'Copy', copy);
  return div({ class: 'snippet' }, pre(code(text)), copyButton);
}
