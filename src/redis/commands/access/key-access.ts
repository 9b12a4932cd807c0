// Reads and writes the keys of a command, and reports the effects: hits and misses, tracked reads,
// acknowledged writes and keyspace events.

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Rank } from '../../../dynamo/causality/rank.ts';
import type {
  Change,
  GetOutcome,
  GetRequest,
  LiveValue,
  WriteOutcome,
  WriteRequest,
} from '../../../dynamo/protocol/request.ts';
import { type Edit, evaluateEdit, validateEdit } from '../../../parts/datatypes/strings/edit.ts';
import { type ByteRange, NO_RANGES } from '../../../parts/datatypes/strings/excerpt.ts';
import type { Call } from '../call.ts';
import type { HitCounts } from '../effects.ts';
import { type EventName, publishWrite } from '../keyspace-events.ts';
import {
  isFailedWrite,
  mergeFailedReply,
  readFailedReply,
  WRONG_TYPE,
  writeFailedReply,
} from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';

type ReadOptions = Omit<GetRequest, 'keyspace' | 'key'>;
type WriteOptions = Omit<WriteRequest, 'keyspace' | 'key' | 'change'>;

/** The options of a read that needs no bytes of a string. */
export const WITHOUT_BYTES: ReadOptions = { ranges: NO_RANGES };
const ANY_PREVIOUS = { returnPrevious: true, replacesAnyType: true } as const;

export class KeyAccess {
  readonly #call: Call;
  readonly #putEvent: EventName | 'none' | undefined;

  /**
   * `putEvent` is the event published for the command's writes instead of `set`; with `none` the
   * command publishes its own events.
   */
  constructor(call: Call, putEvent?: EventName | 'none') {
    this.#call = call;
    this.#putEvent = putEvent;
  }

  publish(event: EventName, key: Buffer, rank?: Rank): void {
    this.#call.effects.events.publish(event, this.#call.keyspace, key, rank);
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
    const call = this.#call;
    if (call.isTracked) call.effects.beforeRead(call, key);
    const { keyspace } = call;
    const outcome = call.keys.get(options ? { keyspace, key, ...options } : { keyspace, key });
    if (outcome instanceof Promise) return this.#awaitRead(key, outcome, toResult);
    return toResult(this.recordRead(key, outcome));
  }

  /** Reads ranges of a string. `toReply` gets undefined if the key does not exist. */
  readRanges(
    key: Buffer,
    ranges: readonly ByteRange[],
    toReply: (found: LiveValue | undefined) => Reply,
  ): MaybePromise<Reply> {
    const toResult = (outcome: GetOutcome) => readErrorReply(outcome) ?? toReply(newestOf(outcome));
    return this.readThen(key, toResult, { ranges });
  }

  /** A closure in readThen() itself would cost an allocation even if nothing has to wait. */
  #awaitRead<Result>(
    key: Buffer,
    reading: Promise<GetOutcome>,
    toResult: (outcome: GetOutcome) => Result,
  ): Promise<Result> {
    return reading.then((outcome) => toResult(this.recordRead(key, outcome)));
  }

  /** Reports the effects of a finished read, and returns its outcome. */
  recordRead(key: Buffer, outcome: GetOutcome): GetOutcome {
    const call = this.#call;
    call.effects.afterRead(call, key, newestOf(outcome));
    if (this.#putEvent === undefined) recordHitOrMiss(call, key, outcome.kind);
    return outcome;
  }

  write(key: Buffer, change: Change, options?: WriteOptions): MaybePromise<WriteOutcome> {
    return this.writeThen(key, change, identity, options);
  }

  /** Applies a read-modify-write to a key and returns its reply. */
  edit(key: Buffer, name: Edit['name'], words: readonly Buffer[]): MaybePromise<Reply> {
    const edit: Edit = { kind: 'edit', name, words };
    // Invalid arguments are not sent to another node.
    const refusal = this.#call.transaction === undefined ? validateEdit(edit) : undefined;
    return refusal ?? this.writeThen(key, edit, editReply);
  }

  /** Writes a key and returns the result of applying `toResult` to the outcome. */
  writeThen<Result, Written extends Change>(
    key: Buffer,
    change: Written,
    toResult: (outcome: WriteOutcome, change: Written) => Result,
    options?: WriteOptions,
  ): MaybePromise<Result> {
    const { effects, keys, keyspace } = this.#call;
    const request = options ? { keyspace, key, change, ...options } : { keyspace, key, change };
    // Only the previous value shows whether the key is new.
    const needsPrevious =
      change.kind !== 'delete' && effects.events.wants('new') && !options?.returnPrevious;
    const outcome = keys.write(needsPrevious ? { ...request, ...ANY_PREVIOUS } : request);
    if (outcome instanceof Promise) return this.#awaitWrite(request, outcome, toResult);
    return toResult(this.#finishWrite(request, outcome), change);
  }

  #awaitWrite<Result, Written extends Change>(
    request: WriteRequest & { readonly change: Written },
    writing: Promise<WriteOutcome>,
    toResult: (outcome: WriteOutcome, change: Written) => Result,
  ): Promise<Result> {
    return writing.then((outcome) => toResult(this.#finishWrite(request, outcome), request.change));
  }

  #finishWrite({ change, key, returnPrevious }: WriteRequest, outcome: WriteOutcome): WriteOutcome {
    const call = this.#call;
    // RENAME fetches the previous value of its target, but that does not count as a read.
    if (returnPrevious && this.#putEvent !== 'none' && !isFailedWrite(outcome)) {
      recordHitOrMiss(call, key, outcome.previous === undefined ? 'missing' : 'found');
    }
    this.recordWrite(key, change, outcome);
    return outcome;
  }

  /** Reports the effects of a finished write. */
  recordWrite(key: Buffer, change: Change, outcome: WriteOutcome): void {
    if (outcome.kind !== 'ok') return;
    const { effects, keyspace } = this.#call;
    const as = this.#putEvent;
    effects.afterWrite(this.#call, key, outcome);
    if (effects.events.isOn && as !== 'none') {
      publishWrite(effects.events, { keyspace, key, change, as }, outcome);
    }
  }
}

export function editReply(outcome: WriteOutcome, edit: Edit): Reply {
  if (isFailedWrite(outcome)) return writeFailedReply(outcome);
  return evaluateEdit(edit, outcome.previous).answer;
}

/** Counts a read for INFO, and publishes a miss. */
export function recordHitOrMiss(call: Call, key: Buffer, kind: GetOutcome['kind']): void {
  const { events, hits } = call.effects;
  countRead(hits, kind);
  if (kind === 'missing' && events.isOn) events.publish('keymiss', call.keyspace, key);
}

/** Returns the newest value that a read has found. */
export function newestOf(outcome: GetOutcome): LiveValue | undefined {
  return outcome.kind === 'found' ? outcome.values[0] : undefined;
}

/** Counts a read by the kind of its outcome, for INFO. */
export function countRead(counters: HitCounts, kind: GetOutcome['kind']): void {
  if (kind === 'found') counters.keyspaceHits++;
  else if (kind === 'missing') counters.keyspaceMisses++;
}

function identity<Outcome>(outcome: Outcome): Outcome {
  return outcome;
}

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
