// Each key is linearizable under racing clients, on each shape (test/support/key-races).

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { electLeaders } from '../support/histories/socket-target.ts';
import { findAnomaliesAt } from '../support/key-races/socket-races.ts';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';

test('racing commands on one key are linearizable', async (t) => {
  const cluster = await useSharedCluster(t);
  const ports = cluster.endpoints.map(({ port }) => port);
  await electLeaders(ports, 0);
  const anomalies = await findAnomaliesAt(ports, { count: 2_800 });
  equal(anomalies.length, 0, anomalies.join('\n'));
});
