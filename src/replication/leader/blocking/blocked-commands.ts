// Keeps the blocked commands of this node's clients waiting on their leaders (waiters.ts). A leader
// holds a waiter until it is served or cancelled, or until something changes. The waiter is then
// submitted again with the same ticket, so a new leader finds the waiters in their old order.

import { type Clock, sleep, type Timer } from '../../../host/host.ts';
import type { RunningWait, WaitOutcome, WaitRequest } from '../../../protocol/execution.ts';
import type { Wait } from '../../../protocol/log-commands.ts';
import type { Proposal, ProposalResult } from '../routing/proposal.ts';

/** How long a proposal waits behind a relay, where it is not held. */
const PERIOD_MS = 1_000;
/** The longest time for which a timer is set, because timers have 31 bits. */
const TIMER_MS_MAX = 2 ** 30;
/** After this many proposals in a row that no leader took in time, the client gets an error. */
const LATE_PROPOSALS_MAX = 2;
/** A cancellation is repeated after this time, because it may have overtaken its proposal. */
const CANCEL_AGAIN_MS = 25;
/** Tickets are times in this unit, so that the waiters of one millisecond keep their order. */
const TICKETS_PER_MS = 1_000;
const NO_TRANSACTION = Buffer.alloc(0);

export interface BlockedDependencies {
  readonly clock: Clock;
  readonly sender: number;
  /** Submits a proposal that waits for `ms`. */
  readonly start: (
    request: WaitRequest,
    wait: Wait & { readonly ms: number },
  ) => { readonly proposal: Proposal; readonly result: Promise<ProposalResult> };
  /**
   * Returns the outcome of a proposal that has not ended by waiting. Throws errors in the request.
   */
  readonly outcomeOf: (request: WaitRequest, result: ProposalResult) => WaitOutcome;
}

interface State {
  readonly request: WaitRequest;
  readonly ticket: number;
  proposal: Proposal | undefined;
  isCancelled: boolean;
  /** Cancels a held waiter at its timeout. */
  timer?: Timer;
}

export class BlockedCommands {
  readonly #dependencies: BlockedDependencies;
  #lastTicket = 0;

  constructor(dependencies: BlockedDependencies) {
    this.#dependencies = dependencies;
  }

  wait(request: WaitRequest): RunningWait {
    this.#lastTicket = Math.max(this.#lastTicket + 1, request.blockedAtMs * TICKETS_PER_MS);
    const state: State = {
      request,
      ticket: this.#lastTicket,
      proposal: undefined,
      isCancelled: false,
    };
    return {
      outcome: this.#submitUntilDone(state).finally(() => state.timer?.cancel()),
      cancel: () => void this.#cancel(state),
    };
  }

  async #submitUntilDone(state: State): Promise<WaitOutcome> {
    const { clock, outcomeOf, sender, start } = this.#dependencies;
    const { request, ticket } = state;
    const endMs = clock.monotonicMs() + request.timeoutMs;
    for (let lateProposals = 0; ; ) {
      const leftMs = Math.ceil(endMs - clock.monotonicMs());
      if (leftMs <= 0 || state.isCancelled) return { kind: 'waited' };
      const ms = Math.min(leftMs, PERIOD_MS);
      const isLast = ms === leftMs;
      if (!isLast && state.timer === undefined) this.#cancelAt(state, endMs);
      const { keys } = request;
      const started = start(request, { sender, ticket, ms, isLast, isHeld: !isLast, keys });
      state.proposal = started.proposal;
      const result = await started.result;
      const isLost = result.kind === 'late' || (result.kind === 'unknown' && request.isReadOnly);
      lateProposals = isLost ? lateProposals + 1 : 0;
      if (isLost ? lateProposals > LATE_PROPOSALS_MAX : result.kind !== 'waited') {
        return outcomeOf(request, result);
      }
    }
  }

  #cancelAt(state: State, endMs: number): void {
    const { clock } = this.#dependencies;
    const leftMs = endMs - clock.monotonicMs();
    if (leftMs === Number.POSITIVE_INFINITY) return;
    state.timer = clock.after(Math.min(leftMs, TIMER_MS_MAX), () => {
      if (leftMs > TIMER_MS_MAX) this.#cancelAt(state, endMs);
      else void this.#cancel(state);
    });
  }

  /** A proposal that has been served already is not cancelled, so its element is not lost. */
  async #cancel(state: State): Promise<void> {
    if (state.isCancelled) return;
    state.isCancelled = true;
    const { clock, sender, start } = this.#dependencies;
    const { proposal, request, ticket } = state;
    if (proposal === undefined) return;
    proposal.isCancelled = true;
    while (!proposal.isDone) {
      if (proposal.isUnsent) proposal.finish({ kind: 'waited' });
      const wait = { sender, ticket, ms: 0, isLast: true, keys: [] };
      await start({ ...request, transaction: NO_TRANSACTION }, wait).result;
      if (!proposal.isDone) await sleep(clock, CANCEL_AGAIN_MS);
    }
  }
}
