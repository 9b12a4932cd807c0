// Draws Kvorum ÷ rival as an SVG bar chart. The bars start at 1 on a logarithmic axis, so half the
// rate is as long as twice the rate. The chart paints its own background, so it stays readable on a
// page whose theme differs from the colour scheme of the browser.

import type { Headline } from './headlines.ts';

const WIDTH = 760;
const ROW_HEIGHT = 26;
const PLOT = { left: 320, right: 730, top: 44, bottomMargin: 32 };
/** The axis extends this many doublings beyond the longest bars, to leave room for their labels. */
const LABEL_DOUBLINGS = 0.7;
const TITLE = 'Operations per second, Kvorum ÷ rival';

export const CHART_STYLE = `
text { fill: #1f2328; font: 13px system-ui, sans-serif } .title { font-weight: 600 }
.page { fill: #ffffff } .note { fill: #59636e } .grid { stroke: #d1d9e0 } .even { stroke: #59636e }
.win { fill: #2f81f7 } .loss { fill: #d9822b }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .page { fill: #0d1117 } .note { fill: #9198a1 }
  .grid { stroke: #3d444d } .even { stroke: #9198a1 }
}`;

export function drawRatioChart(headlines: readonly Headline[]): string {
  const doublings = headlines.map(({ ratio }) => Math.log2(Number(ratio)));
  const lowest = Math.min(-1, ...doublings) - LABEL_DOUBLINGS;
  const highest = Math.max(1, ...doublings) + LABEL_DOUBLINGS;
  const xOf = (doubling: number) => {
    return Math.round(
      PLOT.left + ((PLOT.right - PLOT.left) * (doubling - lowest)) / (highest - lowest),
    );
  };
  const bottom = PLOT.top + ROW_HEIGHT * headlines.length;
  const height = bottom + PLOT.bottomMargin;
  const even = xOf(0);
  const shapes = [
    `<rect class="page" width="${WIDTH}" height="${height}" rx="6"/>`,
    `<text class="title" x="16" y="28">${TITLE}</text>`,
    `<text class="note" x="${even - 8}" y="28" text-anchor="end">← slower</text>`,
    `<text class="note" x="${even + 8}" y="28">faster →</text>`,
  ];
  for (let doubling = Math.ceil(lowest); doubling <= highest; doubling++) {
    const [x, style] = [xOf(doubling), doubling === 0 ? 'even' : 'grid'];
    const tick = doubling < 0 ? `1/${2 ** -doubling}` : 2 ** doubling;
    shapes.push(
      `<path class="${style}" d="M${x} ${PLOT.top - 4}V${bottom}"/>`,
      `<text class="note" x="${x}" y="${bottom + 18}" text-anchor="middle">${tick}</text>`,
    );
  }
  for (const [index, { title, rival, ratio }] of headlines.entries()) {
    const [x, y] = [xOf(doublings[index] as number), PLOT.top + ROW_HEIGHT * index];
    const bar = `x="${Math.min(x, even)}" y="${y + 3}" width="${Math.abs(x - even)}" height="16"`;
    const label = x < even ? `x="${x - 6}" text-anchor="end"` : `x="${x + 6}"`;
    shapes.push(
      `<text x="16" y="${y + 16}">${title.replaceAll('`', '')}</text>`,
      `<text class="note" x="${PLOT.left - 70}" y="${y + 16}">${rival}</text>`,
      `<rect class="${x < even ? 'loss' : 'win'}" ${bar}/>`,
      `<text ${label} y="${y + 16}">${ratio}</text>`,
    );
  }
  const size = `width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size}>`,
    `<title>${TITLE}</title>`,
    `<style>${CHART_STYLE}\n</style>`,
    ...shapes,
    '</svg>\n',
  ].join('\n');
}
