// MOVE takes several steps, between which other clients may write its key.

import { deepEqual, match } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../../src/protocol/keyspace.ts';
import { PageScenario } from '../../scenarios/test-page-scenario.ts';

const SECOND = { ...DEFAULT_KEYSPACE, name: 'second', number: 1 as KeyspaceNumber };

for (const increment of ['INCR k', 'HINCRBY k field 1']) {
  test(`a MOVE that gives up beside ${increment} leaves only the source`, async () => {
    const s = await PageScenario.begin(3, { keyspaces: [DEFAULT_KEYSPACE, SECOND] });
    const words = increment.split(' ');
    let count = Number(await s.send('n1', ...words));
    let isMoving = true;
    const writers = ['n1', 'n1'].map(async (name) => {
      for (const client = s.cluster.connect(name); isMoving; count++) await client.send(...words);
    });
    match(await s.errorOf('n2', 'MOVE', 'k', 1), /^TRYAGAIN .* not moved/);
    isMoving = false;
    await s.world.settle(Promise.all(writers));
    const targetCount = await s.sendAll('n3', [
      ['SELECT', 1],
      ['EXISTS', 'k'],
    ]);
    deepEqual([await s.send('n3', ...words), targetCount], [count + 1, 0]);
  });
}
