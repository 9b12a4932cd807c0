// Tests the restore of a type that is one value, and a key of a type that a node does not know.

import { equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { COLLECTION_TYPES, type CollectionType } from '../../../../../src/base/data-types.ts';
import { withCollections } from '../../../../../src/cluster/keyspace/slot-reads/collection-parts.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';

for (const length of [10, 10_000]) {
  test(`a document of ${length} bytes is restored`, async () => {
    const scenario = await PageScenario.begin(3);
    const { cluster, world } = scenario;
    const { backup } = cluster.node('n1') as Node;
    const text = `"${'.'.repeat(length - 2)}"`;
    await scenario.send('n2', 'JSON.SET', 'key', '$', text);
    const slots = [slotOf(Buffer.from('key'))];
    const page = await world.settle(backup.copies({ keyspace: LATEST, slots }));
    const pieces = withCollections(LATEST, page.parts, (cursor) => backup.chunk(LATEST, cursor));
    const parts = Buffer.concat(await world.settle(Array.fromAsync(pieces)));
    await scenario.send('n2', 'DEL', 'key');
    await world.runFor(10);
    const { time } = await world.settle(backup.survey(LATEST));
    await world.settle(backup.restore({ keyspace: LATEST, extent: 'all', time, parts }));
    equal(await scenario.send('n3', 'JSON.GET', 'key'), text);
  });
}

test('TYPE of a key of an unknown type is an error, and its node goes on', async (t) => {
  const scenario = await PageScenario.begin(4);
  await scenario.send('n1', 'JSON.SET', 'key', '$', '{}');
  await scenario.world.runFor(200);
  const types = COLLECTION_TYPES as CollectionType[];
  const forgotten = types.splice(types.indexOf('json'));
  t.after(() => types.push(...forgotten));
  for (const name of scenario.cluster.names) {
    match(JSON.stringify(await scenario.send(name, 'TYPE', 'key')), /unknown type 5/);
    equal(await scenario.send(name, 'EXISTS', 'key'), 1);
  }
});
