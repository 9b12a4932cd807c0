// Formats the tables of `npm run bench -- engine`. Ratios are to the best rival, and are shown
// with the spread between rounds.

import { median } from '../median.ts';
import type { Figures } from './figures.ts';
import { LARGE_IN_FLIGHT, LARGE_KEYS } from './large-values.ts';
import type { Measured } from './meter.ts';
import { ENTRY_BYTES } from './workload.ts';

export const OURS = 'kvorum';
const MB = 1e6;

const RATES = [
  'fillrandom',
  'overwrite',
  'overwrite ×100',
  'scan cold',
  'scan',
  'readrandom cached',
  'readwhilewriting',
  'readrandom 4× cache',
];

const LARGE_RATES: readonly string[] = ['large, fill', 'large, overwrite', 'large, readrandom'];

export function reportLines(figures: Figures, keys: number): string[] {
  return [
    ...rates(figures, keys),
    ...synced(figures),
    ...largeValues(figures),
    ...costs(figures),
    ...stalls(figures),
    ...machine(figures),
  ];
}

function rates(figures: Figures, keys: number): string[] {
  const rows = RATES.filter((phase) => figures.phases.includes(phase));
  if (rows.length === 0) return [];
  const title = `${keys.toLocaleString('en')} × (16 B + 100 B), unsynced writes`;
  return [
    `${title}; per second`,
    line('', [...figures.engines, 'ours / best', 'spread']),
    ...rows.map((row) => {
      const each = figures.engines.map((name) => medianRate(figures, name, row));
      return line(row, [...each.map(thousands), ratioToBest(figures, each), spread(figures, row)]);
    }),
    '',
  ];
}

function synced(figures: Figures): string[] {
  const rows = figures.phases.filter((phase) => phase.startsWith('synced, '));
  if (rows.length === 0) return [];
  const head = [...figures.engines, 'ours / best', 'ours / limit', 'spread'];
  return [
    'synced writes; limit: writers / (append + fdatasync) time',
    line('writers; append + fdatasync', head),
    ...rows.map((row) => {
      const writers = Number(row.split(' ')[1]);
      const raw = figures.ofPhase(`fdatasync of ${writers}`).map(({ perSecond }) => perSecond);
      const each = figures.engines.map((name) => medianRate(figures, name, row));
      const share = medianRate(figures, OURS, row) / (writers * median(raw));
      const title = `${row.slice('synced, '.length)}; ${(1000 / median(raw)).toFixed(2)} ms`;
      const ratios = [ratioToBest(figures, each), share.toFixed(2)];
      return line(title, [...each.map(thousands), ...ratios, spread(figures, row)]);
    }),
    '',
  ];
}

function largeValues(figures: Figures): string[] {
  const rows = figures.phases.filter((phase) => LARGE_RATES.includes(phase));
  if (rows.length === 0) return [];
  return [
    `${LARGE_KEYS.toLocaleString('en')} × 64 KiB, synced writes, ` +
      `${LARGE_IN_FLIGHT} in flight; per second`,
    line('', [...figures.engines, 'ours / best', 'spread']),
    ...rows.map((row) => {
      const each = figures.engines.map((name) => medianRate(figures, name, row));
      return line(row, [...each.map(thousands), ratioToBest(figures, each), spread(figures, row)]);
    }),
    '',
  ];
}

function costs(figures: Figures): string[] {
  type Row = [title: string, phase: string, digits: number, select: (measured: Measured) => number];
  const extra = (name: string) => (measured: Measured) => measured.extra?.[name] ?? Number.NaN;
  const rows: Row[] = [
    ['write amplification, fill', 'filled', 2, extra('writeAmplification')],
    ['space amplification, fill', 'filled', 2, extra('spaceAmplification')],
    ['write ampl., half overwritten', 'amplification', 2, extra('writeAmplification')],
    ['space ampl., half overwritten', 'amplification', 2, extra('spaceAmplification')],
    ['peak space amplification', 'amplification', 2, extra('peakSpace')],
    ['write ampl., large overwritten', 'large values', 2, extra('writeAmplification')],
    ['space ampl., large overwritten', 'large values', 2, extra('spaceAmplification')],
    [
      'RSS of the process, fill, MB',
      'filled',
      0,
      (measured) => extra('residentBytes')(measured) / MB,
    ],
    ['memtables, B/key beyond payload', 'filled', 1, memtableBytesPerKey],
    ['filters and indexes, B/key', 'filled', 2, tableBytesPerKey],
    [
      'p99.9 of reads while writing, µs',
      'readwhilewriting',
      0,
      (measured) => measured.p999Us ?? Number.NaN,
    ],
  ];
  const shown = rows.filter(([, phase]) => figures.phases.includes(phase));
  if (shown.length === 0) return [];
  const lines = shown.map(([title, phase, digits, select]) => {
    const each = figures.engines.map((name) => figures.median(name, phase, select));
    return line(
      title,
      each.map((value) => (Number.isNaN(value) ? '–' : value.toFixed(digits))),
    );
  });
  return ['resource usage', line('', figures.engines), ...lines, ''];
}

function memtableBytesPerKey({ extra }: Measured): number {
  const { memtableBytes = Number.NaN, memtableEntries = 0 } = extra ?? {};
  return memtableBytes / memtableEntries - ENTRY_BYTES;
}

function tableBytesPerKey({ extra }: Measured): number {
  return (extra?.tableBytes ?? Number.NaN) / (extra?.tableEntries ?? 0);
}

function stalls(figures: Figures): string[] {
  const isStall = (phase: string) => figures.ofPhase(phase).some(({ stall }) => stall);
  const rows = figures.phases.filter((phase) => phase !== 'warming up' && isStall(phase));
  return [
    'longest stall of the event loop in the worst round, ms;',
    'in brackets, the longest CPU time of the thread in a stall; the rest is scheduling delay',
    line('', figures.engines),
    ...rows.map((phase) => {
      const title = phase === 'machine' ? 'no engine at all' : phase;
      return line(
        title,
        figures.engines.map((name) => formatStall(figures, name, phase)),
      );
    }),
    '',
  ];
}

function formatStall(figures: Figures, engine: string, phase: string): string {
  const ms = figures.worst(engine, phase, ({ stall }) => stall?.ms ?? 0);
  const threadCpuMs = figures.worst(engine, phase, ({ stall }) => stall?.threadCpuMs ?? 0);
  return Number.isFinite(ms) ? `${ms.toFixed(1)} (${threadCpuMs.toFixed(1)})` : '–';
}

/** Reports the calibration loop at the start of each trial, which shows the load of the machine. */
function machine(figures: Figures): string[] {
  const loopRates = figures.ofPhase('machine').map(({ perSecond }) => perSecond);
  const slowest = ((100 * Math.min(...loopRates)) / Math.max(...loopRates)).toFixed(0);
  return [
    `machine noise: in the slowest of ${loopRates.length} trials a fixed CPU loop`,
    `ran at ${slowest} % of the fastest; "spread" is fastest over slowest round of one engine`,
  ];
}

function medianRate(figures: Figures, engine: string, phase: string): number {
  return figures.median(engine, phase, ({ perSecond }) => perSecond);
}

function ratioToBest({ engines }: Figures, each: readonly number[]): string {
  const ours = each[engines.indexOf(OURS)] ?? Number.NaN;
  const others = each.filter((value, index) => engines[index] !== OURS && !Number.isNaN(value));
  if (others.length === 0 || Number.isNaN(ours)) return '–';
  return `${(ours / Math.max(...others)).toFixed(2)}×`;
}

function spread(figures: Figures, phase: string): string {
  return `${figures.spread(phase).toFixed(2)}×`;
}

function thousands(value: number): string {
  return Number.isNaN(value) ? '–' : `${(value / 1000).toFixed(1)} k`;
}

function line(title: string, cells: readonly string[]): string {
  return `${title.padEnd(33)}${cells.map((cell) => cell.padStart(17)).join('')}`;
}
