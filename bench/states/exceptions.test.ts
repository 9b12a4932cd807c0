// Ties the exceptions of the sweep of states to the manual.

import { deepEqual } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { EXCEPTIONS } from './exceptions.ts';

test('the manual lists exactly the exceptions of the sweep, with their reasons', () => {
  const page = readFileSync(new URL('../../docs/reference/limits.md', import.meta.url), 'utf8');
  const section = page.split('\n## ').find((each) => each.startsWith('Costly states')) ?? '';
  const rows = section.split('\n').filter((line) => line.startsWith('| `'));
  const listed = rows.map((row) => {
    const [, commands, , reason] = row.replaceAll('`', '').split(/ *\| */);
    return { commands, reason };
  });
  deepEqual(
    listed,
    EXCEPTIONS.map(({ commands, reason }) => ({ commands, reason })),
  );
});
