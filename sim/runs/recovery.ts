// After faults have ended, waits for the cluster to recover by itself: nodes find each other, hints
// are delivered, replicas converge, and deleted keys are purged. Each wait has a time limit, and
// exceeding it is a violation.

import type { Node } from '../../src/cluster/node/node.ts';
import type { GetRequest } from '../../src/dynamo/protocol/request.ts';
import { LATEST, SIBLINGS, type SimCluster } from '../cluster/cluster.ts';
import type { History } from '../oracles/history.ts';
import type { SimWorld } from '../world/sim-host.ts';

/** The nodes of the cluster that must recover. */
export interface RecoveredNodes {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly names: readonly string[];
}

const CALM_MS = 4_000;
const RECOVERY_STEP_MS = 500;
const RECOVERY_MS_MAX = 60_000;
const PURGE_MS_MAX = 120_000;

/** Waits until all nodes are up and see each other as alive. */
export async function waitForRecovery({ world, cluster, names }: RecoveredNodes): Promise<void> {
  const isConnected = () => {
    return names.every((name) => {
      return (
        nodesNotSeenAliveBy(cluster.node(name), names).length === 0 && !cluster.isPoisoned(name)
      );
    });
  };
  for (let waitedMs = 0; !isConnected(); waitedMs += RECOVERY_STEP_MS) {
    if (waitedMs > RECOVERY_MS_MAX) {
      const missed = names.map(
        (name) => `${name} misses [${nodesNotSeenAliveBy(cluster.node(name), names)}]`,
      );
      throw new Error(`[${names}] did not find themselves together: ${missed}`);
    }
    await restart({ world, cluster, names });
    await world.runFor(RECOVERY_STEP_MS);
  }
  await world.runFor(CALM_MS);
}

/** Restarts the given nodes if they are down or poisoned. */
export async function restart({ world, cluster, names }: Omit<RecoveredNodes, 'history'>) {
  for (const name of names) {
    if (cluster.isPoisoned(name)) cluster.crash(name);
    if (!world.node(name).isUp) await world.settle(cluster.start(name));
  }
}

/** Returns the names of the nodes that `node` does not consider alive. */
function nodesNotSeenAliveBy(node: Node | undefined, names: readonly string[]): string[] {
  const health = node?.metrics().health;
  return names.filter((name) => health?.get(name)?.state !== 'alive');
}

/** Reads every key from all replicas, so that read repair brings them in sync. */
export async function readAll({ world, cluster, history }: RecoveredNodes): Promise<void> {
  const keys = new Set(history.writes.map((write) => `${write.keyspace}/${write.key}`));
  for (const name of keys) {
    const keyspace = name.startsWith(`${SIBLINGS}/`) ? SIBLINGS : LATEST;
    const key = Buffer.from(name.slice(2));
    for (const node of cluster.running().slice(0, 2)) {
      const isAnswered = await readFromAll(world, node, { keyspace, key, r: 3 });
      if (!isAnswered) history.violations.push(`${name} has no answer after healing`);
    }
  }
  await world.runFor(CALM_MS);
}

/** Waits without reads until anti-entropy has compared all replicas and found them equal. */
export async function compareAll({
  world,
  cluster,
  history,
  names,
}: RecoveredNodes): Promise<void> {
  const nodes = names.map((name) => [name, cluster.node(name) as Node] as const);
  const since = nodes.map(([, node]) => node.wallMs());
  const isInSync = ([own, node]: readonly [string, Node], index: number) => {
    const { sync } = node.metrics();
    const others = names.filter((name) => name !== own && cluster.shareSlots(own, name));
    return others.every((name) => (sync.get(name)?.inSyncMs ?? 0) >= (since[index] as number));
  };
  for (let waitedMs = 0; waitedMs < RECOVERY_MS_MAX; waitedMs += RECOVERY_STEP_MS) {
    if (nodes.every(isInSync)) return;
    await world.runFor(RECOVERY_STEP_MS);
  }
  const states = nodes.map(([, node]) => [...node.metrics().sync]);
  history.violations.push(`never in sync: ${JSON.stringify(states)}`);
}

/** Waits until all hints are delivered. */
export async function deliverHints({
  world,
  cluster,
  history,
  names,
}: RecoveredNodes): Promise<void> {
  const pendingAt = (node: string) =>
    [...(cluster.node(node) as Node).metrics().hintsPending].filter(([to]) => names.includes(to));
  for (let waitedMs = 0; waitedMs < RECOVERY_MS_MAX; waitedMs += RECOVERY_STEP_MS) {
    if (names.every((node) => pendingAt(node).length === 0)) return;
    await world.runFor(RECOVERY_STEP_MS);
  }
  const pending = names.map(pendingAt);
  history.violations.push(
    `undelivered: hints ${JSON.stringify(pending)} are pending although all nodes are back`,
  );
}

/** Waits until all deleted and expired keys are purged. */
export async function waitForPurge({ world, cluster, history }: RecoveredNodes): Promise<void> {
  const dead = () => cluster.running().map((node) => node.metrics().purging.slots);
  for (let waitedMs = 0; waitedMs < PURGE_MS_MAX; waitedMs += RECOVERY_STEP_MS) {
    if (dead().every((slots) => slots === 0)) return;
    await world.runFor(RECOVERY_STEP_MS);
  }
  history.violations.push(`not forgotten: ${dead()} slots still contain deleted or expired keys`);
}

/**
 * Retries the read until it gets a response, because a sync on a previously stalled disk may still
 * delay it.
 */
async function readFromAll(world: SimWorld, node: Node, request: GetRequest): Promise<boolean> {
  for (let waitedMs = 0; waitedMs < RECOVERY_MS_MAX; waitedMs += RECOVERY_STEP_MS) {
    const outcome = await world.settle(node.get(request));
    if (outcome.kind !== 'no-answer') return true;
    await world.runFor(RECOVERY_STEP_MS);
  }
  return false;
}
