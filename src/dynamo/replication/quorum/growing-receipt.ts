// The receipt of a write names the nodes that have stored it. The client gets its reply after W
// acknowledgements, so the lists grow as the remaining acknowledgements arrive.

import type { ClusterView } from '../../protocol/cluster-view.ts';
import type { Durability } from '../../protocol/keyspace.ts';
import type { WriteReceipt } from '../../protocol/request.ts';
import type { WriteQuorum } from './write-quorum.ts';

export class GrowingReceipt implements WriteReceipt {
  readonly durability: Durability;
  readonly epoch: number;
  readonly #quorum: WriteQuorum;
  readonly #view: ClusterView;
  /** The promise behind `settled`. Allocated on first use, because few callers wait for it. */
  #settled: PromiseWithResolvers<void> | undefined;

  constructor(quorum: WriteQuorum, durability: Durability, view: ClusterView) {
    this.durability = durability;
    this.epoch = view.epoch;
    this.#quorum = quorum;
    this.#view = view;
  }

  get nodes() {
    return this.#quorum.acked.map((member) => this.#view.nodeId(member));
  }

  get fallbacks() {
    return this.#quorum.fallbacks.map((member) => this.#view.nodeId(member));
  }

  get settled(): Promise<void> {
    this.#settled ??= Promise.withResolvers();
    if (this.#quorum.isComplete()) this.#settled.resolve();
    return this.#settled.promise;
  }

  settle(): void {
    this.#settled?.resolve();
  }
}
