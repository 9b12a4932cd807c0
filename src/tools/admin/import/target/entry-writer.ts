// Writes entries into a cluster concurrently.
//
// Without `overwrites`, every write is conditional on the key being absent, so existing keys are
// kept even if a client creates them concurrently. An import can therefore be stopped and repeated,
// and may run while applications already use the cluster.

import { hasCode, KvorumError } from '../../../../base/errors.ts';
import { hasExpired } from '../../../../base/expiry.ts';
import type { Word } from '../../../client/executor.ts';
import { isUnknownCommand, isWrongType } from '../../../client/failure.ts';
import { parseRead, parseWritten, type Read } from '../../../client/kv-reply.ts';
import type { RespValue } from '../../../client/reply-parser.ts';
import type { Send } from '../../entries/collection-reader.ts';
import { ARGUMENT_BYTES_MAX, type Entry, type MovedValue } from '../../entries/entry.ts';
import { excerpt } from '../../entries/omissions.ts';
import { retryIfIndeterminate } from '../../retry.ts';
import { hasSameContent, type ReadyCollection, writeCollection } from './collection-writer.ts';
import { DefaultExpiries } from './default-expiries.ts';
import type { ImportTarget } from './import-target.ts';
import { TargetFeatures } from './target-features.ts';

/**
 * The outcome of writing one entry. `same`: the key existed with this value and expiry. `kept`: it
 * existed with another value or expiry. `expired`: nothing was written because the value had
 * expired.
 */
export type Outcome = 'written' | 'same' | 'kept' | 'expired' | { readonly leftOut: string };

/**
 * Maximum number of writes in flight. It fills the batches of three nodes; more writes would only
 * queue there.
 */
const IN_FLIGHT_MAX = 768;
const IN_FLIGHT_BYTES_MAX = 32 * 1024 * 1024;
/**
 * Tolerance for comparing expiry times, because an expiry read as a time to live varies with the
 * network delay.
 */
const EXPIRY_TOLERANCE_MS = 1_000;
/** The outcomes for keys that a keyspace cannot store as they are. */
export const LEFT_OUT = {
  siblingsDropped: { leftOut: 'siblings of a key whose keyspace keeps only the newest value' },
  tooLarge: { leftOut: 'value over the object-max of its keyspace' },
  tooManySiblings: { leftOut: 'key over the siblings-max of its keyspace' },
  unmergeable: { leftOut: 'collection that an active-active keyspace cannot store' },
} as const;
/** Maps the error codes of keyspace limits to their outcomes. */
const REFUSALS = new Map<string, Outcome>([
  ['VALUE_TOO_LARGE', LEFT_OUT.tooLarge],
  ['TOO_MANY_SIBLINGS', LEFT_OUT.tooManySiblings],
]);

/**
 * Script that atomically writes a value that is too long for one argument. Returns 0 if the
 * existing key is kept.
 */
const SET_IN_TWO_PARTS = `
if not redis.call('SET', KEYS[1], ARGV[1], unpack(ARGV, 3)) then return 0 end
return redis.call('APPEND', KEYS[1], ARGV[2])`;

type KeyName = Pick<Entry, 'keyspace' | 'key'>;

export interface WriterOptions {
  readonly overwrites: boolean;
  /** Whether a collection is written although the target cannot store all its details. */
  readonly allowsLoss: boolean;
}

export class EntryWriter {
  readonly #target: ImportTarget;
  readonly #features: TargetFeatures;
  readonly #defaults: DefaultExpiries;
  readonly #overwrites: boolean;
  readonly #allowsLoss: boolean;
  #inFlight = 0;
  #bytes = 0;
  #failure: { readonly error: unknown } | undefined;
  #onCapacity: () => void = () => undefined;

  constructor(target: ImportTarget, { overwrites, allowsLoss }: WriterOptions) {
    this.#target = target;
    this.#features = new TargetFeatures(target);
    this.#defaults = new DefaultExpiries(target);
    this.#overwrites = overwrites;
    this.#allowsLoss = allowsLoss;
  }

  /**
   * Starts writing an entry as soon as the in-flight limits allow it. `onDone` is called once the
   * write is acknowledged. Rejects if this or an earlier write has failed.
   */
  write(entry: Entry | ReadyCollection, onDone: (outcome: Outcome) => void): Promise<void> {
    return this.#start(entry, () => this.#store(entry).then(onDone));
  }

  /** Like write() for a key that exists or that a client has deleted, which stays as it is. */
  compare(entry: Entry | ReadyCollection, onDone: (outcome: Outcome) => void): Promise<void> {
    return this.#start(entry, async () => onDone((await this.#isSame(entry)) ? 'same' : 'kept'));
  }

  /** Resolves when no write is in flight. Rejects if a write has failed. */
  async settled(): Promise<void> {
    while (this.#inFlight > 0) await this.#waitForCapacity();
    this.#throwFailure();
  }

  async #start(entry: Entry | ReadyCollection, run: () => Promise<void>): Promise<void> {
    while (this.#inFlight >= IN_FLIGHT_MAX || this.#bytes >= IN_FLIGHT_BYTES_MAX) {
      await this.#waitForCapacity();
    }
    this.#throwFailure();
    const bytes =
      'values' in entry
        ? entry.values.reduce((sum, { value }) => sum + value.length, 0)
        : entry.bytes;
    this.#inFlight += 1;
    this.#bytes += bytes;
    run()
      .catch((error: unknown) => {
        this.#failure ??= { error };
      })
      .finally(() => {
        this.#inFlight -= 1;
        this.#bytes -= bytes;
        this.#onCapacity();
      });
  }

  #throwFailure(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  #waitForCapacity(): Promise<void> {
    return new Promise((resolve) => {
      this.#onCapacity = resolve;
    });
  }

  async #store(entry: Entry | ReadyCollection): Promise<Outcome> {
    try {
      return await retryIfIndeterminate(async (isRetry) => {
        const outcome = await ('values' in entry
          ? this.#storeValues(entry)
          : this.#storeCollection(entry));
        // A retry finds the value that the earlier attempt has written.
        return isRetry && outcome === 'same' ? 'written' : outcome;
      });
    } catch (error) {
      const refusal = error instanceof KvorumError ? REFUSALS.get(error.code) : undefined;
      if (refusal !== undefined) return refusal;
      // The target has a collection under the key of a string.
      if (isWrongType(error)) return 'kept';
      throw withKeyName(error, entry.key);
    }
  }

  async #storeValues(entry: Entry): Promise<Outcome> {
    const nowMs = Date.now();
    const values = entry.values.filter((value) => !hasExpired(value.expiresAt, nowMs));
    const [newest] = values;
    if (newest === undefined) return 'expired';
    return values.length === 1 ? this.#storeOne(entry, newest) : this.#storeSiblings(entry, values);
  }

  async #storeCollection(original: ReadyCollection): Promise<Outcome> {
    if (hasExpired(original.expiresAt, Date.now())) return 'expired';
    const obstacle = await this.#features.findObstacle(original.type);
    if (obstacle !== undefined) return { leftOut: obstacle };
    const { collection, loss } = await this.#features.adapt(original);
    if (collection === undefined) return 'expired';
    if (loss !== undefined && !this.#allowsLoss) return { leftOut: loss };
    const outcome = await writeCollection(this.#target, collection, {
      overwrites: this.#overwrites,
    });
    if (loss !== undefined && outcome !== 'kept') return { leftOut: loss };
    if (outcome !== 'same') return outcome;
    return (await this.#hasExpiry(collection, collection.expiresAt)) ? 'same' : 'kept';
  }

  async #isSame(entry: Entry | ReadyCollection): Promise<boolean> {
    try {
      if (!('values' in entry)) {
        const read: Send = (...words) => this.#send(entry, words, { isRead: true });
        return (
          (await hasSameContent(read, entry)) && (await this.#hasExpiry(entry, entry.expiresAt))
        );
      }
      const live = entry.values.filter((value) => !hasExpired(value.expiresAt, Date.now()));
      const wanted = live.map(({ value }) => value);
      const { values } = (await this.#readSiblings(entry)) as Read;
      if (!includesAll(wanted, values) || !includesAll(values, wanted)) return false;
      return live.length !== 1 || (await this.#hasExpiry(entry, (live[0] as MovedValue).expiresAt));
    } catch (error) {
      if (isWrongType(error)) return false;
      throw withKeyName(error, entry.key);
    }
  }

  async #hasExpiry(entry: Entry | ReadyCollection, wanted: number): Promise<boolean> {
    const expiresAt = Number(await this.#send(entry, ['PEXPIRETIME', entry.key], { isRead: true }));
    if (Math.abs(Math.max(0, expiresAt) - wanted) <= EXPIRY_TOLERANCE_MS) return true;
    return wanted === 0 && 'values' in entry && (await this.#defaults.explainExpiryOf(entry));
  }

  async #storeOne(entry: Entry, moved: MovedValue): Promise<Outcome> {
    const existing = await this.#set(entry, moved);
    if (!Buffer.isBuffer(existing)) return 'written';
    if (!existing.equals(moved.value)) return 'kept';
    return (await this.#hasExpiry(entry, moved.expiresAt)) ? 'same' : 'kept';
  }

  /** Returns the existing value if that prevented the write. */
  async #set(entry: Entry, { value, expiresAt }: MovedValue): Promise<RespValue> {
    const { key } = entry;
    const overwrites = this.#overwrites;
    const options = [
      ...(expiresAt === 0 ? [] : ['PXAT', expiresAt]),
      ...(overwrites ? [] : ['NX']),
    ];
    if (value.length <= ARGUMENT_BYTES_MAX) {
      const words = ['SET', key, value, ...options, ...(overwrites ? [] : ['GET'])];
      return this.#send(entry, words, { isPlain: overwrites });
    }
    const parts = [value.subarray(0, ARGUMENT_BYTES_MAX), value.subarray(ARGUMENT_BYTES_MAX)];
    const length = await this.#send(entry, [
      'EVAL',
      SET_IN_TWO_PARTS,
      1,
      key,
      ...parts,
      ...options,
    ]);
    if (length !== 0) return null;
    // If the key has been deleted since, it still counts as having existed with another value.
    return (await this.#send(entry, ['GET', key], { isRead: true })) ?? Buffer.alloc(0);
  }

  /**
   * Writes all siblings as concurrent writes. The newest is written last, so that it wins in a
   * keyspace that keeps only one value.
   */
  async #storeSiblings(entry: Entry, values: readonly MovedValue[]): Promise<Outcome> {
    const before = await this.#readSiblings(entry);
    if (before === undefined) {
      const outcome = await this.#storeOne(entry, values[0] as MovedValue);
      return outcome === 'kept' ? outcome : LEFT_OUT.siblingsDropped;
    }
    const wanted = values.map(({ value }) => value);
    const isOurs = includesAll(wanted, before.values);
    if (isOurs && includesAll(before.values, wanted) && !this.#overwrites) return 'same';
    if (!isOurs && !this.#overwrites) return 'kept';
    for (const { value, expiresAt } of values.toReversed()) {
      const expiry = expiresAt === 0 ? [] : ['PXAT', expiresAt];
      const words = ['KV.PUT', entry.key, value, 'CONTEXT', before.context, ...expiry];
      parseWritten(await this.#send(entry, words));
    }
    const after = (await this.#readSiblings(entry)) as Read;
    const areAllThere = after.mergedFrom !== undefined || includesAll(after.values, wanted);
    return areAllThere ? 'written' : LEFT_OUT.siblingsDropped;
  }

  /** Reads the siblings of a key. Returns undefined if the target is a Redis server. */
  async #readSiblings(entry: Entry): Promise<Read | undefined> {
    try {
      return parseRead(await this.#send(entry, ['KV.GET', entry.key], { isRead: true }));
    } catch (error) {
      if (isUnknownCommand(error)) return undefined;
      // A collection is no sibling of the new values, so it must be deleted to be overwritten.
      if (!isWrongType(error) || !this.#overwrites) throw error;
      await this.#send(entry, ['DEL', entry.key]);
      return await this.#readSiblings(entry);
    }
  }

  #send(
    { keyspace, key }: KeyName,
    words: readonly Word[],
    { isRead = false, isPlain = false } = {},
  ): Promise<RespValue> {
    return this.#target.send(keyspace, { key, words, isRead, isPlain });
  }
}

/** Adds the key to an error reply of the target. Other errors are returned unchanged. */
function withKeyName(error: unknown, key: Buffer): unknown {
  if (!hasCode(error, 'BAD_OPTION') && !hasCode(error, 'NOT_PERMITTED')) return error;
  const message = `the target has refused the key ${excerpt(key)}: ${error.message}`;
  const fix = 'Check the limits of the target and the rights of its user, and repeat the import.';
  return new KvorumError(error.code, message, fix);
}

function includesAll(all: readonly Buffer[], some: readonly Buffer[]): boolean {
  return some.every((value) => all.some((other) => other.equals(value)));
}
