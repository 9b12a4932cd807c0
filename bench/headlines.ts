// Selects the rows of the benchmarks page that README.md shows. The selection is fixed, so it does
// not depend on whether Kvorum wins a row.

import { table } from './cluster/markdown.ts';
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
  readonly label: string;
  readonly title: string;
}

const SELECTION: readonly SelectedRow[] = [
  { part: 'in-memory', label: '`SET`, P=16', title: '`SET`, pipelined' },
  { part: 'in-memory', label: '`GET`, P=16', title: '`GET`, pipelined' },
  { part: 'in-memory', label: '`HSET`, P=16', title: '`HSET`, pipelined' },
  { part: 'jobs', label: 'BullMQ', title: 'BullMQ jobs' },
  { part: 'large-data', label: '`SET`, P=16', title: '`SET` beyond memory, pipelined' },
  { part: 'large-data', label: '`GET`, P=16', title: '`GET` beyond memory, pipelined' },
  { part: 'linearizable', label: '`SET`', title: 'linearizable `SET`' },
];

/** Reads the tables of ratioTable(). Rows without a measured ratio are left out. */
export function readHeadlines(page: string): Headline[] {
  return SELECTION.flatMap(({ part, label, title }) => {
    const firstTable = findSection(page, part)
      .split('\n\n')
      .find((text) => text.startsWith('|'));
    const [header, ...rows] = firstTable?.split('\n').map(splitCells) ?? [];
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
