// Sends the requests of transactions across groups to their leaders, and thereby runs the
// procedures of commit/coordinator.ts. A request is a proposal, so the router finds the leader,
// repeats a refused request, and looks up the answer to a lost deciding request.

import type { Slot } from '../../../base/ids.ts';
import { transferMs } from '../../../dynamo/admission/admission.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import { COMMIT_REPLY, decodeWith } from '../../../dynamo/protocol/messages/commit-codec.ts';
import {
  type CompletionRequest,
  type FinalPosition,
  isDeciding,
  sizeOfCommitPart,
  type TransactionId,
} from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { Command, CommitCommand } from '../../../dynamo/protocol/messages/log-commands.ts';
import type { WriteReceipt } from '../../../dynamo/protocol/request.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Call, Procedure, Response } from '../../commit/coordinator.ts';
import { termOfGrant } from '../../commit/participant.ts';
import type { Group } from '../log/group.ts';
import type { Groups } from '../log/groups.ts';
import type { ProposalResult, RoutedRequest } from './proposal.ts';
import { TermChecks } from './term-check.ts';

/** `forget` waits this long for a deciding request, whose message and entry it can share. */
const FORGET_DELAY_MS = 100;
/** Limits the writes that one request adds to an entry. */
const FURTHER_IDS_MAX = 15;
const NO_PAGES = Buffer.alloc(0);

type Submit = (command: Command, request: RoutedRequest) => Promise<ProposalResult>;

export interface CallOptions extends Partial<Omit<CommitCommand, 'kind' | 'request'>> {
  /** The time that the request may take in addition to the request timeout. */
  readonly extraMs?: number;
  /** Whether `commit` and `forget` may share the request and options of another transaction. */
  readonly mayCombine?: boolean;
}

export interface CallResult {
  readonly response: Response;
  /** See CommitReply. */
  readonly needsResolution?: boolean;
  readonly positions?: readonly FinalPosition[];
  readonly receipt?: WriteReceipt | undefined;
}

interface CombinedCall {
  readonly furtherIds: TransactionId[];
  readonly result: Promise<CallResult>;
}

export class CommitCalls {
  readonly #context: ReplicationContext;
  readonly #groups: Groups;
  readonly #submit: Submit;
  readonly #termChecks: TermChecks;
  /** The groups for which `forget` requests wait. */
  readonly #delays = new Map<Group, { readonly ended: Promise<void>; end(): void }>();
  /** The requests that leave after the current microtasks, and that others can join until then. */
  readonly #combined = {
    commit: new Map<Group, CombinedCall>(),
    forget: new Map<Group, CombinedCall>(),
  };

  constructor(context: ReplicationContext, groups: Groups, submit: Submit) {
    this.#context = context;
    this.#termChecks = new TermChecks(context);
    this.#groups = groups;
    this.#submit = submit;
  }

  get hasDelayedRequests(): boolean {
    return this.#delays.size > 0;
  }

  send(group: Group, request: CommitCommand['request'], options: CallOptions) {
    const {
      awaitsCopies = false,
      extraLeaseMs = 0,
      newPages = NO_PAGES,
      slot = 0 as Slot,
      wantsPositions = false,
    } = options;
    const extraMs =
      (options.extraMs ?? 0) + transferMs(sizeOfCommitPart(request) + newPages.length);
    return this.#submit(
      { kind: 'commit', slot, request, awaitsCopies, wantsPositions, extraLeaseMs, newPages },
      { keyspace: group.id.keyspace, group, extraMs },
    );
  }

  /** Resolves when an ordinary command has been able to use the key, or has failed. */
  whenUsable({ key, keyspace, slot }: KeyAt): Promise<unknown> {
    return this.#submit({ kind: 'get', slot, key }, { keyspace });
  }

  call(call: Call, options: CallOptions = {}): Promise<CallResult> {
    const { request } = call;
    if (request.kind !== 'commit' && request.kind !== 'forget') return this.#call(call, options);
    const send = () => {
      if (!options.mayCombine) return this.#call(call, options);
      return this.#combine(this.#groups.named(call.group), request, options);
    };
    if (request.kind === 'commit') return send();
    return this.#delayForget(this.#groups.named(call.group)).then(send);
  }

  #combine(group: Group, first: CompletionRequest, options: CallOptions): Promise<CallResult> {
    const calls = this.#combined[first.kind];
    const open = calls.get(group);
    if (open !== undefined && open.furtherIds.length < FURTHER_IDS_MAX) {
      open.furtherIds.push(first.id);
      return open.result;
    }
    const furtherIds: TransactionId[] = [];
    const result = Promise.resolve().then(() => {
      calls.delete(group);
      const request = furtherIds.length === 0 ? first : { ...first, furtherIds };
      return this.#call({ group: group.id, request }, options);
    });
    calls.set(group, { furtherIds, result });
    return result;
  }

  async #call({ group, request }: Call, options: CallOptions): Promise<CallResult> {
    if (!this.#groups.isKnown(group)) return { response: 'unexecuted' };
    // Members leave only after a barrier, which waits for the group's records. If they were
    // declared lost instead, so is the group's share of the transaction.
    if (!group.members.some((member) => this.#context.view.isPresent(member))) {
      return { response: request.kind === 'commit' ? 'yes' : 'no' };
    }
    const named = this.#groups.named(group);
    if (request.kind === 'check-term') {
      const isConfirmed = await this.#termChecks.confirm(named, termOfGrant(request.grant));
      return { response: isConfirmed ? 'yes' : 'unknown' };
    }
    if (isDeciding(request)) this.#delays.get(named)?.end();
    const result = await this.send(named, request, options);
    if (result.kind === 'executed') {
      const { answer, needsResolution, positions } = decodeWith(COMMIT_REPLY, result.result);
      return { response: answer, needsResolution, positions, receipt: result.receipt };
    }
    // The router finds out whether a lost request was executed only if it is deciding.
    const isUnexecuted = isDeciding(request) && result.kind !== 'unknown';
    return { response: isUnexecuted ? 'unexecuted' : 'unknown' };
  }

  #delayForget(group: Group): Promise<void> {
    const delay = this.#delays.get(group);
    if (delay !== undefined) return delay.ended;
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    const end = () => {
      timer.cancel();
      this.#delays.delete(group);
      resolve();
    };
    const timer = this.#context.clock.after(FORGET_DELAY_MS, end);
    this.#delays.set(group, { ended, end });
    return ended;
  }
}

export async function runProcedure<Result>(
  procedure: Procedure<Result>,
  perform: (call: Call) => Promise<Response>,
): Promise<Result> {
  let step = procedure.next();
  while (!step.done) step = procedure.next(await Promise.all(step.value.map(perform)));
  return step.value;
}
