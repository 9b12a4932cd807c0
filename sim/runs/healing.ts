// Waits, after faults have ended, for what the cluster must achieve by itself: nodes find each
// other, hints are delivered, replicas become equal, deleted keys are purged. Each wait has a
// limit, and a cluster that takes longer is a violation.

import type { Node } from '../../src/node/node.ts';
import type { GetRequest } from '../../src/node/store.ts';
import { LATEST, SIBLINGS, type SimCluster } from '../cluster/cluster.ts';
import type { History } from '../oracles/history.ts';
import type { SimWorld } from '../world/sim-host.ts';

/** The nodes of the cluster that must recover. */
export interface HealedNodes {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly names: readonly string[];
}

const CALM_MS = 4_000;
const HEAL_STEP_MS = 500;
const HEAL_MS_MAX = 60_000;
const PURGE_MS_MAX = 120_000;

/** Waits until all nodes are up, and see each other alive. */
export async function heal({ world, cluster, names }: HealedNodes): Promise<void> {
  const isWhole = () => {
    return names.every((name) => {
      return missedBy(cluster.node(name), names).length === 0 && !cluster.isPoisoned(name);
    });
  };
  for (let waitedMs = 0; !isWhole(); waitedMs += HEAL_STEP_MS) {
    if (waitedMs > HEAL_MS_MAX) {
      const missed = names.map((name) => `${name} misses [${missedBy(cluster.node(name), names)}]`);
      throw new Error(`[${names}] did not find themselves together: ${missed}`);
    }
    await restart({ world, cluster, names });
    await world.runFor(HEAL_STEP_MS);
  }
  await world.runFor(CALM_MS);
}

/** Starts those of the nodes that are down or poisoned. */
export async function restart({ world, cluster, names }: Omit<HealedNodes, 'history'>) {
  for (const name of names) {
    if (cluster.isPoisoned(name)) cluster.crash(name);
    if (!world.node(name).isUp) await world.settle(cluster.start(name));
  }
}

/** The nodes that the node does not take for alive. */
function missedBy(node: Node | undefined, names: readonly string[]): string[] {
  const health = node?.metrics().health;
  return names.filter((name) => health?.get(name)?.state !== 'alive');
}

/** Reads every key from all replicas, so that read repair makes them equal. */
export async function readAll({ world, cluster, history }: HealedNodes): Promise<void> {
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
export async function compareAll({ world, cluster, history, names }: HealedNodes): Promise<void> {
  const nodes = names.map((name) => [name, cluster.node(name) as Node] as const);
  const since = nodes.map(([, node]) => node.wallMs());
  const isInSync = ([own, node]: readonly [string, Node], place: number) => {
    const { sync } = node.metrics();
    const others = names.filter((name) => name !== own && cluster.shareSlots(own, name));
    return others.every((name) => (sync.get(name)?.inSyncMs ?? 0) >= (since[place] as number));
  };
  for (let waitedMs = 0; waitedMs < HEAL_MS_MAX; waitedMs += HEAL_STEP_MS) {
    if (nodes.every(isInSync)) return;
    await world.runFor(HEAL_STEP_MS);
  }
  const states = nodes.map(([, node]) => [...node.metrics().sync]);
  history.violations.push(`never in sync: ${JSON.stringify(states)}`);
}

/** Waits until all hints are delivered. */
export async function deliverHints({ world, cluster, history, names }: HealedNodes): Promise<void> {
  const pendingAt = (node: string) =>
    [...(cluster.node(node) as Node).metrics().hintsPending].filter(([to]) => names.includes(to));
  for (let waitedMs = 0; waitedMs < HEAL_MS_MAX; waitedMs += HEAL_STEP_MS) {
    if (names.every((node) => pendingAt(node).length === 0)) return;
    await world.runFor(HEAL_STEP_MS);
  }
  const pending = names.map(pendingAt);
  history.violations.push(
    `undelivered: hints ${JSON.stringify(pending)} wait although all are back`,
  );
}

/** Waits until all deleted and expired keys are purged. */
export async function forgetDead({ world, cluster, history }: HealedNodes): Promise<void> {
  const dead = () => cluster.running().map((node) => node.metrics().purging.slots);
  for (let waitedMs = 0; waitedMs < PURGE_MS_MAX; waitedMs += HEAL_STEP_MS) {
    if (dead().every((slots) => slots === 0)) return;
    await world.runFor(HEAL_STEP_MS);
  }
  history.violations.push(`not forgotten: ${dead()} slots still have something dead in them`);
}

/**
 * Repeats the read until it has an answer: a sync on a disk that was stalled may still delay it.
 */
async function readFromAll(world: SimWorld, node: Node, request: GetRequest): Promise<boolean> {
  for (let waitedMs = 0; waitedMs < HEAL_MS_MAX; waitedMs += HEAL_STEP_MS) {
    const outcome = await world.settle(node.get(request));
    if (outcome.kind !== 'no-answer') return true;
    await world.runFor(HEAL_STEP_MS);
  }
  return false;
}
