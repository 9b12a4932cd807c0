// Derives the table of README.md from the tables of the benchmarks page. The selection of rows is
// fixed, so it does not depend on whether Kvorum wins a row. A figure that is missing has no row.

import { fixed, table } from './cluster/markdown.ts';
import { findSection, splitCells } from './page-section.ts';

/** The cells of a row by the titles of their columns. */
type Row = Readonly<Record<string, string | undefined>>;

interface Comparison {
  readonly title: string;
  /** The name of the rival, without its version. */
  readonly rival: string;
  readonly own: number;
  readonly rivals: number;
  readonly digits: number;
  readonly isLowerBetter: boolean;
  /** Whether each system was ahead in some rounds. */
  readonly isMixed: boolean;
}

export function formatReadmeTable(page: string): string {
  const comparisons = [
    compareLosses(page),
    compareOutages(page),
    compareRates(page, { part: 'linearizable', work: '`SET`', title: 'linearizable `SET`s' }),
    compareRates(page, { part: 'in-memory', work: '`SET`, P=16', title: 'pipelined `SET`s' }),
    compareRates(page, { part: 'in-memory', work: '`GET`, P=16', title: 'pipelined `GET`s' }),
    compareRates(page, { part: 'in-memory', work: '`HSET`, P=16', title: 'pipelined `HSET`s' }),
    compareRates(page, { part: 'jobs', work: 'BullMQ', title: 'BullMQ jobs' }),
    compareRates(page, { part: 'large-data', work: '`SET`, P=16', title: '`SET`s beyond memory' }),
    compareRates(page, { part: 'large-data', work: '`GET`, P=16', title: '`GET`s beyond memory' }),
    compareLatencies(page),
  ];
  const rows = comparisons
    .filter(({ own, rivals }) => Number.isFinite(own) && Number.isFinite(rivals))
    .map((each) => {
      const { title, rival, own, rivals, digits } = each;
      return [title, rival, nameWinner(each), fixed(own, digits), fixed(rivals, digits)];
    });
  return table([['', 'rival', 'better', 'Kvorum', "rival's figure"], ...rows], 3).join('\n');
}

function nameWinner({ rival, own, rivals, isLowerBetter, isMixed }: Comparison): string {
  if (isMixed || own === rivals) return 'neither';
  return own < rivals === isLowerBetter ? 'Kvorum' : rival;
}

function compareLosses(page: string): Comparison {
  const rows = readTable(page, 'server-death').filter(({ master }) => master === 'isolated');
  const sumLosses = (row: Row | undefined) => {
    return parseNumbers(row?.lost).reduce((sum, count) => sum + count);
  };
  const title = 'writes lost when an isolated server dies';
  return { title, digits: 0, ...compareWithValkey(rows, sumLosses) };
}

function compareOutages(page: string): Comparison {
  const rows = readTable(page, 'server-death').filter(({ master }) => master === 'killed');
  const findLongest = (row: Row | undefined) => Math.max(...parseNumbers(row?.['median outage']));
  return { title: 'outage after `kill -9`, s', digits: 1, ...compareWithValkey(rows, findLongest) };
}

function compareLatencies(page: string): Comparison {
  const rows = readTable(page, 'latency').filter(({ work }) => work === '`SET`');
  const readP99 = (row: Row | undefined) => parseNumber(row?.p99);
  const title = 'p99 of `SET` under a light load, ms';
  return { title, digits: 1, ...compareWithValkey(rows, readP99) };
}

/** Compares a cost in a table that has a row for each system. */
function compareWithValkey(rows: readonly Row[], readCost: (row: Row | undefined) => number) {
  const findRow = (name: string) => rows.find(({ system }) => system?.split(' ')[0] === name);
  const own = findRow('Kvorum');
  return {
    rival: 'Valkey',
    own: readCost(own),
    rivals: readCost(findRow('Valkey')),
    isLowerBetter: true,
    isMixed: hasMixedRounds(own),
  };
}

interface SelectedRate {
  readonly part: string;
  readonly work: string;
  readonly title: string;
}

/** Reads a table of ratioTable(), whose third column belongs to the rival. */
function compareRates(page: string, { part, work, title }: SelectedRate): Comparison {
  const found = readTable(page, part).find((each) => each.work === work);
  const row = parseNumber(found?.['÷']) > 0 ? found : undefined;
  const rivalColumn = Object.keys(row ?? {})[2] ?? '';
  return {
    title: `${title}, per second`,
    rival: rivalColumn.split(' ')[0] as string,
    own: parseNumber(row?.Kvorum),
    rivals: parseNumber(row?.[rivalColumn]),
    digits: 0,
    isLowerBetter: false,
    isMixed: hasMixedRounds(row),
  };
}

/** Whether the ratios of the rounds lie on both sides of 1. */
function hasMixedRounds(row: Row | undefined): boolean {
  const ratios = row?.range?.split('–').map(Number) ?? [];
  return Math.min(...ratios) < 1 && Math.max(...ratios) > 1;
}

/** Returns NaN for a cell that is missing or has a dash. */
function parseNumber(cell: string | undefined): number {
  return Number.parseFloat(cell?.replaceAll(',', '') ?? '');
}

/** Parses a cell of the form `a/b`. */
function parseNumbers(cell = ''): number[] {
  return cell.split('/').map(parseNumber);
}

/** Returns the rows of the first table of a generated section. */
function readTable(page: string, part: string): Row[] {
  const text = findSection(page, part)
    .split('\n\n')
    .find((each) => each.startsWith('|'));
  const [header = [], , ...rows] = text?.split('\n').map(splitCells) ?? [];
  return rows.map((cells) => Object.fromEntries(header.map((title, at) => [title, cells[at]])));
}
