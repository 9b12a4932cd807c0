// Decides whether a leader overlaps its batches. Overlapping hides round trips, but each batch has
// a fixed cost in messages and syncs, which exceeds the work for ten small commands. So a leader
// that is short of CPU time lets its queue grow until the previous entry is visible, unless the
// round trips are long or its batches are large anyway.
//
// The pacer also notices a series: batches that follow each other without a pause, as when clients
// send each command right after the last reply. The next entry can then carry the commit, which
// saves an append to each follower and a sync on each member.

import type { MemberIndex } from '../../protocol/addressing.ts';
import type { ReplicationContext } from '../../replication/replica/context.ts';
import type { Batch } from '../execution/batch.ts';
import type { Group } from '../log/group.ts';
import type { Proposal } from '../proposals/proposal.ts';

/** The period over which the utilization of the event loop is measured. */
const PERIOD_MS = 100;
/** A leader counts as busy from this utilization on. Larger batches lower it by about a third. */
const BUSY_SHARE = 0.35;
/**
 * With this many clients in an average batch, a lower utilization counts as busy. Their commands
 * wait for each other anyway, and nodes that share their cores never reach a high utilization.
 */
const MANY_CLIENTS = 3;
const BUSY_SHARE_WITH_MANY_CLIENTS = 0.15;
/** The fixed cost matters little for a batch whose commands take this long. */
const LARGE_BATCH_MS = 8;
/** A batch that begins within this time after a reply or a batch continues a series. */
const SERIES_GAP_MS = 4;
/**
 * A series of this many batches is expected to go on, and a longer gap cancels as many batches. If
 * the client reads its key after each command, only one read in so many waits for a held commit.
 */
const SERIES_BATCHES = 128;
/**
 * A slow batch counts once for each such part of its run, because a held commit delays its clients
 * by a smaller share of their time.
 */
const SMALL_BATCH_MS = 0.5;
/** A long series survives a few gaps, such as garbage collections. */
const SERIES_BATCHES_MAX = 4 * SERIES_BATCHES;

export class BatchPacer {
  readonly #context: ReplicationContext;
  readonly #group: Group;
  #sinceMs: number;
  #busyBeforeMs: number;
  #isBusyNearby = false;
  /** The number of batches in the current period, and the sum of their clients. */
  #batchCount = 0;
  #clientCount = 0;
  #wasLarge = false;
  /** The time of the last reply, or the end of the last batch if that is later. */
  #activeMs = Number.NEGATIVE_INFINITY;
  #seriesBatches = 0;
  /** The number of small batches as which the last batch counts. */
  #lastWeight = 1;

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

  /** Whether another batch is likely to follow at once, although no proposal is queued. */
  get isInSeries(): boolean {
    return this.#seriesBatches >= SERIES_BATCHES;
  }

  noteReply(): void {
    this.#activeMs = this.#context.clock.monotonicMs();
  }

  noteBatchStart(): void {
    const gapMs = this.#context.clock.monotonicMs() - this.#activeMs;
    const batches =
      this.#seriesBatches + (gapMs <= SERIES_GAP_MS ? this.#lastWeight : -SERIES_BATCHES);
    this.#seriesBatches = Math.min(Math.max(batches, 0), SERIES_BATCHES_MAX);
  }

  noteBatch({ left, proposals, reads, runMs }: Batch): void {
    const { clock } = this.#context;
    this.#wasLarge = reads.hasLoaded || left.length > 0 || runMs >= LARGE_BATCH_MS;
    this.#lastWeight = Math.max(1, Math.min(runMs, LARGE_BATCH_MS) / SMALL_BATCH_MS);
    this.#batchCount += 1;
    this.#clientCount += countClients(proposals);
    this.#activeMs = clock.monotonicMs();
    const passedMs = this.#activeMs - this.#sinceMs;
    if (passedMs < PERIOD_MS) return;
    const busyMs = clock.busyMs() - this.#busyBeforeMs;
    const hasManyClients = this.#clientCount >= MANY_CLIENTS * this.#batchCount;
    const busyShare = hasManyClients ? BUSY_SHARE_WITH_MANY_CLIENTS : BUSY_SHARE;
    this.#isBusyNearby = busyMs >= busyShare * passedMs && this.#hasMajorityNearby();
    this.#sinceMs += passedMs;
    this.#busyBeforeMs += busyMs;
    this.#batchCount = 0;
    this.#clientCount = 0;
  }

  #hasMajorityNearby(): boolean {
    const { view } = this.#context;
    const home = view.dataCenterOf(view.self);
    const isNearby = (member: MemberIndex) => view.dataCenterOf(member) === home;
    return 1 + this.#group.liveOthers().filter(isNearby).length >= this.#group.majority;
  }
}

/** The proposals that a client has sent together are adjacent. */
function countClients(proposals: readonly Proposal[]): number {
  let count = 0;
  let previous: Proposal | undefined;
  for (const proposal of proposals) {
    if (proposal.queue !== previous?.queue) count += 1;
    previous = proposal;
  }
  return count;
}
