import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { formatHeadlines, readHeadlines } from './headlines.ts';
import { findSection, withSection } from './page-section.ts';
import { drawRatioChart } from './ratio-chart.ts';

const read = (path: string) => readFileSync(new URL(`../${path}`, import.meta.url), 'utf8');

const PAGE = withSection(
  '# Figures\n',
  'in-memory',
  [
    '| work         | Kvorum | Valkey 9.1.0 |    ÷ |     range |  µs |',
    '| ------------ | -----: | -----------: | ---: | --------: | --: |',
    '| `SET`, P=16  |  4,000 |        1,000 | 4.00 | 3.50–4.20 | 1/2 |',
    '| `SET`        |      1 |            1 | 1.00 | 1.00–1.00 | 1/2 |',
    '| `HSET`, P=16 |  1,000 |        4,000 | 0.25 | 0.20–0.30 | 1/2 |',
    '| `GET`, P=16  |      0 |            0 |    – |         – | –/– |',
  ].join('\n'),
);

test('the headlines are the selected rows that were measured', () => {
  deepEqual(readHeadlines(PAGE).map(Object.values), [
    ['`SET`, pipelined', 'Valkey', '4,000', '1,000', '4.00', '3.50–4.20'],
    ['`HSET`, pipelined', 'Valkey', '1,000', '4,000', '0.25', '0.20–0.30'],
  ]);
});

test('a win and a loss by the same factor are bars of the same length', () => {
  const chart = drawRatioChart(readHeadlines(PAGE));
  const [win, loss] = ['win', 'loss'].map((name) => {
    const bar = new RegExp(`<rect class="${name}" x="(\\d+)" y="\\d+" width="(\\d+)"`).exec(chart);
    return { x: Number(bar?.[1]), width: Number(bar?.[2]) };
  });
  ok(win !== undefined && loss !== undefined && win.width > 0);
  deepEqual(loss, { x: win.x - win.width, width: win.width });
  match(chart, />0\.25</);
});

test('the README and its chart agree with the benchmarks page', () => {
  const headlines = readHeadlines(read('docs/reference/benchmarks.md'));
  equal(headlines.length, 7);
  ok(findSection(read('README.md'), 'headline').endsWith(formatHeadlines(headlines)));
  equal(read('docs/benchmarks.svg'), drawRatioChart(headlines));
});
