import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { LinkedList } from './linked-list.ts';

test('a linked list keeps the order of a Set through all sequences of three removals', () => {
  for (let sequence = 0; sequence < 27; sequence++) {
    const list = new LinkedList<number>();
    const expected = new Set([0, 1, 2]);
    const links = [...expected].map((item) => list.add(item));
    for (const digit of sequence.toString(3).padStart(3, '0')) {
      list.remove(links[Number(digit)]!);
      expected.delete(Number(digit));
      deepEqual(list.toArray(), [...expected]);
      equal(list.isEmpty, expected.size === 0);
    }
    list.add(3);
    deepEqual(list.toArray(), [...expected, 3]);
  }
});
