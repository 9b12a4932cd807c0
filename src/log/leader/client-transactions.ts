// Submits the transactions of this node's clients to the log, with admission control and metrics,
// and without a promise or a closure for each transaction.

import { KvorumError } from '../../base/errors.ts';
import { appendTo } from '../../base/lists/short-lists.ts';
import type { Meters } from '../../dynamo/admission/request-meter.ts';
import {
  type SubmittedOutcome,
  TRANSACTION_BYTES_MAX,
  type TransactionRequest,
} from '../../dynamo/protocol/execution.ts';
import { refuseDropped, spansDataCenters } from '../../dynamo/protocol/keyspace.ts';
import type { ReplicationContext } from '../../dynamo/replication/replica/context.ts';
import type { Proposal, ProposalResult, Submitter } from './proposals/proposal.ts';
import type { ReplicatedLog } from './replicated-log.ts';

const RESOLVED = Promise.resolve();
/** The time of three round trips around the world, which a command for a far leader may need. */
const FAR_MS = 1_000;

export class ClientTransactions implements Submitter {
  readonly #context: ReplicationContext;
  readonly #log: ReplicatedLog;
  readonly #meters: Meters;
  /** The proposals that the log has finished in its current step. */
  #finished: Proposal[] = [];

  constructor(context: ReplicationContext, log: ReplicatedLog, meters: Meters) {
    this.#context = context;
    this.#log = log;
    this.#meters = meters;
  }

  /** Implements Transactions.submit(). */
  submit(request: TransactionRequest): void {
    const { admission, traffic, view } = this.#context;
    const { keyspace, slot, transaction } = request;
    try {
      refuseDropped(view.keyspace(keyspace));
      view.refuseOverruled(keyspace);
      refuseTooLarge(transaction.length);
      const kind = isReadOfString(request) ? 'read' : 'write';
      if (admission.isFull(kind)) admission.checkHardLimit(kind, permitBytesOf(request));
    } catch (error) {
      failLater(request, error);
      return;
    }
    traffic.note(keyspace, slot);
    if (request.directKey === undefined) {
      traffic.keyspaces.noteLeaderCommand(keyspace, slot, request.isFromClusterClient === true);
    }
    if (request.isLeaderOptional) traffic.keyspaces.noteOrdered(keyspace);
    this.#meterOf(request).begin(permitBytesOf(request));
    this.#log.submit({ kind: 'transaction', slot, transaction }, request, this);
  }

  /**
   * A suspended proposal has no permit. The command before it may wait for a slow client, or for a
   * change of the topology, which in turn waits for the requests that have a permit.
   */
  onSuspension(proposal: Proposal): void {
    const request = proposal.request as TransactionRequest;
    const meter = this.#meterOf(request);
    if (proposal.isSuspended) {
      meter.end('forwarded', 1, permitBytesOf(request), proposal.activeSinceMs);
    } else {
      proposal.activeSinceMs = this.#context.clock.monotonicMs();
      meter.begin(permitBytesOf(request));
    }
  }

  /** Outcomes are delivered after the step, because a connection then starts its next commands. */
  onResult(_result: ProposalResult, proposal: Proposal): void {
    this.#finished = appendTo(this.#finished, proposal);
    if (this.#finished.length === 1) void RESOLVED.then(this.#deliver);
  }

  readonly #deliver = (): void => {
    const finished = this.#finished;
    this.#finished = [];
    for (const proposal of finished) {
      const request = proposal.request as TransactionRequest;
      const result = proposal.finalResult as ProposalResult;
      const hasRun = result.kind === 'executed' || result.kind === 'direct';
      const outcome = hasRun ? result : this.#log.failureOf(proposal, result);
      this.#count(proposal, outcome);
      request.onOutcome(outcome);
    }
  };

  #count(proposal: Proposal, outcome: SubmittedOutcome): void {
    const request = proposal.request as TransactionRequest;
    const { gets, puts } = this.#meters;
    const { activeSinceMs } = proposal;
    const bytes = permitBytesOf(request);
    const isFar =
      !proposal.isDirect && spansDataCenters(this.#context.view.keyspace(request.keyspace));
    const farMs = isFar ? farMsOf(proposal) : 0;
    // A direct command has been counted as a request of its own.
    if (outcome.kind === 'direct' || outcome.kind === 'failed') {
      const kind = outcome.kind === 'direct' ? 'forwarded' : 'error';
      this.#meterOf(request).end(kind, 1, bytes, activeSinceMs, farMs);
    } else if (isReadOfString(request)) {
      gets.end(countedRead(request, outcome), 1, bytes, activeSinceMs, farMs);
    } else if (outcome.kind === 'executed') {
      const isUnchangedString = request.runDirectly !== undefined && outcome.receipt === undefined;
      puts.end(isUnchangedString ? 'condition-failed' : 'ok', 1, bytes, activeSinceMs, farMs);
    } else puts.end(outcome.kind, 1, bytes, activeSinceMs);
  }

  #meterOf(request: TransactionRequest) {
    return isReadOfString(request) ? this.#meters.gets : this.#meters.puts;
  }
}

/**
 * Returns the time that a command may have spent on long links. That includes its wait for the
 * earlier windows of its connection, whose commands report a queue themselves.
 */
function farMsOf({ activeSinceMs, departedMs, wasRefused }: Proposal): number {
  const hasLeftOnce = Number.isFinite(departedMs) && !wasRefused;
  return FAR_MS + (hasLeftOnce ? Math.max(0, departedMs - activeSinceMs) : 0);
}

/** Such a read counts as it would without the leader. All other transactions count as writes. */
function isReadOfString({ isSingleRead, runDirectly }: TransactionRequest): boolean {
  return isSingleRead === true && runDirectly !== undefined;
}

function permitBytesOf(request: TransactionRequest): number {
  return isReadOfString(request) ? 0 : request.transaction.length;
}

function countedRead(request: TransactionRequest, outcome: SubmittedOutcome) {
  if (outcome.kind !== 'executed') return 'no-answer';
  return request.isMiss?.(outcome.result) ? 'missing' : 'found';
}

function refuseTooLarge(bytes: number): void {
  if (bytes <= TRANSACTION_BYTES_MAX) return;
  const why = `a transaction or script has more than ${TRANSACTION_BYTES_MAX} bytes`;
  throw new KvorumError('VALUE_TOO_LARGE', why, 'Nothing was written. Send less at a time.');
}

function failLater(request: TransactionRequest, error: unknown): void {
  void Promise.resolve().then(() => request.onOutcome({ kind: 'failed', error }));
}
