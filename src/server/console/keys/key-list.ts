// The tree of keys. Only the rows of open folders are rendered, a hundred at a time, and only their
// types, sizes and expiries are requested.

import { useEffect, useState } from 'preact/hooks';
import { encodeKeyName, type KeyName } from '../api/key-access.ts';
import { clusterMs } from '../api/node-api.ts';
import { keyAddress } from '../shell/addresses.ts';
import { useUser } from '../shell/contexts.ts';
import {
  formatAmount,
  formatCompact,
  formatCount,
  formatDuration,
  formatSize,
} from '../text/formatting.ts';
import { Folder } from '../text/key-tree.ts';
import { escapeGlob } from '../text/value-text.ts';
import { iconButton, renderKeyName, renderText } from '../ui/components.ts';
import { icon } from '../ui/icons.ts';
import { a, button, type Child, div, li, small, span, ul } from '../ui/tags.ts';
import type { KeyScan } from './key-scan.ts';
import { type KeySummary, loadSummaries, typeBadge } from './key-summary.ts';

const ROWS_PER_STEP = 100;
/** The count of a folder is extrapolated only from at least this many scanned keys. */
const ESTIMATED_KEYS_MIN = 30;
/** During a scan the visible rows keep changing, so their summaries are requested after a pause. */
const SUMMARY_DELAY_MS = 600;

type Row = { readonly depth: number; readonly parent: Folder<KeyName> } & (
  | { readonly kind: 'folder'; readonly folder: Folder<KeyName>; readonly isOpen: boolean }
  | { readonly kind: 'key'; readonly name: KeyName; readonly code: string }
  | { readonly kind: 'more'; readonly count: number }
  | { readonly kind: 'unlisted' }
);

interface KeyListProps {
  readonly keyspace: string;
  readonly scan: KeyScan;
  /** The key that is open beside the list. */
  readonly opened: { readonly code: string; readonly name: KeyName } | undefined;
  readonly summaries: Map<string, KeySummary>;
  readonly onSearch: (pattern: string) => void;
}

export function KeyList({ keyspace, scan, opened, summaries, onSearch }: KeyListProps): Child {
  const { may } = useUser();
  /** Maps the prefix of a folder to the number of its rows that are shown; 0 if it is closed. */
  const [limits, setLimits] = useState<ReadonlyMap<string, number>>(new Map());
  const [, setLoaded] = useState<unknown>();
  const setLimit = (prefix: string, limit: number) => setLimits(new Map(limits).set(prefix, limit));
  const limitOf = (folder: Folder<KeyName>, parent?: Folder<KeyName>) => {
    const isOnly = parent === undefined || parent.count === folder.count;
    return limits.get(folder.prefix) ?? (isOnly ? ROWS_PER_STEP : 0);
  };
  useEffect(() => {
    // Opens the folders that lead to the open key.
    const key = opened?.name.key ?? '';
    const prefixes = Array.from(key.matchAll(/:/g), ({ index }) => key.slice(0, index + 1));
    const closed = prefixes.filter((prefix) => !limits.get(prefix));
    setLimits(new Map([...limits, ...closed.map((prefix) => [prefix, ROWS_PER_STEP] as const)]));
  }, [opened?.code]);
  const rows = [...rowsOf(scan.tree.root, 0, limitOf(scan.tree.root), limitOf)];
  const unknown = rows.flatMap((row) =>
    row.kind === 'key' && !summaries.has(row.code) ? row : [],
  );
  useEffect(() => {
    if (unknown.length === 0) return undefined;
    const timer = setTimeout(
      async () => {
        // Without its summary a row still shows its name, and opening the key shows the error.
        const loaded = await loadSummaries(
          keyspace,
          unknown.map(({ name }) => name),
          may,
        ).catch(() => []);
        for (const [index, summary] of loaded.entries())
          summaries.set(unknown[index]?.code ?? '', summary);
        setLoaded(loaded);
      },
      scan.isRunning ? SUMMARY_DELAY_MS : 0,
    );
    return () => clearTimeout(timer);
  }, [unknown.map(({ code }) => `${code} `).join(), summaries]);
  const renderRow = (row: Row): Child => {
    const { parent, depth } = row;
    const item = (key: string, ...children: Child[]) =>
      li({ key, style: { '--depth': depth } }, ...children);
    const search = (folder: Folder<KeyName>) => () => onSearch(`${escapeGlob(folder.prefix)}*`);
    if (row.kind === 'key') {
      const current = row.code === opened?.code ? 'page' : undefined;
      const link = { href: keyAddress(keyspace, row.code), 'aria-current': current } as const;
      return item(`key ${row.code}`, a(link, keyCells(row.name, summaries.get(row.code))));
    }
    if (row.kind === 'more') {
      const onClick = () =>
        setLimit(parent.prefix, (limits.get(parent.prefix) ?? ROWS_PER_STEP) + ROWS_PER_STEP);
      return item(
        `more ${parent.prefix}`,
        button(
          { type: 'button', class: 'more', onClick },
          `Show more (${formatCount(row.count)} left)`,
        ),
      );
    }
    if (row.kind === 'unlisted') {
      return item(
        `unlisted ${parent.prefix}`,
        small(`Search to find ${formatAmount(parent.unlisted, 'more key')}.`),
      );
    }
    const { folder, isOpen } = row;
    const onClick = () => setLimit(folder.prefix, isOpen ? 0 : ROWS_PER_STEP);
    const name = span({ class: 'name' }, renderText(folder.prefix.slice(parent.prefix.length)));
    return item(
      `folder ${folder.prefix}`,
      button(
        { type: 'button', 'aria-expanded': isOpen, onClick },
        icon('chevron'),
        icon('folder'),
        name,
        small(formatFolderCount(folder.count, scan)),
      ),
      iconButton('search', `Search in ${folder.prefix}`, search(folder)),
    );
  };
  const head = div(
    { class: 'tree-head', 'aria-hidden': true },
    span({ class: 'name' }, 'Key'),
    small('Expiry'),
    small('Size'),
  );
  return (
    rows.length > 0 && [
      head,
      ul({ class: 'tree', 'aria-label': 'Keys', onKeyDown: moveFocus }, rows.map(renderRow)),
    ]
  );
}

function* rowsOf(
  parent: Folder<KeyName>,
  depth: number,
  limit: number,
  limitOf: (folder: Folder<KeyName>, parent: Folder<KeyName>) => number,
): Generator<Row> {
  const entries = parent.entries();
  for (const entry of entries.slice(0, limit)) {
    if (entry instanceof Folder) {
      const shown = limitOf(entry, parent);
      yield { kind: 'folder', depth, parent, folder: entry, isOpen: shown > 0 };
      if (shown > 0) yield* rowsOf(entry, depth + 1, shown, limitOf);
    } else yield { kind: 'key', depth, parent, name: entry, code: encodeKeyName(entry) };
  }
  if (entries.length > limit) yield { kind: 'more', depth, parent, count: entries.length - limit };
  if (parent.unlisted > 0) yield { kind: 'unlisted', depth, parent };
}

function keyCells(name: KeyName, summary: KeySummary | undefined): Child {
  const { type, bytes, expiresAt } = summary ?? {};
  return [
    typeBadge(type),
    span({ class: 'name', title: name.key }, renderKeyName(name)),
    small(typeof expiresAt === 'number' && formatDuration(expiresAt - clusterMs())),
    small(bytes !== undefined && formatSize(bytes)),
  ];
}

function formatFolderCount(count: number, { share, isFairSample }: KeyScan): string {
  if (share === 1) return formatAmount(count, 'key');
  if (count < ESTIMATED_KEYS_MIN || share === 0 || !isFairSample) return `${count}+ keys`;
  return `about ${formatCompact(Number((count / share).toPrecision(2)))} keys`;
}

/** Moves between the rows with the arrow keys, and opens and closes folders. */
function moveFocus(event: KeyboardEvent): void {
  const target = event.target as HTMLElement;
  const rows = [
    ...(event.currentTarget as HTMLElement).querySelectorAll<HTMLElement>(
      'li > :is(a, button):first-child',
    ),
  ];
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  const toggles = { ArrowRight: 'false', ArrowLeft: 'true' }[event.key];
  if (step !== undefined) rows[rows.indexOf(target) + step]?.focus();
  else if (toggles === target.ariaExpanded) target.click();
  else return;
  event.preventDefault();
}
