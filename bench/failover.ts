// Measures how long commands that need a leader stall when a node is killed.
//
//   npm run bench -- failover
//
// Each of three nodes is killed (SIGKILL) and restarted in turn, so the leader is killed at least
// once. Meanwhile a client of another node increments one counter, one command at a time.

import { type RunningCluster, startCluster } from '../test/support/cluster-fixture.ts';
import { incrementFor } from './load/increment-gaps.ts';
import { describeMachine } from './machine.ts';

const NODES = 3;
const WARM_UP_MS = 1_000;
/** Longer than the failure detector takes, so that a second stall would be seen too. */
const OBSERVED_MS = 5_000;

export async function run(print: (line: string) => void): Promise<void> {
  print(describeMachine());
  const cluster = await startCluster({ nodes: NODES });
  try {
    for (const [victim, { name }] of cluster.nodes.entries()) {
      const { errors, longestMs } = await measureKill(cluster, victim);
      print(
        `${name} killed: ${longestMs.toFixed(0)} ms without an acknowledged INCR, ${errors} errors`,
      );
      await cluster.restart(victim);
      await Promise.all(cluster.nodes.map((node) => node.sees(NODES)));
    }
  } finally {
    await cluster.stop();
  }
}

async function measureKill(cluster: RunningCluster, victim: number) {
  const connection = await cluster.connect((victim + 1) % NODES);
  await incrementFor(connection, WARM_UP_MS);
  const [gaps] = await Promise.all([incrementFor(connection, OBSERVED_MS), cluster.kill(victim)]);
  await connection.close();
  return gaps;
}
