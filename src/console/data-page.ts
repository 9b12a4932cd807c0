// The Data page: finds keys by pattern, and opens or creates a key. key-page.ts shows a single key.

import { type ComponentChild, h } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { dataAddress } from './data-address.ts';
import { codeOf, countKeys, type KeyName, listKeys } from './key-access.ts';
import { KeyPage } from './key-page.ts';
import { askJson, type Keyspace } from './node-api.ts';
import { keyText, panel, trouble, useLatest } from './parts.ts';
import { countText } from './words.ts';

/** Number of matching keys that are added to the list at a time. */
const FOUND_PER_TURN = 200;
const KEYSPACES_MS = 30_000;
const COUNT_MS = 10_000;

interface Found {
  readonly keys: readonly KeyName[];
  readonly seen: number;
  /** The cursor at which the search continues; null at the end. */
  readonly next: string | null | undefined;
}

const NOTHING: Found = { keys: [], seen: 0, next: undefined };

export function DataPage({ place }: { readonly place: readonly string[] }): ComponentChild {
  const [keyspace = 'default', code] = place;
  const [listRound, setListRound] = useState(0);
  const known = useLatest(
    () => askJson<{ readonly keyspaces: readonly Keyspace[] }>('/v1/keyspaces'),
    KEYSPACES_MS,
  );
  const keyspaces = known?.keyspaces ?? [];
  const choose = (event: Event) => {
    location.hash = dataAddress((event.currentTarget as HTMLSelectElement).value);
  };
  const chosen = keyspaces.find(({ name }) => name === keyspace);
  return h(
    'div',
    { class: 'page' },
    h('h1', null, 'Data'),
    h(
      'p',
      { class: 'keyspace' },
      h(
        'label',
        null,
        'Keyspace ',
        h(
          'select',
          { value: keyspace, onChange: choose },
          keyspaces.map(({ name }) => h('option', { key: name, value: name }, name)),
        ),
      ),
      chosen &&
        h(
          'small',
          null,
          h(KeyCount, { keyspace, key: `${keyspace} ${listRound}` }),
          `${chosen.n} copies, R=${chosen.r}, W=${chosen.w}, `,
          chosen.isLinearizable ? 'linearizable' : chosen.conflictRule,
        ),
    ),
    h(
      'div',
      { class: `columns data ${code === undefined ? '' : 'opened'}` },
      h(KeyList, { keyspace, opened: code, round: listRound, key: keyspace }),
      code !== undefined &&
        h(KeyPage, {
          ...{ keyspace, code, key: `${keyspace}/${code}` },
          usualTtlMs: chosen?.ttlMs ?? 0,
          onListChange: () => setListRound((round) => round + 1),
        }),
    ),
  );
}

function KeyCount({ keyspace }: { readonly keyspace: string }): ComponentChild {
  const count = useLatest(() => countKeys(keyspace), COUNT_MS);
  return count === undefined ? null : `${countText(count)} ${count === 1 ? 'key' : 'keys'}, `;
}

interface Search {
  readonly found: Found;
  readonly isRunning: boolean;
  readonly error?: unknown;
}

function KeyList({
  keyspace,
  opened,
  round,
}: {
  readonly keyspace: string;
  readonly opened: string | undefined;
  /** A counter whose change restarts the listing. */
  readonly round: number;
}): ComponentChild {
  const [pattern, setPattern] = useState('');
  const [{ found, isRunning, error }, setSearch] = useState<Search>({
    found: NOTHING,
    isRunning: true,
  });
  /** The id of the latest search. Earlier searches stop when it changes. */
  const turn = useRef(0);
  const stop = () => {
    turn.current += 1;
    setSearch((search) => ({ ...search, isRunning: false }));
  };
  const look = async (from: Found) => {
    turn.current += 1;
    const own = turn.current;
    const matches = matcherOf(pattern);
    const enough = from.keys.length + FOUND_PER_TURN;
    let now = from;
    const tell = (search: Partial<Search>) => {
      if (turn.current === own) setSearch({ found: now, isRunning: true, ...search });
    };
    tell({});
    try {
      while (now.keys.length < enough && now.next !== null && turn.current === own) {
        const page = await listKeys(keyspace, now.next);
        const keys = [...now.keys, ...page.keys.filter(({ key }) => matches(key))];
        now = { keys, seen: now.seen + page.keys.length, next: page.next };
        tell({});
      }
      tell({ isRunning: false });
    } catch (cause) {
      tell({ isRunning: false, error: cause });
    }
  };
  useEffect(() => {
    look(NOTHING);
    return () => {
      turn.current += 1;
    };
  }, [round]);
  const submit = (event: Event) => {
    event.preventDefault();
    look(NOTHING);
  };
  const open = () => {
    if (pattern !== '')
      location.hash = dataAddress(keyspace, codeOf({ key: pattern, encoding: 'utf8' }));
  };
  const type = (event: Event) => setPattern((event.currentTarget as HTMLInputElement).value);
  return panel(
    'Keys',
    h(
      'form',
      { class: 'search', onSubmit: submit },
      h('input', {
        type: 'search',
        value: pattern,
        onInput: type,
        placeholder: 'user:*',
        'aria-label': 'Part of a key, or a pattern with *',
      }),
      h('button', null, 'Find'),
      h('button', { type: 'button', onClick: open, disabled: pattern === '' }, 'Open'),
    ),
    h(
      'ul',
      { class: 'keys' },
      found.keys.map((name) => {
        const code = codeOf(name);
        const current = code === opened ? 'page' : undefined;
        return h(
          'li',
          { key: code },
          h('a', { href: dataAddress(keyspace, code), 'aria-current': current }, keyText(name)),
        );
      }),
    ),
    error === undefined && h('p', { role: 'status' }, progressText(found, isRunning)),
    trouble(error),
    isRunning
      ? h('button', { type: 'button', onClick: stop }, 'Stop')
      : found.next !== null &&
          h('button', { type: 'button', onClick: () => look(found) }, 'Look further'),
  );
}

function progressText({ keys, seen, next }: Found, isRunning: boolean): string {
  if (next === null && keys.length === 0)
    return seen === 0 ? 'There are no keys yet.' : 'No key matches.';
  const state = isRunning ? ' …' : next === null ? ', all of them.' : '.';
  return `${countText(keys.length)} found among ${countText(seen)} keys${state}`;
}

/**
 * Returns a key filter. With `*` or `?` the whole key must match, as in Redis; otherwise the key
 * must contain the text.
 */
export function matcherOf(pattern: string): (key: string) => boolean {
  if (!/[*?]/.test(pattern)) return (key) => key.includes(pattern);
  const source = pattern
    .replace(/[\\^$.+()[\]{}|]/g, '\\$&')
    .replace(/\*+/g, '[^]*?')
    .replaceAll('?', '[^]');
  const whole = new RegExp(`^${source}$`, 'u');
  return (key) => whole.test(key);
}
