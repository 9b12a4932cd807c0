// Selects the rows of the benchmarks page that README.md shows. The selection is fixed, so it does
// not depend on whether Kvorum wins a row.

import { fixed, table } from './cluster/markdown.ts';
import { findSection, splitCells } from './page-section.ts';

export interface Headline {
  readonly title: string;
  /** The name of the rival, without its version. */
  readonly rival: string;
  /** The rates and their ratio, as the page shows them. */
  readonly ownRate: string;
  readonly rivalRate: string;
  readonly ratio: string;
  /** The lowest and the highest ratio of a round. */
  readonly range: string;
}

interface SelectedRow {
  readonly part: string;
  /** The position of the table within the part; 0 by default. */
  readonly tableIndex?: number;
  readonly label: string;
  readonly title: string;
}

const SELECTION: readonly SelectedRow[] = [
  { part: 'in-memory', label: '`SET`, P=16', title: '`SET`, pipelined' },
  { part: 'in-memory', label: '`GET`, P=16', title: '`GET`, pipelined' },
  { part: 'in-memory', label: 'YCSB A, 50% reads', title: 'YCSB A, 50% reads' },
  { part: 'in-memory', label: 'YCSB B, 95% reads', title: 'YCSB B, 95% reads' },
  { part: 'in-memory', label: '`INCR`', title: '`INCR`' },
  { part: 'in-memory', label: '`HSET`', title: '`HSET`' },
  { part: 'in-memory', label: '`HGETALL`, P=16', title: '`HGETALL`, pipelined' },
  { part: 'jobs', label: 'BullMQ', title: 'BullMQ jobs' },
  { part: 'in-memory', tableIndex: 1, label: '`HSET`', title: '`HSET`' },
  { part: 'large-data', label: '`SET`, P=16', title: '`SET` beyond memory, pipelined' },
  { part: 'large-data', label: '`GET`, P=16', title: '`GET` beyond memory, pipelined' },
  { part: 'linearizable', label: '`SET`', title: 'linearizable `SET`' },
  { part: 'linearizable', label: '`GET`', title: 'linearizable `GET`' },
];

/** The part `scaling` compares six nodes with this many clusters of three. */
const CONTROL_CLUSTERS = 2;
const GROWTH_HEADER = ['client', 'work', 'by rate', 'range of rounds', 'by busiest node'];

/** Reads the tables of ratioTable(). Rows without a measured ratio are left out. */
export function readHeadlines(page: string): Headline[] {
  return SELECTION.flatMap(({ part, tableIndex = 0, label, title }) => {
    const tables = findSection(page, part)
      .split('\n\n')
      .filter((text) => text.startsWith('|'));
    const [header, ...rows] = tables[tableIndex]?.split('\n').map(splitCells) ?? [];
    const [, ownRate = '', rivalRate = '', ratio = '', range = ''] =
      rows.find((row) => row[0] === label) ?? [];
    if (header?.[3] !== '÷' || !(Number(ratio) > 0)) return [];
    return [{ title, rival: header[2]?.split(' ')[0] as string, ownRate, rivalRate, ratio, range }];
  });
}

export function formatHeadlines(headlines: readonly Headline[]): string {
  const rows = headlines.map(({ title, rival, ownRate, rivalRate, ratio, range }) => {
    return [title, rival, ownRate, rivalRate, ratio, range];
  });
  const header = ['work', 'rival', 'Kvorum/s', 'rival/s', 'Kvorum ÷ rival', 'range of rounds'];
  return table([header, ...rows], 2).join('\n');
}

/** Converts every measured row of the part `scaling` to the growth from three nodes to six. */
export function formatGrowthTable(results: string): string {
  const rows = results.split('\n').flatMap((line) => {
    const [label = '', , , ratio = '', range = '', , busiestUs = ''] = splitCells(line);
    if (!(Number(ratio) > 0)) return [];
    const [client = '', work = ''] = label.replace('P=16', 'pipelined').split(': ');
    const [grownUs, controlUs] = busiestUs.replaceAll(',', '').split('/');
    const byRate = formatGrowth(Number(ratio));
    const byRound = range.split('–').map(Number).map(formatGrowth).join('–');
    return [[client, work, byRate, byRound, formatGrowth(Number(controlUs) / Number(grownUs))]];
  });
  return rows.length === 0 ? 'Not measured.' : table([GROWTH_HEADER, ...rows], 2).join('\n');
}

function formatGrowth(ratio: number): string {
  return fixed(CONTROL_CLUSTERS * ratio, 1);
}
