// Runs random histories of an active-active key on the real merge, and on each canary.
// The model leaves out flushes, and disks that lose writes.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { timesOf } from '../../../test/support/inputs/test-repeats.ts';
import { CANARIES } from './rules.ts';
import { runHistory } from './search.ts';

const HISTORIES = timesOf(600);
/** The rarest defect appears in about one of 200 histories. */
const CANARY_HISTORIES_MAX = 3_000;

test('all copies of an active-active key show what the specification says', () => {
  let erasedCount = 0;
  for (let seed = 1; seed <= HISTORIES; seed++) {
    const history = runHistory(seed);
    equal(
      history.violation,
      undefined,
      [`seed ${seed}`, ...history.steps, history.violation].join('\n'),
    );
    erasedCount += history.erasedCount;
  }
  ok(erasedCount > HISTORIES / 4, `purges have erased only ${erasedCount} copies`);
});

for (const [name, defect] of Object.entries(CANARIES)) {
  test(`canary: ${name}`, () => {
    for (let seed = 1; seed <= CANARY_HISTORIES_MAX; seed++) {
      if (runHistory(seed, defect).violation !== undefined) return;
    }
    ok(false, 'no oracle has detected the defect');
  });
}
