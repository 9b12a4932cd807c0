// With one of three nodes down and no further writes, 400 MB of deleted or expired values shrink to
// at most 100 MB on each remaining node within 90 seconds.

import { test } from 'node:test';
import { startCluster } from '../support/cluster-fixture.ts';
import { untilShrunk, writeDeadData } from '../support/dead-data.ts';

const TOTAL_BYTES = 400_000_000;
const BYTES_MAX = 100_000_000;
const WAIT_MS = 90_000;

const CASES = [
  { valueBytes: 1_000, ttlSeconds: 2 },
  { valueBytes: 10_000, ttlSeconds: 2 },
  { valueBytes: 100_000, ttlSeconds: 30, restarts: true },
  { valueBytes: 10_000 },
  { valueBytes: 100_000, restarts: true },
];

for (const { restarts, ...data } of CASES) {
  const { ttlSeconds, valueBytes } = data;
  const death = ttlSeconds === undefined ? 'deleted' : 'expired';
  const name = `${death} values of ${valueBytes} bytes go${restarts ? ' after a restart' : ''}`;
  test(name, async (t) => {
    const cluster = await startCluster({ nodes: 3, owner: t });
    await cluster.kill(2);
    await writeDeadData(cluster, { ...data, totalBytes: TOTAL_BYTES });
    for (const index of restarts ? [0, 1] : []) {
      await cluster.kill(index);
      await cluster.restart(index);
    }
    const msMax = WAIT_MS + 1_000 * (ttlSeconds ?? 0);
    await untilShrunk(cluster.nodes.slice(0, 2), { bytesMax: BYTES_MAX, msMax });
  });
}
