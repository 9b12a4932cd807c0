// What happens around the leases of a run: time passes on drifting clocks, nodes ask for leases and
// give them up, restart, skip entries, repair each other, and adopt the steps of a migration.

import { type Cluster, send, type Task } from './cluster.ts';
import type { ModelLeader } from './leader.ts';
import { leasesOf } from './lease.ts';
import type { ModelNode } from './node.ts';

export type LeaseEventKind =
  | 'request'
  | 'release'
  | 'adopt'
  | 'repair'
  | 'skip'
  | 'restart'
  /** A part of a lease passes. */
  | 'wait'
  /** Time passes until a grant has just ended on its grantor's clock. */
  | 'expire'
  /** The same, while the monotonic clock of the node stands still. */
  | 'suspend';

export interface LeaseEvent {
  readonly kind: LeaseEventKind;
  /** The index of a replica. */
  readonly node: number;
}

export interface LeaseSetup {
  /** The replica that holds a lease at first, if any does. */
  readonly holder: number | undefined;
  /** The speed of each replica's clocks. */
  readonly clockRates: readonly number[];
  readonly events: readonly LeaseEvent[];
}

const WAIT_MS = 60;
/** Covers the rounding of the clocks' rates. */
const MOMENT_MS = 0.001;

export class LeaseEvents {
  readonly #cluster: Cluster;
  readonly #leader: ModelLeader;
  readonly #clockRates: readonly number[];

  constructor(cluster: Cluster, leader: ModelLeader, { clockRates }: LeaseSetup) {
    this.#cluster = cluster;
    this.#leader = leader;
    this.#clockRates = clockRates;
  }

  *run({ kind, node: index }: LeaseEvent): Task {
    const node = this.#cluster.replicas[index]!;
    // The model leaves out how key-marks.ts protects the requests that are open during a skip.
    const isReady = () => kind !== 'skip' || this.#cluster.openCount === 0;
    yield { kind: 'lease', text: `${kind} on ${node.name}`, node, isReady };
    switch (kind) {
      case 'request':
        return yield* leasesOf(node).request();
      case 'release':
        return node.leases.release();
      case 'adopt':
        node.leases.release();
        return node.leases.revoke();
      case 'repair':
        return this.#repairPeers(node);
      case 'skip':
        return this.#leader.skipEntriesOn(node);
      case 'restart':
        return yield* this.#restart(node);
      case 'wait':
        return this.#passTime(WAIT_MS);
      case 'expire':
        return this.#passTime(this.#findNextExpiryMs());
      case 'suspend':
        return this.#passTime(this.#findNextExpiryMs(), node);
    }
  }

  #repairPeers(node: ModelNode): void {
    for (const peer of this.#cluster.peersOf(node)) this.#cluster.run(this.#repair(node, peer));
  }

  /** Sends the copy, as anti-entropy and the delivery of a hint do. */
  *#repair(node: ModelNode, peer: ModelNode): Task {
    const copy = yield* this.#cluster.takeCopy(node);
    yield* send([node, peer], 'a copy', 'write');
    peer.store(copy, node.index);
  }

  /** The copy and the log survive. The restart of a leader is left to ../raft/. */
  *#restart(node: ModelNode): Task {
    if (node === this.#leader.node) return;
    const leases = leasesOf(node);
    this.#cluster.endTasksOn(node);
    leases.forget();
    const startMs = leases.clocks.monotonicMs + this.#cluster.rules.startDelayMs;
    node.isUp = false;
    yield {
      kind: 'local',
      text: `${node.name} has started`,
      isReady: () => leases.clocks.monotonicMs >= startMs,
    };
    node.isUp = true;
  }

  #findNextExpiryMs(): number {
    const leftMs = this.#cluster.replicas
      .map((node, index) => leasesOf(node).honoredMs / this.#clockRates[index]!)
      .filter((ms) => ms > 0);
    return leftMs.length === 0 ? this.#cluster.rules.honoredMs : Math.min(...leftMs) + MOMENT_MS;
  }

  #passTime(ms: number, suspended?: ModelNode): void {
    for (const [index, node] of this.#cluster.replicas.entries()) {
      const { clocks } = leasesOf(node);
      clocks.wallMs += ms * this.#clockRates[index]!;
      if (node !== suspended) clocks.monotonicMs += ms * this.#clockRates[index]!;
    }
  }
}
