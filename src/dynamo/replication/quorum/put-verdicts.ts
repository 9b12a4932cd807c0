// Collects the verdicts of the replicas on the first attempt of a put (register/put-rules.ts).
//
// A put that one peer outranks waits for the verdict of the other peer, which may have shown the
// put to clients. That wait is limited, and while a peer owes an overdue verdict, no put waits for
// it. So a peer that hangs delays only the first contended puts.

import type { Clock } from '../../../base/host/host.ts';
import {
  descends,
  EMPTY_VECTOR,
  mergeVectors,
  type VersionVector,
} from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { StoreReport } from '../../protocol/messages/messages.ts';
import {
  ACCEPTED,
  combineVerdicts,
  type PutProgress,
  type Verdict,
} from '../register/put-rules.ts';

/** The wait has several steps, so that a pause of this node does not count against the peer. */
const WAIT = { steps: 10, stepMs: 25 };

/** For each member, the puts to which it owes an overdue verdict. */
export type OverdueVerdicts = (Set<PutVerdicts> | undefined)[];

export class PutVerdicts implements PutProgress {
  readonly isSettledByOnePeer: boolean;
  isAccepted = false;
  verdict: Verdict = ACCEPTED;
  /** The merged contexts of the replicas with writes that the put does not cover. */
  missed: VersionVector = EMPTY_VECTOR;
  readonly #overdue: OverdueVerdicts;
  #awaited: readonly MemberIndex[];
  #state: 'collecting' | 'waiting' | 'overdue' = 'collecting';

  /** `peers` are the primaries of which any one can settle the put, if there are such primaries. */
  constructor(peers: readonly MemberIndex[], overdue: OverdueVerdicts) {
    this.isSettledByOnePeer = peers.length > 0;
    this.#awaited = peers;
    this.#overdue = overdue;
  }

  get awaitsVerdict(): boolean {
    return this.#awaited.some((member) => !this.#overdue[member]?.size);
  }

  /** Adds the report of a primary or fallback that has stored a put with the context `sent`. */
  add(member: MemberIndex, sent: VersionVector, report: StoreReport): void {
    const isCovered = descends(sent, report.context);
    const verdict = report.verdict ?? (isCovered ? ACCEPTED : undefined);
    // A verdict that is still of use shows that only single requests are slow on the member.
    if (this.#state !== 'overdue' && !this.isAccepted) this.#overdue[member]?.clear();
    if (!isCovered) this.missed = mergeVectors(this.missed, report.context);
    this.verdict = combineVerdicts(this.verdict, verdict);
    this.isAccepted ||= verdict === ACCEPTED && this.#awaited.includes(member);
    this.stopAwaiting(member);
  }

  stopAwaiting(member: MemberIndex): void {
    if (!this.#awaited.includes(member)) return;
    this.#awaited = this.#awaited.filter((each) => each !== member);
    this.#overdue[member]?.delete(this);
  }

  /** Calls `onStep` from time to time, until the remaining verdicts have arrived or are overdue. */
  watch(clock: Clock, onStep: () => void): void {
    if (this.#state !== 'collecting' || this.#awaited.length === 0) return;
    this.#state = 'waiting';
    let stepCount = 0;
    const step = () => {
      if (this.#awaited.length === 0) return;
      if (++stepCount < WAIT.steps) clock.after(WAIT.stepMs, step);
      else this.#markOverdue();
      onStep();
    };
    clock.after(WAIT.stepMs, step);
  }

  #markOverdue(): void {
    this.#state = 'overdue';
    for (const member of this.#awaited) (this.#overdue[member] ??= new Set()).add(this);
  }
}
