// One blocked command while its keys are in several replica groups. It runs as an ordinary
// transaction whenever a watcher gives it a turn (key-watchers.ts), until it does not decline.

import type { WaitRequest } from '../../../dynamo/protocol/execution.ts';
import type { Proposal, ProposalResult } from '../proposals/proposal.ts';
import type { KeyWatchers, WatchingCommand } from './key-watchers.ts';

export interface StartedProposal {
  readonly proposal: Proposal;
  readonly result: Promise<ProposalResult>;
}

interface WaitDependencies {
  readonly watchers: KeyWatchers;
  /** Submits the transaction. Throws NO_SUCH_KEYSPACE. */
  attempt(request: WaitRequest): StartedProposal;
}

export class WaitAcrossGroups implements WatchingCommand {
  readonly request: WaitRequest;
  readonly ticket: number;
  readonly #dependencies: WaitDependencies;
  readonly #ending = Promise.withResolvers<ProposalResult>();
  #running: Promise<void> | undefined;
  #proposal: Proposal | undefined;
  #isCancelled = false;

  constructor(dependencies: WaitDependencies, request: WaitRequest, ticket: number) {
    this.request = request;
    this.ticket = ticket;
    this.#dependencies = dependencies;
  }

  /** Resolves with `waited` after a cancellation. Rejects like attempt(). */
  start(): Promise<ProposalResult> {
    this.#dependencies.watchers.add(this);
    if (this.request.acrossSlots?.dependsOnTime) void this.run();
    return this.#ending.promise;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  run(): Promise<void> {
    return (this.#running ??= this.#attempt().catch((error) => {
      this.#dependencies.watchers.remove(this);
      this.#ending.reject(error);
    }));
  }

  /** A transaction that is running may still pop an element, which must reach the client. */
  cancel(): void {
    this.#isCancelled = true;
    if (this.#proposal === undefined) this.#end({ kind: 'waited' });
    else this.#proposal.isCancelled = true;
  }

  async #attempt(): Promise<void> {
    const started = this.#dependencies.attempt(this.request);
    this.#proposal = started.proposal;
    const result = await started.result;
    this.#proposal = undefined;
    this.#running = undefined;
    if (result.kind !== 'executed' || !result.isDeclined) this.#end(result);
    else if (this.#isCancelled) this.#end({ kind: 'waited' });
  }

  #end(result: ProposalResult): void {
    this.#dependencies.watchers.remove(this);
    this.#ending.resolve(result);
  }
}
