// Tests commands whose results take several entries of the log.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { membersFrom, PageScenario } from '../../../../scenarios/test-page-scenario.ts';

test('a result that is larger than an entry is written atomically', async () => {
  const scenario = await PageScenario.begin();
  const members = membersFrom(0, 120, 100_000);
  for (const from of [0, 40, 80]) await scenario.add('n1', 'z', members.slice(from, from + 40));
  const copy = [['MULTI'], ['INCR', 'n'], ['COPY', 'z', 'copy'], ['DEL', 'z'], ['EXEC']];
  deepEqual(await scenario.sendAll('n2', copy), [1, 1, 1]);
  await scenario.crash('n1');
  await scenario.expect('n3', 'copy', members);
});
