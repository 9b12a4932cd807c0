// Decides whether a commit waits for the leader's next entry. Replies do not wait for the members
// to apply an entry, so the next append can carry the commit. That saves an append to each follower
// and a sync on each member, which is half the cost of a lone command.
//
// Plain requests for the entry's keys do wait (replication/replica/key-marks.ts), and so does the
// change feed. Their member therefore asks for the commit, and the timer only ends a series for
// which nobody waits. The caches of clients cannot ask, so a commit is held only briefly while any
// client tracks keys.

import type { Timer } from '../../../base/host/host.ts';
import { lastOf } from '../../raft/log-state.ts';
import type { LeaderState } from '../execution/leader-state.ts';
import { TICK_MS } from '../log/driver.ts';
import { LINGER_MS_MAX, WAVE_MS_MAX } from '../pacing/pacer.ts';

export const HELD_MS_MAX = {
  /**
   * How long a commit waits for the next command if commands arrive in quick succession, or if any
   * client tracks keys.
   */
  dense: 5,
  /**
   * The longest wait for the next command, so a series begins at about ten commands a second. It is
   * well below the time after which a follower doubts its leader (LOYALTY_MS).
   */
  sparse: 100,
  /** The wait for the batch of a command that has arrived. */
  working: WAVE_MS_MAX + LINGER_MS_MAX,
};
/** Of commands that arrive at random, 99 % come within this multiple of their mean gap. */
const HELD_GAPS = 5;
/** The weight of the latest gap in the mean. */
const GAP_WEIGHT = 1 / 16;
/**
 * Each batch that comes in time to carry a commit scores a point, and any other batch loses one.
 * From `series` on, the leader expects a further entry although its queue is empty. A request for a
 * commit has cost a client a round trip, and loses more. If it ends the series, the score falls to
 * `backoff`, so that clients which read all their writes pay for few of them.
 */
const SCORE = { series: 16, max: 32, request: -8, backoff: -16 };

export class HeldCommit {
  readonly #leader: LeaderState;
  readonly #isEntryDue: () => boolean;
  #score = 0;
  /** The mean time from a commit to the next command of a series. */
  #meanGapMs = 0;
  /** The log position up to which a request waits for entries to be applied. */
  #requested = 0;
  /** The last commit, and its monotonic time. */
  #committed = 0;
  #committedMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;

  /** `isEntryDue` returns whether the work for the next entry has begun. */
  constructor(leader: LeaderState, isEntryDue: () => boolean) {
    this.#isEntryDue = isEntryDue;
    this.#leader = leader;
  }

  get isInSeries(): boolean {
    return this.#score >= SCORE.series;
  }

  /** Whether a series has had a commit since the last tick, or still waits for its next command. */
  get isSeriesActive(): boolean {
    return this.isInSeries && this.#sinceCommitMs() < Math.max(TICK_MS.fast, this.#commandWaitMs());
  }

  get isRequested(): boolean {
    const { leader } = this.#leader.group.raft;
    return leader !== undefined && this.#requested > leader.announced;
  }

  /** Call this before the first command of a batch is queued. */
  noteArrival(): void {
    const { group } = this.#leader;
    const isWorking = this.#isEntryDue() || group.raft.committed < lastOf(group.log);
    const gapMs = isWorking ? 0 : this.#sinceCommitMs();
    const isInTime = gapMs <= this.#gapMsMax();
    if (isInTime) this.#meanGapMs += (gapMs - this.#meanGapMs) * GAP_WEIGHT;
    this.#addScore(isInTime ? 1 : -1);
  }

  /** Keeps the commits of the entries that exist from being held. */
  noteRequest(): void {
    const { leader, log } = this.#leader.group.raft;
    const last = leader?.offered?.position ?? lastOf(log);
    const wasInSeries = this.isInSeries;
    if (last > this.#requested) this.#addScore(SCORE.request);
    if (wasInSeries && !this.isInSeries) this.#score = SCORE.backoff;
    this.#requested = last;
  }

  /** Announces the last commit, unless the leader still expects an entry and has time to wait. */
  review(): void {
    const { context, driver, group } = this.#leader;
    const { committed, leader } = group.raft;
    if (committed > this.#committed) this.#committedMs = context.clock.monotonicMs();
    this.#committed = committed;
    if (leader === undefined || leader.announced === committed) return;
    if (!group.view.expectsEntry) driver.step(group, { kind: 'announce' });
    else if (this.#timer === undefined) this.#wait();
  }

  close(): void {
    this.#timer?.cancel();
  }

  /**
   * Announces the commit if its wait is over, or else sets the timer again. The timer is shared by
   * successive commits, so it may fire early.
   */
  readonly #wait = (): void => {
    const { context, driver, group } = this.#leader;
    const commandMs = this.#commandWaitMs();
    const batchMs = this.#isEntryDue() ? HELD_MS_MAX.working : 0;
    const leftMs = Math.max(commandMs, batchMs) - this.#sinceCommitMs();
    this.#timer = undefined;
    if (leftMs < 1) driver.step(group, { kind: 'announce' });
    else this.#timer = context.clock.after(Math.min(leftMs, commandMs), this.#wait);
  };

  /** Returns how long a commit waits for the next command. */
  #commandWaitMs(): number {
    const ms = this.isInSeries ? HELD_GAPS * this.#meanGapMs : 0;
    return Math.min(Math.max(ms, HELD_MS_MAX.dense), this.#gapMsMax());
  }

  #gapMsMax(): number {
    const isTracked = this.#leader.context.replica.observers.onChange !== undefined;
    return isTracked ? HELD_MS_MAX.dense : HELD_MS_MAX.sparse;
  }

  #sinceCommitMs(): number {
    return this.#leader.context.clock.monotonicMs() - this.#committedMs;
  }

  #addScore(points: number): void {
    const min = Math.min(this.#score, 0);
    this.#score = Math.min(Math.max(this.#score + points, min), SCORE.max);
  }
}
