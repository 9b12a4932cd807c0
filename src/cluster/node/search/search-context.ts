// What the parts of search share, and how their computations take turns with other work.

import type { Clock, Disk } from '../../../base/host/host.ts';
import type { BackgroundBudget } from '../../../dynamo/admission/background-budget.ts';
import type { BaseContext } from '../../../dynamo/replication/replica/base-context.ts';
import type { Steps } from '../../../parts/datatypes/steps.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { Controller } from '../control/decisions/controller.ts';
import type { ChangeFeed } from '../feed/change-feed.ts';

export interface SearchDependencies extends BaseContext {
  readonly disk: Disk;
  readonly map: ClusterMap;
  readonly feed: Pick<ChangeFeed, 'consumers' | 'readKeys' | 'step'>;
  readonly controller: Pick<Controller, 'change' | 'fetchLatest' | 'isController'>;
}

export interface SearchContext extends SearchDependencies {
  readonly steps: StepRunner;
  readonly counters: SearchCounters;
  /** Throws CLOSED if the node is stopping. */
  readonly checkOpen: () => void;
  readonly onIndexBuilt: () => void;
}

export interface SearchCounters {
  /** Passes over the changes. Queries that wait together share a pass. */
  passes: number;
  /** Copies of all keys of an index that this node has begun. */
  copies: number;
  /** Indexes that this node has loaded from their files instead. */
  loads: number;
  saves: number;
  /** Changed keys that this node has applied to its indexes. */
  changes: number;
  /** Times that this node has given up an index for lack of memory. */
  overflows: number;
}

/** The longest run of steps without a turn of the background budget. */
const SLICE_MS = 1;

/** Runs all queries and index updates of a node within one share of its time. */
export class StepRunner {
  readonly #clock: Clock;
  readonly #budget: BackgroundBudget;
  #sliceEndMs = 0;

  constructor({ budget, clock }: BaseContext) {
    this.#clock = clock;
    this.#budget = budget;
  }

  /** `checkActive` is called after each pause, and throws if the work has been given up. */
  async run<Result>(steps: Steps<Result>, checkActive?: () => void): Promise<Result> {
    try {
      for (;;) {
        if (this.#clock.monotonicMs() >= this.#sliceEndMs) {
          await this.takeTurn();
          checkActive?.();
        }
        const step = steps.next();
        if (step.done) return step.value;
      }
    } finally {
      steps.return(undefined as Result);
    }
  }

  async takeTurn(): Promise<void> {
    await this.#budget.turn('search');
    this.#sliceEndMs = this.#clock.monotonicMs() + SLICE_MS;
  }
}
