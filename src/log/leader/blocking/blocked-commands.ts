// Keeps the blocked commands of this node's clients waiting on their leaders (waiters.ts). A leader
// holds a waiter until it is served or cancelled, or until something changes. The waiter is then
// submitted again with the same ticket, so a new leader finds the waiters in their old order.
// A command whose keys are in several replica groups by then waits on this node (key-watchers.ts).

import { type Clock, sleep, type Timer } from '../../../base/host/host.ts';
import type { RunningWait, WaitOutcome, WaitRequest } from '../../../dynamo/protocol/execution.ts';
import type { Wait } from '../../../dynamo/protocol/messages/log-commands.ts';
import type { Partitioning } from '../../../dynamo/protocol/partitioning.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import type { Groups } from '../log/groups.ts';
import type { Proposal, ProposalResult } from '../proposals/proposal.ts';
import { KeyWatchers } from './key-watchers.ts';
import { type StartedProposal, WaitAcrossGroups } from './wait-across-groups.ts';

/** How long a proposal waits behind a relay, where it is not held. */
const PERIOD_MS = 1_000;
/** The longest time for which a timer is set, because timers have 31 bits. */
const TIMER_MS_MAX = 2 ** 30;
/** After this many proposals in a row that no leader took in time, the client gets an error. */
const LATE_PROPOSALS_MAX = 2;
/** A cancellation is repeated after this time, because it may have overtaken its proposal. */
const CANCEL_AGAIN_MS = 25;
/** The pause after a leader has refused a slot, during which a topology can arrive. */
const MOVING_PAUSE_MS = 50;
/** Tickets are times in this unit, so that the waiters of one millisecond keep their order. */
const TICKETS_PER_MS = 1_000;
const NO_TRANSACTION = Buffer.alloc(0);

export interface BlockedDependencies {
  readonly clock: Clock;
  readonly sender: number;
  readonly groups: Groups;
  readonly partitioning: Partitioning;
  /** Submits the transaction once, as a proposal that does not wait. */
  readonly attempt: (request: WaitRequest) => StartedProposal;
  /** Submits a proposal that waits for `ms`. */
  readonly start: (request: WaitRequest, wait: Wait & { readonly ms: number }) => StartedProposal;
  /**
   * Returns the outcome of a proposal that has not ended by waiting. Throws errors in the request.
   */
  readonly outcomeOf: (request: WaitRequest, result: ProposalResult) => WaitOutcome;
}

interface State {
  readonly request: WaitRequest;
  readonly ticket: number;
  /** See Wait. */
  readonly keepsPlace: boolean;
  proposal: Proposal | undefined;
  acrossGroups?: WaitAcrossGroups;
  isCancelled: boolean;
  /** Cancels a held waiter at its timeout. */
  timer?: Timer;
}

export class BlockedCommands {
  readonly #dependencies: BlockedDependencies;
  readonly #watchers: KeyWatchers;
  #lastTicket = 0;

  constructor(dependencies: BlockedDependencies) {
    this.#dependencies = dependencies;
    this.#watchers = new KeyWatchers({
      clock: dependencies.clock,
      watch: (probe, ticket) => this.#begin(probe, ticket, true),
      release: (probe, ticket) => void this.#sendCancellation(probe, ticket),
    });
  }

  wait(request: WaitRequest): RunningWait {
    const ticket = Math.max(this.#lastTicket + 1, request.blockedAtMs * TICKETS_PER_MS);
    this.#lastTicket = ticket + (request.acrossSlots === undefined ? 0 : request.keys.length);
    return this.#begin(request, ticket, false);
  }

  #begin(request: WaitRequest, ticket: number, keepsPlace: boolean): RunningWait {
    const state: State = {
      request,
      ticket,
      keepsPlace,
      proposal: undefined,
      isCancelled: false,
    };
    return {
      outcome: this.#submitUntilDone(state).finally(() => state.timer?.cancel()),
      cancel: () => void this.#cancel(state),
    };
  }

  async #submitUntilDone(state: State): Promise<WaitOutcome> {
    const { clock, outcomeOf } = this.#dependencies;
    const { request } = state;
    const endMs = clock.monotonicMs() + request.timeoutMs;
    for (let lateProposals = 0; ;) {
      const leftMs = Math.ceil(endMs - clock.monotonicMs());
      if (leftMs <= 0 || state.isCancelled) return { kind: 'waited' };
      const spansGroups = this.#spansGroups(request);
      const needsTimer = spansGroups || leftMs > PERIOD_MS;
      if (needsTimer && state.timer === undefined) this.#cancelAt(state, endMs);
      const result = await (spansGroups
        ? this.#waitHere(state)
        : this.#waitOnLeader(state, leftMs));
      if (this.#hasMetMovingSlot(request, result)) {
        await sleep(clock, MOVING_PAUSE_MS);
        continue;
      }
      const isLost = result.kind === 'late' || (result.kind === 'unknown' && request.isReadOnly);
      lateProposals = isLost ? lateProposals + 1 : 0;
      if (isLost ? lateProposals > LATE_PROPOSALS_MAX : result.kind !== 'waited') {
        return outcomeOf(request, result);
      }
    }
  }

  #waitOnLeader(state: State, leftMs: number): Promise<ProposalResult> {
    const { sender, start } = this.#dependencies;
    const { keepsPlace, request, ticket } = state;
    const { keys } = request;
    const ms = Math.min(leftMs, PERIOD_MS);
    const isLast = ms === leftMs;
    const started = start(request, {
      sender,
      ticket,
      ms,
      isLast,
      isHeld: !isLast,
      keepsPlace,
      keys,
    });
    state.proposal = started.proposal;
    return started.result;
  }

  #waitHere(state: State): Promise<ProposalResult> {
    const dependencies = { watchers: this.#watchers, attempt: this.#dependencies.attempt };
    state.acrossGroups = new WaitAcrossGroups(dependencies, state.request, state.ticket);
    return state.acrossGroups.start();
  }

  #spansGroups({ acrossSlots, keyspace, slot }: WaitRequest): boolean {
    const { groups, partitioning } = this.#dependencies;
    if (acrossSlots === undefined || !partitioning.commitsAcrossGroups(keyspace)) return false;
    if (partitioning.refusal(keyspace) !== undefined) return false;
    const first = groups.ofSlot(keyspace, slot);
    return acrossSlots.allKeys.some((key) => groups.ofSlot(keyspace, slotOf(key)) !== first);
  }

  /** Whether only the leader has refused a slot, so that one of the two nodes is behind. */
  #hasMetMovingSlot({ keyspace }: WaitRequest, result: ProposalResult): boolean {
    if (result.kind !== 'failed' || result.error.code !== 'KEYSPACE_GATHERING') return false;
    return this.#dependencies.partitioning.refusal(keyspace) === undefined;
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
    state.acrossGroups?.cancel();
    const { clock } = this.#dependencies;
    const { proposal, request, ticket } = state;
    if (proposal === undefined) return;
    proposal.isCancelled = true;
    while (!proposal.isDone) {
      if (proposal.isUnsent) proposal.finish({ kind: 'waited' });
      await this.#sendCancellation(request, ticket);
      if (!proposal.isDone) await sleep(clock, CANCEL_AGAIN_MS);
    }
  }

  #sendCancellation(request: WaitRequest, ticket: number): Promise<ProposalResult> {
    const { sender, start } = this.#dependencies;
    const wait = { sender, ticket, ms: 0, isLast: true, keys: [] };
    return start({ ...request, transaction: NO_TRANSACTION }, wait).result;
  }
}
