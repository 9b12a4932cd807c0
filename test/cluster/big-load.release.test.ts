// Runs big-load.ts at a small scale, with 1 MB memtables so that flushes and compactions happen
// constantly.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { BulkKeys } from '../support/clients/bulk-keys.ts';
import { verifyThrough } from '../support/clients/bulk-load.ts';
import { startCluster } from '../support/cluster-fixture.ts';
import { runBigLoad, VICTIM } from './big-load.ts';
import { listFailures } from './big-load-report.ts';

const KEYS = 40_000;
const SEED = 17;
/** An idle node uses 120 MB. The heap, including its garbage, adds to that. */
const PEAK_BYTES_MAX = 400e6;

test('every key survives flushes and a kill during a compaction', async (t) => {
  const runtimeFlags = ['--max-old-space-size=96'];
  const flags = ['--memory', '6mb'];
  const cluster = await startCluster({ nodes: 3, flags, runtimeFlags, owner: t });
  const load = { keys: KEYS, valueBytes: 100, seed: SEED, checkEveryMs: 5 };
  const figures = await runBigLoad(cluster, load);
  const { kill, verdicts, peakBytes, compactions } = figures;
  t.diagnostic(JSON.stringify({ kill, peakBytes, compactions, errors: figures.errors }));
  deepEqual(listFailures(figures, KEYS, PEAK_BYTES_MAX), []);
  for (const { right } of verdicts) equal(right, KEYS);
  ok(kill.halfWrittenTables > 0, 'the node was killed during a compaction');
  // Metrics restart at 0 with the process, so only the killed node may report no compactions.
  ok(Math.min(...compactions.toSpliced(VICTIM, 1)) > 0, `${compactions} compactions`);

  await t.test('canary: wrong, missing and unanswered reads are detected', async () => {
    const { port } = cluster.nodes[0] as { port: number };
    const otherKeys = new BulkKeys({ count: 1_000, valueBytes: 100, seed: SEED + 1 });
    equal((await verifyThrough(port, otherKeys)).wrong, 1_000);
    const own = new BulkKeys({ count: 10, valueBytes: 100, seed: SEED });
    const redis = await cluster.connect(0);
    equal(await redis.send('DEL', own.key(3)), 1);
    await redis.close();
    const { missing, right } = await verifyThrough(port, own);
    deepEqual({ missing, right }, { missing: 1, right: 9 });
    await cluster.kill(1);
    await cluster.kill(2);
    equal((await verifyThrough(port, own)).unanswered, 10);
  });
});
