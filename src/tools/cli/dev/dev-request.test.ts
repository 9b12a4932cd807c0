// Tests the validation of the requests to a development cluster.

import { deepEqual, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { parseDevRequest } from './dev-request.ts';

const NAMES = ['n1', 'n2', 'n3'];
const NODES = NAMES.map((name) => ({ name, dataCenter: undefined }));
const PLACED = NAMES.map((name) => ({ name, dataCenter: name === 'n1' ? 'east' : 'west' }));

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
    throws(() => parseDevRequest(request, NODES), { code: 'BAD_OPTION', message });
  }
  throws(
    () => parseDevRequest({ action: 'isolate', node: 'n1' }, NODES.slice(0, 1)),
    /has one node/,
  );
});

test('the name of a data center stands for its nodes', () => {
  for (const [request, expected] of [
    [
      { action: 'lose', node: 'west' },
      { action: 'lose', names: ['n2', 'n3'] },
    ],
    [
      { action: 'partition', groups: [['west']] },
      { action: 'partition', groups: [['n2', 'n3']] },
    ],
    [
      { action: 'delay', node: 'east', ms: 5 },
      { action: 'delay-data-center', name: 'east', ms: 5 },
    ],
    [
      { action: 'delay', node: 'n1', ms: 5 },
      { action: 'delay-node', name: 'n1', ms: 5 },
    ],
  ]) {
    deepEqual(parseDevRequest(request, PLACED), expected);
  }
});

test('an invalid request for a data center is explained', () => {
  throws(() => parseDevRequest({ action: 'lose', node: 'wset' }, PLACED), {
    message: 'the cluster has no node or data center "wset"',
    fix: 'Name one of n1, n2, n3, east, west.',
  });
  for (const [request, message] of [
    [{ action: 'lose', node: 'west' }, /no nodes besides west/],
    [{ action: 'isolate', node: 'west' }, /no nodes besides west/],
    [{ action: 'delay', node: 'west', ms: 5 }, /no nodes besides west/],
    [{ action: 'partition', groups: [['west'], ['n2']] }, /lists n2 twice/],
    [{ action: 'add-node', dataCenter: 'n4' }, /"n4" cannot be the name of a data center/],
    [{ action: 'add-node', dataCenter: '--dc' }, /cannot be the name of a data center/],
    [{ action: 'add-node', count: 0 }, /number of new nodes cannot be 0/],
  ] as const) {
    throws(() => parseDevRequest(request, PLACED.slice(1)), { code: 'BAD_OPTION', message });
  }
  throws(() => parseDevRequest({ action: 'kill' }, NODES), /has no node undefined/);
});

test('any JSON is a request or a BAD_OPTION', async () => {
  const any = fc.jsonValue({ maxDepth: 2 });
  const node = fc.oneof(fc.constantFrom(...NAMES, 'west'), any);
  const action = fc.constantFrom('kill', 'partition', 'delay', 'lose', 'add-node');
  const request = fc.record({
    action,
    node,
    groups: fc.oneof(fc.array(fc.array(node)), any),
    ms: any,
    dataCenter: node,
    count: any,
  });
  await fc.assert(
    fc.property(fc.oneof(request, any), (input) => {
      readOrExpectedError(() => parseDevRequest(input, PLACED), ['BAD_OPTION']);
    }),
  );
});
