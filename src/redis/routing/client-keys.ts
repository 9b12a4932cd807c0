// The keys and effects of a command that a client has sent outside of a transaction. Each request
// goes to this node's coordinator, if possible in a batch with the requests of other clients.
// Effects happen at once.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Dot } from '../../dynamo/causality/dot.ts';
import type { Rank } from '../../dynamo/causality/rank.ts';
import type {
  GetOutcome,
  GetRequest,
  KeyList,
  LiveValue,
  WriteOk,
  WriteOutcome,
  WriteReceipt,
  WriteRequest,
} from '../../dynamo/protocol/request.ts';
import {
  BatchedRequests,
  getBatched,
  writeBatched,
} from '../../dynamo/replication/fast-path/batched-requests.ts';
import type { Denial } from '../../parts/access/rights.ts';
import type { Call, KeyInKeyspace, Keys, LockedRun, VersionedReply } from '../commands/call.ts';
import {
  type AccessingCall,
  type DeniedIn,
  type Effects,
  type HitCounts,
  timeToLiveMs,
} from '../commands/effects.ts';
import type { EventSink } from '../commands/keyspace-events.ts';
import type { Reply } from '../commands/replies/reply.ts';
import type { ClientCall, ServerCommand } from '../server-state/client-call.ts';
import { logDenial } from '../server-state/client-rights.ts';
import { keyspaceOf } from '../sessions/open-transaction.ts';
import { recordWrite } from '../sessions/session.ts';
import type { ClientCommand } from './client-command.ts';
import { runOnLeader } from './leader-call.ts';
import type { PipelineSection } from './pipeline-section.ts';
import { openWrite, writeWithEvents } from './publishing-commands.ts';

/** A command as its connection has received it. */
export interface ReceivedCommand
  extends Pick<ClientCall, 'command' | 'args' | 'session' | 'store' | 'server'> {
  /** Set if a pipeline runs the command. */
  readonly record?: ClientCommand | undefined;
  /** The pipeline section of the command, for use when `record` is not set. */
  readonly section?: PipelineSection | undefined;
  /** Records the largest value that was read, so that the pipeline can limit its concurrency. */
  readonly usage?: { valueBytes: number } | undefined;
}

/** Returns the call of a command, in the keyspace that its connection has at this moment. */
export function clientCall(received: ReceivedCommand, isTracked = false): ClientCall {
  const { args, command, record, server, session, store } = received;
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
    proposal: record?.isReserved ? record : undefined,
    resultHolder: record,
  };
}

class ClientKeys implements Keys, Effects {
  readonly #received: ReceivedCommand;
  /** The command's write with the fewest replicas, because WAIT must hold for all its keys. */
  #leastReplicated: WriteReceipt | undefined;
  #ownEvents: EventSink | undefined;

  constructor(received: ReceivedCommand) {
    this.#received = received;
  }

  get events(): EventSink {
    const { server, session } = this.#received;
    if (!server.events.isOn) return server.events;
    const events = (this.#ownEvents ??= server.events.sinkOf(session.id));
    return this.#section?.isHeld ? this.#section.holdEvents(events) : events;
  }

  get #section(): PipelineSection | undefined {
    return this.#received.section ?? this.#received.record?.section;
  }

  get hits(): HitCounts {
    return this.#received.server.counters;
  }

  get isTracking(): boolean {
    return this.#received.session.tracking !== undefined;
  }

  get mayRetry(): boolean {
    return true;
  }

  nowMs(): number {
    return this.#received.store.wallMs();
  }

  get(request: GetRequest): MaybePromise<GetOutcome> {
    return getBatched(this.#received.store, request);
  }

  write(request: WriteRequest): MaybePromise<WriteOutcome> {
    const { server, session, store } = this.#received;
    const ofClient = { ...request, issuer: session.issuer };
    if (!server.events.isOn) return writeBatched(store, ofClient);
    return writeWithEvents({ server, store }, ofClient, this.#section);
  }

  async runAtomically(call: Call, otherwise?: () => Promise<Reply>): Promise<Reply> {
    return await runOnLeader(this.#clientCallOf(call), { runDirectly: otherwise });
  }

  async runWrite(call: Call): Promise<VersionedReply> {
    const dots: Dot[] = [];
    const ranks: Rank[] = [];
    const reply = await runOnLeader(this.#clientCallOf(call), {
      onWrite: (dot) => dots.push(dot),
      onRank: (rank) => ranks.push(rank),
    });
    return { reply, dot: dots.at(-1), rank: ranks.at(-1) };
  }

  async runWithLocks(call: Call, lockedRun: LockedRun): Promise<Reply> {
    return await runOnLeader(this.#clientCallOf(call), { lockedRun });
  }

  async runWithLateEvent(at: KeyInKeyspace, run: () => Promise<Reply>): Promise<Reply> {
    const { server } = this.#received;
    const close = server.events.isOn ? openWrite(server, at, this.#section) : undefined;
    try {
      return await run();
    } finally {
      close?.();
    }
  }

  #clientCallOf({ args, command, isTracked, keyspace }: Call): ClientCall {
    const received = { ...this.#received, args, command: command as ServerCommand };
    return { ...clientCall(received, isTracked), keyspace };
  }

  batch(keyspace: KeyspaceNumber, keys: KeyList): BatchedRequests {
    const { session, store } = this.#received;
    return new BatchedRequests(store, keyspace, keys, session.issuer);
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
