// One MGET, EXISTS or GET in a read sequence (instant-reads.ts). A key is proven to have had its
// value at the instant of a look in one of two ways:
//
// - Its local copy was read at that instant, and the other replicas have confirmed the version. No
//   committed transaction is missing from such a copy, because its keys are marked on a majority
//   until it is applied (replication/replica/key-marks.ts).
// - An earlier look, which ended before that instant, has found the same version. This is the
//   double collect of Afek et al.: "Atomic Snapshots of Shared Memory" (JACM 1993).
//
// A _large_ read keeps the values of the second kind, and its later looks read only their versions.

import { hasCode, type KvorumError } from '../../base/errors.ts';
import { descends } from '../../dynamo/causality/version-vector.ts';
import type { GetOutcome, KeyList, KeyOutcome } from '../../dynamo/protocol/request.ts';
import { BatchedRequests } from '../../dynamo/replication/fast-path/batched-requests.ts';
import { commandLimits } from '../../parts/datatypes/command-memory.ts';
import { NO_RANGES } from '../../parts/datatypes/strings/excerpt.ts';
import { KeyAccess, newestOf } from '../commands/access/key-access.ts';
import { keyHash } from '../commands/command-keys.ts';
import { readFailedReply, replyOfRefusal } from '../commands/replies/error-replies.ts';
import { isError, type Reply } from '../commands/replies/reply.ts';
import { listedValueReply, valueReply } from '../commands/strings/strings.ts';
import type { InstantReply } from '../commands/traits.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import type { ClientCommand } from './client-command.ts';

/** A read with more bytes of values is large, and must wait for room. */
const SMALL_BYTES_MAX = 1024 * 1024;
/** The first values may be the only large values, so an estimate is at most this multiple. */
const ESTIMATE_FACTOR_MAX = 4;
/** A smaller value costs hardly more than its version. */
const KEPT_BYTES_MIN = 1024;
/**
 * Three looks notice, repair and confirm a stale copy. A large read needs two further looks for
 * each changed value, and would cost much more on the leader.
 */
const LOOKS_MAX = { small: 3, large: 8 };
/** The pause before a read that was rejected because of overload is repeated. */
const RETRY_MS = 10;

type Answer = Exclude<GetOutcome, { kind: 'no-answer' }>;

interface EnclosingSequence {
  /** Whether the sequence has several keys. A single quorum read is atomic by itself. */
  readonly needsProof: boolean;
  noteLooked(): void;
}

/** How a command turns the outcome of each key into an item, and the items into its reply. */
interface ReplyRule {
  readonly ranges?: KeyList['ranges'];
  itemOf(outcome: GetOutcome): Reply;
  combine(items: readonly Reply[]): Reply;
}

const COUNT: ReplyRule = {
  ranges: NO_RANGES,
  itemOf: (outcome) =>
    outcome.kind === 'no-answer' ? readFailedReply(outcome) : Number(outcome.kind === 'found'),
  combine: (items) => items.filter((item) => item === 1).length,
};
const RULES: Readonly<Record<InstantReply, ReplyRule>> = {
  value: { itemOf: valueReply, combine: (items) => items[0] as Reply },
  values: { itemOf: listedValueReply, combine: (items) => items },
  count: COUNT,
};

export class StringRead implements KeyList {
  readonly call: ClientCall;
  readonly command: ClientCommand;
  readonly count: number;
  readonly needsVersions: boolean;
  readonly isAdmitted = true;
  /** Whether the last look has stopped at its limit of memory. */
  needsRoom = false;
  readonly #sequence: EnclosingSequence;
  readonly #rule: ReplyRule;
  readonly #items: Reply[];
  readonly #outcomes: (GetOutcome | undefined)[];
  /** The latest outcomes that were not read at the instant of their look, by index. */
  #earlier: (Answer | undefined)[] | undefined;
  /** The indexes of the keys that the last look has not proven, if there are any. */
  #unproven: number[] | undefined;
  /** The indexes of the keys whose replicas have differed in any look. */
  #differing: Set<number> | undefined;
  #isContended = false;
  /** Whether a key has no answer, so that the command fails whatever the other keys have. */
  #isUnanswered = false;
  #needsLeader = false;
  #requests: BatchedRequests | undefined;
  /** The monotonic time at which retries end, unless a key is read before, and the error then. */
  #retryEndMs: number | undefined;
  #refusal: Reply | undefined;
  #lookCount = 0;
  #openCount = 0;
  /** The keys that the last look has read, the size of their values, and the limit of that size. */
  #readCount = 0;
  #valueBytes = 0;
  #valueBytesMax = SMALL_BYTES_MAX;
  /** The most bytes that any look has read, including its unconfirmed copies. */
  #peakBytes = 0;

  constructor(call: ClientCall, command: ClientCommand, sequence: EnclosingSequence) {
    this.call = call;
    this.command = command;
    this.count = call.args.length - 1;
    this.needsVersions = call.isTracked;
    this.#sequence = sequence;
    this.#rule = RULES[call.command.traits.instantRead as InstantReply];
    this.#items = new Array(this.count);
    this.#outcomes = new Array(this.count);
  }

  get mayLook(): boolean {
    if (this.needsRoom && this.#peakBytes > commandLimits().replyBytesMax) return false;
    return this.#hasLooksLeft && this.#mayAvoidLeader;
  }

  get #hasLooksLeft(): boolean {
    if (this.#isContended) return false;
    return this.#lookCount < (this.#isLarge ? LOOKS_MAX.large : LOOKS_MAX.small);
  }

  get #isLarge(): boolean {
    return this.#valueBytesMax > SMALL_BYTES_MAX;
  }

  /** The size of all values, judging by the values of the last look. */
  get expectedBytes(): number {
    const averageBytes = Math.ceil(this.#valueBytes / Math.max(1, this.#readCount));
    const estimate = Math.min(this.count * averageBytes, ESTIMATE_FACTOR_MAX * this.#peakBytes);
    return Math.max(this.#peakBytes, estimate);
  }

  /** Call this before a wait without room, during which no budget counts the values. */
  dropValues(): void {
    this.#earlier = undefined;
    this.#requests = undefined;
    this.#items.fill(null);
    this.#outcomes.fill(undefined);
  }

  /** Lets the next looks read the expected bytes, with a margin for values of different sizes. */
  takeRoom(): void {
    this.#valueBytesMax = Math.min(2 * this.expectedBytes, commandLimits().replyBytesMax);
    this.needsRoom = false;
  }

  /** Whether one of the keys has recently changed too often for the looks of another read. */
  hasBusyKey(): boolean {
    const busyKeys = this.call.store.replicaReads?.busyKeys;
    if (!busyKeys?.mayHavePause) return false;
    for (let index = 0; index < this.count; index++) {
      if (busyKeys.isPaused(this.#idAt(index))) return true;
    }
    return false;
  }

  /** Reports the keys that have made all looks fail. `sinceMs` is the start of the first look. */
  reportBusyKeys(sinceMs: number): void {
    if (this.#hasLooksLeft) return;
    const { keyspace, server, store } = this.call;
    // A read across groups locks its keys, so only repeated failures lead to a long pause.
    const isSpread = store.partitioning.commitsAcrossGroups(keyspace);
    const startMs = isSpread ? server.clock.monotonicMs() : sinceMs;
    for (const index of this.#unproven ?? []) {
      store.replicaReads?.busyKeys.noteFailure(this.#idAt(index), startMs);
    }
  }

  #idAt(index: number): number {
    return keyHash(this.keyAt(index)) ^ this.call.keyspace;
  }

  /** While slots migrate, quorum reads can see a part of a transaction across groups. */
  get #mayAvoidLeader(): boolean {
    const { keyspace, store } = this.call;
    return !this.#needsLeader && !store.partitioning.migratesAcrossGroups(keyspace);
  }

  mayAnswer(): boolean {
    if (!this.#mayAvoidLeader) return false;
    if (this.#isUnanswered || !this.#sequence.needsProof) return true;
    return this.#unproven === undefined && !this.needsRoom;
  }

  giveUp(): void {
    this.#needsLeader = true;
  }

  get ranges(): KeyList['ranges'] {
    return this.#rule.ranges;
  }

  get ignoresValues(): boolean {
    return this.#rule === COUNT;
  }

  needsOnlyVersion(index: number): boolean {
    const earlier = this.#isLarge ? this.#earlier?.[index] : undefined;
    return earlier !== undefined && bytesIn(earlier) >= KEPT_BYTES_MIN;
  }

  /**
   * Usually a write is on its way, and the next look finds it on both replicas. A key that differs
   * again may be stale, so a quorum read repairs it. If other keys differ then, the writes go on.
   */
  dropsDiffering(index: number): boolean {
    if (!this.#sequence.needsProof) return false;
    const differing = (this.#differing ??= new Set());
    if (differing.has(index)) return this.#isContended;
    differing.add(index);
    this.#isContended = this.#lookCount > 1 && !this.#isLarge;
    return true;
  }

  look(): void {
    const { call } = this;
    const requests = new BatchedRequests(call.store, call.keyspace, this, call.session.issuer);
    this.#requests = requests;
    this.#lookCount += 1;
    this.#unproven = undefined;
    this.#readCount = 0;
    this.#valueBytes = 0;
    // The loop counts as a request, because an outcome may arrive at once.
    this.#openCount = 1;
    for (let index = 0; index < this.count && this.isWanted(); index++) {
      if (call.isTracked) call.effects.beforeRead(call, this.keyAt(index));
      this.#openCount += 1;
      requests.read(index);
      this.#checkRoom(this.#valueBytes + requests.copiedBytes);
    }
    this.#endRequest();
  }

  #checkRoom(bytes: number): void {
    this.#peakBytes = Math.max(this.#peakBytes, bytes);
    if (bytes > this.#valueBytesMax && this.count > 1) this.needsRoom = true;
  }

  keyAt(index: number): Buffer {
    return this.call.args[index + 1] as Buffer;
  }

  isWanted(): boolean {
    return !this.#needsLeader && !this.#isUnanswered && !this.needsRoom;
  }

  onOutcome(index: number, outcome: KeyOutcome | undefined, isConfirmed: boolean): void {
    if (outcome === undefined) this.#noteUnproven(index);
    else if (outcome.kind === 'failed') this.#handleFailure(index, outcome.error);
    else if (!this.#needsLeader && !this.#isUnanswered) {
      this.#record(index, outcome as GetOutcome, isConfirmed);
    }
    this.#endRequest();
  }

  #handleFailure(index: number, error: unknown): void {
    if (!hasCode(error, 'OVERLOADED')) {
      this.#needsLeader = true;
      return;
    }
    const { clock, limits } = this.call.server;
    this.#retryEndMs ??= clock.monotonicMs() + limits.silentWaitMsMax;
    if (clock.monotonicMs() < this.#retryEndMs) {
      this.#openCount += 1;
      // The instant has passed, so only the version of the key can give the proof.
      clock.after(RETRY_MS, () => this.#requests?.readUnbatched(index));
    } else {
      this.#isUnanswered = true;
      this.#refusal = replyOfRefusal(error as KvorumError);
    }
  }

  #record(index: number, read: GetOutcome, isConfirmed: boolean): void {
    const outcome = read.kind === 'no-answer' ? read : this.#prove(index, read, isConfirmed);
    this.#retryEndMs = undefined;
    this.#isUnanswered = outcome.kind === 'no-answer';
    this.#outcomes[index] = outcome;
    this.#items[index] = this.#rule.itemOf(outcome);
    this.#readCount += 1;
    this.#valueBytes += bytesIn(outcome);
    this.#checkRoom(this.#valueBytes);
  }

  /** Notes whether the key lacks a proof. Returns the outcome that has its value. */
  #prove(index: number, outcome: Answer, isConfirmed: boolean): Answer {
    const hasValue = !this.needsOnlyVersion(index);
    if (isConfirmed && hasValue) return outcome;
    const earlier = this.#earlier?.[index];
    if (earlier !== undefined && areEqual(earlier, outcome)) return earlier;
    (this.#earlier ??= [])[index] = hasValue ? outcome : undefined;
    this.#noteUnproven(index);
    return outcome;
  }

  #noteUnproven(index: number): void {
    (this.#unproven ??= []).push(index);
  }

  #endRequest(): void {
    if (--this.#openCount === 0) this.#sequence.noteLooked();
  }

  /** Reports the effects of the last look, and passes on its reply. */
  answer(): void {
    const access = new KeyAccess(this.call);
    const busyKeys = this.call.store.replicaReads?.busyKeys;
    let failure = this.#refusal;
    for (let index = 0; index < this.count; index++) {
      const outcome = this.#outcomes[index];
      if (outcome === undefined) continue;
      if (busyKeys?.isEmpty === false) busyKeys.noteSuccess(this.#idAt(index));
      access.recordRead(this.keyAt(index), outcome);
      if (isError(this.#items[index] as Reply)) failure ??= this.#items[index];
    }
    this.command.onReply(failure ?? this.#rule.combine(this.#items));
  }
}

function bytesIn(outcome: GetOutcome): number {
  return newestOf(outcome)?.value.length ?? 0;
}

function areEqual(one: Answer, other: Answer): boolean {
  // An expiry changes the outcome, but not the version.
  if (countValues(one) !== countValues(other)) return false;
  return descends(one.context, other.context) && descends(other.context, one.context);
}

function countValues(outcome: Answer): number {
  return outcome.kind === 'found' ? outcome.values.length : 0;
}
