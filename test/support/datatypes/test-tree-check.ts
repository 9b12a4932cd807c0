// Verifies the structure of a collection, for tests and for the simulator's oracle.

import assert from 'node:assert/strict';
import { decodeHead } from '../../../src/parts/datatypes/head.ts';
import { Cell, countOf, FIRST_CELL, isLeaf } from '../../../src/parts/datatypes/tree/node.ts';
import type { PageNumber } from '../../../src/parts/datatypes/tree/pages.ts';

/**
 * Throws unless all counts are right, all leaves of a tree have the same depth, and no page is
 * empty or referred to twice. Returns the pages that the collection uses.
 */
export function checkTrees(head: Buffer, read: (page: PageNumber) => Buffer): Set<PageNumber> {
  const { roots, nextPage } = decodeHead(head);
  const used = new Set<PageNumber>();
  const heightOf = (node: Buffer, count: number): number => {
    assert.equal(countOf(node), count, 'a node has as many elements as its parent states');
    if (isLeaf(node)) return 0;
    const heights = new Set<number>();
    for (const cell = new Cell(node); cell.nextChild();) {
      assert.ok(cell.page < nextPage && !used.has(cell.page), `page ${cell.page} is used once`);
      used.add(cell.page);
      const child = read(cell.page);
      assert.ok(child.length > FIRST_CELL, `page ${cell.page} is not empty`);
      heights.add(heightOf(child, cell.count));
    }
    assert.equal(heights.size, 1, 'all leaves have the same depth');
    return 1 + Math.max(...heights);
  };
  for (const { node, count } of roots) heightOf(node, count);
  return used;
}
