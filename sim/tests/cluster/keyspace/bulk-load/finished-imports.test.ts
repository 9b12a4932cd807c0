// The records of finished imports.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { LATEST } from '../../../../cluster/cluster.ts';
import { LoadScenario } from '../../../../scenarios/test-load-scenario.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';

test('all members know the last import until a flush', async () => {
  const s = new LoadScenario(await PageScenario.begin(3, {}));
  const read = (name: string) => s.world.settle(s.node(name).loads.imports.read(LATEST));
  const write = (source?: string) => {
    return s.world.settle(s.node('n1').loads.imports.write(LATEST, source));
  };
  await write('first');
  equal(await read('n2'), 'first');
  await write(undefined);
  equal(await read('n3'), undefined);
  await write('second');
  equal(await read('n3'), 'second');
  await s.send('n2', 'FLUSHDB');
  equal(await read('n3'), undefined);
});

test('a flush that deletes key by key also ends the record', async () => {
  const s = new LoadScenario(await PageScenario.begin(3, { keyspaces: [LINEAR] }), LINEAR.number);
  const { imports } = s.node().loads;
  await s.world.settle(imports.write(LINEAR.number, 'source'));
  equal(await s.world.settle(imports.read(LINEAR.number)), 'source');
  await s.send('n2', 'FLUSHDB');
  equal(await s.world.settle(imports.read(LINEAR.number)), undefined);
});
