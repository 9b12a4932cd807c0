// Runs one command over many keys, up to a million. Each key is read or written separately
// (key-loop.ts), and only the part of each outcome that the reply needs is kept.

import { KvorumError } from '../../../base/errors.ts';
import { TimeSlices } from '../../../base/host/time-slices.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type {
  Change,
  GetOutcome,
  KeyOutcome,
  WriteOutcome,
} from '../../../dynamo/protocol/request.ts';
import { NO_RANGES } from '../../../parts/datatypes/strings/excerpt.ts';
import type { Call } from '../call.ts';
import { keyHash } from '../command-keys.ts';
import { recheckPermission } from '../permissions.ts';
import { isFailedWrite, replyOfThrown, writeFailedReply } from '../replies/error-replies.ts';
import { bytesOf, error, isError, type Reply, streamedArray } from '../replies/reply.ts';
import type { FailedWrite } from '../replies/write-failure.ts';
import { KeyAccess } from './key-access.ts';
import { KeyLoop, type KeyTask } from './key-loop.ts';

/** Maximum number of keys in each part of a reply. */
const PIECE_KEYS = 1_024;
const PIECE_BYTES = 4 * 1024 * 1024;
/** The first part is smaller, because each command of a pipeline holds its first part. */
const FIRST_PIECE_BYTES = 1024 * 1024;
/** SeenKeys uses one set for about this many keys. */
const KEYS_PER_SET = 1024;
/** Up to this many keys, comparing all pairs of hashes is cheaper than a set. */
const COMPARED_KEYS_MAX = 128;
const hashes = new Int32Array(COMPARED_KEYS_MAX);

export class ManyKeys {
  readonly #call: Call;
  readonly #keys: KeyAccess;
  readonly #slices: TimeSlices;

  /** See KeyAccess for `putEvent`. */
  constructor(call: Call, putEvent?: 'none') {
    this.#call = call;
    this.#keys = new KeyAccess(call, putEvent);
    this.#slices = new TimeSlices(call.environment.clock, call.transaction);
  }

  /**
   * Writes every `step`-th argument as a key. `changeAt` gets the index of that argument. The
   * writes run in no particular order, so of a repeated key only the last occurrence is written.
   */
  write(changeAt: (at: number) => Change, step: 1 | 2): MaybePromise<WriteSummary> {
    const { args } = this.#call;
    const summary = new WriteSummary();
    const count = (args.length - 1) / step;
    const seen = mayRepeatKey(args, step) ? new SeenKeys(count) : undefined;
    const positionOf = (index: number) => args.length - step * (index + 1);
    const keyAt = (index: number) => args[positionOf(index)] as Buffer;
    const written = this.#run({
      count,
      keyAt,
      changeAt: (index) => changeAt(positionOf(index)),
      isWanted(index) {
        if (seen?.add(keyAt(index)) === false) return false;
        if (!summary.isStopped) return true;
        summary.skip();
        return false;
      },
      onOutcome(_, outcome) {
        if (outcome.kind !== 'failed') summary.add(outcome as WriteOutcome);
        else if (outcome.error instanceof KvorumError) summary.fail(outcome.error);
        else throw outcome.error;
      },
    });
    return thenOrNow(written, () => summary);
  }

  /** Like read(), for a caller that needs no bytes of a string. */
  inspect(
    keys: readonly Buffer[],
    onOutcome: (outcome: GetOutcome, key: Buffer) => boolean,
  ): MaybePromise<void> {
    return this.read(keys, onOutcome, NO_RANGES);
  }

  /** Reads the keys until `onOutcome` returns false. Throws or rejects if a read does. */
  read(
    keys: readonly Buffer[],
    onOutcome: (outcome: GetOutcome, key: Buffer) => boolean,
    ranges?: KeyTask['ranges'],
  ): MaybePromise<void> {
    let isWanted = true;
    return this.#run({
      ranges,
      count: keys.length,
      keyAt: (index) => keys[index] as Buffer,
      isWanted: () => isWanted,
      onOutcome(index, outcome) {
        if (outcome.kind === 'failed') throw outcome.error;
        isWanted = onOutcome(outcome as GetOutcome, keys[index] as Buffer) && isWanted;
      },
    });
  }

  /**
   * Returns a streamed array with one reply per key, in order. Keys are read only as fast as the
   * client consumes the replies, so the user may lose the permission meanwhile.
   */
  streamInOrder(
    keys: readonly Buffer[],
    toReply: (outcome: GetOutcome) => Reply,
  ): MaybePromise<Reply> {
    let from = 0;
    let pieceKeys = PIECE_KEYS;
    const { account } = this.#call.caller;
    let { rights } = account;
    let denial: Reply | undefined;
    return streamedArray(keys.length, () => {
      if (from === keys.length) return undefined;
      if (rights !== account.rights) denial ??= recheckPermission(this.#call);
      rights = account.rights;
      const isWhole = from === 0 && keys.length <= pieceKeys;
      const wanted = isWhole ? keys : keys.slice(from, from + pieceKeys);
      const isFirst = from === 0 && this.#call.transaction === undefined;
      const piece = new ReplyPiece(wanted, toReply, isFirst);
      if (denial !== undefined) piece.items.fill(denial);
      const filled = denial === undefined ? this.#run(piece) : undefined;
      return thenOrNow(filled, () => {
        from += piece.items.length;
        pieceKeys = piece.nextPieceKeys();
        return piece.items;
      });
    });
  }

  #run(task: KeyTask): MaybePromise<void> {
    return new KeyLoop(this.#call, this.#keys, this.#slices, task).run();
  }
}

/**
 * The outcome of a command that writes many keys: counts, and the errors that the reply mentions.
 */
export class WriteSummary {
  #keys = 0;
  #written = 0;
  #isStopped = false;
  #failed = 0;
  #worst: FailedWrite | undefined;
  #thrown: KvorumError | undefined;

  /** Number of keys that were written. */
  get written(): number {
    return this.#written;
  }

  /** Whether an error has ended the command, so that no further key is tried. */
  get isStopped(): boolean {
    return this.#isStopped;
  }

  add(outcome: WriteOutcome): void {
    this.#keys += 1;
    if (isFailedWrite(outcome)) {
      this.#failed += 1;
      if (this.#worst === undefined || outcome.kind === 'indeterminate') this.#worst = outcome;
    } else if (outcome.kind === 'ok') this.#written += 1;
  }

  /** Records a key whose write threw. Only a stale write says nothing about the other keys. */
  fail(thrown: KvorumError): void {
    if (!this.#isStopped) this.#thrown = thrown;
    this.#isStopped ||= thrown.code !== 'STALE_WRITE';
    this.skip();
  }

  /** Records a key that was not tried. */
  skip(): void {
    this.#keys += 1;
    this.#failed += 1;
  }

  /**
   * Returns the error reply for the command, or undefined if no write failed. The reply says
   * "nothing was written" only if that is true of every key. If the very first key threw, failure()
   * throws that error.
   */
  failure(): Reply | undefined {
    if (this.#failed === 0) return undefined;
    if (this.#failed === this.#keys) {
      if (this.#worst !== undefined) return writeFailedReply(this.#worst);
      if (this.#thrown !== undefined) throw this.#thrown;
    }
    const cause = this.#worst?.kind === 'not-applied' ? this.#worst.why : undefined;
    // The advice in a cause holds only for its own key.
    const why = this.#thrown?.message ?? cause?.message.split(';')[0] ?? `W=${this.#worst?.needed}`;
    const numbers = `${this.#failed} of ${this.#keys} keys, ${why}`;
    const advice = 'the others were written: read them back before writing again';
    return error(
      `ERR indeterminate: some keys were not written (${numbers}); ${advice} [INDETERMINATE]`,
    );
  }
}

/**
 * One part of a long reply, limited in bytes. Values beyond the limit are dropped and read again
 * for the next part.
 */
class ReplyPiece implements KeyTask {
  readonly items: Reply[];
  readonly count: number;
  readonly #keys: readonly Buffer[];
  readonly #toReply: (outcome: GetOutcome) => Reply;
  readonly #isFirst: boolean;
  #bytes = 0;

  /** `isFirst` is false in a transaction, which needs the whole reply at once. */
  constructor(keys: readonly Buffer[], toReply: (outcome: GetOutcome) => Reply, isFirst: boolean) {
    this.count = keys.length;
    this.items = new Array<Reply>(keys.length).fill(null);
    this.#keys = keys;
    this.#toReply = toReply;
    this.#isFirst = isFirst;
  }

  keyAt(index: number): Buffer {
    return this.#keys[index] as Buffer;
  }

  isWanted(index: number): boolean {
    return index < this.items.length;
  }

  onOutcome(index: number, outcome: KeyOutcome): void {
    if (!this.isWanted(index)) return;
    const reply = this.#replyOf(outcome);
    this.items[index] = reply;
    this.#bytes += bytesOf(reply);
    // An error in the first part fails the command, so the keys behind it need not be read.
    const lengthMax = this.#isFirst && isError(reply) ? index + 1 : this.count;
    const bytesMax = this.#isFirst ? FIRST_PIECE_BYTES : PIECE_BYTES;
    while (this.items.length > (this.#bytes > bytesMax ? 1 : lengthMax)) {
      this.#bytes -= bytesOf(this.items.pop() as Reply);
    }
  }

  #replyOf(outcome: KeyOutcome): Reply {
    if (outcome.kind !== 'failed') return this.#toReply(outcome as GetOutcome);
    return replyOfThrown(outcome.error);
  }

  /** Estimates from this part of the reply how many keys fit into the next part. */
  nextPieceKeys(): number {
    const { length } = this.items;
    if (length < this.count) return length;
    const fitting = Math.ceil((length * PIECE_BYTES) / (2 * this.#bytes + 1));
    return Math.min(fitting, PIECE_KEYS);
  }
}

/** Returns false only if all keys differ. Every `step`-th argument is a key. */
function mayRepeatKey(args: readonly Buffer[], step: number): boolean {
  const count = (args.length - 1) / step;
  if (count > COMPARED_KEYS_MAX) return true;
  for (let index = 0; index < count; index++) {
    const hash = keyHash(args[1 + index * step] as Buffer);
    for (let earlier = 0; earlier < index; earlier++) if (hashes[earlier] === hash) return true;
    hashes[index] = hash;
  }
  return false;
}

/** A set of keys, divided among many sets because a Set of a million strings stalls as it grows. */
export class SeenKeys {
  readonly #sets = new Map<number, Set<string>>();
  readonly #setCount: number;

  constructor(countMax = 2 ** 20) {
    this.#setCount = Math.ceil(countMax / KEYS_PER_SET);
  }

  /** Adds a key and returns whether it is new. */
  add(key: Buffer): boolean {
    const part = keyHash(key) % this.#setCount;
    const known = this.#sets.get(part) ?? new Set<string>();
    const { size } = known;
    if (size === 0) this.#sets.set(part, known);
    return known.add(key.toString('latin1')).size > size;
  }
}
