// Draws small line charts side by side as SVG, with a logarithmic x axis and a y axis that begins
// at zero. It has its own background, so that it is readable on light and dark pages.

export interface Panel {
  readonly title: string;
  readonly lines: readonly {
    readonly name: string;
    /** The points of a line. `y` is NaN if the value was not measured. */
    readonly points: readonly { readonly x: number; readonly y: number }[];
  }[];
}

const COLUMNS = 3;
const CELL = { width: 280, height: 190 };
const PLOT = { left: 50, right: 260, top: 40, bottom: 160 };
const LEGEND_HEIGHT = 24;
const COLOURS = ['#2f81f7', '#d29922', '#3fb950', '#db61a2'];

const STYLE = `
  .page { fill: #ffffff } text { fill: #1f2328; font: 12px system-ui, sans-serif }
  .grid { stroke: #d1d9e0 } .line { fill: none; stroke-width: 2 }
  @media (prefers-color-scheme: dark) {
    .page { fill: #0d1117 } text { fill: #e6edf3 } .grid { stroke: #3d444d }
  }`;

export function growthPlot(title: string, panels: readonly Panel[]): string {
  const width = COLUMNS * CELL.width;
  const height = Math.ceil(panels.length / COLUMNS) * CELL.height + LEGEND_HEIGHT;
  const cells = panels.map((panel, index) => {
    const left = (index % COLUMNS) * CELL.width;
    const top = Math.floor(index / COLUMNS) * CELL.height;
    return `<g transform="translate(${left} ${top})">${drawPanel(panel)}</g>`;
  });
  const legend = panels[0]?.lines.map(({ name }, index) => {
    const at = `x="${PLOT.left + index * 120}" y="${height - 10}"`;
    return `<text ${at} style="fill:${COLOURS[index]}">${name}</text>`;
  });
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}">`,
    `<title>${title}</title>`,
    `<style>${STYLE}\n</style>`,
    `<rect class="page" width="${width}" height="${height}"/>`,
    ...cells,
    ...(legend ?? []),
    '</svg>\n',
  ].join('\n');
}

function drawPanel({ title, lines }: Panel): string {
  const known = lines.map(({ points }) => points.filter(({ y }) => !Number.isNaN(y)));
  const powers = known.flat().map(({ x }) => Math.log10(x));
  const [first, last] = [Math.floor(Math.min(...powers)), Math.ceil(Math.max(...powers))];
  const yMax = roundUpToNice(Math.max(...known.flat().map(({ y }) => y)));
  const toX = (power: number) =>
    interpolate(PLOT.left, PLOT.right, (power - first) / (last - first));
  const toY = (y: number) => interpolate(PLOT.bottom, PLOT.top, y / yMax);
  const grid = [0, yMax / 2, yMax].map((y) => {
    const line = `<path class="grid" d="M${PLOT.left} ${toY(y)}H${PLOT.right}"/>`;
    return `${line}<text x="${PLOT.left - 6}" y="${toY(y) + 4}" text-anchor="end">${y}</text>`;
  });
  const decades = Array.from({ length: last - first + 1 }, (_, index) => first + index);
  const ticks = decades.map((power) => {
    const text = `10<tspan dy="-4" font-size="9">${power}</tspan>`;
    return `<text x="${toX(power)}" y="${PLOT.bottom + 18}" text-anchor="middle">${text}</text>`;
  });
  const curves = known.map((points, index) => {
    const coordinates = points.map(({ x, y }) => [toX(Math.log10(x)), toY(y)] as const);
    const dots = coordinates.map(([x, y]) => `<circle cx="${x}" cy="${y}" r="3"/>`).join('');
    const path = `<path class="line" stroke="${COLOURS[index]}" d="M${coordinates.join('L')}"/>`;
    return `${path}<g fill="${COLOURS[index]}">${dots}</g>`;
  });
  const heading = `<text x="${PLOT.left}" y="24" font-weight="600">${title}</text>`;
  return [heading, ...grid, ...ticks, ...curves].join('');
}

function interpolate(from: number, to: number, fraction: number): number {
  return Math.round(10 * (from + (to - from) * fraction)) / 10;
}

/** The smallest of 1, 2, 4, 5, 8 and 10 times a power of ten that is at least `value`. */
function roundUpToNice(value: number): number {
  if (value <= 0) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return ([1, 2, 4, 5, 8].find((step) => step * power >= value) ?? 10) * power;
}
