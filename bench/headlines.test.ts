import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { formatGrowthTable, formatHeadlines, readHeadlines } from './headlines.ts';
import { findSection, splitCells, withSection } from './page-section.ts';
import { drawRatioChart } from './ratio-chart.ts';

const read = (path: string) => readFileSync(new URL(`../${path}`, import.meta.url), 'utf8');

const PAGE = withSection(
  '# Figures\n',
  'in-memory',
  [
    '| work        | Kvorum | Valkey 9.1.0 |    ÷ |     range |  µs |',
    '| ----------- | -----: | -----------: | ---: | --------: | --: |',
    '| `SET`, P=16 |  4,000 |        1,000 | 4.00 | 3.50–4.20 | 1/2 |',
    '| `SET`       |      1 |            1 | 1.00 | 1.00–1.00 | 1/2 |',
    '| `INCR`      |  1,000 |        4,000 | 0.25 | 0.20–0.30 | 1/2 |',
    '| `HSET`      |      0 |            0 |    – |         – | –/– |',
  ].join('\n'),
);

test('the headlines are the selected rows that were measured', () => {
  deepEqual(readHeadlines(PAGE).map(Object.values), [
    ['`SET`, pipelined', 'Valkey', '4,000', '1,000', '4.00', '3.50–4.20'],
    ['`INCR`', 'Valkey', '1,000', '4,000', '0.25', '0.20–0.30'],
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
  equal(headlines.length, 13);
  ok(findSection(read('README.md'), 'headline').endsWith(formatHeadlines(headlines)));
  equal(read('docs/benchmarks.svg'), drawRatioChart(headlines));
});

test('the result of two separate clusters is a growth by the factor 2', () => {
  const results = [
    '| client: work | grown | 2 × 3 | ÷ | range | µs | busiest µs |',
    '| cluster: `GET`, P=16 | 9 | 9 | 1.00 | 0.90–1.10 | 4.0/4.0 | 5.50/5.50 |',
    '| standalone, `order = "key"`: `INCR` | 2 | 8 | 0.25 | 0.20–0.30 | 8/2 | 1,000.00/400.00 |',
    '| cluster: `SET` | 0 | 0 | – | – | –/– | –/– |',
  ];
  deepEqual(formatGrowthTable(results.join('\n')).split('\n').slice(2).map(splitCells), [
    ['cluster', '`GET`, pipelined', '2.0', '1.8–2.2', '2.0'],
    ['standalone, `order = "key"`', '`INCR`', '0.5', '0.4–0.6', '0.8'],
  ]);
  equal(formatGrowthTable(''), 'Not measured.');
});

test("the README's table of growth follows from the published figures", () => {
  const figures = findSection(read('docs/reference/benchmarks.md'), 'scaling');
  equal(findSection(read('README.md'), 'growth'), formatGrowthTable(figures));
});
