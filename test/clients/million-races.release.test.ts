// The races of test/support/key-races on three real nodes, for long enough to find a rare anomaly.
// RACE_COMMANDS=50000 shortens the run.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-fixture.ts';
import { electLeaders } from '../support/histories/socket-target.ts';
import { KEY_RACES } from '../support/key-races/key-races.ts';
import { findAnomaliesAt } from '../support/key-races/socket-races.ts';

const COMMANDS = Number(process.env.RACE_COMMANDS ?? 1_000_000);
/** A short run has fewer lanes, so that it also fits a busy machine. */
const LANES = Math.min(32, Math.ceil(COMMANDS / 2_000));
/** The races of small strings are fast enough for this number, if many keys share the batches. */
const RACES = Object.entries(KEY_RACES).filter(([, { clients, expires, type }]) => {
  return !expires && type === undefined && clients.every((client) => client.type === undefined);
});

for (const database of [0, 1]) {
  test(`a million racing commands have no anomaly in database ${database}`, async (t) => {
    const cluster = await startCluster({ nodes: 3, owner: t });
    const ports = cluster.nodes.map(({ url }) => Number(new URL(url).port));
    await electLeaders(ports, database);
    const options = { count: COMMANDS, database, laneCount: LANES, races: RACES };
    const anomalies = await findAnomaliesAt(ports, options);
    equal(anomalies.length, 0, `${anomalies.length} keys: ${anomalies.slice(0, 5).join('\n')}`);
  });
}
