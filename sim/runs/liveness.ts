// Phase 2 of a run: all nodes recover except one, which stays broken in a way that an operator
// would not notice immediately. The other nodes must find each other, converge and serve every
// request. If all faults eventually ended, the test would miss a cluster that makes progress only
// after they end.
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
import { compareAll, deliverHints, waitForRecovery } from './recovery.ts';

export interface LivenessDependencies {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly rng: SimRandom;
  /** Whether a pipelining client must also be served. */
  readonly hasPipelines: boolean;
  readonly linear: LinearClients;
  /** Whether clients write only permanent data (see `Load.isLasting`). */
  readonly isLasting: boolean;
}

const LINEAR_REQUESTS = 5;
const SERVE_MS_MAX = 60_000;
const NOTICE_MS_MAX = 30_000;
const NOTICE_STEP_MS = 500;

interface FailureMode {
  readonly begin: (world: SimWorld, broken: string, others: readonly string[]) => void;
  /** Whether only one of the other nodes gets no responses from the broken node. */
  readonly isForOne?: true;
}

/** The failure modes that make a node useless to the other nodes. */
const FAILURE_MODES: readonly FailureMode[] = [
  { begin: (world, broken) => world.node(broken).pause() },
  { begin: (world, broken) => world.network.isolate(broken) },
  // The broken node receives everything, but its own messages are lost.
  { begin: (world, broken, others) => world.network.cutAll([broken], others) },
  // One node cannot reach the broken node, but learns through gossip that it is alive.
  {
    begin: (world, broken, others) => world.network.cut(others[0] as string, broken),
    isForOne: true,
  },
  // The broken node can send, but receives nothing.
  { begin: (world, broken, others) => world.network.cutAll(others, [broken]) },
];

export async function checkLivenessWithBrokenNode(parts: LivenessDependencies): Promise<void> {
  const { world, cluster, history, rng } = parts;
  const [broken, ...names] = rng.shuffle(cluster.names) as [string, ...string[]];
  if (rng.chance(0.3)) cluster.crash(broken);
  const { begin, isForOne } = rng.pick(FAILURE_MODES);
  begin(world, broken, names);
  const core = { world, cluster, history, names };
  await waitForRecovery(core);
  await checkRequestsServed(parts, names);
  await waitUntilMarkedDown(parts, broken, isForOne ? names.slice(0, 1) : names);
  await deliverHints(core);
  await compareAll(core);
  world.network.healAll();
  world.node(broken).resume();
}

/**
 * Waits until every node that gets no responses from the broken node marks it as down, even if
 * other nodes report it as alive.
 */
async function waitUntilMarkedDown(
  parts: LivenessDependencies,
  broken: string,
  asking: readonly string[],
) {
  const { world, cluster, history } = parts;
  const stillAsking = () => asking.filter((name) => cluster.wouldSendTo(name, broken));
  for (let waitedMs = 0; waitedMs < NOTICE_MS_MAX; waitedMs += NOTICE_STEP_MS) {
    if (stillAsking().length === 0) return;
    await world.runFor(NOTICE_STEP_MS);
  }
  const what = `[${stillAsking()}] still send requests to ${broken}, which does not respond`;
  history.violations.push(`not noticed: ${what}`);
}

/**
 * Checks that every request to the healthy nodes completes. Retries for a while, because a sync
 * that began on a stalled disk may still delay some requests.
 */
async function checkRequestsServed(
  parts: LivenessDependencies,
  asks: readonly string[],
): Promise<void> {
  const { world, history } = parts;
  const fromMs = world.nowMs;
  let unserved = await countUnserved(parts, asks);
  while (unserved > 0 && world.nowMs - fromMs < SERVE_MS_MAX) {
    unserved = await countUnserved(parts, asks);
  }
  // A node that is being rebuilt waits for the broken node, and does not vote until the rebuild is
  // complete.
  const isRebuilding = asks.some((name) => (parts.cluster.slotsRebuilding(name) ?? 0) > 0);
  if (unserved === 0 || isRebuilding) return;
  const what = `${unserved} requests did not complete although all of [${asks}] were healthy`;
  history.violations.push(`not served: ${what}`);
}

/** Runs a new client and returns the number of its requests that did not complete. */
async function countUnserved(
  parts: LivenessDependencies,
  asks: readonly string[],
): Promise<number> {
  const { world, cluster, history, rng, hasPipelines, isLasting, linear } = parts;
  const [writes, failed] = [history.writes.length, history.readsFailed];
  const pace = { operations: rng.between(5, 15), thinkMsMean: 20 };
  const work = { name: 'healthy', ...pace, asks, isLasting };
  const clients = [new SimClient(world, cluster, history, work)];
  const pipelines = hasPipelines ? [new PipelineClient(world, cluster, history, work)] : [];
  await world.settle(Promise.all([...clients, ...pipelines].map((client) => client.run())));
  // A delete that finds nothing counts as served, although the history cannot tell whether it wrote
  // a tombstone. Only a request with a definite reply has a finite end time.
  const unserved = history.writes.slice(writes).filter(({ endMs, outcome, value }) => {
    return value === undefined ? !Number.isFinite(endMs) : outcome !== 'ok';
  });
  const unservedInLine = await world.settle(linear.countFailedRequests(LINEAR_REQUESTS, asks));
  return unserved.length + history.readsFailed - failed + unservedInLine;
}
