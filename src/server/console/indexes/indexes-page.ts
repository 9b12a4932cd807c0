// The search indexes: a list, and for the chosen index a query, its fields and its state on each
// node. The address of an index has its database and its encoded name.

import type { IndexCopy, IndexesResponse, IndexReport } from '../../api/indexes.ts';
import { useUser } from '../shell/contexts.ts';
import { compareNames, formatCount, formatPercent, formatSize } from '../text/formatting.ts';
import {
  card,
  empty,
  facts,
  meter,
  notice,
  page,
  pill,
  renderMissing,
  renderText,
  type Tone,
  whenLoaded,
} from '../ui/components.ts';
import { useReport } from '../ui/hooks.ts';
import { numberColumn, table } from '../ui/table.ts';
import { a, b, type Child, code, div, section, small, use } from '../ui/tags.ts';
import { IndexQuery } from './index-query.ts';

const POLL_MS = 3_000;

type Figure = 'documents' | 'memoryBytes';

/** In the order in which they decide the state of the whole index. */
const STATES: Readonly<Record<IndexCopy['state'], readonly [string, Tone | 'neutral']>> = {
  overflowed: ['Too large', 'bad'],
  building: ['Building', 'info'],
  ready: ['Ready', 'ok'],
  absent: ['Not built', 'neutral'],
};

export function IndexesPage({ route }: { readonly route: readonly string[] }): Child {
  const { may } = useUser();
  const loaded = useReport<IndexesResponse>('/v1/indexes', POLL_MS);
  const [database, encodedName] = route;
  return page(
    {
      title: 'Indexes',
      note: 'Every node builds every index, and holds all of it in memory.',
    },
    whenLoaded(loaded, (report) => {
      const indexes = report.indexes.toSorted((one, other) => {
        return one.database - other.database || compareNames(one.name, other.name);
      });
      if (indexes.length === 0) {
        const hint = ['An index is defined with ', code('FT.CREATE'), '.'];
        return section({ class: 'card' }, empty('search', 'No indexes', hint));
      }
      const chosen = indexes.find((index) => {
        if (encodedName === undefined) return true;
        return String(index.database) === database && index.encodedName === encodedName;
      });
      return [
        renderMissing(report),
        section({ class: 'card' }, renderList(indexes, chosen)),
        chosen === undefined
          ? notice('info', 'The index of this address does not exist. Choose another index.')
          : [
              may('ft.search') && use(IndexQuery, { key: addressOf(chosen), index: chosen }),
              div({ class: 'grid' }, renderDefinition(chosen), renderCopies(chosen, report)),
            ],
      ];
    }),
  );
}

function addressOf({ database, encodedName }: IndexReport): string {
  return `#/indexes/${database}/${encodeURIComponent(encodedName)}`;
}

function renderList(indexes: readonly IndexReport[], chosen: IndexReport | undefined): Child {
  const renderName = (index: IndexReport) => {
    const name = index.name === '' ? small('(empty name)') : renderText(index.name);
    const attributes = { href: addressOf(index), 'aria-current': index === chosen };
    return a(attributes, index === chosen ? b(name) : name);
  };
  /** The size of an index is unknown while no node holds it. */
  const sizeColumn = (title: string, figure: Figure, format: (value: number) => string) => {
    const findLargest = ({ copies }: IndexReport) =>
      Math.max(0, ...copies.map((copy) => copy[figure]));
    const cell = (index: IndexReport) =>
      index.copies.some(isHeld) ? format(findLargest(index)) : '–';
    return { ...numberColumn(title, findLargest), cell };
  };
  return table(indexes, [
    { title: 'Index', kind: 'data', cell: renderName, sortBy: ({ name }) => name },
    { title: 'Database', from: 'medium', cell: formatDatabase, sortBy: ({ database }) => database },
    { title: 'Prefixes', kind: 'data', from: 'medium', cell: renderPrefixes },
    sizeColumn('Documents', 'documents', formatCount),
    { ...sizeColumn('Memory on a node', 'memoryBytes', formatSize), from: 'medium' },
    { title: 'State', cell: renderOverallState },
  ]);
}

function isHeld({ state }: IndexCopy): boolean {
  return state === 'ready' || state === 'building';
}

function formatDatabase({ database, keyspace }: IndexReport): string {
  return keyspace === String(database) ? keyspace : `${database} (${keyspace})`;
}

function renderPrefixes({ prefixes }: IndexReport): Child {
  return prefixes.includes('') ? 'All keys' : renderNames(prefixes);
}

function renderNames(names: readonly string[]): Child {
  return names.map((name, at) => [at > 0 && ', ', code(renderText(name))]);
}

function renderOverallState({ copies }: IndexReport): Child {
  for (const [state, [text, tone]] of Object.entries(STATES)) {
    const count = copies.filter((copy) => copy.state === state).length;
    if (count === 0) continue;
    return pill(count === copies.length ? text : `${text} on ${count} of ${copies.length}`, tone);
  }
  return '–';
}

function renderDefinition(index: IndexReport): Child {
  const { aliases, fields, keyType } = index;
  return card(
    'Definition',
    facts([
      ['Database', formatDatabase(index)],
      ['Documents', keyType === 'json' ? 'JSON' : 'Hashes'],
      ['Prefixes', renderPrefixes(index)],
      ['Aliases', aliases.length === 0 ? 'None' : renderNames(aliases)],
    ]),
    table(fields, [
      {
        title: 'Field',
        kind: 'data',
        cell: ({ identifier, name }) => [
          code(renderText(name)),
          identifier !== name && small({ class: 'line' }, renderText(identifier)),
        ],
      },
      { title: 'Kind', cell: ({ kind }) => kind },
      { title: 'Options', kind: 'text', cell: ({ options }) => options.join(', ') || '–' },
    ]),
  );
}

function renderCopies({ copies }: IndexReport, { nodes }: IndexesResponse): Child {
  const renderUse = ({ node }: IndexCopy) => {
    const { memoryBytes = 0, memoryBytesMax = 1 } = nodes?.find(({ name }) => name === node) ?? {};
    const share = memoryBytes / memoryBytesMax;
    const text = `${formatPercent(Math.round(100 * share))} of ${formatSize(memoryBytesMax)}`;
    return [meter(share, `Memory of all indexes of ${node}`), small({ class: 'line' }, text)];
  };
  const sorted = copies.toSorted((one, other) => compareNames(one.node, other.node));
  return card(
    'Nodes',
    copies.some(({ state }) => state === 'overflowed') &&
      notice(
        'bad',
        b('Queries fail on a node for which the index is too large. '),
        'Raise --memory, index fewer keys or fields, or drop an index.',
      ),
    table(sorted, [
      { title: 'Node', cell: ({ node }) => node },
      { title: 'State', cell: ({ state }) => pill(...STATES[state]) },
      numberColumn('Documents', ({ documents }) => documents),
      numberColumn('Memory', ({ memoryBytes }) => memoryBytes, formatSize),
      nodes !== undefined && { title: 'All indexes', from: 'medium', cell: renderUse },
    ]),
  );
}
