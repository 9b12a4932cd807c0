// What the parts of search share, and how their computations take turns with other work.

import type { Disk } from '../../../base/host/host.ts';
import { TimeSlices } from '../../../base/host/time-slices.ts';
import type { WorkKind } from '../../../dynamo/admission/background-budget.ts';
import type { PeerCalls } from '../../../dynamo/protocol/calls/peer-call.ts';
import type { BaseContext } from '../../../dynamo/replication/replica/base-context.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { Controller } from '../control/decisions/controller.ts';
import type { ChangeFeed } from '../feed/change-feed.ts';

export interface SearchDependencies extends BaseContext {
  readonly disk: Disk;
  readonly map: ClusterMap;
  readonly feed: Pick<ChangeFeed, 'consumers' | 'readKeys' | 'step'>;
  readonly controller: Pick<Controller, 'change' | 'fetchLatest' | 'isController'>;
  readonly servers: PeerCalls;
}

export interface SearchContext extends SearchDependencies {
  readonly steps: TimeSlices;
  /** Runs the updates for which queries wait, with a larger share of the time. */
  readonly awaitedSteps: TimeSlices;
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

/** Returns the slices of queries or index updates, within the share of their kind of work. */
export function createTimeSlices({ budget, clock }: BaseContext, kind: WorkKind): TimeSlices {
  return TimeSlices.scheduledBy(clock, async () => {
    const askedMs = clock.monotonicMs();
    await budget.turn(kind);
    const { msMax, waitFactor } = CATCH_UP_SLICE;
    const grownMs = kind === 'search-catch-up' ? waitFactor * (clock.monotonicMs() - askedMs) : 0;
    return Math.max(SLICE_MS, Math.min(grownMs, msMax));
  });
}
