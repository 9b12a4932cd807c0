// Tests the restore of a type that an earlier release cannot read.

import { equal, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { withCollections } from '../../../../../src/cluster/keyspace/slot-reads/collection-parts.ts';
import { ClusterMap } from '../../../../../src/cluster/node/cluster-map.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';

for (const length of [10, 10_000]) {
  test(`a document of ${length} bytes is restored only after the upgrade`, async (t) => {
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
    const restore = () => {
      return world.settle(backup.restore({ keyspace: LATEST, extent: 'all', time, parts }));
    };

    const mixed = t.mock.method(
      ClusterMap.prototype,
      'hasRelease',
      (release: number) => release < 6,
    );
    await rejects(restore(), { code: 'NOT_UPGRADED' });
    equal(await scenario.send('n2', 'EXISTS', 'key'), 0);
    mixed.mock.restore();
    await restore();
    equal(await scenario.send('n3', 'JSON.GET', 'key'), text);
  });
}
