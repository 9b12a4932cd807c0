// One run with lasting accidents, in which an operator reads the status, stops every node that
// `safe-to-stop` releases, and finally repairs everything (oracles/health-oracle.ts).

import { RedisCluster } from '../cluster/redis-cluster.ts';
import { ACCIDENTS, type AccidentName, repairAccidents } from '../faults/accidents.ts';
import { type Adviser, HealthOracle, NOTICED_MS, REAL_ADVISER } from '../oracles/health-oracle.ts';
import { SimWorld } from '../world/sim-host.ts';

export interface AccidentRun {
  readonly seed: number;
  readonly nodes: number;
  readonly accidents: readonly AccidentName[];
  readonly adviser?: Adviser;
}

/** Returns the violations. The seed chooses the nodes, and whether clients meet the accidents. */
export async function runAccidents(run: AccidentRun): Promise<string[]> {
  const world = new SimWorld(run.seed, { linesKept: 0 });
  const random = world.random.fork('accidents');
  const options = { storage: {}, requestMs: 3_000, antiEntropyMs: 10_000, balancesLeaders: true };
  const cluster = await RedisCluster.started(world, run.nodes, options);
  const oracle = new HealthOracle(cluster, run.adviser ?? REAL_ADVISER);
  const expectHealth = async (when: string) => {
    await world.runFor(NOTICED_MS);
    await oracle.checkVerdicts(false);
    if (oracle.listContent().length === run.nodes) return;
    const conditions = cluster.running().flatMap((node) => node.conditions());
    oracle.violations.push(`not healthy ${when}: ${conditions.map(({ problem }) => problem)}`);
  };
  await expectHealth('at the start');

  for (const accident of run.accidents) {
    const [name, peer] = random.shuffle(cluster.names) as [string, string];
    ACCIDENTS[accident](cluster, name, peer);
  }
  const endMs = world.nowMs + NOTICED_MS;
  if (random.chance(0.5)) await oracle.listServing();
  await world.runFor(Math.max(0, endMs - world.nowMs));
  await oracle.checkVerdicts(true);
  for (const name of random.shuffle(cluster.names)) {
    for (const adviser of random.shuffle(cluster.names)) await oracle.stopIfReleased(name, adviser);
  }

  await repairAccidents(cluster);
  await expectHealth('after the repair');
  return oracle.violations;
}
