// Selects the rows of the benchmarks page that README.md shows. The selection is fixed, so it does
// not depend on whether Kvorum wins a row.

import { table } from './cluster/markdown.ts';
import { findSection } from './page-section.ts';

export interface Headline {
  readonly title: string;
  /** The name of the rival, without its version. */
  readonly rival: string;
  /** The rates and their ratio, as the page shows them. */
  readonly ownRate: string;
  readonly rivalRate: string;
  readonly ratio: string;
}

const SELECTION = [
  { part: 'in-memory', label: '`SET`, P=16', title: '`SET`, pipelined' },
  { part: 'in-memory', label: '`GET`, P=16', title: '`GET`, pipelined' },
  { part: 'in-memory', label: '`INCR`', title: '`INCR`' },
  { part: 'in-memory', label: '`HSET`', title: '`HSET`' },
  { part: 'jobs', label: 'BullMQ', title: 'BullMQ jobs' },
  { part: 'large-data', label: '`SET`, P=16', title: '`SET` beyond memory, pipelined' },
  { part: 'large-data', label: '`GET`, P=16', title: '`GET` beyond memory, pipelined' },
  { part: 'linearizable', label: '`SET`', title: 'linearizable `SET`' },
  { part: 'linearizable', label: '`GET`', title: 'linearizable `GET`' },
] as const;

/** Reads the tables of ratioTable(). Rows without a measured ratio are left out. */
export function readHeadlines(page: string): Headline[] {
  return SELECTION.flatMap(({ part, label, title }) => {
    const lines = findSection(page, part).split('\n');
    const [header, ...rows] = lines.filter((line) => line.startsWith('|')).map(splitCells);
    const [, ownRate = '', rivalRate = '', ratio = ''] = rows.find((row) => row[0] === label) ?? [];
    if (header?.[3] !== '÷' || !(Number(ratio) > 0)) return [];
    return [{ title, rival: header[2]?.split(' ')[0] as string, ownRate, rivalRate, ratio }];
  });
}

export function formatHeadlines(headlines: readonly Headline[]): string {
  const rows = headlines.map(({ title, rival, ownRate, rivalRate, ratio }) => {
    return [title, rival, ownRate, rivalRate, ratio];
  });
  return table([['work', 'rival', 'Kvorum/s', 'rival/s', 'Kvorum ÷ rival'], ...rows], 2).join('\n');
}

function splitCells(line: string): string[] {
  return line
    .split('|')
    .slice(1, -1)
    .map((cell) => cell.trim());
}
