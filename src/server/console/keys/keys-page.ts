// The key browser: the keys of one keyspace as a tree or a list, with the open key beside them.

import { useEffect, useMemo, useState } from 'preact/hooks';
import { decodeKeyName, encodeKeyName, type KeyName, keyspacePath } from '../api/key-access.ts';
import { keyAddress } from '../shell/addresses.ts';
import { useUser } from '../shell/contexts.ts';
import { formatAmount, formatList, formatPercent } from '../text/formatting.ts';
import { patternOfDeletion } from '../text/value-text.ts';
import {
  action,
  dropdown,
  empty,
  iconButton,
  page,
  renderError,
  segmented,
  toolbar,
} from '../ui/components.ts';
import { openDialog } from '../ui/dialog.ts';
import { onSubmit, onText, useReport } from '../ui/hooks.ts';
import { icon } from '../ui/icons.ts';
import { button, type Child, div, form, input, section, span, use } from '../ui/tags.ts';
import { BulkDeleteDialog } from './bulk-delete.ts';
import { KeyList } from './key-list.ts';
import { KeyPage } from './key-page.ts';
import { type KeyScan, useKeyScan } from './key-scan.ts';
import { type KeySummary, loadSummaries } from './key-summary.ts';
import { creatableTypes, NewKeyDialog } from './new-key.ts';

const COUNT_MS = 10_000;

export function KeysPage({ route: [name, code] }: { readonly route: readonly string[] }): Child {
  const { keyspaces } = useUser();
  const keyspace = name ? keyspaces.find((each) => each.name === name) : keyspaces[0];
  if (keyspace === undefined) return empty('layers', `The keyspace ${name} is not available`);
  return use(Browser, { keyspace: keyspace.name, code, key: keyspace.name });
}

function Browser({
  keyspace,
  code,
}: {
  readonly keyspace: string;
  readonly code: string | undefined;
}): Child {
  const user = useUser();
  const mayScan = user.may('scan');
  const [query, setQuery] = useState({ search: '', isTree: true });
  const scan = useKeyScan(keyspace, query, mayScan);
  const summaries = useMemo(() => new Map<string, KeySummary>(), [scan]);
  const isRestricted = !user.keyPatterns.includes('*');
  const countPath = `${keyspacePath(keyspace)}/count`;
  const total = useReport<{ keys: number }>(
    user.may('dbsize') && !isRestricted ? countPath : undefined,
    COUNT_MS,
  );
  const opened = code === undefined ? undefined : { code, name: decodeKeyName(code) };
  const [typed, setTyped] = useState('');
  const search = (text: string) => {
    setTyped(text);
    setQuery({ ...query, search: text });
  };
  useEffect(() => {
    // A key with exactly this name is listed at once, however long the scan takes.
    const name: KeyName = { key: query.search, encoding: 'utf8' };
    if (scan.pattern === query.search || query.search === '' || isRestricted) return;
    loadSummaries(keyspace, [name], user.may).then(
      ([summary]) => (summary?.type ?? 'none') !== 'none' && scan.add(name),
      () => undefined, // The scan reports the same failure.
    );
  }, [scan]);
  const [, setChanges] = useState(0);
  const onSummary = (summary: KeySummary) => {
    if (opened === undefined) return;
    summaries.set(opened.code, summary);
    if (summary.type === 'none') scan.remove(opened.name);
    else if (summary.type !== undefined && scan.pattern === '*') scan.add(opened.name);
    setChanges((count) => count + 1);
  };
  const onCreated = (name: KeyName) => {
    scan.add(name);
    total.reload();
    location.hash = keyAddress(keyspace, encodeKeyName(name));
  };
  const refresh = () => {
    setQuery({ ...query });
    total.reload();
  };
  const find = (text: string) => {
    if (mayScan) search(text);
    else location.hash = keyAddress(keyspace, encodeKeyName({ key: text, encoding: 'utf8' }));
  };
  const choices = user.keyspaces.map(
    ({ name, number }) => [name, name === String(number) ? `Database ${name}` : name] as const,
  );
  const note = isRestricted
    ? `You have access to ${formatList(user.keyPatterns)}`
    : total.data && `${formatAmount(total.data.keys, 'key')} in ${keyspace}`;
  const actions = [
    dropdown(choices, keyspace, (name) => location.assign(keyAddress(name)), 'Keyspace'),
    mayScan &&
      user.may('del') &&
      action('Bulk delete…', () =>
        openDialog(BulkDeleteDialog, {
          keyspace,
          pattern: patternOfDeletion(query.search),
          onChange: refresh,
        }),
      ),
    creatableTypes(user.may).length > 0 &&
      action('New key', () => openDialog(NewKeyDialog, { keyspace, onCreated }), {
        kind: 'primary',
        icon: 'plus',
      }),
  ];
  const placeholder = mayScan ? 'Text, or a pattern: user:1[0-9]*' : 'Name of a key';
  const list = section(
    { class: 'card key-list' },
    form(
      { class: 'toolbar fill', role: 'search', onSubmit: onSubmit(() => find(typed)) },
      input({
        name: 'search',
        type: 'search',
        value: typed,
        onInput: onText(setTyped),
        placeholder,
        'aria-label': 'Search keys',
        autocomplete: 'off',
      }),
      button({ 'aria-label': 'Search', title: 'Search' }, icon('search')),
      mayScan &&
        segmented(
          'Layout',
          { tree: 'Tree', list: 'List' },
          query.isTree ? 'tree' : 'list',
          (layout) => setQuery({ ...query, isTree: layout === 'tree' }),
        ),
    ),
    renderError(scan.error),
    use(KeyList, { keyspace, scan, opened, summaries, onSearch: search }),
    mayScan
      ? renderProgress(scan, refresh)
      : empty('key', 'You may not list keys', 'Enter a name to open a key.'),
  );
  const editor = opened
    ? use(KeyPage, { keyspace, ...opened, onSummary, onDeleted: total.reload, key: code })
    : section(
        { class: 'card key' },
        empty('key', 'No key is open', 'Choose a key to see its value and its replicas.'),
      );
  return page(
    { title: 'Keys', note: note || '\u00a0', actions },
    div({ class: opened ? 'browser opened' : 'browser' }, list, editor),
  );
}

function renderProgress(scan: KeyScan, refresh: () => void): Child {
  const { share, isRunning, pattern } = scan;
  const { count } = scan.tree.root;
  const found = `${formatAmount(count, 'key')}${pattern === '*' ? '' : ' found'}`;
  const text =
    share === 1 ? found : `${found} in ${formatPercent(Math.min(99, 100 * share))} of the keyspace`;
  return [
    share === 1 &&
      count === 0 &&
      empty('search', pattern === '*' ? 'There are no keys yet' : `No key matches ${pattern}`),
    div(
      { class: 'scan' },
      span({ role: 'status', 'aria-busy': isRunning }, text),
      toolbar(
        isRunning && action('Stop', () => scan.stop()),
        !isRunning &&
          share < 1 && [
            action('Scan more', () => scan.run()),
            action('Scan all', () => scan.run(Number.POSITIVE_INFINITY)),
          ],
        !isRunning && iconButton('reload', 'Scan again', refresh),
      ),
    ),
  ];
}
