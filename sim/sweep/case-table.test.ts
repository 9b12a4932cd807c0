// Checks that the sweep leaves out no command of the table.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { CASES, findMissingCases } from './case-table.ts';
import { describeCase } from './sweep-case.ts';

test('each command has a case in sim/sweep/cases/ for each of its dimensions', () => {
  deepEqual(findMissingCases(CASES), []);
});

test('canary: a missing subcommand or dimension is reported', () => {
  const omitted = /XGROUP SETID|^keys.*BZPOPMAX|^waiting.*BLMOVE|^arguments.*HMGET|^elem.*SREM/;
  deepEqual(findMissingCases(CASES.filter((each) => !omitted.test(describeCase(each)))).sort(), [
    'blmove has no case for waiting clients',
    'bzpopmax has no case for keys',
    'hmget has no case for arguments or patterns',
    'srem has no case for elements',
    'xgroup|setid has no case',
  ]);
});
