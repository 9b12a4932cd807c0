// Tests the two forms of --dcs.

import { equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { assignDataCenters, parseNodeCounts } from './dev-data-centers.ts';

function listDataCenters(dcs: string, count: number): string {
  const dataCenterOf = assignDataCenters(dcs, count);
  return Array.from({ length: count }, (_, index) => dataCenterOf(index)).join();
}

test('counts place a node whatever the size of the cluster, and names divide the nodes', () => {
  equal(listDataCenters('a=2,b=2,c=1', 5), 'a,a,b,b,c');
  equal(listDataCenters('a=2,b=2,c=1', 2), 'a,a');
  equal(listDataCenters('a=2,b=1', 5), 'a,a,b,a,a');
  equal(listDataCenters('a,b', 6), 'a,a,a,b,b,b');
});

test('invalid counts are explained', () => {
  for (const [dcs, message] of [
    ['east=3,west', /"west" in --dcs is not a data center with at least one node/],
    ['east=0', /"east=0" in --dcs/],
    ['east=1,east=2', /names east twice/],
    ['=3', /"" cannot be the name of a data center/],
    ['n1=3', /"n1" cannot be the name of a data center/],
  ] as const) {
    throws(() => parseNodeCounts(dcs), { code: 'BAD_OPTION', message });
  }
});

test('any text is a layout or a BAD_OPTION', async () => {
  const piece = fc.oneof(fc.constantFrom('east', '=', ',', '3', '99999999999'), fc.string());
  await fc.assert(
    fc.property(fc.array(piece), (pieces) => {
      readOrExpectedError(() => listDataCenters(pieces.join(''), 3), ['BAD_OPTION']);
    }),
  );
});
