// Measures the placements that ring plans for N = 3 while a cluster grows and shrinks. All
// figures except the times are exact and the same on every machine.
//
//   groups     replica groups
//   shares     largest deviation of a node's owned or replicated slots from its share
//   copied     data that a change copies; 1 is one copy of all keys
//   ÷ least    the same, divided by the least that gives each node its share
//   rows       rows of CLUSTER SLOTS

import { ChangingRing, type Measurement } from '../test/support/replication/changing-ring.ts';
import { type MemberOverrides, membersOf } from '../test/support/replication/test-members.ts';

const NODES_MAX = 100;

interface Shape {
  readonly name: string;
  readonly describe: (node: number) => MemberOverrides;
  /** The number of nodes that join or leave together. */
  readonly step?: number;
}

const SHAPES: readonly Shape[] = [
  { name: 'equal nodes', describe: () => ({}) },
  { name: '4 processes each', describe: (node) => ({ host: `h${node >> 2}` }), step: 4 },
  { name: '3 racks, 3 at once', describe: (node) => ({ rack: `r${node % 3}` }), step: 3 },
  { name: '3 racks', describe: (node) => ({ rack: `r${node % 3}` }) },
  { name: '5 racks', describe: (node) => ({ rack: `r${node % 5}` }) },
  { name: 'capacities 1, 2, 4', describe: (node) => ({ capacity: 2 ** (node % 3) }) },
];

export async function run(print: (line: string) => void): Promise<void> {
  print(formatRow('equal nodes', ['groups', 'copied', '÷ least']));
  const ring = new ChangingRing(membersOf(3));
  for (const nodes of [4, 5, 6, 7, 8, 9, 8, 7, 6, 5, 4]) {
    const name = `${ring.members.length} → ${nodes}`;
    const [{ groups, copied, necessary }] = ring.change(membersOf(nodes)) as [Measurement];
    print(formatRow(name, [`${groups}`, copied.toFixed(2), (copied / necessary).toFixed(2)]));
  }
  print(`\nThe worst figures on the way to ${NODES_MAX} nodes and back`);
  print(formatRow('', ['groups/node', 'shares', '÷ least', 'mean', 'rows', 'ms/change']));
  for (const shape of SHAPES) print(formatRow(shape.name, measureShape(shape)));
}

function measureShape({ describe, step = 1 }: Shape): string[] {
  const sizes: number[] = [];
  for (let nodes = 4 * step; nodes <= NODES_MAX; nodes += step) sizes.push(nodes);
  const ring = new ChangingRing(membersOf(3 * step, describe));
  const startMs = performance.now();
  const changes = [...sizes, ...sizes.toReversed().slice(1)].flatMap((nodes) => {
    return ring.change(membersOf(nodes, describe));
  });
  const findWorst = (figure: (change: Measurement) => number) => Math.max(...changes.map(figure));
  const factors = changes.map(({ copied, necessary }) => copied / necessary);
  return [
    findWorst(({ groups, nodes }) => groups / nodes).toFixed(1),
    `${(100 * findWorst(({ shareError }) => shareError)).toFixed(1)} %`,
    Math.max(...factors).toFixed(2),
    (factors.reduce((sum, factor) => sum + factor) / factors.length).toFixed(2),
    findWorst(({ rows }) => rows).toFixed(0),
    ((performance.now() - startMs) / changes.length).toFixed(0),
  ];
}

function formatRow(name: string, cells: readonly string[]): string {
  return name.padEnd(20) + cells.map((cell) => cell.padStart(13)).join('');
}

if (import.meta.main) await run(console.log);
