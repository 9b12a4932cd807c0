// Decides whether a commit waits for the leader's next entry. Replies do not wait for the members
// to apply an entry, so the next append can carry the commit. That saves an append to each follower
// and a sync on each member, which is half the cost of a lone command.
//
// Plain requests for the entry's keys do wait (replication/replica/key-marks.ts). Their member
// therefore asks for the commit, and the timer only ends a series for which nobody waits.

import type { Timer } from '../../host/host.ts';
import { lastOf } from '../../raft/log-state.ts';
import type { LeaderState } from '../execution/leader-state.ts';
import { LINGER_MS_MAX, ROUND_MS_MAX } from '../pacing/pacer.ts';

/** Even on a busy node, the next batch begins within this time. */
export const HELD_MS_MAX = ROUND_MS_MAX + LINGER_MS_MAX;
/**
 * Each entry that could have carried the previous commit scores a point, and any other entry loses
 * a point. From `series` on, the leader expects a further entry although its queue is empty. A
 * request for a commit has cost a client a round trip, and loses more.
 */
const SCORE = { series: 16, max: 32, request: -8 };

export class HeldCommit {
  readonly #leader: LeaderState;
  #score = 0;
  /** Somebody waits until the entries up to here are applied. */
  #requested = 0;
  /** The last commit, and its monotonic time. */
  #committed = 0;
  #committedMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;

  constructor(leader: LeaderState) {
    this.#leader = leader;
  }

  get isInSeries(): boolean {
    return this.#score >= SCORE.series;
  }

  get isRequested(): boolean {
    return this.#requested > (this.#leader.group.raft.leader?.announced ?? 0);
  }

  noteEntry(): void {
    const gapMs = this.#leader.context.clock.monotonicMs() - this.#committedMs;
    this.#addScore(gapMs <= HELD_MS_MAX ? 1 : -1);
  }

  /** Keeps the commits of the entries that exist from being held. */
  noteRequest(): void {
    const { leader, log } = this.#leader.group.raft;
    const last = leader?.offered?.position ?? lastOf(log);
    if (last > this.#requested) this.#addScore(SCORE.request);
    this.#requested = last;
  }

  /** Announces the last commit, unless the leader still expects an entry and has time to wait. */
  review(): void {
    const { context, driver, group } = this.#leader;
    const { committed, leader } = group.raft;
    if (committed > this.#committed) this.#committedMs = context.clock.monotonicMs();
    this.#committed = committed;
    if (leader === undefined || leader.announced === committed) return;
    if (group.view.expectsEntry) this.#timer ??= context.clock.after(HELD_MS_MAX, this.#onTimer);
    else driver.step(group, { kind: 'announce' });
  }

  close(): void {
    this.#timer?.cancel();
  }

  /** One timer serves many commits, so it may be early. */
  readonly #onTimer = (): void => {
    const { context, driver, group } = this.#leader;
    const leftMs = this.#committedMs + HELD_MS_MAX - context.clock.monotonicMs();
    this.#timer = leftMs >= 1 ? context.clock.after(leftMs, this.#onTimer) : undefined;
    if (this.#timer === undefined) driver.step(group, { kind: 'announce' });
  };

  #addScore(points: number): void {
    this.#score = Math.min(Math.max(this.#score + points, 0), SCORE.max);
  }
}
