// Keeps the groups that a busy node leads in step. Each of them waits for its previous commit
// (batch-pacer.ts), and on their own they would drift apart, until every check, append and sync
// served a single group. So they begin their batches together, in rounds:
//
//   group A   │ check │ commit │····│ check │ commit │
//   group B   │ check   │ commit    │ check │ commit   │
//   group C        a command waits··│ check  │ commit │
//
// A round then costs one frame for each peer and step, and one sync on this node, like the batch of
// a single group. Rounds only decide when a batch begins, so no guarantee depends on them.

import type { Clock, Timer } from '../../host/host.ts';

/**
 * A round ends after this time at the latest, and the next round does not wait for the groups that
 * took longer. A saturated node needs about half of it.
 */
export const ROUND_MS_MAX = 20;

/** The leader of one group. */
export interface RoundMember {
  /** Begins a batch if there is one. The member calls finish() when it has nothing under way. */
  beginBatch(): void;
  /** Called at the end of a round for which the member has finished its batch. */
  onRoundEnd(): void;
}

export class BatchRounds {
  readonly #clock: Clock;
  /** The members of the next round. */
  #waiting = new Set<RoundMember>();
  /** When each unfinished batch has begun. */
  readonly #startMs = new Map<RoundMember, number>();
  /** The members for which the current round waits, and the members that have finished it. */
  readonly #awaited = new Set<RoundMember>();
  #finished: RoundMember[] = [];
  /** The members whose last batch took longer than a round may. */
  readonly #slow = new WeakSet<RoundMember>();
  #timer: Timer | undefined;
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Adds the member to the next round. If no round is running, that begins in this tick. */
  join(member: RoundMember): void {
    this.#waiting.add(member);
    this.#schedule();
  }

  /** Whether the current round waits for another member. */
  awaitsOtherThan(member: RoundMember): boolean {
    return this.#awaited.size > Number(this.#awaited.has(member));
  }

  /** Records that the member's batch is visible or has failed. It may have had none. */
  finish(member: RoundMember): void {
    const startMs = this.#startMs.get(member);
    if (startMs === undefined) return;
    this.#startMs.delete(member);
    if (this.#clock.monotonicMs() - startMs >= ROUND_MS_MAX) this.#slow.add(member);
    else this.#slow.delete(member);
    if (!this.#awaited.delete(member)) return;
    if (this.#awaited.size === 0) this.#end();
    else this.#finished.push(member);
  }

  #schedule(): void {
    if (this.#waiting.size === 0 || this.#isScheduled) return;
    if (this.#awaited.size === 0) {
      this.#isScheduled = true;
      this.#clock.atTickEnd(this.#begin);
      return;
    }
    const [first] = this.#awaited;
    const startMs = this.#startMs.get(first as RoundMember) as number;
    const leftMs = startMs + ROUND_MS_MAX - this.#clock.monotonicMs();
    this.#timer ??= this.#clock.after(leftMs, () => this.#end());
  }

  readonly #begin = (): void => {
    const members = this.#waiting;
    const nowMs = this.#clock.monotonicMs();
    this.#waiting = new Set();
    this.#isScheduled = false;
    for (const member of members) {
      this.#startMs.set(member, nowMs);
      if (!this.#slow.has(member)) this.#awaited.add(member);
    }
    for (const member of members) member.beginBatch();
  };

  #end(): void {
    const finished = this.#finished;
    this.#finished = [];
    this.#awaited.clear();
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#schedule();
    for (const member of finished) member.onRoundEnd();
  }
}
