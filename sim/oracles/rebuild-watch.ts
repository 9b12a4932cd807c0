// O12, distrustful: a node with a healthy disk does not rebuild its slots. As long as no disk was
// damaged or replaced, no node that was complete may be rebuilding later in the same incarnation.
// Its answers would be right, but it would vote in no read until it had compared its slots with all
// other primaries.

import type { Node } from '../../src/node/node.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { History } from './history.ts';

/** Shorter than any rebuild. */
const CHECK_MS = 200;

export interface RebuildWatchParts {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  /** Whether no disk was damaged or replaced so far. */
  readonly areDisksIntact: () => boolean;
}

interface Life {
  readonly node: Node;
  readonly epoch: number;
}

export class RebuildWatch {
  readonly #parts: RebuildWatchParts;
  /** By name, the incarnation and topology of the node that was last seen complete. */
  readonly #complete = new Map<string, Life>();
  readonly #reported = new Set<string>();
  #isOver = false;

  constructor(parts: RebuildWatchParts) {
    this.#parts = parts;
  }

  start(): void {
    this.#parts.world.after(CHECK_MS, 'who is rebuilt', () => {
      if (this.#isOver) return;
      this.#check();
      this.start();
    });
  }

  stop(): void {
    this.#isOver = true;
  }

  #check(): void {
    const { cluster, history, areDisksIntact } = this.#parts;
    if (!areDisksIntact()) return;
    for (const name of cluster.names) {
      const node = cluster.node(name);
      const slots = cluster.slotsRebuilding(name);
      if (node === undefined) continue;
      const { epoch } = node.topology;
      if (slots === 0) this.#complete.set(name, { node, epoch });
      const complete = this.#complete.get(name);
      // With another topology it may have got more slots.
      if (!slots || complete?.node !== node || complete.epoch !== epoch) continue;
      if (this.#reported.has(name)) continue;
      this.#reported.add(name);
      history.violations.push(`distrustful: ${name} rebuilds ${slots} slots, and its disk is well`);
    }
  }
}
