// Reads and writes keys for a command, in the keyspace that the session had when the command
// started. Where possible, requests are batched with those of other clients in the same event-loop
// tick. It also counts hits and misses, records the last write for WAIT, and publishes keyspace
// events. Inside a transaction or script, all of that goes into the journal.

import type { KeyspaceNumber } from '../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import type { GetOutcome } from '../../node/store.ts';
import {
  BatchedRequests,
  type Change,
  type CommandStream,
  type Edit,
  type Execution,
  evaluateEdit,
  type GetRequest,
  type LiveValue,
  validateEdit,
  type WriteOutcome,
  type WriteRequest,
} from '../../node/store.ts';
import { type EventSink, publishWrite } from '../../server/resp/notify/keyspace-events.ts';
import type { Turn } from '../../server/resp/session/command-sequence.ts';
import type { RespCounters } from '../../server/resp/session/counters.ts';
import type { Call } from '../command.ts';
import type { EventName } from '../keyspace-events.ts';
import {
  isFailedWrite,
  mergeFailedReply,
  readFailedReply,
  WRONG_TYPE,
  writeFailedReply,
} from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';
import { error } from '../replies/reply.ts';

type HitCounts = Pick<RespCounters, 'keyspaceHits' | 'keyspaceMisses'>;
type ReadOptions = Omit<GetRequest, 'keyspace' | 'key'>;
type WriteOptions = Omit<WriteRequest, 'keyspace' | 'key' | 'change'>;

const ANY_PREVIOUS = { returnPrevious: true, replacesAnyType: true } as const;

export class KeyAccess {
  readonly #call: Call;
  readonly #keyspace: KeyspaceNumber;
  readonly #events: EventSink;
  readonly #putEvent: EventName | 'none' | undefined;
  #requests: BatchedRequests | undefined;

  /**
   * Create the instance before the command's first `await`. `putEvent` is the event published for
   * its writes instead of `set`; with `none` the command publishes its own events.
   */
  constructor(call: Call, keyspace = call.session.keyspace, putEvent?: EventName | 'none') {
    this.#call = call;
    this.#keyspace = keyspace;
    this.#events = call.program?.journal ?? call.server.events;
    this.#putEvent = putEvent;
  }

  publish(event: EventName, key: Buffer): void {
    this.#events.publish(event, this.#keyspace, key);
  }

  wants(event: EventName): boolean {
    return this.#events.wants(event);
  }

  /** Reads a key on the leader, and records the read. */
  readNow(execution: Execution, key: Buffer): LiveValue | undefined {
    this.#trackRead(key);
    const outcome = execution.get(key);
    this.#recordRead(key, outcome);
    return outcome.kind === 'found' ? outcome.values[0] : undefined;
  }

  /** Writes a key on the leader, without an event. Returns whether the key has changed. */
  writeNow(execution: Execution, key: Buffer, change: Change): boolean {
    const outcome = execution.write({ keyspace: this.#keyspace, key, change });
    if (outcome.kind !== 'ok') return false;
    const journal = this.#call.program?.journal;
    if (journal?.options.isNoLoop)
      journal.add(['written', key, outcome.dot.actor, outcome.dot.counter]);
    return true;
  }

  get #batched(): BatchedRequests {
    this.#requests ??= new BatchedRequests(this.#call.store.plain, this.#keyspace);
    return this.#requests;
  }

  read(key: Buffer, options?: ReadOptions): MaybePromise<GetOutcome> {
    return this.readThen(key, identity, options);
  }

  /** Reads a key and returns the result of applying `toResult` to the outcome. */
  readThen<Result>(
    key: Buffer,
    toResult: (outcome: GetOutcome) => Result,
    options?: ReadOptions,
  ): MaybePromise<Result> {
    this.#trackRead(key);
    const reading = this.#get({ keyspace: this.#keyspace, key, ...options }, hasOptions(options));
    return thenOrNow(reading, (outcome) => {
      this.#recordRead(key, outcome);
      return toResult(outcome);
    });
  }

  #get(request: GetRequest, isSpecial: boolean): MaybePromise<GetOutcome> {
    const { program, store, turn } = this.#call;
    if (turn !== undefined) return this.#send(turn, (stream) => store.get({ ...request, stream }));
    if (isSpecial || program !== undefined) return store.get(request);
    return this.#batched.getOr(request.key, () => store.get(request));
  }

  #write(request: WriteRequest, isSpecial: boolean): MaybePromise<WriteOutcome> {
    const { program, store, turn } = this.#call;
    if (turn !== undefined)
      return this.#send(turn, (stream) => store.write({ ...request, stream }));
    if (isSpecial || program !== undefined) return store.write(request);
    return this.#batched.writeOr(request.key, request.change, () => store.write(request));
  }

  /** Delays the outcome so that its events follow those of the connection's earlier programs. */
  #send<Outcome extends GetOutcome | WriteOutcome>(
    turn: Turn,
    request: (stream: CommandStream) => MaybePromise<Outcome>,
  ): MaybePromise<Outcome> {
    const sending = turn.send(request);
    if (!this.#events.isOn) return sending;
    return thenOrNow(sending, (outcome) => thenOrNow(turn.whenFirst(), () => outcome));
  }

  write(key: Buffer, change: Change, options?: WriteOptions): MaybePromise<WriteOutcome> {
    return this.writeThen(key, change, identity, options);
  }

  /** Applies a read-modify-write to a key and returns its reply. */
  edit(key: Buffer, name: Edit['name'], words: readonly Buffer[]): MaybePromise<Reply> {
    const edit: Edit = { kind: 'edit', name, words };
    const refusal = validateEdit(edit);
    if (refusal !== undefined) return refusal;
    return this.writeThen(key, edit, (outcome) => {
      return isFailedWrite(outcome)
        ? writeFailedReply(outcome)
        : evaluateEdit(edit, outcome.previous).answer;
    });
  }

  /** Writes a key and returns the result of applying `toResult` to the outcome. */
  writeThen<Result>(
    key: Buffer,
    change: Change,
    toResult: (outcome: WriteOutcome) => Result,
    options?: WriteOptions,
  ): MaybePromise<Result> {
    const request = { keyspace: this.#keyspace, key, change, ...options };
    // Only the previous value shows whether the key is new.
    const needsPrevious = change.kind !== 'delete' && this.#events.wants('new');
    const fullRequest =
      needsPrevious && !options?.returnPrevious ? { ...request, ...ANY_PREVIOUS } : request;
    return thenOrNow(this.#write(fullRequest, needsPrevious || hasOptions(options)), (outcome) => {
      if (options?.returnPrevious) this.#recordHitOrMiss(key, outcome);
      this.#recordWrite(key, change, outcome);
      return toResult(outcome);
    });
  }

  /**
   * Registers the read with client tracking, so that the client is notified of all later changes.
   */
  #trackRead(key: Buffer): void {
    const { isTracked, server, session } = this.#call;
    if (isTracked) server.tracking.beforeRead(session, this.#keyspace, key);
  }

  #recordRead(key: Buffer, outcome: GetOutcome): void {
    const { kind } = outcome;
    const isRead = this.#putEvent === undefined;
    if (isRead) countRead(this.#hitCounts, kind);
    const value = kind === 'found' ? outcome.values[0] : undefined;
    this.#recordSize(value?.value);
    if (this.#call.isTracked) this.#recordTrackedRead(key, value);
    if (kind === 'missing' && this.#events.isOn && isRead) this.publish('keymiss', key);
  }

  #recordTrackedRead(key: Buffer, value: LiveValue | undefined): void {
    const { program, server, session, store } = this.#call;
    const { expiresAt = 0, dot: { actor, counter } = { actor: 0, counter: 0 } } = value ?? {};
    const leftMs = expiresAt === 0 ? 0 : Math.max(1, Math.ceil(expiresAt - store.wallMs()));
    if (program !== undefined) program.journal.add(['read', key, actor, counter, leftMs]);
    else if (value !== undefined) {
      server.tracking.afterRead(session, { keyspace: this.#keyspace, key, actor, counter }, leftMs);
    }
  }

  get #hitCounts(): HitCounts {
    return this.#call.program?.journal ?? this.#call.server.counters;
  }

  #recordSize(value: Buffer | undefined): void {
    const { usage } = this.#call;
    if (usage !== undefined) usage.valueBytes = Math.max(usage.valueBytes, value?.length ?? 0);
  }

  /** Counts a hit or miss for a write that returns the previous value, as for a read. */
  #recordHitOrMiss(key: Buffer, outcome: WriteOutcome): void {
    // RENAME fetches the previous value of its target, but that does not count as a read.
    if (isFailedWrite(outcome) || this.#putEvent === 'none') return;
    const isMiss = outcome.previous === undefined;
    countRead(this.#hitCounts, isMiss ? 'missing' : 'found');
    if (isMiss && this.#events.isOn) this.publish('keymiss', key);
  }

  #recordWrite(key: Buffer, change: Change, outcome: WriteOutcome): void {
    if (outcome.kind !== 'ok') return;
    const { program, server, session } = this.#call;
    const { dot } = outcome;
    this.#recordSize(outcome.previous?.value);
    if (program === undefined) {
      session.lastReceipt = outcome.receipt;
      if (session.tracking !== undefined) {
        server.tracking.afterWrite(session, { keyspace: this.#keyspace, key, ...dot });
      }
    } else if (program.journal.options.isNoLoop) {
      program.journal.add(['written', key, dot.actor, dot.counter]);
    }
    if (!this.#events.isOn || this.#putEvent === 'none') return;
    publishWrite(
      this.#events,
      { keyspace: this.#keyspace, key, change, as: this.#putEvent },
      outcome,
    );
  }
}

/** Counts a read by the kind of its outcome, for INFO. */
export function countRead(counters: HitCounts, kind: GetOutcome['kind']): void {
  if (kind === 'found') counters.keyspaceHits++;
  else if (kind === 'missing') counters.keyspaceMisses++;
}

function hasOptions(options: ReadOptions | WriteOptions | undefined): boolean {
  return options !== undefined && Object.values(options).some((value) => value !== undefined);
}

function identity<Outcome>(outcome: Outcome): Outcome {
  return outcome;
}

export { INT64_MAX, INT64_MIN, integer64 } from '../../base/integer64.ts';

export const NOT_AN_INTEGER: Reply = error('ERR value is not an integer or out of range');
export const SYNTAX_ERROR: Reply = error('ERR syntax error');

export function holdsCollection(outcome: GetOutcome): boolean {
  return outcome.kind === 'found' && outcome.values[0]?.isCollection === true;
}

/**
 * Returns the error for a read without a usable result; undefined if it found a string or no key.
 */
export function readErrorReply(outcome: GetOutcome): Reply | undefined {
  if (outcome.kind === 'no-answer') return readFailedReply(outcome);
  if (holdsCollection(outcome)) return WRONG_TYPE;
  if (outcome.kind === 'found' && outcome.merge?.kind === 'unmerged') {
    return mergeFailedReply(outcome.merge.why);
  }
  return undefined;
}
