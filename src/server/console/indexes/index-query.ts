// A form that runs FT.SEARCH on an index with the rights of the user, and shows a page of results.

import { useState } from 'preact/hooks';
import type { IndexReport } from '../../api/indexes.ts';
import { decodeKeyName, encodeKeyName } from '../api/key-access.ts';
import { runCommand, type Word } from '../api/redis.ts';
import { keyAddress } from '../shell/addresses.ts';
import { formatAmount, formatCount, formatMillis, formatSize } from '../text/formatting.ts';
import { itemsOf, pairsOf, type Reply, textOf } from '../text/replies.ts';
import { base64Of, bytesOfBase64, textOfBytes } from '../text/value-text.ts';
import {
  action,
  card,
  dropdown,
  empty,
  renderError,
  renderKeyName,
  renderText,
  toolbar,
} from '../ui/components.ts';
import { onSubmit, useTask } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import { a, button, type Child, code, div, form, input, p, small } from '../ui/tags.ts';

const PAGE_RESULTS = 10;
/** This is less than the timeout of the request, so that the node explains a slow query. */
const TIMEOUT_MS = 10_000;
/** A result shows only the beginning of a large document. Its key leads to the whole document. */
const SHOWN_FIELDS_MAX = 12;
const SHOWN_BYTES_MAX = 300;

interface Search {
  readonly text: string;
  /** The arguments of SORTBY, or none for the order of the scores. */
  readonly order: readonly Word[];
  readonly offset: number;
}

interface Result {
  readonly key: Uint8Array;
  readonly score: number;
  readonly values: readonly (readonly [Reply, Reply])[];
}

interface ResultPage {
  readonly search: Search;
  readonly total: number;
  readonly results: readonly Result[];
  readonly tookMs: number;
}

export function IndexQuery({ index }: { readonly index: IndexReport }): Child {
  const [order, setOrder] = useState('');
  const [shown, setShown] = useState<ResultPage | undefined>(undefined);
  const task = useTask();
  const run = (search: Search) =>
    task.run(async (signal) => setShown(await fetchResults(index, search, signal)));
  const submit = onSubmit((values) => {
    const [encodedName = '', direction] = order.split(' ');
    const sorting = direction ? ['SORTBY', bytesOfBase64(encodedName), direction] : [];
    run({ text: values('query').trim() || '*', order: sorting, offset: 0 });
  });
  return card(
    {
      title: ['Query ', code(renderText(index.name))],
      note: 'A query with a vector needs parameters, so it runs in the command line.',
    },
    form(
      { class: 'toolbar fill', onSubmit: submit, 'aria-busy': task.isRunning },
      input({
        name: 'query',
        class: 'mono',
        'aria-label': 'Query',
        placeholder: '* for all documents, or words, @tag:{value}, @number:[0 100]',
        autocomplete: 'off',
        spellcheck: false,
      }),
      dropdown(listOrders(index), order, setOrder, 'Order'),
      button({ class: 'primary' }, task.isRunning ? 'Searching…' : 'Search'),
    ),
    task.error === undefined ? shown && renderResults(index, shown, run) : renderError(task.error),
  );
}

function listOrders({ fields }: IndexReport): (readonly [value: string, text: string])[] {
  const sortable = fields.filter(({ kind }) => kind !== 'VECTOR' && kind !== 'GEO');
  const orders = sortable.flatMap(({ encodedName, name }) => [
    [`${encodedName} ASC`, `${name}, ascending`] as const,
    [`${encodedName} DESC`, `${name}, descending`] as const,
  ]);
  return [['', 'Best match first'], ...orders];
}

async function fetchResults(
  { encodedName, keyspace }: IndexReport,
  search: Search,
  signal: AbortSignal,
): Promise<ResultPage> {
  const { offset, order, text } = search;
  const paging = ['LIMIT', offset, PAGE_RESULTS];
  const options = ['WITHSCORES', ...order, ...paging, 'TIMEOUT', TIMEOUT_MS, 'DIALECT', 2];
  const beganMs = performance.now();
  const command = ['FT.SEARCH', bytesOfBase64(encodedName), text, ...options];
  const [total, ...items] = itemsOf(await runCommand(command, { keyspace, isRead: true, signal }));
  const results: Result[] = [];
  while (items.length > 0) {
    const [key, score, values] = items.splice(0, 3);
    results.push({ key: key as Uint8Array, score: Number(textOf(score)), values: pairsOf(values) });
  }
  return { search, total: Number(total), results, tookMs: performance.now() - beganMs };
}

function renderResults(
  { keyspace }: IndexReport,
  { results, search, tookMs, total }: ResultPage,
  run: (search: Search) => void,
): Child {
  if (total === 0) return div({ role: 'status' }, empty('search', 'No documents match'));
  const { offset } = search;
  const renderKey = ({ key }: Result) => {
    const encoded = encodeKeyName({ key: base64Of(key), encoding: 'base64' });
    return a({ href: keyAddress(keyspace, encoded) }, code(renderKeyName(decodeKeyName(encoded))));
  };
  // The buttons stay enabled at both ends, because a disabled button would lose the focus.
  const turn = (step: number) => () => {
    const next = offset + step * PAGE_RESULTS;
    if (next >= 0 && next < total) run({ ...search, offset: next });
  };
  const range = `${formatCount(offset + 1)} to ${formatCount(offset + results.length)}`;
  const count = `${formatAmount(total, 'match', 'matches')} in ${formatMillis(tookMs)}`;
  const hasPages = total > PAGE_RESULTS || offset > 0;
  return [
    toolbar(
      p({ role: 'status' }, hasPages && results.length > 0 ? `${range} of ${count}` : count),
      hasPages && [action('Previous', turn(-1)), action('Next', turn(1))],
    ),
    table(results, [
      { title: 'Key', kind: 'text', cell: renderKey },
      { title: 'Score', kind: 'number', from: 'medium', cell: ({ score }) => score.toFixed(2) },
      { title: 'Document', kind: 'data', cell: renderDocument },
    ]),
  ];
}

function renderDocument({ values }: Result): Child {
  const lines = values.slice(0, SHOWN_FIELDS_MAX).map(([name, value]) => {
    const label = textOf(name) !== '$' && [small(renderBytes(name)), ' '];
    return div(label, code(renderBytes(value)));
  });
  const hidden = values.length - SHOWN_FIELDS_MAX;
  return [lines, hidden > 0 && small(`and ${formatAmount(hidden, 'more field')}`)];
}

function renderBytes(reply: Reply): Child {
  if (!(reply instanceof Uint8Array)) return textOf(reply);
  const isCut = reply.length > SHOWN_BYTES_MAX;
  const text = textOfBytes(reply.subarray(0, SHOWN_BYTES_MAX), isCut);
  if (text === undefined) return small(`(${formatSize(reply.length)} of binary data)`);
  return [renderText(text), isCut && small(`… (${formatSize(reply.length)})`)];
}
