// Tests what three real nodes do while some of them cannot reach each other. The scenarios share a
// cluster, and the last scenario leaves it without a majority.

import { after, test } from 'node:test';
import { isThorough } from '../../support/inputs/test-repeats.ts';
import { startTestCluster } from '../../support/test-cluster.ts';
import { testHintedHandoff } from './test-hinted-handoff.ts';
import { testLeaderFaults } from './test-leader-faults.ts';
import { testPartition } from './test-partition.ts';

const CONTENTION = isThorough
  ? { clientCount: 50, incrementsMin: 100_000 }
  : { clientCount: 10, incrementsMin: 0 };

const cluster = await startTestCluster(
  { after },
  {
    keyspaces: [{ number: 2, name: 'locks', consistency: 'linearizable' }],
  },
);

test('both sides of a partition accept writes, and no write is lost', (t) => {
  return testPartition(t, cluster);
});

test('a lock and a counter stay correct during leader faults', (t) => {
  return testLeaderFaults(t, cluster, CONTENTION);
});

test('one of three nodes restarts and receives the writes that it missed', (t) => {
  return testHintedHandoff(t, cluster);
});
