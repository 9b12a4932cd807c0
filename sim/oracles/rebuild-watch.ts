// O12, distrustful: a node with a healthy disk does not rebuild its slots. As long as no disk has
// been corrupted or replaced, a node that was complete must not start rebuilding in the same
// incarnation, and no node may report a rollback. Its responses would still be correct, but it
// would not count toward read quorums until it had compared its slots with all other primaries.

import type { Node } from '../../src/cluster/node/node.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { History } from './history.ts';

/** Interval between checks for unnecessary rebuilds. The interval is shorter than any rebuild. */
const CHECK_MS = 200;

export interface RebuildWatchDependencies {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  /** Returns whether no disk has been corrupted or replaced so far. */
  readonly areDisksIntact: () => boolean;
}

interface ProcessRun {
  readonly node: Node;
  readonly epoch: number;
}

export class RebuildWatch {
  readonly #dependencies: RebuildWatchDependencies;
  /** Maps a node's name to the process run and epoch in which it was last seen complete. */
  readonly #complete = new Map<string, ProcessRun>();
  readonly #reported = new Set<string>();
  #isFinished = false;

  constructor(parts: RebuildWatchDependencies) {
    this.#dependencies = parts;
  }

  start(): void {
    this.#dependencies.world.after(CHECK_MS, 'check for rebuilds', () => {
      if (this.#isFinished) return;
      this.#check();
      this.start();
    });
  }

  stop(): void {
    this.#isFinished = true;
  }

  #check(): void {
    const { cluster, areDisksIntact } = this.#dependencies;
    if (!areDisksIntact()) return;
    for (const name of cluster.names) {
      const node = cluster.node(name);
      const slots = cluster.slotsRebuilding(name);
      if (node === undefined) continue;
      if (node.metrics().rollbacks > 0) this.#report(name, 'takes its disk for an earlier copy');
      const { epoch } = node.topology;
      if (slots === 0) this.#complete.set(name, { node, epoch });
      const complete = this.#complete.get(name);
      // A new topology may have assigned more slots to the node, which is a valid reason to
      // rebuild.
      if (!slots || complete?.node !== node || complete.epoch !== epoch) continue;
      this.#report(name, `is rebuilding ${slots} slots`);
    }
  }

  #report(name: string, what: string): void {
    if (this.#reported.has(name)) return;
    this.#reported.add(name);
    const { violations } = this.#dependencies.history;
    violations.push(`distrustful: ${name} ${what} although its disk is healthy`);
  }
}
