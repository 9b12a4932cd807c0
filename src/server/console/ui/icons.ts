// The console's icons: strokes on a grid of 20 by 20.

import { type Child, tag } from './tags.ts';

const circle = (x: number, y: number, r: number) =>
  `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;

const PATHS = {
  overview: 'M3 3h6v8H3zM12 3h5v4h-5zM12 10h5v7h-5zM3 14h6v3H3z',
  nodes: 'M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h.01M6 14h.01',
  metrics: 'M3 3v14h14M6 12l3-4 3 2.5 4.5-5.5',
  ring: `${circle(10, 10, 7)}${circle(10, 10, 3)}M10 3v4M16 13.5l-3.4-2M4 13.5l3.4-2`,
  copy: 'M7 7h10v10H7zM13 7V3H3v10h4',
  events: 'M7 5h10M7 10h10M7 15h10M3.5 5h.01M3.5 10h.01M3.5 15h.01',
  key: `${circle(6.5, 13.5, 3.5)}M9 11l8-8M14 6l2.5 2.5`,
  terminal: 'M4 5l5 5-5 5M11 15h6',
  layers: 'M10 3l7 3.5-7 3.5-7-3.5zM3 10l7 3.5 7-3.5M3 13.5l7 3.5 7-3.5',
  code: 'M7 5l-5 5 5 5M13 5l5 5-5 5',
  clock: `${circle(10, 10, 7)}M10 6v4l3 2`,
  clients: 'M3 4h14v9H3zM7 17h6M10 13v4',
  user: `${circle(10, 6.5, 3.2)}M4 17a6 5 0 0 1 12 0`,
  archive: 'M2.5 4h15v4h-15zM4 8v8.5h12V8M8 11.5h4',
  plug: 'M7 2.5v4M13 2.5v4M5 6.5h10V9a5 5 0 0 1-10 0zM10 14v3.5',
  menu: 'M3 5h14M3 10h14M3 15h14',
  chevron: 'M8 5l5 5-5 5',
  back: 'M12 5l-5 5 5 5',
  folder: 'M2.5 4.5h5l2 2h8v9h-15z',
  search: `${circle(9, 9, 5.5)}M13 13l4 4`,
  plus: 'M10 4v12M4 10h12',
  edit: 'M3.5 16.5l1-4 9-9 3 3-9 9zM11.5 5.5l3 3',
  trash: 'M3.5 5.5h13M8 5.5V3h4v2.5M5 5.5L6 17h8l1-11.5',
  reload: 'M16.5 10a6.5 6.5 0 1 1-2.2-4.9M15 2v3.5h-3.5',
  close: 'M5 5l10 10M15 5L5 15',
  ok: `${circle(10, 10, 7.5)}M6.5 10.2l2.5 2.5 4.5-5`,
  warning: 'M10 3l8 14H2zM10 8.5v3.5M10 14.5h.01',
  info: `${circle(10, 10, 7.5)}M10 9.5V14M10 6.5h.01`,
} as const;

export type IconName = keyof typeof PATHS;

/** Renders an icon, which screen readers skip. */
export function icon(name: IconName): Child {
  const attributes = {
    class: `icon ${name}-icon`,
    viewBox: '0 0 20 20',
    'aria-hidden': true,
  } as const;
  return tag('svg')(attributes, tag('path')({ d: PATHS[name] }));
}

/** Renders the logo: a ring of three replicas. */
export function logo(): Child {
  const arcs = [0, 120, 240].map((degrees, index) => {
    const transform = `rotate(${degrees} 16 16)`;
    return tag('path')({ d: 'M18.3 5.2a11 11 0 0 1 8.2 14.2', transform, class: `arc-${index}` });
  });
  return tag('svg')({ class: 'logo', viewBox: '0 0 32 32', 'aria-hidden': true }, arcs);
}
