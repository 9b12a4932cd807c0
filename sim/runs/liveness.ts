// Phase 2 of a run: all nodes recover but one, which stays broken in a way that an operator would
// not notice at once. The others must find each other, become equal and serve every request. Faults
// that always end would hide a cluster that only waits for them to end.
//
// At most one node stays broken: with two, some preference lists would have fewer than R live
// primaries.

import type { SimCluster } from '../cluster/cluster.ts';
import type { History } from '../oracles/history.ts';
import { SimClient } from '../workloads/clients.ts';
import type { LinearClients } from '../workloads/linearizable-clients.ts';
import { PipelineClient } from '../workloads/pipeline-client.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { compareAll, deliverHints, heal } from './healing.ts';

export interface LivenessParts {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly dice: SimRandom;
  /** Whether a client with pipelines must be served too. */
  readonly hasPipelines: boolean;
  readonly linear: LinearClients;
  /** See Load. */
  readonly isLasting: boolean;
}

const LINEAR_REQUESTS = 5;
const SERVE_MS_MAX = 60_000;
const NOTICE_MS_MAX = 30_000;
const NOTICE_STEP_MS = 500;

interface Break {
  readonly begin: (world: SimWorld, broken: string, others: readonly string[]) => void;
  /** Only one of the other nodes gets no answers from the broken node. */
  readonly isForOne?: true;
}

/** The ways in which a node can be useless to the others. */
const BREAKS: readonly Break[] = [
  { begin: (world, broken) => world.node(broken).pause() },
  { begin: (world, broken) => world.network.isolate(broken) },
  // It receives everything, and nobody receives anything from it.
  { begin: (world, broken, others) => world.network.cutAll([broken], others) },
  // One of the others cannot reach it, but hears from the rest that it is alive.
  {
    begin: (world, broken, others) => world.network.cut(others[0] as string, broken),
    isForOne: true,
  },
  // It sends, and receives nothing.
  { begin: (world, broken, others) => world.network.cutAll(others, [broken]) },
];

export async function liveOnWithoutOne(parts: LivenessParts): Promise<void> {
  const { world, cluster, history, dice } = parts;
  const [broken, ...names] = dice.shuffle(cluster.names) as [string, ...string[]];
  if (dice.chance(0.3)) cluster.crash(broken);
  const { begin, isForOne } = dice.pick(BREAKS);
  begin(world, broken, names);
  const core = { world, cluster, history, names };
  await heal(core);
  await serve(parts, names);
  await giveUp(parts, broken, isForOne ? names.slice(0, 1) : names);
  await deliverHints(core);
  await compareAll(core);
  world.network.healAll();
  world.node(broken).resume();
}

/**
 * Waits until every node that gets no answers from the broken node takes it for down, even if
 * others report it alive.
 */
async function giveUp(parts: LivenessParts, broken: string, asking: readonly string[]) {
  const { world, cluster, history } = parts;
  const stillAsking = () => asking.filter((name) => cluster.wouldAsk(name, broken));
  for (let waitedMs = 0; waitedMs < NOTICE_MS_MAX; waitedMs += NOTICE_STEP_MS) {
    if (stillAsking().length === 0) return;
    await world.runFor(NOTICE_STEP_MS);
  }
  const what = `[${stillAsking()}] still ask ${broken}, which answers them nothing`;
  history.violations.push(`not noticed: ${what}`);
}

/**
 * Checks that every request to the healthy nodes gets an outcome. Repeats for a while, because a
 * sync that began on a stalled disk may still delay some.
 */
async function serve(parts: LivenessParts, asks: readonly string[]): Promise<void> {
  const { world, history } = parts;
  const fromMs = world.nowMs;
  let unserved = await unservedOf(parts, asks);
  while (unserved > 0 && world.nowMs - fromMs < SERVE_MS_MAX) {
    unserved = await unservedOf(parts, asks);
  }
  // A node that is being rebuilt waits for the broken one, and does not vote until then.
  const isRebuilding = asks.some((name) => (parts.cluster.slotsRebuilding(name) ?? 0) > 0);
  if (unserved === 0 || isRebuilding) return;
  const what = `${unserved} requests had no outcome though all of [${asks}] were well`;
  history.violations.push(`not served: ${what}`);
}

/** Number of requests of a new client that had no outcome. */
async function unservedOf(parts: LivenessParts, asks: readonly string[]): Promise<number> {
  const { world, cluster, history, dice, hasPipelines, isLasting, linear } = parts;
  const [writes, failed] = [history.writes.length, history.readsFailed];
  const pace = { operations: dice.between(5, 15), thinkMsMean: 20 };
  const work = { name: 'healthy', ...pace, asks, isLasting };
  const clients = [new SimClient(world, cluster, history, work)];
  const pipelines = hasPipelines ? [new PipelineClient(world, cluster, history, work)] : [];
  await world.settle(Promise.all([...clients, ...pipelines].map((client) => client.run())));
  // A delete that finds nothing is served, although the history cannot tell whether it has written
  // a tombstone. Only a request with a definite reply has an end.
  const unserved = history.writes.slice(writes).filter(({ endMs, outcome, value }) => {
    return value === undefined ? !Number.isFinite(endMs) : outcome !== 'ok';
  });
  const unservedInLine = await world.settle(linear.unserved(LINEAR_REQUESTS, asks));
  return unserved.length + history.readsFailed - failed + unservedInLine;
}
