import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { hasChangedAround, hasTestChanged } from './declarations.ts';

const PRODUCT = `
// ────────────────────────────────────────
export class Log {
  append() {
    // A comment.
    write();
    sync();
  }

  trim() {
    remove();
  }
}`;

const TESTS = `
import { start } from './cluster.ts';
const shared = start();
test('the killer', () => check());
test('a neighbour', () => verify());
`;

test('a mutant depends on the code of its own method only', () => {
  const relevant = ['write', 'sync', 'comment', 'remove'].filter((word) => {
    return hasChangedAround('sync();', { before: PRODUCT.replace(word, 'old'), after: PRODUCT });
  });
  deepEqual(relevant, ['write', 'sync']);
  ok(hasChangedAround('sync();', { before: undefined, after: PRODUCT }));
});

test('a killer depends on its own code and on shared code, but not on other tests', () => {
  const listRelevant = (title: string) => {
    return ['cluster', 'shared', 'check', 'verify'].filter((word) => {
      return hasTestChanged(title, { before: TESTS.replace(word, 'old'), after: TESTS });
    });
  };
  deepEqual(listRelevant('the killer'), ['shared', 'check']);
  deepEqual(listRelevant('a computed title'), ['shared', 'check', 'verify']);
  ok(!hasTestChanged('the killer', { before: TESTS, after: `${TESTS}const added = 1;` }));
  ok(hasTestChanged('the killer', { before: undefined, after: TESTS }));
});
