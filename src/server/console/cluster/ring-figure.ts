// Draws the ring. Slots run clockwise from the top. The band has the colour of the node that serves
// each slot, the bars outside it show the requests, and a needle marks the slot of one key.

import { SLOTS } from '../api/key-access.ts';
import type { Cluster } from '../shell/contexts.ts';
import { formatCount, sum } from '../text/formatting.ts';
import { type Child, tag } from '../ui/tags.ts';
import { colorOf } from './node-marks.ts';

const BAND = { inner: 112, outer: 136 };
const BARS = { inner: 141, lengthMax: 54 };
/** An even load fills only this share of the bars' length, so that hot ranges stand out. */
const EVEN_LENGTH = 0.4;

const path = tag('path');
const text = tag('text');

export function ringFigure(
  cluster: Cluster,
  sectors: readonly number[],
  slot: number | undefined,
): Child {
  const { owners } = cluster.status;
  const band = owners.map(([from, to, name]) => {
    const d = wedge(from, to + 1, BAND.inner, BAND.outer);
    return path(
      { d, fill: colorOf(cluster, name), class: owners.length < 200 ? 'band' : '' },
      tag('title')(`${name}: slots ${from} to ${to}`),
    );
  });
  const total = sum(sectors);
  const width = SLOTS / sectors.length;
  const scale = Math.max(...sectors, total / sectors.length / EVEN_LENGTH);
  const bars = sectors.map((rate, index) => {
    if (rate === 0) return null;
    const from = index * width;
    const d = wedge(
      from + width * 0.15,
      from + width * 0.85,
      BARS.inner,
      BARS.inner + 1.5 + (BARS.lengthMax * rate) / scale,
    );
    return path(
      { d, class: 'load' },
      tag('title')(
        `Slots ${from} to ${from + width - 1}: ${formatCount(rate)} requests per second`,
      ),
    );
  });
  const labels = [0, 1, 2, 3].map((quarter) => {
    const [x, y] = pointAt((quarter * SLOTS) / 4, BAND.inner - (quarter % 2 === 0 ? 12 : 22));
    return text({ x, y, class: 'tick' }, formatCount((quarter * SLOTS) / 4));
  });
  const [value, caption] =
    slot === undefined
      ? [formatCount(total), 'requests per second']
      : [formatCount(slot), 'slot of the key'];
  return tag('svg')(
    {
      class: 'ring',
      viewBox: '-200 -200 400 400',
      role: 'img',
      'aria-label': `Ring of slots. ${value} ${caption}.`,
    },
    band,
    bars,
    labels,
    slot !== undefined && needle(slot),
    text({ y: -6, class: 'value' }, value),
    text({ y: 20, class: 'caption' }, caption),
  );
}

function needle(slot: number): Child {
  const [cx, cy] = pointAt(slot, (BAND.inner + BAND.outer) / 2);
  const d = `M${pointAt(slot, 72)}L${cx},${cy}`;
  return tag('g')({ class: 'needle' }, path({ d }), tag('circle')({ cx, cy, r: 7 }));
}

function pointAt(slot: number, radius: number): readonly [x: number, y: number] {
  const angle = (2 * Math.PI * slot) / SLOTS;
  return [
    Number((radius * Math.sin(angle)).toFixed(2)),
    Number((-radius * Math.cos(angle)).toFixed(2)),
  ];
}

/** Returns the path of the area between two slots and two radii. */
function wedge(from: number, to: number, inner: number, outer: number): string {
  // Each side consists of two arcs, because one arc cannot be a full circle.
  const middle = (from + to) / 2;
  const arc = (slot: number, radius: number, sweep: number) =>
    `A${radius},${radius} 0 0 ${sweep} ${pointAt(slot, radius)}`;
  const outside = `M${pointAt(from, outer)}${arc(middle, outer, 1)}${arc(to, outer, 1)}`;
  return `${outside}L${pointAt(to, inner)}${arc(middle, inner, 0)}${arc(from, inner, 0)}Z`;
}
