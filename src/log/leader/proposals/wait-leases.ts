// A leader holds the waiters of another node for as long as that node renews its lease. One lease
// covers all waiters between two nodes, so its cost does not depend on their number:
//
//   node ── log-renew, every second; lists its attempts only after a change ──► leader
//        ◄─ log-renewed: the attempts that do not wait there ──────────────────
//
// The leader releases the waiters that the node does not list, and all of them if the lease ends.
// The node looks up the replies to the attempts that the leader does not hold (reply-lookup.ts),
// and to all of them if a renewal fails. So no lost message leaves a waiter on one side only.

import type { Timer } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { LeaderClocks } from '../../../dynamo/protocol/leader-clocks.ts';
import type { RenewReply, RenewRequest } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Attempt } from '../log/remembered-replies.ts';

const RENEW_MS = 1_000;

/** Returns for how long a renewal is valid: it outlasts the next one, and leaves time to commit. */
export function leaseMs({ requestMs }: ReplicationContext): number {
  return 2 * RENEW_MS + requestMs;
}

/** The leader's side of the lease of one member. */
export class Lease {
  /** The monotonic time after which no held proposal of the member may be logged. */
  endMs = Number.NEGATIVE_INFINITY;
  readonly #context: ReplicationContext;
  readonly #member: MemberIndex;
  /** Maps the number of each held attempt to the function that releases its waiter. */
  readonly #held = new Map<number, () => void>();
  /** The run of the member in its attempts, and in its disk state. */
  #sender = 0;
  #run = 0;
  /** Whether the held attempts may differ from the member's last list. */
  #hasChanged = true;
  #timer: Timer | undefined;

  constructor(context: ReplicationContext, member: MemberIndex) {
    this.#context = context;
    this.#member = member;
  }

  /** `release` must call remove(). */
  add({ number, sender }: Attempt, release: () => void): void {
    this.releaseIfRestarted(sender);
    this.#held.set(number, release);
    this.#hasChanged = true;
    if (this.#timer === undefined) this.#restartTimer();
  }

  remove({ number }: Attempt): void {
    this.#held.delete(number);
    this.#hasChanged = true;
  }

  /** The clients of a member do not survive its restart, so their elements would be lost. */
  releaseIfRestarted(sender = this.#sender): void {
    const { run } = this.#context.rollback.stateOf(this.#member);
    if (run !== this.#run || sender !== this.#sender) this.#releaseAll();
    this.#run = run;
    this.#sender = sender;
  }

  renew({ numbers, sender }: RenewRequest, lateMs: number): RenewReply {
    this.releaseIfRestarted(sender);
    if (numbers.length === 0 && this.#hasChanged) {
      return { kind: 'log-renewed', isRenewed: false, missing: [] };
    }
    const missing = numbers.filter((number) => !this.#held.has(number));
    if (numbers.length > 0) {
      this.#hasChanged = missing.length > 0;
      const listed = new Set(numbers);
      for (const [number, release] of this.#held) if (!listed.has(number)) release();
    }
    const sentMs = this.#context.clock.monotonicMs() - lateMs;
    this.endMs = Math.max(this.endMs, sentMs + leaseMs(this.#context));
    this.#restartTimer();
    return { kind: 'log-renewed', isRenewed: true, missing };
  }

  #restartTimer(): void {
    this.#timer?.cancel();
    this.#timer = this.#context.clock.after(leaseMs(this.#context), () => {
      this.#timer = undefined;
      this.#releaseAll();
    });
  }

  #releaseAll(): void {
    for (const release of this.#held.values()) release();
  }
}

/** An attempt whose reply this node awaits without a deadline. */
export interface HeldAttempt {
  readonly attempt: Attempt;
  /** Ends the attempt's request as lost. */
  giveUp: () => void;
  /** Set once the leader has reported that it does not hold the attempt. */
  missed?: { readonly confirmedMs: number; readonly timer: Timer };
}

/** This node's side of its lease on one member. */
export class LeaseRenewer {
  readonly #context: ReplicationContext;
  readonly #clocks: LeaderClocks;
  readonly #member: MemberIndex;
  readonly #held = new Map<number, HeldAttempt>();
  /** When the last successful renewal left. No attempt in `#held` had been executed by then. */
  #confirmedMs = Number.NEGATIVE_INFINITY;
  #hasChanged = true;
  #isRenewing = false;

  constructor(context: ReplicationContext, clocks: LeaderClocks, member: MemberIndex) {
    this.#context = context;
    this.#clocks = clocks;
    this.#member = member;
  }

  add(held: HeldAttempt): void {
    this.#held.set(held.attempt.number, held);
    this.#hasChanged = true;
    if (!this.#isRenewing) this.#renewLater();
  }

  /**
   * Returns the attempt as if it had left when it was last known to wait. Replies are remembered
   * only for a while, so a reply look-up could say nothing about an older attempt.
   */
  remove({ attempt, missed }: HeldAttempt): Attempt {
    this.#held.delete(attempt.number);
    this.#hasChanged = true;
    missed?.timer.cancel();
    const confirmedMs = missed?.confirmedMs ?? this.#confirmedMs;
    return { ...attempt, sentMs: Math.max(attempt.sentMs, confirmedMs) };
  }

  #renewLater(): void {
    this.#isRenewing = true;
    this.#context.clock.after(RENEW_MS, () => void this.#renew());
  }

  async #renew(): Promise<void> {
    const { clock, requestMs } = this.#context;
    const [first] = this.#held.values();
    this.#isRenewing = first !== undefined;
    if (first === undefined) return;
    const { sender } = first.attempt;
    const numbers = this.#hasChanged ? [...this.#held.keys()] : [];
    this.#hasChanged = false;
    const startMs = clock.monotonicMs();
    const build = (sentMs: number) => ({ kind: 'log-renew', sentMs, sender, numbers }) as const;
    const reply = await this.#clocks.forward(this.#member, build, requestMs, {
      endsOnSilence: true,
    });
    if (reply.kind !== 'log-renewed') {
      for (const { giveUp } of [...this.#held.values()]) giveUp();
    } else if (reply.isRenewed) {
      for (const number of reply.missing) this.#noteMissing(number);
      this.#confirmedMs = startMs;
    } else {
      this.#hasChanged = true;
      return this.#renew();
    }
    this.#renewLater();
  }

  /** The attempt may be on its way or in the log, so its reply gets the usual time. */
  #noteMissing(number: number): void {
    const { clock, requestMs } = this.#context;
    const held = this.#held.get(number);
    if (held === undefined) return;
    this.#held.delete(number);
    this.#hasChanged = true;
    const timer = clock.after(requestMs, () => held.giveUp());
    held.missed ??= { confirmedMs: this.#confirmedMs, timer };
  }
}
