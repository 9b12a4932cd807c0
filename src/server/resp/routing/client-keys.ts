// The keys and effects of a command that a client has sent outside of a transaction. Each request
// goes to this node's coordinator, if possible in a batch with the requests of other clients.
// Effects happen at once.

import type { Denial } from '../../../access/rights.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type { Call, Keys } from '../../../commands/call.ts';
import {
  type AccessingCall,
  type DeniedIn,
  type Effects,
  type HitCounts,
  timeToLiveMs,
} from '../../../commands/effects.ts';
import type { EventSink } from '../../../commands/keyspace-events.ts';
import type { Reply } from '../../../commands/replies/reply.ts';
import {
  BatchedRequests,
  type CommandStream,
  type GetOutcome,
  type GetRequest,
  getBatched,
  type KeyList,
  type LiveValue,
  type WriteOk,
  type WriteOutcome,
  type WriteReceipt,
  type WriteRequest,
  writeBatched,
} from '../../../node/store.ts';
import type { ClientCall, ServerCommand } from '../session/client-call.ts';
import { logDenial } from '../session/client-rights.ts';
import type { Ticket } from '../session/command-sequence.ts';
import { keyspaceOf } from '../session/open-transaction.ts';
import { recordWrite } from '../session/session.ts';
import { runOnLeader } from './run-atomically.ts';

/** A command as its connection has received it. */
export interface ReceivedCommand
  extends Pick<ClientCall, 'command' | 'args' | 'session' | 'store' | 'server'> {
  readonly ticket?: Ticket | undefined;
  /** Set if the command may take the short path (single-command.ts), and then gets its reply. */
  readonly onReply?: ((reply: MaybePromise<Reply>) => void) | undefined;
  /** Records the largest value that was read, so that the pipeline can limit its concurrency. */
  readonly usage?: { valueBytes: number } | undefined;
}

/** Returns the call of a command, in the keyspace that its connection has at this moment. */
export function clientCall(received: ReceivedCommand, isTracked = false): ClientCall {
  const { args, command, server, session, store, ticket } = received;
  const keys = new ClientKeys(received);
  return {
    command,
    args,
    keyspace: keyspaceOf(session),
    keys,
    effects: keys,
    caller: session,
    environment: server,
    isTracked,
    transaction: undefined,
    script: undefined,
    session,
    store,
    server,
    ticket,
  };
}

class ClientKeys implements Keys, Effects {
  readonly events: EventSink;
  readonly hits: HitCounts;
  readonly #received: ReceivedCommand;
  /** The command's write with the fewest replicas, because WAIT must hold for all its keys. */
  #leastReplicated: WriteReceipt | undefined;

  constructor(received: ReceivedCommand) {
    this.#received = received;
    this.events = received.server.events;
    this.hits = received.server.counters;
  }

  /** With a ticket, a retry would come after the later commands of the connection. */
  get mayRetry(): boolean {
    return this.#received.ticket === undefined;
  }

  nowMs(): number {
    return this.#received.store.wallMs();
  }

  get(request: GetRequest): MaybePromise<GetOutcome> {
    const { store, ticket } = this.#received;
    if (ticket !== undefined)
      return this.#send(ticket, (stream) => store.get({ ...request, stream }));
    return getBatched(store, request);
  }

  write(request: WriteRequest): MaybePromise<WriteOutcome> {
    const { store, ticket } = this.#received;
    if (ticket !== undefined)
      return this.#send(ticket, (stream) => store.write({ ...request, stream }));
    return writeBatched(store, request);
  }

  runAtomically({ args, command, isTracked, keyspace }: Call): Promise<Reply> {
    const received = { ...this.#received, args, command: command as ServerCommand };
    return runOnLeader({ ...clientCall(received, isTracked), keyspace });
  }

  batch(keyspace: KeyspaceNumber, keys: KeyList): BatchedRequests | undefined {
    const { store, ticket } = this.#received;
    return ticket === undefined ? new BatchedRequests(store, keyspace, keys) : undefined;
  }

  /**
   * Delays the outcome so that its events follow those of the connection's earlier transactions.
   */
  #send<Outcome extends GetOutcome | WriteOutcome>(
    ticket: Ticket,
    request: (stream: CommandStream) => MaybePromise<Outcome>,
  ): MaybePromise<Outcome> {
    const sending = ticket.send(request);
    if (!this.events.isOn) return sending;
    return thenOrNow(sending, (outcome) => thenOrNow(ticket.whenFirst(), () => outcome));
  }

  beforeRead({ keyspace }: AccessingCall, key: Buffer): void {
    const { server, session } = this.#received;
    server.tracking.beforeRead(session, keyspace, key);
  }

  afterRead(call: AccessingCall, key: Buffer, value: LiveValue | undefined): void {
    if (value !== undefined) this.#recordSize(value);
    if (!call.isTracked) return;
    const { server, session } = this.#received;
    const read = { keyspace: call.keyspace, key, actor: 0, counter: 0, ...value?.dot };
    server.tracking.afterRead(session, read, timeToLiveMs(call, value));
  }

  afterWrite({ keyspace }: AccessingCall, key: Buffer, { dot, previous, receipt }: WriteOk): void {
    const { server, session } = this.#received;
    if (previous !== undefined) this.#recordSize(previous);
    const least = this.#leastReplicated ?? receipt;
    if (receipt === least || receipt.nodes.length <= least.nodes.length) {
      this.#leastReplicated = receipt;
    }
    recordWrite(session, receipt);
    session.lastReceipt = this.#leastReplicated;
    if (session.tracking !== undefined)
      server.tracking.afterWrite(session, { keyspace, key, ...dot });
  }

  recordDenial(reason: Denial['kind'], context: DeniedIn | undefined, object: string): void {
    const isQueued = this.#received.session.transaction !== undefined;
    logDenial(this.#received, {
      reason,
      context: context ?? (isQueued ? 'multi' : 'toplevel'),
      object,
    });
  }

  #recordSize({ value }: LiveValue): void {
    const { usage } = this.#received;
    if (usage !== undefined) usage.valueBytes = Math.max(usage.valueBytes, value.length);
  }
}
