// The canaries of the linearizability checker.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import { isLinearizable, type Operation } from './linear-history.ts';

test('the checker rejects histories that are not linearizable', () => {
  const at = (begun: number, ended: number, own: Partial<Operation>): Operation => {
    return { kind: 'read', id: begun, begun, ended, outcome: 'ok', found: undefined, ...own };
  };
  const written = at(1, 2, { kind: 'write', id: 1 });
  ok(isLinearizable([written, at(3, 4, { found: 1 })]));
  ok(!isLinearizable([written, at(3, 4, {})]), 'a stale read');
  const lost = at(3, Number.POSITIVE_INFINITY, { kind: 'write', id: 2, outcome: 'unknown' });
  ok(
    isLinearizable([written, lost, at(4, 5, { found: 1 }), at(6, 7, { found: 2 })]),
    'a write that takes effect late',
  );
  const back = [at(4, 5, { found: 2 }), at(6, 7, { found: 1 })];
  ok(!isLinearizable([written, lost, ...back]), 'a write that is observed and then undone');
});
