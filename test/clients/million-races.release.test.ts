// The races of test/support/key-races on three real nodes, for long enough to find a rare anomaly.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-fixture.ts';
import { electLeaders } from '../support/histories/socket-target.ts';
import { KEY_RACES } from '../support/key-races/key-races.ts';
import { findAnomaliesAt } from '../support/key-races/socket-races.ts';

test('a million racing commands have no anomaly', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const ports = cluster.nodes.map(({ url }) => Number(new URL(url).port));
  await electLeaders(ports, 0);
  // The races of small strings are fast enough for this number, if many keys share the batches.
  const races = Object.entries(KEY_RACES).filter(([, { clients, expires, type }]) => {
    return !expires && type === undefined && clients.every((client) => client.type === undefined);
  });
  const anomalies = await findAnomaliesAt(ports, 1_000_000, races, 32);
  equal(anomalies.length, 0, `${anomalies.length} keys: ${anomalies.slice(0, 5).join('\n')}`);
});
