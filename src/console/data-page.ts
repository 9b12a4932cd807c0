// The Data page: finds keys by pattern, and opens or creates a key. key-page.ts shows a single key.

import { type ComponentChild, h } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { panel, renderError, renderKeyName, useLatest } from './components.ts';
import { dataAddress } from './data-address.ts';
import { formatCount } from './formatting.ts';
import { countKeys, encodeKeyName, type KeyName, listKeys } from './key-access.ts';
import { KeyPage } from './key-page.ts';
import { type Keyspace, requestJson } from './node-api.ts';

/** Number of matching keys that are added to the list at a time. */
const KEYS_PER_BATCH = 200;
const KEYSPACES_MS = 30_000;
const COUNT_MS = 10_000;

interface SearchResult {
  readonly keys: readonly KeyName[];
  readonly seen: number;
  /** The cursor at which the search continues; null at the end. */
  readonly next: string | null | undefined;
}

const NOTHING: SearchResult = { keys: [], seen: 0, next: undefined };

export function DataPage({ route }: { readonly route: readonly string[] }): ComponentChild {
  const [keyspace = 'default', code] = route;
  const [listRound, setListRound] = useState(0);
  const known = useLatest(
    () => requestJson<{ readonly keyspaces: readonly Keyspace[] }>('/v1/keyspaces'),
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
  return count === undefined ? null : `${formatCount(count)} ${count === 1 ? 'key' : 'keys'}, `;
}

interface Search {
  readonly found: SearchResult;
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
  const latestSearchId = useRef(0);
  const stop = () => {
    latestSearchId.current += 1;
    setSearch((search) => ({ ...search, isRunning: false }));
  };
  const runSearch = async (from: SearchResult) => {
    latestSearchId.current += 1;
    const searchId = latestSearchId.current;
    const matches = matcherOf(pattern);
    const enough = from.keys.length + KEYS_PER_BATCH;
    let now = from;
    const publish = (search: Partial<Search>) => {
      if (latestSearchId.current === searchId)
        setSearch({ found: now, isRunning: true, ...search });
    };
    publish({});
    try {
      while (now.keys.length < enough && now.next !== null && latestSearchId.current === searchId) {
        const page = await listKeys(keyspace, now.next);
        const keys = [...now.keys, ...page.keys.filter(({ key }) => matches(key))];
        now = { keys, seen: now.seen + page.keys.length, next: page.next };
        publish({});
      }
      publish({ isRunning: false });
    } catch (cause) {
      publish({ isRunning: false, error: cause });
    }
  };
  useEffect(() => {
    runSearch(NOTHING);
    return () => {
      latestSearchId.current += 1;
    };
  }, [round]);
  const submit = (event: Event) => {
    event.preventDefault();
    runSearch(NOTHING);
  };
  const open = () => {
    if (pattern !== '')
      location.hash = dataAddress(keyspace, encodeKeyName({ key: pattern, encoding: 'utf8' }));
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
        const code = encodeKeyName(name);
        const current = code === opened ? 'page' : undefined;
        return h(
          'li',
          { key: code },
          h(
            'a',
            { href: dataAddress(keyspace, code), 'aria-current': current },
            renderKeyName(name),
          ),
        );
      }),
    ),
    error === undefined && h('p', { role: 'status' }, formatProgress(found, isRunning)),
    renderError(error),
    isRunning
      ? h('button', { type: 'button', onClick: stop }, 'Stop')
      : found.next !== null &&
          h('button', { type: 'button', onClick: () => runSearch(found) }, 'Load more'),
  );
}

function formatProgress({ keys, seen, next }: SearchResult, isRunning: boolean): string {
  if (next === null && keys.length === 0)
    return seen === 0 ? 'There are no keys yet.' : 'No key matches.';
  const state = isRunning ? ' …' : next === null ? '; search complete.' : '.';
  return `${formatCount(keys.length)} found among ${formatCount(seen)} keys${state}`;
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
