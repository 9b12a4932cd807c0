// Draws a run of autoscaling as an SVG chart with three panels over one time axis: the rates, the
// nodes and the latency. The periods in which slots move are shaded.

import { fixed } from '../cluster/markdown.ts';

/** The figures of one interval. */
export interface ChartPoint {
  readonly fromSeconds: number;
  readonly toSeconds: number;
  readonly offered: number;
  readonly served: number;
  readonly wanted: number;
  readonly nodes: number;
  readonly isMoving: boolean;
  /** NaN if no request succeeded. */
  readonly medianMs: number;
  readonly p99Ms: number;
}

type Figure = Exclude<keyof ChartPoint, 'isMoving'>;

interface Panel {
  readonly title: string;
  /** The labels of the dashed and of the solid line. */
  readonly lines: Partial<Record<Figure, string>>;
  readonly ticks: readonly number[];
  readonly scale?: (value: number) => number;
}

const WIDTH = 760;
const PLOT = { left: 70, right: 740, top: 44, height: 110, gap: 44 };
const TICK_SECONDS = 30;
const TITLE = 'Autoscaling under CPU quotas';
const LINE_STYLES = ['dashed', 'solid'];
/** The chart paints its own background, so it stays readable on a page with another theme. */
const STYLE = `
text { fill: #1f2328; font: 13px system-ui, sans-serif } .title { font-weight: 600 }
.page { fill: #ffffff } .note { fill: #59636e } .grid { stroke: #d1d9e0 }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .page { fill: #0d1117 } .note { fill: #9198a1 } .grid { stroke: #3d444d }
}
.dashed, .solid { fill: none; stroke-width: 2 } .solid { stroke: #2f81f7 }
.dashed { stroke: #d9822b; stroke-dasharray: 5 3 } .moving { fill: #9198a1; opacity: 0.2 }`;

export function drawTimeChart(points: readonly ChartPoint[]): string {
  const endSeconds = points.at(-1)?.toSeconds ?? 1;
  const xOf = (seconds: number) => {
    return Math.round(PLOT.left + ((PLOT.right - PLOT.left) * seconds) / endSeconds);
  };
  const panels = listPanels(points);
  const bottom = PLOT.top + panels.length * (PLOT.height + PLOT.gap) - PLOT.gap;
  const height = bottom + 48;
  const shapes = [`<rect class="page" width="${WIDTH}" height="${height}" rx="6"/>`];
  for (const [index, panel] of panels.entries()) {
    shapes.push(...drawPanel(panel, points, xOf, PLOT.top + index * (PLOT.height + PLOT.gap)));
  }
  for (let seconds = 0; seconds <= endSeconds; seconds += TICK_SECONDS) {
    const place = `x="${xOf(seconds)}" y="${bottom + 18}" text-anchor="middle"`;
    shapes.push(`<text class="note" ${place}>${seconds} s</text>`);
  }
  const note = 'Slots move in the shaded periods.';
  const size = `width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size}>`,
    `<title>${TITLE}</title>`,
    `<style>${STYLE}\n</style>`,
    ...shapes,
    `<text class="note" x="${PLOT.left}" y="${bottom + 38}">${note}</text>`,
    '</svg>\n',
  ].join('\n');
}

function listPanels(points: readonly ChartPoint[]): Panel[] {
  const rateMax = Math.max(...points.map(({ offered }) => offered));
  const magnitude = 10 ** Math.floor(Math.log10(rateMax / 3));
  const rateStep = magnitude * Math.ceil(rateMax / 3 / magnitude);
  const nodesMax = Math.max(...points.map(({ wanted }) => wanted));
  return [
    {
      title: 'Requests per second',
      lines: { offered: 'offered', served: 'served' },
      ticks: [0, rateStep, 2 * rateStep, 3 * rateStep],
    },
    {
      title: 'Nodes',
      lines: { wanted: 'wanted', nodes: 'members' },
      ticks: Array.from({ length: nodesMax - 1 }, (_, index) => 2 + index),
    },
    {
      title: 'Latency in ms',
      lines: { p99Ms: 'p99', medianMs: 'median' },
      ticks: [1, 10, 100, 1_000, 10_000],
      scale: Math.log10,
    },
  ];
}

function drawPanel(
  { title, lines, ticks, scale = (value) => value }: Panel,
  points: readonly ChartPoint[],
  xOf: (seconds: number) => number,
  top: number,
): string[] {
  const lowest = scale(Math.min(...ticks));
  const range = scale(Math.max(...ticks)) - lowest;
  const yOf = (value: number) => {
    const share = Math.min(1, Math.max(0, (scale(value) - lowest) / range));
    return Math.round(top + PLOT.height * (1 - share));
  };
  const shades = points
    .filter(({ isMoving }) => isMoving)
    .map(({ fromSeconds, toSeconds }) => {
      const size = `width="${xOf(toSeconds) - xOf(fromSeconds)}" height="${PLOT.height}"`;
      return `<rect class="moving" x="${xOf(fromSeconds)}" y="${top}" ${size}/>`;
    });
  const tickStyle = `class="note" x="${PLOT.left - 8}" text-anchor="end"`;
  const grid = ticks.flatMap((tick) => [
    `<path class="grid" d="M${PLOT.left} ${yOf(tick)}H${PLOT.right}"/>`,
    `<text ${tickStyle} y="${yOf(tick) + 4}">${fixed(tick)}</text>`,
  ]);
  const curves = Object.entries(lines).flatMap(([figure, label], index) => {
    const corners = points.flatMap((point) => {
      const value = point[figure as Figure];
      const x = xOf((point.fromSeconds + point.toSeconds) / 2);
      return Number.isNaN(value) ? [] : `${x} ${yOf(value)}`;
    });
    const legendX = PLOT.right - 200 + 100 * index;
    return [
      `<path class="${LINE_STYLES[index]}" d="M${corners.join('L')}M${legendX} ${top - 16}h24"/>`,
      `<text x="${legendX + 30}" y="${top - 12}">${label}</text>`,
    ];
  });
  const heading = `<text class="title" x="${PLOT.left}" y="${top - 12}">${title}</text>`;
  return [heading, ...shades, ...grid, ...curves];
}
