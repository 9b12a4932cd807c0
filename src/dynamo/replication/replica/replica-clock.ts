// The hybrid clock of a node (causality/hybrid-clock.ts). It observes the times of all messages and
// copies, so that a new write follows everything that the node has seen.

import type { Clock } from '../../../base/host/host.ts';
import { type HybridTime, limitLag, observe, tick } from '../../causality/hybrid-clock.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { BaseContext } from './base-context.ts';

export class ReplicaClock {
  readonly #clock: Clock;
  readonly #view: BaseContext['view'];
  #time: HybridTime = 0;

  constructor({ clock, engine, view }: BaseContext) {
    this.#clock = clock;
    this.#view = view;
    this.observe(engine.newestTime());
  }

  get time(): HybridTime {
    return this.#time;
  }

  observe(remote: HybridTime): void {
    if (remote > this.#time) this.#time = observe(this.#time, remote, this.#wallMs());
  }

  /**
   * Like observe(), for a copy written at `time`. Ignores linearizable keyspaces, whose
   * timestamps encode a term: after rapid leader changes, terms run far ahead of all clocks
   * (causality/position.ts).
   */
  observeCopy({ isLinearizable }: Keyspace, time: HybridTime): void {
    if (!isLinearizable) this.observe(time);
  }

  /** Returns the timestamp for a new write by this node. */
  next(): HybridTime {
    this.#time = tick(this.#time, this.#wallMs());
    return this.#time;
  }

  #wallMs(): number {
    return limitLag(this.#clock.wallMs(), this.#view.recentMs());
  }
}
