// Keeps the groups that a busy node leads in step. Each of them waits for its previous commit
// (batch-pacer.ts), and on their own they would drift apart, until every check, append and sync
// served a single group. So they begin their batches together, in rounds:
//
//   group A   │ check │ commit │····│ check │ commit │
//   group B   │ check   │ commit    │ check │ commit   │
//   group C        a command waits··│ check  │ commit │
//
// A round then costs one frame for each peer and step, and one sync on this node, like the batch of
// a single group. When its batches have finished, a round may linger for the next commands of their
// clients (linger.ts). Rounds only decide when a batch begins, so no guarantee depends on them.

import type { Clock, Timer } from '../../host/host.ts';
import { Linger } from './linger.ts';

/**
 * A round waits at most this long for its batches, and the next round does not wait for the groups
 * that took longer. A saturated node needs about half of it.
 */
export const ROUND_MS_MAX = 20;
/** A round lingers at most as long as its batches have taken, and at most for this time. */
export const LINGER_MS_MAX = ROUND_MS_MAX / 2;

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
  readonly #linger = new Linger();
  #isLingering = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Adds the member to the next round. If no round is running, that begins in this tick. */
  join(member: RoundMember): void {
    this.#waiting.add(member);
    this.#schedule();
  }

  /** Records that a member has queued a command of the client. */
  noteCommand(client: object): void {
    this.#linger.noteCommand(client);
    if (this.#isLingering && this.#linger.isComplete) this.#end();
  }

  /** Lets the next round begin without lingering. */
  hurry(): void {
    this.#linger.noteUrgentWork();
    if (this.#isLingering) this.#end();
  }

  /** Whether the round lingers, or is likely to. Other members' slow batches do not count. */
  awaitsClientsOf(member: RoundMember): boolean {
    const isRunning = this.#awaited.size > 0 || this.#startMs.has(member);
    return this.#isLingering || (isRunning && this.#linger.isWorthwhile);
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
    const tookMs = this.#clock.monotonicMs() - startMs;
    if (tookMs >= ROUND_MS_MAX) this.#slow.add(member);
    else this.#slow.delete(member);
    const wasAwaited = this.#awaited.delete(member);
    const isLast = this.#startMs.size === 0 && !this.#isScheduled;
    if (isLast && this.#linger.isWorthwhile) this.#beginLingering(tookMs);
    else if (!wasAwaited) return;
    if (this.#awaited.size === 0 && !this.#isLingering) this.#end();
    else this.#finished.push(member);
  }

  #beginLingering(roundMs: number): void {
    this.#isLingering = true;
    this.#linger.begin();
    this.#timer?.cancel();
    this.#timer = this.#clock.after(Math.min(roundMs, LINGER_MS_MAX), () => this.#end());
  }

  #schedule(): void {
    if (this.#waiting.size === 0 || this.#isScheduled || this.#isLingering) return;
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
    this.#linger.noteRoundStart();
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
    if (this.#isLingering) this.#linger.end();
    this.#isLingering = false;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#schedule();
    for (const member of finished) member.onRoundEnd();
  }
}
