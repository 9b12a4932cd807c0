// A time-series chart, rendered by uPlot, whose legend shows the latest or the hovered values.

import { useEffect, useRef, useState } from 'preact/hooks';
import UPlot from 'uplot/dist/uPlot.esm.js';
import { formatSize } from '../text/formatting.ts';
import { b, type Child, div, h2, li, section, small, span, tag, ul } from './tags.ts';

export interface Line {
  readonly name: string;
  /** A CSS colour or colour variable. */
  readonly color: string;
  readonly isDashed?: boolean;
  /** One value per timestamp; null if unknown. */
  readonly values: readonly (number | null)[];
}

interface ChartProps {
  readonly title: string;
  /** Timestamps in Unix milliseconds, ascending. */
  readonly times: readonly number[];
  readonly lines: readonly Line[];
  readonly format: (value: number) => string;
  readonly formatAxis?: (value: number) => string;
  /** The end of the vertical axis. By default it follows the values. */
  readonly axisMax?: number | undefined;
}

const HEIGHT = 200;
/** Distances between the ticks of a size axis, which are round in units of 1,024. */
const SIZE_STEPS = [0, 1, 2, 3, 4].flatMap((power) => {
  return [1, 2, 5, 10, 20, 50, 100, 200, 512].map((step) => step * 1_024 ** power);
});
/** More filled lines than this would hide each other. */
const FILLED_LINES_MAX = 2;

function formatTime(seconds: number, timeStyle: 'short' | 'medium'): string {
  return new Date(seconds * 1_000).toLocaleTimeString('en-GB', { timeStyle });
}

/** Returns whether dark mode is on. A chart's colours are fixed when it is created. */
function useDarkMode(): boolean {
  const query = matchMedia('(prefers-color-scheme: dark)');
  const [isDark, setDark] = useState(query.matches);
  useEffect(() => {
    const follow = () => setDark(query.matches);
    query.addEventListener('change', follow);
    return () => query.removeEventListener('change', follow);
  }, []);
  return isDark;
}

export function Chart(props: ChartProps): Child {
  const { title, times, lines, format } = props;
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot>(undefined);
  const [hovered, setHovered] = useState<number>();
  const data = [
    times.map((ms) => ms / 1_000),
    ...lines.map(({ values }) => values),
  ] as UPlot.AlignedData;
  const isDark = useDarkMode();
  useEffect(() => {
    const element = container.current as HTMLDivElement;
    const chart = new UPlot(plotOptions(element, props, setHovered), data, element);
    plot.current = chart;
    const observer = new ResizeObserver(() =>
      chart.setSize({ width: element.clientWidth, height: HEIGHT }),
    );
    observer.observe(element);
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [lines.map(({ name, color }) => name + color).join(), isDark]);
  useEffect(() => plot.current?.setData(data), [JSON.stringify(data)]);
  const legend = lines.map(({ name, color, isDashed, values }) => {
    const value = values[hovered ?? values.length - 1] ?? null;
    const mark = span({ class: isDashed ? 'mark dashed' : 'mark', style: { color } });
    return li({ key: name }, mark, `${name} `, b(value === null ? '–' : format(value)));
  });
  const time = hovered !== undefined && formatTime((times[hovered] ?? 0) / 1_000, 'medium');
  return section(
    { class: 'card' },
    div({ class: 'card-head' }, h2(title), small(time)),
    div({ class: 'chart', ref: container, role: 'img', 'aria-label': `Chart: ${title}` }),
    ul({ class: 'legend' }, legend),
  );
}

function plotOptions(
  element: HTMLElement,
  { lines, format, formatAxis = format, axisMax }: ChartProps,
  onHover: (index: number | undefined) => void,
): UPlot.Options {
  const resolve = (color: string) => {
    element.style.color = color;
    return getComputedStyle(element).color;
  };
  const font = `11px ${getComputedStyle(element).fontFamily}`;
  const axis = { stroke: resolve('var(--muted)'), font, ticks: { show: false } };
  const isFilled = lines.filter(({ isDashed }) => !isDashed).length <= FILLED_LINES_MAX;
  const series = lines.map(({ color, isDashed }): UPlot.Series => {
    const stroke = resolve(color);
    const fill = stroke.replace('rgb', 'rgba').replace(')', ', 0.09)');
    const style = isDashed
      ? { dash: [4, 4], width: 1.25 }
      : { width: 1.75, ...(isFilled && { fill }) };
    return {
      stroke,
      ...style,
      points: { show: false, size: 5, fill: stroke, filter: findIsolatedPoints },
    };
  });
  const formatTimes = (_: UPlot, splits: number[], _axis: number, _space: number, step: number) => {
    return splits.map((seconds) => formatTime(seconds, step < 60 ? 'medium' : 'short'));
  };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [8, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: false, y: false } },
    hooks: { setCursor: [({ cursor }) => onHover(cursor.idx ?? undefined)] },
    axes: [
      { ...axis, grid: { show: false }, values: formatTimes, space: 80, size: 26 },
      {
        ...axis,
        size: 54,
        space: 32,
        grid: { stroke: resolve('var(--line)'), width: 1 },
        ...(format === formatSize && { incrs: SIZE_STEPS }),
        values: (_, splits) => splits.map((value) => (value === 0 ? '0' : formatAxis(value))),
      },
    ],
    scales: { y: { range: (_, _min, max) => [0, axisMax ?? Math.max((max ?? 0) * 1.15, 1)] } },
    series: [{}, ...series],
  };
}

/** Returns the indexes of the values without neighbours, which a line alone would not show. */
function findIsolatedPoints({ data }: UPlot, series: number): number[] {
  const values = Array.from(data[series] ?? [], (value) => value ?? null);
  const isGap = (index: number) => (values[index] ?? null) === null;
  return [...values.keys()].filter((at) => !isGap(at) && isGap(at - 1) && isGap(at + 1));
}

/** Renders a small line without axes. */
export function sparkline(values: readonly number[]): Child {
  const max = Math.max(...values, Number.MIN_VALUE);
  const line = values
    .map((value, at) => `${(100 * at) / (values.length - 1)},${23 - 21 * (value / max)}`)
    .join(' ');
  return tag('svg')(
    { class: 'sparkline', viewBox: '0 0 100 24', preserveAspectRatio: 'none', 'aria-hidden': true },
    values.length > 1 && [
      tag('polygon')({ points: `0,24 ${line} 100,24` }),
      tag('polyline')({ points: line }),
    ],
  );
}
