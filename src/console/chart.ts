// A time-series line chart, rendered by uPlot.

import { type ComponentChild, h } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import UPlot from 'uplot/dist/uPlot.esm.js';

export interface Line {
  readonly name: string;
  /** A CSS colour or colour variable. */
  readonly color: string;
  /** One value per timestamp; undefined if unknown. */
  readonly values: readonly (number | undefined)[];
}

export interface ChartProps {
  readonly title: string;
  /** Timestamps in Unix milliseconds, ascending. */
  readonly times: readonly number[];
  readonly lines: readonly Line[];
  readonly text: (value: number) => string;
}

const HEIGHT = 200;
const SPAN_SECONDS_MIN = 600;

function formatTime(seconds: number): string {
  return new Date(seconds * 1_000).toLocaleTimeString('en-GB', { timeStyle: 'short' });
}

/**
 * Returns whether dark mode is on. A chart must be redrawn when that changes, because its colours
 * are fixed when it is drawn.
 */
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

export function Chart({ title, times, lines, text }: ChartProps): ComponentChild {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot>(undefined);
  const data = [
    times.map((ms) => ms / 1_000),
    ...lines.map(({ values }) => [...values]),
  ] as UPlot.AlignedData;
  const shape = lines.map(({ name }) => name).join();
  const isDark = useDarkMode();
  useEffect(() => {
    const element = container.current as HTMLDivElement;
    const color = (value: string) => {
      element.style.color = value;
      const known = getComputedStyle(element).color;
      element.style.color = '';
      return known;
    };
    const axis = {
      stroke: color('var(--quiet)'),
      grid: { stroke: color('var(--line)'), width: 1 },
      ticks: { show: false },
    };
    const clock = (_: UPlot, splits: number[]) => splits.map(formatTime);
    const values = (_: UPlot, splits: number[]) => splits.map(text);
    const chart = new UPlot(
      {
        width: element.clientWidth,
        height: HEIGHT,
        cursor: { points: { show: false } },
        axes: [
          { ...axis, values: clock, space: 80 },
          { ...axis, values, size: 70 },
        ],
        scales: {
          x: { range: (_, min, max) => [Math.min(min, max - SPAN_SECONDS_MIN), max] },
          y: { range: (_, _min, max) => [0, Math.max(max * 1.1, 1)] },
        },
        series: [
          {
            label: 'Time',
            value: (_: UPlot, value: number | null) => (value === null ? '' : formatTime(value)),
          },
          ...lines.map((line) => ({
            label: line.name,
            stroke: color(line.color),
            width: 1.5,
            value: (_: UPlot, value: number | null) => (value === null ? '–' : text(value)),
          })),
        ],
      },
      data,
      element,
    );
    plot.current = chart;
    const watch = new ResizeObserver(() => {
      chart.setSize({ width: element.clientWidth, height: HEIGHT });
    });
    watch.observe(element);
    return () => {
      watch.disconnect();
      chart.destroy();
      plot.current = undefined;
    };
  }, [shape, isDark]);
  useEffect(() => plot.current?.setData(data), [data]);
  const latest = lines.map(({ name, values }) => `${name} ${text(values.at(-1) ?? 0)}`).join(', ');
  return h('div', {
    class: 'chart',
    ref: container,
    role: 'img',
    'aria-label': `${title}: ${latest}`,
  });
}
