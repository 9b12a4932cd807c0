// Tests the validation of the requests to a development cluster.

import { throws } from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { parseDevRequest } from './dev-request.ts';

const NAMES = ['n1', 'n2', 'n3'];

test('an invalid request is explained', () => {
  for (const [request, message] of [
    [{ action: 'kill', node: 0 }, /has no node 0/],
    [{ action: 'delay', node: 'n1', ms: -1 }, /delay cannot be -1/],
    [{ action: 'delay', node: 'n1', ms: 10_001 }, /delay cannot be 10001/],
    [{ action: 'partition', groups: ['n1', 'n2'] }, /each a list/],
    [{ action: 'partition', groups: [[['n1'], ['n2']]] }, /each a list/],
    [{ action: 'partition', groups: [['n1'], NAMES] }, /lists n1 twice/],
    [{ action: 'partition', groups: [NAMES] }, /splits nothing/],
  ] as const) {
    throws(() => parseDevRequest(request, NAMES), { code: 'BAD_OPTION', message });
  }
  throws(() => parseDevRequest({ action: 'isolate', node: 'n1' }, ['n1']), /has one node/);
});

test('any JSON is a request or a BAD_OPTION', () => {
  const any = fc.jsonValue({ maxDepth: 2 });
  const node = fc.oneof(fc.constantFrom(...NAMES), any);
  const action = fc.constantFrom('kill', 'partition', 'delay');
  const request = fc.record({
    action,
    node,
    groups: fc.oneof(fc.array(fc.array(node)), any),
    ms: any,
  });
  fc.assert(
    fc.property(fc.oneof(request, any), (input) => {
      readOrExpectedError(() => parseDevRequest(input, NAMES), ['BAD_OPTION']);
    }),
  );
});
