// The races of test/support/key-races on three real nodes, for long enough to find a rare anomaly.
// RACE_COMMANDS=50000 shortens the run.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-fixture.ts';
import { electLeaders } from '../support/histories/socket-target.ts';
import { KEY_RACES } from '../support/key-races/key-races.ts';
import { findAnomaliesAt } from '../support/key-races/socket-races.ts';
import { metricsOf } from '../support/node-metrics.ts';

const COMMANDS = Number(process.env.RACE_COMMANDS ?? 1_000_000);
/** A short run has fewer lanes, so that it also fits a busy machine. */
const LANES = Math.min(32, Math.ceil(COMMANDS / 2_000));
/** The races of small strings are fast enough for this number, if many keys share the batches. */
const RACES = Object.entries(KEY_RACES).filter(([, { clients, expires, type }]) => {
  return !expires && type === undefined && clients.every((client) => client.type === undefined);
});

/** Each client draws one of `nodes`. Most clients on one node give it the read lease. */
const RUNS = [
  { where: 'in database 0', database: 0, nodes: [0, 1, 2] },
  { where: 'in database 1', database: 1, nodes: [0, 1, 2] },
  { where: 'mostly through one node', database: 0, nodes: [0, 0, 0, 0, 0, 0, 1, 2] },
];

for (const { database, nodes, where } of RUNS) {
  test(`a million racing commands have no anomaly ${where}`, async (t) => {
    const cluster = await startCluster({ nodes: 3, owner: t });
    const ports = cluster.nodes.map(({ url }) => Number(new URL(url).port));
    await electLeaders(ports, database);
    const options = { count: COMMANDS, database, laneCount: LANES, races: RACES };
    const anomalies = await findAnomaliesAt(
      nodes.map((node) => ports[node]!),
      options,
    );
    equal(anomalies.length, 0, `${anomalies.length} keys: ${anomalies.slice(0, 5).join('\n')}`);
    const localReads = (await metricsOf(cluster.nodes[0]!))('kvorum_local_reads_total');
    t.diagnostic(`${localReads} local reads`);
    if (nodes.length > ports.length) ok(localReads > COMMANDS / 100, `${localReads} local reads`);
  });
}
