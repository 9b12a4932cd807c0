// Finds out what became of commands whose leader failed before it replied. A reply look-up is a
// barrier that names their attempts. Its entry fences these attempts, so each of them is either in
// an earlier entry, whose replies the leader remembers (remembered-replies.ts), or will never be
// executed.
//
// A deposed leader looks replies up too. It has the replies for its own clients, and asks only
// whether its entries were committed.

import { KvorumError } from '../../../base/errors.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import {
  type Barrier,
  decodeResults,
  type Result,
} from '../../../dynamo/protocol/messages/log-commands.ts';
import { isMetBy } from '../../../dynamo/protocol/quorum-requirement.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Group } from '../log/group.ts';
import type { Attempt } from '../log/remembered-replies.ts';
import type { Proposal, ProposalQueue, ProposalResult } from './proposal.ts';
import { awaitedCopiesOf } from './required-copies.ts';

/** A proposal whose outcome depends on whether an attempt was committed. */
export interface OpenProposal {
  readonly proposal: Proposal;
  /** Undefined if the proposal is known to have had no effect. */
  readonly attempt: Attempt | undefined;
  /** The result if the attempt was committed. By default it is the remembered one. */
  readonly result?: Result | undefined;
}

/** What the leader has reported (see FoundReplies), in terms of this node. */
interface Findings {
  readonly found: ReadonlyMap<Attempt, Buffer>;
  readonly completeSinceMs: number;
  readonly members: readonly MemberIndex[];
  /** The position of the look-up, which follows the attempts. */
  readonly position: number;
}

interface SharedLookup {
  readonly attempts: Set<Attempt>;
  readonly findings: Promise<Findings | undefined>;
}

type RunBarrier = (group: Group, barrier: Barrier) => Promise<ProposalResult>;

const SETTLED = Promise.resolve();

export class ReplyFinder {
  readonly #context: ReplicationContext;
  readonly #run: RunBarrier;
  readonly #shared = new Map<Group, SharedLookup>();

  constructor(context: ReplicationContext, run: RunBarrier) {
    this.#context = context;
    this.#run = run;
  }

  /**
   * Ends the proposals that were executed, and returns the others to their client queues. Resolves
   * with the proposals whose outcome remains unknown. The proposals of a client queue must be in
   * their order.
   */
  async lookUp(group: Group, open: readonly OpenProposal[]): Promise<Proposal[]> {
    const nowMs = this.#context.clock.monotonicMs();
    const proposals = open.map(({ proposal }) => proposal);
    // Clients of transactions may wait longer, because the reply can hold a proposal that was
    // popped.
    const isPatient = ({ command, state }: Proposal) =>
      (command.kind === 'transaction' || command.kind === 'commit') && state === 'sent';
    if (proposals.every((proposal) => proposal.deadlineMs <= nowMs && !isPatient(proposal)))
      return proposals;
    for (const proposal of proposals) {
      proposal.lostLeaders += 1;
      proposal.hasWritten = proposal.mayHaveWritten;
      // In this state, the router ends a proposal at its deadline.
      if (proposal.isOpen && !isPatient(proposal)) proposal.markLogged(proposal.hasWritten);
    }
    const shared = this.#shared.get(group) ?? this.#share(group);
    for (const { attempt } of open) if (attempt !== undefined) shared.attempts.add(attempt);
    const findings = await shared.findings;
    return findings === undefined ? proposals : this.#conclude(group, open, findings);
  }

  /**
   * The reply look-ups of one tick share a barrier, because the leader searches all replies for
   * each.
   */
  #share(group: Group): SharedLookup {
    const attempts = new Set<Attempt>();
    const tickEnd = new Promise<void>((resolve) => this.#context.clock.atTickEnd(resolve));
    const findings = tickEnd.then(() => {
      this.#shared.delete(group);
      return this.#ask(group, [...attempts]);
    });
    this.#shared.set(group, { attempts, findings });
    return { attempts, findings };
  }

  async #ask(group: Group, attempts: readonly Attempt[]): Promise<Findings | undefined> {
    const sender = attempts[0]?.sender ?? 0;
    const lookup = { sender, numbers: attempts.map(({ number }) => number) };
    const passed = await this.#run(group, { kind: 'barrier', epoch: 0, above: 0, lookup });
    if (passed.kind !== 'passed') return undefined;
    const { foundReplies, position } = passed;
    if (foundReplies?.results.length !== attempts.length) return undefined;
    return {
      found: new Map(attempts.map((attempt, index) => [attempt, foundReplies.results[index]!])),
      completeSinceMs: this.#context.clock.monotonicMs() - foundReplies.completeMs,
      members: foundReplies.members,
      position,
    };
  }

  #conclude(group: Group, open: readonly OpenProposal[], findings: Findings): Proposal[] {
    const { completeSinceMs, found } = findings;
    /** The client queues in which a later proposal may have had an effect. */
    const overtaken = new Set<ProposalQueue>();
    const outcomes = open.toReversed().map(({ attempt, proposal, result }): Result => {
      const encoded = attempt && found.get(attempt);
      const wasExecuted = encoded !== undefined && encoded.length > 0;
      const isForgotten = attempt !== undefined && attempt.sentMs <= completeSinceMs;
      if (!wasExecuted && !(isForgotten && proposal.hasWritten)) {
        return { kind: overtaken.has(proposal.queue) ? 'late' : 'refused' };
      }
      overtaken.add(proposal.queue);
      const known = wasExecuted ? (result ?? decodeResult(encoded)) : undefined;
      return (
        (known && this.#withReceipt(known, { group, proposal }, findings)) ?? { kind: 'unknown' }
      );
    });
    const unknown: Proposal[] = [];
    for (const [index, outcome] of outcomes.reverse().entries()) {
      const { proposal } = open[index]!;
      if (outcome.kind === 'unknown') unknown.push(proposal);
      else if (outcome.kind === 'refused') proposal.refuse();
      else proposal.finish(outcome);
    }
    return unknown;
  }

  /** Returns undefined if the write has fewer copies than its client wants. */
  #withReceipt(
    result: Result,
    { group, proposal }: { group: Group; proposal: Proposal },
    { members, position }: Findings,
  ): Result | undefined {
    const { view } = this.#context;
    if (!(result.kind === 'ok' || result.kind === 'executed') || !result.receipt) return result;
    const need = awaitedCopiesOf(view, group, proposal);
    if (need !== undefined && !isMetBy(need, members, view)) return undefined;
    const nodes = members.map((member) => view.nodeId(member));
    // A remembered reply does not tell its position.
    const entries = result.receipt.entries ?? { group: group.id, previous: 0, last: position };
    return { ...result, receipt: { ...result.receipt, nodes, settled: SETTLED, entries } };
  }
}

function decodeResult(encoded: Buffer): Result | undefined {
  try {
    return decodeResults(encoded)[0];
  } catch (error) {
    if (!(error instanceof KvorumError)) throw error;
    return undefined;
  }
}
