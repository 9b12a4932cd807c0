// Decides which proposals a batch may execute, and in which slots.

import type { Slot } from '../../../base/ids.ts';
import type { Barrier, Command } from '../../../dynamo/protocol/messages/log-commands.ts';
import { epochOf } from '../../raft/log-state.ts';
import { isRecallable, type Proposal } from '../proposals/proposal.ts';
import type { LeaderState } from './leader-state.ts';

export class BatchAdmission {
  /** The position that the log must have reached for the admitted slots and barriers. */
  requiredPosition = 0;
  readonly #leader: LeaderState;

  constructor(leader: LeaderState) {
    this.#leader = leader;
  }

  /** Returns whether the proposal may be executed. Otherwise it has been ended or refused. */
  admit(proposal: Proposal, nowMs: number): boolean {
    const { runner, term } = this.#leader;
    if (proposal.deadlineMs <= nowMs) proposal.finish({ kind: 'late' });
    if (proposal.isDone) return false;
    const { command, queue, termMax } = proposal;
    const isAdmitted =
      !queue.isBehindRefusal(proposal) &&
      !this.isFenced(proposal) &&
      !this.#mustWait(proposal, nowMs) &&
      (termMax === undefined || term <= termMax) &&
      (command.kind !== 'transaction' || runner() !== undefined) &&
      (command.kind === 'barrier' ? this.#mayPass(command) : this.#mayRun(command));
    if (!isAdmitted) proposal.refuse();
    return isAdmitted;
  }

  /** Like admit(). An element is not popped for a node that is down, where it would be lost. */
  admitWaiter(proposal: Proposal, nowMs: number): boolean {
    const { from } = proposal;
    if (from !== undefined && !this.#leader.context.view.isAlive(from)) proposal.refuse();
    return this.admit(proposal, nowMs);
  }

  /** Whether a reply look-up has reported the proposal as not executed. */
  isFenced(proposal: Proposal): boolean {
    const { attempt } = proposal;
    return (
      attempt !== undefined && proposal.mayHaveWritten && this.#leader.replies.isFenced(attempt)
    );
  }

  /**
   * A write that has waited through a pause of this process, or long for this leadership, returns
   * to the node of its client, which knows whether the client still waits.
   */
  #mustWait(proposal: Proposal, nowMs: number): boolean {
    if (!isRecallable(proposal)) return false;
    const { beganMs, context } = this.#leader;
    const { deadlineMs, departedMs, from, issuer } = proposal;
    const hasAwaitedElection = from !== undefined && departedMs < beganMs;
    const delayMs = hasAwaitedElection ? context.requestMs - (deadlineMs - nowMs) : 0;
    return context.replica.guard.mustWait(issuer, delayMs);
  }

  /**
   * Whether the command may run in its slot. A `pages` command does not wait for an open intent,
   * because `pages` commands are what finishes the intent.
   */
  #mayRun({ kind, slot }: Exclude<Command, Barrier>): boolean {
    // The requests of a transaction across groups are admitted key by key.
    if (kind === 'commit') return true;
    return kind === 'pages' ? this.mayExecuteIn(slot) : this.mayServe(slot);
  }

  /** Whether the commands of clients may use the slot. */
  mayServe(slot: Slot): boolean {
    const { context, group } = this.#leader;
    const { keyspace } = group.id;
    if (context.intents.isPending(keyspace, slot) || !this.mayExecuteIn(slot)) return false;
    return !context.primarySwitch.isPending({ keyspace, slot });
  }

  /** Whether the group executes the commands of the slot. */
  mayExecuteIn(slot: Slot): boolean {
    const { context, group, groups, handOver } = this.#leader;
    if (context.view.epoch < epochOf(group.log)) return false;
    if (groups.ofSlot(group.id.keyspace, slot) !== group) return false;
    const position = handOver.positionBefore(group, slot);
    this.requiredPosition = Math.max(this.requiredPosition, position ?? 0);
    return position !== undefined;
  }

  #mayPass({ above, epoch }: Barrier): boolean {
    this.requiredPosition = Math.max(this.requiredPosition, above);
    const { context, participation } = this.#leader;
    return context.view.epoch >= epoch && participation.mayPassBarrier(epoch);
  }
}
