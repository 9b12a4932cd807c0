// What the parts of search share, and how their computations take turns with other work.

import type { Clock, Disk } from '../../../base/host/host.ts';
import type { BackgroundBudget, WorkKind } from '../../../dynamo/admission/background-budget.ts';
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
  /** Runs the updates for which queries wait, with a larger share of the time. */
  readonly awaitedSteps: StepRunner;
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

/** The usual run of steps without a turn of the background budget. */
const SLICE_MS = 1;
/**
 * Under many writes, a turn comes only once in a long tick. The updates for which queries wait then
 * run for a multiple of the time that they have waited, or the writes would outrun them.
 */
const CATCH_UP_SLICE = { waitFactor: 2, msMax: 100 };

/** Runs queries or index updates within the share of a node's time for one kind of work. */
export class StepRunner {
  readonly #clock: Clock;
  readonly #budget: BackgroundBudget;
  readonly #kind: WorkKind;
  #sliceEndMs = 0;

  constructor({ budget, clock }: BaseContext, kind: WorkKind) {
    this.#kind = kind;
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
    const askedMs = this.#clock.monotonicMs();
    await this.#budget.turn(this.#kind);
    const nowMs = this.#clock.monotonicMs();
    const { msMax, waitFactor } = CATCH_UP_SLICE;
    const grownMs = this.#kind === 'search-catch-up' ? waitFactor * (nowMs - askedMs) : 0;
    this.#sliceEndMs = nowMs + Math.max(SLICE_MS, Math.min(grownMs, msMax));
  }
}
