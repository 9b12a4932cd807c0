// Decides where a node that has become too large is divided.

import { NO_BYTES } from '../../../base/bytes.ts';
import { stableBytes } from './dirty-nodes.ts';
import { Cell, FIRST_CELL, isLeaf, offsetsOf, partOf } from './node.ts';

/**
 * Where the node has grown. A tree that grows at one of its ends leaves full pages behind, as in a
 * queue or a bulk build. Elsewhere both parts keep room for further elements.
 */
export type Growth = 'start' | 'middle' | 'end';

export interface Part {
  /** Empty for the first part, which keeps the separator of the whole node. */
  readonly separator: Buffer;
  readonly node: Buffer;
}

/** An inner node is not split below this size, so that long separators cannot make a tree deep. */
const CHILDREN_MIN = 4;

/** Divides a node into pages. An element that is larger than a page gets a leaf of its own. */
export function splitNode(node: Buffer, pageBytes: number, growth: Growth): Part[] {
  const offsets = offsetsOf(node);
  const cuts = chooseCuts(offsets, {
    room: pageBytes - FIRST_CELL,
    cellsMin: isLeaf(node) ? 1 : CHILDREN_MIN,
    growth,
  });
  if (cuts.length === 2) return [{ separator: NO_BYTES, node }];
  const parts = new Array<Part>(cuts.length - 1);
  for (let index = 0; index < parts.length; index++) {
    const cut = cuts[index]!;
    parts[index] = {
      separator: cut === 0 ? NO_BYTES : separatorOf(node, offsets[cut - 1]!),
      node: partOf(node, offsets[cut]!, offsets[cuts[index + 1]!]!),
    };
  }
  return parts;
}

/** Returns the index of the first cell of each part, followed by the number of cells. */
function chooseCuts(
  offsets: readonly number[],
  { room, cellsMin, growth }: { room: number; cellsMin: number; growth: Growth },
): number[] {
  const cells = offsets.length - 1;
  const total = offsets[cells]! - FIRST_CELL;
  const target = growth === 'middle' ? total / Math.ceil(total / room) : room;
  const cuts = [0];
  let bytes = 0;
  for (let step = 0; step < cells; step++) {
    const cell = growth === 'start' ? cells - 1 - step : step;
    const cellBytes = offsets[cell + 1]! - offsets[cell]!;
    if (step - cuts.at(-1)! >= cellsMin && (bytes >= target || bytes + cellBytes > room)) {
      cuts.push(step);
      bytes = 0;
    }
    bytes += cellBytes;
  }
  cuts.push(cells);
  return growth === 'start' ? cuts.map((cut) => cells - cut).reverse() : cuts;
}

/** Returns the shortest separator between the cell at `from` and the next cell. */
function separatorOf(node: Buffer, from: number): Buffer {
  const cell = new Cell(node, from);
  cell.next();
  const { keyFrom, valueFrom } = cell;
  cell.next();
  if (!isLeaf(node)) return cell.key();
  let end = cell.keyFrom;
  for (let at = keyFrom; at < valueFrom && node[at] === node[end]; at++) end += 1;
  return stableBytes(node, cell.keyFrom, Math.min(end + 1, cell.valueFrom));
}
