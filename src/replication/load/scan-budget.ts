// Limits the processor time that a node spends on the scans of repair. After an outage, comparisons
// and purges with all members scan thousands of slots at once, and would fill every tick.
//
// The scans run in order of arrival, in short time slices. While the cluster has clients, a pause
// follows each slice. If the clients' work prolongs that pause, the next slice grows in proportion,
// so that repair keeps its part of a saturated processor.

import type { Clock } from '../../host/host.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';

const SLICE_MS = { withClients: 1, alone: 3 };
/** Messages and merges cost about three times as much as the scans that cause them. */
const PAUSE_FACTOR = 7;
/** A garbage collection during a scan must not cause a long pause, nor a stall a long slice. */
const COUNTED_MS_MAX = 8;
/** Only the synchronous part of a scan is measured. This time stands for the rest. */
const UNMEASURED_MS = 0.05;

interface BudgetDependencies {
  readonly clock: Clock;
  readonly view: Pick<ClusterView, 'hasClients' | 'isGatheringForClients' | 'keyspaces'>;
}

export class ScanBudget {
  readonly #dependencies: BudgetDependencies;
  readonly #waiting: (() => void)[] = [];
  #sliceMs = SLICE_MS.withClients;
  #usedMs = 0;

  constructor(dependencies: BudgetDependencies) {
    this.#dependencies = dependencies;
  }

  /** Calls `scan` in this time slice or a later slice, and returns its result. */
  run<Result>(scan: () => Result | Promise<Result>): Promise<Result> {
    if (this.#usedMs < this.#sliceMs) return this.#measure(scan);
    return new Promise((resolve) => this.#waiting.push(() => resolve(this.#measure(scan))));
  }

  async #measure<Result>(scan: () => Result | Promise<Result>): Promise<Result> {
    const { clock } = this.#dependencies;
    const fromMs = clock.monotonicMs();
    const scanning = scan();
    const toMs = clock.monotonicMs();
    this.#usedMs += toMs - fromMs + UNMEASURED_MS;
    if (this.#usedMs >= this.#sliceMs) this.#pause(toMs);
    return await scanning;
  }

  #pause(fromMs: number): void {
    const { clock } = this.#dependencies;
    const givesWay = this.#givesWay();
    const sliceMsMin = givesWay ? SLICE_MS.withClients : SLICE_MS.alone;
    const owedMs = Math.min(COUNTED_MS_MAX, sliceMsMin + this.#usedMs - this.#sliceMs);
    const pauseMs = givesWay ? PAUSE_FACTOR * owedMs : 0;
    clock.after(pauseMs, () => {
      const lateMs = Math.max(0, clock.monotonicMs() - fromMs - pauseMs);
      this.#sliceMs = Math.min(COUNTED_MS_MAX, sliceMsMin + lateMs / PAUSE_FACTOR);
      this.#usedMs = 0;
      while (this.#usedMs < this.#sliceMs && this.#waiting.length > 0) this.#waiting.shift()?.();
    });
  }

  /** The clients of a keyspace that is being gathered for them lose more by waiting. */
  #givesWay(): boolean {
    const { view } = this.#dependencies;
    if (!view.hasClients()) return false;
    return !view.keyspaces.some(({ number }) => view.isGatheringForClients(number));
  }
}
