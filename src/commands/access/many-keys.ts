// Runs one command over many keys, up to a million. Each key is read or written separately, with
// limited concurrency, and only the part of each outcome that the reply needs is kept. The work
// pauses every few milliseconds so that other clients are served.
//
// The command as a whole was admitted, and a client could not tell which keys were rejected. So a
// key that the node rejects because of overload is retried for a while.

import { hasCode, KvorumError } from '../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import { sleep } from '../../host/host.ts';
import type { Change, GetOutcome, WriteOutcome } from '../../protocol/request.ts';
import type { Call } from '../call.ts';
import { keyHash } from '../command-keys.ts';
import { recheckPermission } from '../permissions.ts';
import { isFailedWrite, replyOfThrown, writeFailedReply } from '../replies/error-replies.ts';
import { bytesOf, error, type Reply, streamedArray } from '../replies/reply.ts';
import type { FailedWrite } from '../replies/write-failure.ts';
import { TimeSlices } from '../time-slices.ts';
import { KeyAccess } from './key-access.ts';

const RETRY_MS = 10;
/** Number of keys in the first part of a reply, while the size of the values is unknown. */
const FIRST_PIECE_KEYS = 4;
/** Maximum number of keys in each later part of a reply. */
const PIECE_KEYS = 1_024;
const PIECE_BYTES = 4 * 1024 * 1024;
/** Number of sets among which SeenKeys divides the keys. */
const SEEN_KEY_SET_COUNT = 1024;

export class ManyKeys {
  readonly #call: Call;
  readonly #keys: KeyAccess;
  readonly #slices: TimeSlices;

  /** See KeyAccess for `putEvent`. */
  constructor(call: Call, putEvent?: 'none') {
    this.#call = call;
    this.#keys = new KeyAccess(call, putEvent);
    this.#slices = new TimeSlices(call.environment.clock);
  }

  /**
   * Writes every `step`-th argument as a key. `changeAt` gets the index of that argument. The
   * writes run in no particular order, so of a repeated key only the last occurrence is written.
   */
  write(changeAt: (at: number) => Change, step: 1 | 2): MaybePromise<WriteSummary> {
    const { args } = this.#call;
    const summary = new WriteSummary();
    const seen = args.length > 1 + step ? new SeenKeys() : undefined;
    const written = this.#forEach(keyIndexesBackward(args, step), (at) => {
      const key = args[at] as Buffer;
      return seen?.add(key) === false ? undefined : this.#write(summary, key, changeAt(at));
    });
    return thenOrNow(written, () => summary);
  }

  #write(summary: WriteSummary, key: Buffer, change: Change): MaybePromise<void> {
    const fail = (thrown: unknown) => {
      if (!(thrown instanceof KvorumError)) throw thrown;
      summary.fail(thrown);
    };
    if (summary.thrown !== undefined) return summary.skip();
    try {
      const outcome = this.#retryingOverload(() => this.#keys.write(key, change));
      if (outcome instanceof Promise) return outcome.then((each) => summary.add(each), fail);
      return summary.add(outcome);
    } catch (thrown) {
      return fail(thrown);
    }
  }

  /** Reads the keys until `onOutcome` returns false. Throws or rejects if a read does. */
  read(
    keys: Iterable<Buffer>,
    onOutcome: (outcome: GetOutcome, key: Buffer) => boolean,
  ): MaybePromise<void> {
    let isWanted = true;
    return this.#forEach(keys, (key) => {
      if (!isWanted) return undefined;
      return thenOrNow(
        this.#retryingOverload(() => this.#keys.read(key)),
        (outcome) => {
          isWanted = onOutcome(outcome, key) && isWanted;
        },
      );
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
    // A transaction needs the whole reply at once, so it starts with a full-sized part.
    let pieceKeys = this.#call.transaction === undefined ? FIRST_PIECE_KEYS : PIECE_KEYS;
    const { account } = this.#call.caller;
    let { rights } = account;
    let denial: Reply | undefined;
    return streamedArray(keys.length, () => {
      if (from === keys.length) return undefined;
      if (rights !== account.rights) denial ??= recheckPermission(this.#call);
      rights = account.rights;
      const wanted = keys.slice(from, from + pieceKeys);
      const piece = new ReplyPiece(wanted.length);
      const filled = this.#forEach(wanted.keys(), (index) => {
        if (!piece.hasRoomFor(index)) return undefined;
        const reply = denial ?? this.#replyOf(wanted[index] as Buffer, toReply);
        return thenOrNow(reply, (each) => piece.put(index, each));
      });
      return thenOrNow(filled, () => {
        from += piece.items.length;
        pieceKeys = piece.nextPieceKeys();
        return piece.items;
      });
    });
  }

  #replyOf(key: Buffer, toReply: (outcome: GetOutcome) => Reply): MaybePromise<Reply> {
    const failed = (thrown: unknown): Reply => {
      const reply = replyOfThrown(thrown);
      if (reply === undefined) throw thrown;
      return reply;
    };
    try {
      const outcome = this.#retryingOverload(() => this.#keys.read(key));
      if (outcome instanceof Promise) return outcome.then(toReply).catch(failed);
      return toReply(outcome);
    } catch (thrown) {
      return failed(thrown);
    }
  }

  /**
   * Runs the items one after another as long as they finish synchronously, as they do in scripts.
   * Once an item has to wait, the rest run concurrently, up to a connection's in-flight limit.
   */
  #forEach<Item>(
    items: Iterable<Item>,
    run: (item: Item) => MaybePromise<void>,
  ): MaybePromise<void> {
    const iterator = items[Symbol.iterator]();
    for (let step = iterator.next(); !step.done; step = iterator.next()) {
      const waiting = run(step.value) ?? this.#slices.next();
      if (waiting !== undefined) return this.#runRestConcurrently(iterator, run, waiting);
    }
    return undefined;
  }

  async #runRestConcurrently<Item>(
    iterator: Iterator<Item>,
    run: (item: Item) => MaybePromise<void>,
    waiting: Promise<void>,
  ): Promise<void> {
    const slices = this.#slices;
    const errors: unknown[] = [];
    const work = async (first: MaybePromise<void>): Promise<void> => {
      try {
        await first;
        for (;;) {
          // Check in a loop, because another worker may use up the new time slice before this
          // worker continues.
          for (let tick = slices.next(); tick !== undefined; tick = slices.next()) await tick;
          const step = iterator.next();
          if (step.done || errors.length > 0) return;
          await run(step.value);
        }
      } catch (thrown) {
        errors.push(thrown);
      }
    };
    const { args, environment } = this.#call;
    const length = Math.min(environment.limits.inFlightMax, args.length - 1);
    await Promise.all(Array.from({ length }, (_, at) => work(at === 0 ? waiting : undefined)));
    // No item outlasts the command, which a transaction may undo and repeat.
    if (errors.length > 0) throw errors[0];
  }

  /**
   * Calls `run` and retries it on OVERLOADED. A synchronous result was not rejected, so needs no
   * retry.
   */
  #retryingOverload<Outcome>(run: () => MaybePromise<Outcome>): MaybePromise<Outcome> {
    if (!this.#call.keys.mayRetry) return run();
    try {
      const outcome = run();
      return outcome instanceof Promise ? this.#retrying(outcome, run) : outcome;
    } catch (thrown) {
      return this.#retrying(Promise.reject(thrown), run);
    }
  }

  async #retrying<Outcome>(
    first: Promise<Outcome>,
    run: () => MaybePromise<Outcome>,
  ): Promise<Outcome> {
    const { clock, limits } = this.#call.environment;
    const endMs = clock.monotonicMs() + limits.silentWaitMsMax;
    for (let outcome: MaybePromise<Outcome> | undefined = first; ; outcome = undefined) {
      try {
        return await (outcome ?? run());
      } catch (thrown) {
        if (!hasCode(thrown, 'OVERLOADED') || clock.monotonicMs() >= endMs) throw thrown;
        await sleep(clock, RETRY_MS);
      }
    }
  }
}

/**
 * The outcome of a command that writes many keys: counts, and the errors that the reply mentions.
 */
export class WriteSummary {
  #keys = 0;
  #written = 0;
  #failed = 0;
  #worst: FailedWrite | undefined;
  #thrown: KvorumError | undefined;

  /** Number of keys that were written. */
  get written(): number {
    return this.#written;
  }

  /** The error after which no further key was tried. */
  get thrown(): KvorumError | undefined {
    return this.#thrown;
  }

  add(outcome: WriteOutcome): void {
    this.#keys += 1;
    if (isFailedWrite(outcome)) {
      this.#failed += 1;
      if (this.#worst === undefined || outcome.kind === 'indeterminate') this.#worst = outcome;
    } else if (outcome.kind === 'ok') this.#written += 1;
  }

  /** Records a key whose write threw. No further key will be tried. */
  fail(thrown: KvorumError): void {
    this.#thrown ??= thrown;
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
    const why = this.#thrown?.message ?? `W=${this.#worst?.needed}`;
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
class ReplyPiece {
  readonly items: Reply[];
  readonly #count: number;
  #bytes = 0;

  constructor(count: number) {
    this.#count = count;
    this.items = new Array<Reply>(count).fill(null);
  }

  hasRoomFor(index: number): boolean {
    return index < this.items.length;
  }

  put(index: number, reply: Reply): void {
    if (!this.hasRoomFor(index)) return;
    this.items[index] = reply;
    this.#bytes += bytesOf(reply);
    while (this.#bytes > PIECE_BYTES && this.items.length > 1) {
      this.#bytes -= bytesOf(this.items.pop() as Reply);
    }
  }

  /** Estimates from this part of the reply how many keys fit into the next part. */
  nextPieceKeys(): number {
    const { length } = this.items;
    if (length < this.#count) return length;
    const fitting = Math.ceil((length * PIECE_BYTES) / (2 * this.#bytes + 1));
    return Math.min(fitting, PIECE_KEYS);
  }
}

/** Yields the indexes of the keys in `args`, from the last to the first, `step` apart. */
function* keyIndexesBackward(args: readonly Buffer[], step: 1 | 2): Generator<number, void> {
  for (let at = args.length - step; at >= 1; at -= step) yield at;
}

/** A set of keys, divided among many sets because a Set of a million strings stalls as it grows. */
export class SeenKeys {
  readonly #sets = new Map<number, Set<string>>();

  /** Adds a key and returns whether it is new. */
  add(key: Buffer): boolean {
    const part = keyHash(key) % SEEN_KEY_SET_COUNT;
    const known = this.#sets.get(part) ?? new Set<string>();
    const { size } = known;
    if (size === 0) this.#sets.set(part, known);
    return known.add(key.toString('latin1')).size > size;
  }
}
