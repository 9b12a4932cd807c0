// Sends the requests of transactions across groups to their leaders, and thereby runs the
// procedures of src/commit/coordinator.ts. A request is a proposal, so the router finds the leader,
// repeats a refused request, and looks up the answer to a lost `decide`.

import type { Slot } from '../../base/ids.ts';
import type { Call, Procedure, Response } from '../../commit/coordinator.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { COMMIT_REPLY, decodeWith } from '../../protocol/messages/commit-codec.ts';
import { type FinalPosition, sizeOfCommitPart } from '../../protocol/messages/commit-messages.ts';
import type { CommitCommand } from '../../protocol/messages/log-commands.ts';
import type { WriteReceipt } from '../../protocol/request.ts';
import { transferMs } from '../../replication/load/admission.ts';
import type { Group } from '../log/group.ts';
import type { Groups } from '../log/groups.ts';
import type { ProposalResult, RoutedRequest } from './proposal.ts';

const NO_PAGES = Buffer.alloc(0);

type Submit = (command: CommitCommand, request: RoutedRequest) => Promise<ProposalResult>;

export interface CallOptions extends Partial<Omit<CommitCommand, 'kind' | 'request'>> {
  /** The time that the request may take in addition to the request timeout. */
  readonly extraMs?: number;
}

export interface CallResult {
  readonly response: Response;
  /** See CommitReply. */
  readonly needsResolution?: boolean;
  readonly positions?: readonly FinalPosition[];
  readonly receipt?: WriteReceipt | undefined;
}

export class CommitCalls {
  readonly #view: ClusterView;
  readonly #groups: Groups;
  readonly #submit: Submit;

  constructor(view: ClusterView, groups: Groups, submit: Submit) {
    this.#view = view;
    this.#groups = groups;
    this.#submit = submit;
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

  async call({ group, request }: Call, options: CallOptions = {}): Promise<CallResult> {
    if (!this.#groups.isKnown(group)) return { response: 'unexecuted' };
    // Members leave only after a barrier, which waits for the group's records. If they were
    // declared lost instead, so is the group's share of the transaction.
    if (!group.members.some((member) => this.#view.isPresent(member))) {
      return { response: request.kind === 'commit' ? 'yes' : 'no' };
    }
    const result = await this.send(this.#groups.named(group), request, options);
    if (result.kind === 'executed') {
      const { answer, needsResolution, positions } = decodeWith(COMMIT_REPLY, result.result);
      return { response: answer, needsResolution, positions, receipt: result.receipt };
    }
    // The router finds out whether a lost request was executed only for `decide`.
    const isUnexecuted = request.kind === 'decide' && result.kind !== 'unknown';
    return { response: isUnexecuted ? 'unexecuted' : 'unknown' };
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
