// Decides whether a leader overlaps its batches. Overlapping hides round trips, but each batch has
// a fixed cost in messages and syncs, which exceeds the work for ten small commands. So a leader
// that is short of CPU time lets its queue grow until the previous entry is visible, unless the
// round trips are long or its batches are large anyway.

import type { MemberIndex } from '../../protocol/addressing.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Batch } from './batch.ts';
import type { Group } from './group.ts';

/** The period over which the utilization of the event loop is measured. */
const PERIOD_MS = 100;
/** A leader counts as busy from this utilization on. Larger batches lower it by about a third. */
const BUSY_SHARE = 0.35;
/** The fixed cost matters little for a batch whose commands take this long. */
const LARGE_BATCH_MS = 8;

export class BatchPacer {
  readonly #context: ReplicationContext;
  readonly #group: Group;
  #sinceMs: number;
  #busyBeforeMs: number;
  #isBusyNearby = false;
  #wasLarge = false;

  constructor(context: ReplicationContext, group: Group) {
    this.#context = context;
    this.#group = group;
    this.#sinceMs = context.clock.monotonicMs();
    this.#busyBeforeMs = context.clock.busyMs();
  }

  /** Whether the next batch may begin before all entries are visible. */
  get mayOverlap(): boolean {
    return !this.#isBusyNearby || this.#wasLarge;
  }

  noteBatch({ hasLoaded, left, runMs }: Batch): void {
    const { clock } = this.#context;
    this.#wasLarge = hasLoaded || left.length > 0 || runMs >= LARGE_BATCH_MS;
    const passedMs = clock.monotonicMs() - this.#sinceMs;
    if (passedMs < PERIOD_MS) return;
    const busyMs = clock.busyMs() - this.#busyBeforeMs;
    this.#isBusyNearby = busyMs >= BUSY_SHARE * passedMs && this.#hasMajorityNearby();
    this.#sinceMs += passedMs;
    this.#busyBeforeMs += busyMs;
  }

  #hasMajorityNearby(): boolean {
    const { view } = this.#context;
    const home = view.dataCenterOf(view.self);
    const isNearby = (member: MemberIndex) => view.dataCenterOf(member) === home;
    return 1 + this.#group.liveOthers().filter(isNearby).length >= this.#group.majority;
  }
}
