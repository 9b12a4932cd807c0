// The commands that change one key in one direct write. They run in order on the local copy, with
// the same runner as on a leader, and get their results when the last object has W copies.

import { KvorumError } from '../../../base/errors.ts';
import { carriedBytesOf } from '../../../dynamo/admission/admission.ts';
import { rankOf } from '../../../dynamo/causality/rank.ts';
import { runDirectly } from '../../../dynamo/objects/direct-execution.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import type { ConsistencyLevel } from '../../../dynamo/protocol/consistency-level.ts';
import type { TransactionRunner } from '../../../dynamo/protocol/execution.ts';
import type { Result } from '../../../dynamo/protocol/messages/log-commands.ts';
import type { Payload } from '../../../dynamo/protocol/payload.ts';
import type { WriteReceipt, WriteRequest } from '../../../dynamo/protocol/request.ts';
import type {
  DirectOutcome,
  DirectUpdate,
} from '../../../dynamo/replication/coordinator/leader-path.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { DirectCopy } from '../../../dynamo/replication/replica/direct-copy.ts';
import type { Proposal, ProposalQueue } from '../proposals/proposal.ts';

interface DirectBatchDependencies {
  readonly context: ReplicationContext;
  readonly runner: TransactionRunner | undefined;
}

const REFUSED: Result = { kind: 'refused' };
const LATE: Result = { kind: 'late' };
const UNKNOWN: Result = { kind: 'unknown' };
const NEEDS_LOG: Result = { kind: 'needs-log' };
const SETTLED = Promise.resolve();

/** Whether two proposals wait for the same replicas. */
export function sharesQuorum(one: Proposal, other: Proposal): boolean {
  return one.home === other.home && levelOf(one) === levelOf(other);
}

function levelOf({ command }: Proposal): ConsistencyLevel | undefined {
  return command.kind === 'write' ? command.request.w : undefined;
}

export class DirectBatch implements DirectUpdate {
  readonly at: KeyAt;
  readonly home: string;
  readonly w: ConsistencyLevel | undefined;
  deadlineMs = 0;
  bytes = 0;
  /** The number of commands that have run, and whose results have been delivered. */
  executedCount = 0;
  readonly #dependencies: DirectBatchDependencies;
  readonly #proposals: readonly Proposal[];
  /** The results of the last run, by the indexes of their proposals. */
  #results: Result[] = [];
  /** The client queues to which a command has returned. */
  #returned: Set<ProposalQueue> | undefined;

  constructor(dependencies: DirectBatchDependencies, at: KeyAt, proposals: readonly Proposal[]) {
    const first = proposals[0] as Proposal;
    this.at = at;
    this.home = first.home;
    this.w = levelOf(first);
    this.#dependencies = dependencies;
    this.#proposals = proposals;
    for (const { command, deadlineMs } of proposals) {
      this.deadlineMs = Math.max(this.deadlineMs, deadlineMs);
      if (command.kind === 'write') this.bytes += carriedBytesOf(command.request);
      else if (command.kind === 'transaction') this.bytes += command.transaction.length;
    }
  }

  /** Runs the commands. That is repeated if the engine has no room for the object. */
  readonly change = (copy: DirectCopy): void => {
    const nowMs = this.#dependencies.context.clock.monotonicMs();
    this.#returned = undefined;
    this.#results = this.#proposals.map((proposal) => {
      const before = copy.object;
      const result = this.#admit(proposal, nowMs) ?? this.#run(proposal, copy);
      if (result === REFUSED || result === NEEDS_LOG) this.#noteReturned(proposal);
      if (proposal.isOpen) proposal.markLogged(copy.object !== before);
      return result;
    });
  };

  /** Returns the result of a command that must not run. */
  #admit(proposal: Proposal, nowMs: number): Result | undefined {
    if (!proposal.isOpen || proposal.deadlineMs <= nowMs) return LATE;
    if (this.hasReturned(proposal.queue)) return REFUSED;
    // Only the node of the client knows whether that still waits after a pause of this node.
    const { guard } = this.#dependencies.context.replica;
    return guard.mustWait(proposal.issuer, 0) ? REFUSED : undefined;
  }

  #run(proposal: Proposal, copy: DirectCopy): Result {
    const { command } = proposal;
    try {
      if (command.kind === 'write') return this.#write(proposal, command.request, copy);
      if (command.kind === 'transaction') return this.#execute(proposal, command.transaction, copy);
      return NEEDS_LOG;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return { kind: 'failed', error };
    }
  }

  #write({ issuer }: Proposal, request: WriteRequest, copy: DirectCopy): Result {
    const step = copy.apply(copy.object, request, { issuer });
    if (step.kind !== 'applied') return step.kind === 'needs-log' ? NEEDS_LOG : step;
    const { dot, object, previous } = step;
    copy.object = object;
    const rank = this.#dependencies.context.view.ranksWrites ? rankOf(object, 'write') : undefined;
    const receipt = this.#localReceipt(copy);
    return { kind: 'ok', dot, context: object.context, previous, receipt, rank };
  }

  #execute({ issuer }: Proposal, transaction: Payload, copy: DirectCopy): Result {
    const { runner } = this.#dependencies;
    if (runner === undefined) return REFUSED;
    const { keyspace, nowMs } = copy;
    const receipt = this.#localReceipt(copy);
    const run = runDirectly(runner, transaction, {
      keyspace,
      key: this.at.key,
      object: copy.object,
      nowMs,
      receipts: { read: receipt, write: receipt },
      apply: (known, request, onlyAdds) => copy.apply(known, request, { issuer, onlyAdds }),
    });
    if (run.kind === 'needs-log') return NEEDS_LOG;
    copy.object = run.object ?? copy.object;
    return {
      kind: 'executed',
      result: run.result,
      receipt: run.object && receipt,
      isDeclined: false,
    };
  }

  /** Stands for the receipt of the batch while its commands run. */
  #localReceipt({ keyspace: { durability } }: DirectCopy): WriteReceipt {
    const { view } = this.#dependencies.context;
    const nodes = [view.nodeId(view.self)];
    return { nodes, fallbacks: [], durability, epoch: view.epoch, settled: SETTLED };
  }

  /** Whether the later commands of the client queue on this key must return to it too. */
  hasReturned(queue: ProposalQueue): boolean {
    return this.#returned?.has(queue) === true;
  }

  #noteReturned({ queue }: Proposal): void {
    (this.#returned ??= new Set()).add(queue);
  }

  /** Delivers the results. */
  finish(outcome: DirectOutcome): void {
    for (const [index, proposal] of this.#proposals.entries()) {
      if (!proposal.isOpen) continue;
      const result = this.#resultOf(proposal, this.#results[index], outcome);
      if (result === REFUSED) this.#noteReturned(proposal);
      proposal.conclude(result);
    }
  }

  /** Ends the commands of a batch that could not be stored. */
  fail(error: KvorumError): void {
    this.#returned = undefined;
    for (const proposal of this.#proposals) proposal.finish({ kind: 'failed', error });
  }

  #resultOf(proposal: Proposal, result: Result | undefined, outcome: DirectOutcome): Result {
    if (outcome.kind === 'refused') return REFUSED;
    if (outcome.kind === 'late' || result === undefined) return LATE;
    if (result === REFUSED || result === NEEDS_LOG || result === LATE) return result;
    // A command that has written nothing may have seen the writes before it.
    if (outcome.kind === 'indeterminate') return proposal.hasWritten ? UNKNOWN : LATE;
    this.executedCount += 1;
    const hasReceipt = result.kind === 'ok' || (result.kind === 'executed' && result.receipt);
    if (outcome.kind !== 'stored' || !hasReceipt) return result;
    if (proposal.origin === undefined) return { ...result, receipt: outcome.receipt };
    // The lists of a receipt grow, and another node gets them as they are at this moment.
    const { durability, epoch, fallbacks, nodes } = outcome.receipt;
    return { ...result, receipt: { durability, epoch, fallbacks, nodes, settled: SETTLED } };
  }
}
