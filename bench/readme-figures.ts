// Derives the figures that README.md shows besides its rates from the tables of the benchmarks
// page. As in headlines.ts, the selection is fixed. A dash stands for a figure that is missing.

import { table } from './cluster/markdown.ts';
import { splitCells } from './page-section.ts';

/** The cells of a row by the titles of their columns. */
type Row = Readonly<Record<string, string | undefined>>;

const MISSING = '–';

export function formatServerDeath(page: string): string {
  const bySystem = Map.groupBy(readTable(page, 'When a server dies'), ({ system = '' }) => system);
  const rows = Array.from(bySystem, ([system, own]) => {
    const faults = ['killed', 'isolated'].map((name) => own.find(({ master }) => master === name));
    return [system, ...faults.flatMap(summarizeFault)];
  });
  const header = ['', 'killed: writes lost', 'outage', 'isolated: writes lost', 'outage'];
  return table([header, ...rows]).join('\n');
}

/** Adds the losses of both commands, and takes the longer of their outages. */
function summarizeFault(row: Row | undefined): string[] {
  if (row === undefined) return [MISSING, MISSING];
  const parsePair = (cell = '') => cell.replaceAll(',', '').split('/').map(Number);
  const lost = parsePair(row.lost).reduce((sum, count) => sum + count);
  const seconds = Math.max(...parsePair(row['median outage']));
  return [lost.toLocaleString('en'), `${seconds.toFixed(1)} s`];
}

export function formatOperation(page: string): string {
  return [describeEverydayLoad(page), describeLargeNode(page), describeJoin(page)].join('\n');
}

function describeEverydayLoad(page: string): string {
  const row = readTable(page, 'An everyday load').findLast(({ rate }) => rate === '500');
  const compare = (column: string, unit: string) => {
    const [own = MISSING, rival = MISSING] = row?.[column]?.split('/') ?? [];
    return `${own} ${unit} (Valkey: ${rival})`;
  };
  return (
    '- **At 500 requests a second,** warm nodes have a median latency of ' +
    `${compare('p50', 'ms')}, and a p99 of ${compare('p99', 'ms')}.\n` +
    `  A request takes ${compare('µs', 'µs of CPU time')}.`
  );
}

function describeLargeNode(page: string): string {
  const row = readTable(page, 'A large node').find((each) => each[''] === '`GET` a second');
  const findLargest = (system: string) => {
    return Object.entries(row ?? {}).findLast(([column]) => column.startsWith(system)) ?? [];
  };
  const [column, own = MISSING] = findLargest('Kvorum');
  const [, rival = MISSING] = findLargest('Kvrocks');
  const size = column?.split(', ')[1] ?? MISSING;
  return (
    `- **The largest data set tried** is ${size} on one node, ` +
    `which serves ${own} \`GET\`s a second (Kvrocks: ${rival}).`
  );
}

function describeJoin(page: string): string {
  const rows = readTable(page, 'Moving data');
  const findRate = (label: string) => {
    return rows.find((row) => row['']?.endsWith(label))?.['MB a second'] ?? MISSING;
  };
  return (
    `- **A fourth node joins** at ${findRate('a fourth node joins')} MB a second ` +
    `(a replica of Kvrocks: ${findRate('a full sync')}).`
  );
}

/** Returns the rows of the first table under a heading. */
function readTable(page: string, heading: string): Row[] {
  const text = page.split(/^#+ /m).find((each) => each.startsWith(`${heading}\n`));
  if (text === undefined) throw new Error(`the benchmarks page has no heading "${heading}"`);
  const lines = /(^\|.*\n)+/m.exec(text)?.[0].trimEnd().split('\n') ?? [];
  const [header = [], , ...rows] = lines.map(splitCells);
  return rows.map((cells) => Object.fromEntries(header.map((title, at) => [title, cells[at]])));
}
