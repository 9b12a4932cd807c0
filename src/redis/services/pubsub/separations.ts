// When this node was separated from the other nodes, so that their batches may have waited there.
// It is separated while it is frozen, or reaches no majority.
//
// A broken link between data centers separates it only from the far nodes. It still gets the
// messages of its own data center, and those of the far nodes follow when the link works again.

import type { ServerLink } from '../../../cluster/node/server-link.ts';

/**
 * Subscribers are disconnected after this node has reached fewer than half of the members for this
 * long. After a shorter partition, they get their messages late.
 */
export const MINORITY_MS = 5_000;
/** The nodes of a data center that returns become reachable one by one, within this time. */
export const RETURN_MS = 10_000;
const NEVER = Number.NEGATIVE_INFINITY;

/**
 * This node reaches fewer than half of the members. With `everywhere`, it reaches no majority of
 * its own data center either.
 */
export type Minority = 'cluster' | 'everywhere';

export class Separations {
  readonly #servers: ServerLink;
  /** When this node was last found to be separated from the far nodes, and from the near nodes. */
  #lastMs = { far: NEVER, near: NEVER };
  /** When each other data center was last found to have no reachable node. */
  readonly #awayMs = new Map<string, number>();
  /** When each current minority is reported; infinite once it has been. */
  readonly #dueMs = new Map<Minority, number>();

  constructor(servers: ServerLink) {
    this.#servers = servers;
  }

  forget(): void {
    this.#lastMs = { far: NEVER, near: NEVER };
  }

  noteFreeze(nowMs: number): void {
    this.#lastMs = { far: nowMs, near: nowMs };
  }

  /** Returns when this node was last found to be separated from a node. */
  findLastMs(node: number): number {
    return this.#servers.findFarDataCenter(node) === undefined
      ? this.#lastMs.near
      : this.#lastMs.far;
  }

  /** Whether a node has ended if no path leads to it for a request that has begun at `startMs`. */
  provesEnd(node: number, startMs: number): boolean {
    const dataCenter = this.#servers.findFarDataCenter(node);
    if (dataCenter === undefined) return startMs > this.#lastMs.near;
    return startMs > Math.max(this.#lastMs.far, this.#awayMs.get(dataCenter) ?? NEVER) + RETURN_MS;
  }

  /** Records which members are reachable. Returns a minority once, when it has lasted long. */
  check(nowMs: number): Minority | undefined {
    const servers = this.#servers;
    const byPlace = Map.groupBy(servers.others, (node) => servers.findFarDataCenter(node));
    const { reachable } = servers;
    for (const [dataCenter, nodes] of byPlace) {
      const isAway = !nodes.some((node) => reachable.includes(node));
      if (dataCenter !== undefined && isAway) this.#awayMs.set(dataCenter, nowMs);
    }
    const inCluster = this.#findReachedShare(servers.others);
    const nearby = this.#findReachedShare(byPlace.get(undefined) ?? []);
    const atBest = nearby > 0.5 ? nearby : inCluster;
    if (inCluster <= 0.5) this.#lastMs.far = nowMs;
    if (atBest <= 0.5) this.#lastMs.near = nowMs;
    const isDueInCluster = this.#isDue('cluster', inCluster, nowMs);
    if (this.#isDue('everywhere', atBest, nowMs)) return 'everywhere';
    return isDueInCluster ? 'cluster' : undefined;
  }

  /** Returns the share that this node reaches of these nodes and itself. */
  #findReachedShare(nodes: readonly number[]): number {
    const { reachable } = this.#servers;
    const missing = nodes.filter((node) => !reachable.includes(node));
    // No message is missing if all unreachable members have stopped.
    if (missing.every((node) => this.#servers.findAbsence(node) === 'stopped')) return 1;
    return (nodes.length + 1 - missing.length) / (nodes.length + 1);
  }

  #isDue(minority: Minority, share: number, nowMs: number): boolean {
    if (share >= 0.5) {
      this.#dueMs.delete(minority);
      return false;
    }
    const dueMs = this.#dueMs.get(minority) ?? nowMs + MINORITY_MS;
    this.#dueMs.set(minority, nowMs >= dueMs ? Number.POSITIVE_INFINITY : dueMs);
    return nowMs >= dueMs;
  }
}
