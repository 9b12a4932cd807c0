// Typed views of a stream and of its consumer groups.

import { hasCode } from '../../base/errors.ts';
import { checkInteger, checkText, rejectUnknownOptions } from './argument-checks.ts';
import type { Word } from './executor.ts';
import { CodecHandle, noWords, toPairs, type WaitOptions } from './key-handle.ts';
import type { CancelSignal } from './kv-reply.ts';
import type { RespValue } from './reply-parser.ts';

export interface StreamEntry<T> {
  /** Identifies the entry, and orders it in its stream: `1735689600000-0`. */
  readonly id: string;
  readonly fields: Record<string, T>;
}

export interface StreamAddOptions {
  /** Removes the oldest entries beyond this number. */
  readonly maxLength?: number;
}

export interface StreamRangeOptions {
  /** The lowest and the highest id, inclusive. */
  readonly from?: string;
  readonly to?: string;
  /** Maximum number of entries. */
  readonly count?: number;
  /** Whether the newest entry comes first. */
  readonly reverse?: boolean;
}

export interface FollowOptions {
  /** Begins after the entry with this id; `0` is the start. Default: after the newest entry. */
  readonly after?: string;
  /** Ends the iteration. */
  readonly signal?: CancelSignal;
}

export interface GroupReadOptions extends WaitOptions {
  /** Maximum number of entries. Default: 10. */
  readonly count?: number;
}

export interface ConsumeOptions {
  /** Number of entries that are fetched at once. Default: 10. */
  readonly count?: number;
  /** Takes over entries that any consumer has not acknowledged for this long. Default: 60,000. */
  readonly claimAfterMs?: number;
  /** Ends the iteration. */
  readonly signal?: CancelSignal;
}

/** A consumer group. Each entry goes to one consumer, and is pending until it is acknowledged. */
export interface ConsumerGroup<T> {
  /**
   * Creates the group, and the stream if necessary. The group gets the entries after `after`: by
   * default all, and with `$` only new entries. Resolves with false if the group exists.
   */
  create(options?: { readonly after?: string }): Promise<boolean>;
  /** Returns entries that no consumer has received yet (XREADGROUP). */
  read(consumer: string, options?: GroupReadOptions): Promise<StreamEntry<T>[]>;
  /**
   * Iterates until the signal is aborted: over the consumer's own pending entries, new entries, and
   * entries that other consumers have abandoned. An entry that is not acknowledged comes again.
   */
  consume(consumer: string, options?: ConsumeOptions): AsyncGenerator<StreamEntry<T>, void>;
  /** Marks entries as processed, and resolves with how many were pending (XACK). */
  acknowledge(...ids: string[]): Promise<number>;
  /** Counts the entries that were received but not acknowledged (XPENDING). */
  pendingCount(): Promise<number>;
}

type RawEntry = readonly [id: Buffer, fields: Buffer[] | null];

const PAGE_ENTRIES = 1_000;
const GROUP_ENTRIES = 10;
const CLAIM_AFTER_MS = 60_000;

/** An append-only log, whose entries have fields with values of type T. */
export class StreamHandle<T> extends CodecHandle<T> {
  /** Appends an entry, and resolves with its id (XADD). */
  add(fields: Readonly<Record<string, T>>, options: StreamAddOptions = {}): Promise<string> {
    const rest = () => {
      rejectUnknownOptions(options, ['maxLength']);
      const { maxLength } = options;
      const limit = maxLength === undefined ? [] : lengthWords(maxLength);
      return [...limit, '*', ...this.encodeFields(fields)];
    };
    return this.modify('XADD', rest, String);
  }

  /** XRANGE, XREVRANGE */
  range(options: StreamRangeOptions = {}): Promise<StreamEntry<T>[]> {
    const rest = () => {
      rejectUnknownOptions(options, ['from', 'to', 'count', 'reverse']);
      const { from = '-', to = '+', count, reverse } = options;
      const bounds = (reverse ? [to, from] : [from, to]).map(checkId);
      return [...bounds, ...(count === undefined ? [] : countWords(count))];
    };
    return this.query(options?.reverse ? 'XREVRANGE' : 'XRANGE', rest, this.#parseEntries);
  }

  /** Iterates over the existing entries, the oldest first, a page at a time. */
  async *scan(): AsyncGenerator<StreamEntry<T>, void> {
    await this.refuseInTransaction('scan');
    let page = await this.range({ count: PAGE_ENTRIES });
    for (; page.length === PAGE_ENTRIES;) {
      yield* page;
      page = await this.range({ from: `(${page.at(-1)?.id}`, count: PAGE_ENTRIES });
    }
    yield* page;
  }

  /** Iterates over entries as they arrive, until the signal is aborted (XREAD). */
  async *follow(options: FollowOptions = {}): AsyncGenerator<StreamEntry<T>, void> {
    await this.refuseInTransaction('follow');
    rejectUnknownOptions(options, ['after', 'signal']);
    const { signal } = options;
    // `$` would skip the entries that arrive between two commands.
    const isFromEnd = (options.after ?? '$') === '$';
    const [newest] = isFromEnd ? await this.range({ reverse: true, count: 1 }) : [];
    let after = isFromEnd ? (newest?.id ?? '0') : checkId(options.after);
    const words = (waitMs: number) => {
      return ['XREAD', 'COUNT', PAGE_ENTRIES, 'BLOCK', waitMs, 'STREAMS', this.keyBytes, after];
    };
    const command = { words, parse: this.#parseRead, isRepeatable: true };
    while (!signal?.aborted) {
      const reading = this.take({ waitMs: Number.POSITIVE_INFINITY, signal }, command);
      for (const entry of (await untilAborted(reading, signal)) ?? []) {
        after = entry.id;
        yield entry;
      }
    }
  }

  /** Resolves with the number of entries that existed (XDEL). */
  remove(...ids: string[]): Promise<number> {
    return this.modify('XDEL', () => ids.map(checkId), Number);
  }

  /** Keeps only the newest entries, and resolves with the number of removed entries (XTRIM). */
  trim(maxLength: number): Promise<number> {
    return this.modify('XTRIM', () => lengthWords(maxLength), Number);
  }

  /** XLEN */
  size(): Promise<number> {
    return this.query('XLEN', noWords, Number);
  }

  group(name: string): ConsumerGroup<T> {
    const group = checkText('the name of a group', name);
    const parsePending = (reply: RespValue) => Number((reply as RespValue[])[0]);
    return {
      create: (options = {}) => this.#createGroup(group, options),
      read: (consumer, options = {}) => this.#readGroup({ group, consumer, after: '>' }, options),
      consume: (consumer, options = {}) => this.#consume(group, consumer, options),
      acknowledge: (...ids) => this.modify('XACK', () => [group, ...ids.map(checkId)], Number),
      pendingCount: () => this.query('XPENDING', () => [group], parsePending),
    };
  }

  async #createGroup(group: string, options: { readonly after?: string }): Promise<boolean> {
    await this.refuseInTransaction('create');
    rejectUnknownOptions(options, ['after']);
    const key = this.keyBytes;
    const words = ['XGROUP', 'CREATE', key, group, checkId(options.after ?? '0'), 'MKSTREAM'];
    try {
      return await this.executor.run(() => ({ key, words, isRepeatable: true, parse: () => true }));
    } catch (error) {
      if (hasCode(error, 'BAD_OPTION') && error.message.startsWith('BUSYGROUP')) return false;
      throw error;
    }
  }

  async #readGroup(
    { group, consumer, after }: Readonly<Record<'group' | 'consumer' | 'after', string>>,
    options: GroupReadOptions,
  ): Promise<StreamEntry<T>[]> {
    const words = (waitMs: number) => [
      'XREADGROUP',
      'GROUP',
      group,
      checkText('the name of a consumer', consumer),
      ...countWords(options.count ?? GROUP_ENTRIES),
      ...(waitMs === 0 ? [] : ['BLOCK', waitMs]),
      'STREAMS',
      this.keyBytes,
      after,
    ];
    return (await this.take(options, { words, parse: this.#parseRead }, ['count'])) ?? [];
  }

  async *#consume(group: string, consumer: string, options: ConsumeOptions) {
    await this.refuseInTransaction('consume');
    rejectUnknownOptions(options, ['count', 'claimAfterMs', 'signal']);
    const { signal, count = GROUP_ENTRIES } = options;
    const idleMs = checkInteger('claimAfterMs', options.claimAfterMs ?? CLAIM_AFTER_MS, 1);
    /** An id while the consumer's own pending entries are read, and then `>` for new entries. */
    let after = '0';
    let claimCursor = '0-0';
    let nextClaimMs = 0;
    const fetchEntries = async (): Promise<StreamEntry<T>[]> => {
      const waitMs = after === '>' ? Math.ceil(nextClaimMs - performance.now()) : 0;
      if (after !== '>' || waitMs > 0) {
        const entries = await this.#readGroup(
          { group, consumer, after },
          { count, waitMs, signal },
        );
        if (after !== '>') after = entries.at(-1)?.id ?? '>';
        return entries;
      }
      const rest = () => [group, consumer, idleMs, claimCursor, ...countWords(count)];
      const [next, entries] = await this.modify(
        'XAUTOCLAIM',
        rest,
        (reply) => reply as RespValue[],
      );
      claimCursor = String(next);
      if (claimCursor === '0-0') nextClaimMs = performance.now() + idleMs / 2;
      return this.#parseEntries(entries ?? []);
    };
    while (!signal?.aborted) {
      const entries = await untilAborted(fetchEntries(), signal).catch((error) => {
        if (!hasCode(error, 'INDETERMINATE')) throw error;
        // Entries that were delivered in the lost reply are now pending for this consumer.
        after = '0';
      });
      // A pending entry without fields was deleted. XAUTOCLAIM removes it from the group.
      yield* (entries ?? []).filter(({ fields }) => Object.keys(fields).length > 0);
    }
  }

  readonly #parseEntries = (reply: RespValue): StreamEntry<T>[] => {
    return ((reply ?? []) as readonly RawEntry[]).map(([id, flat]) => {
      const pairs = toPairs(flat ?? []).map(([name, value]) => [String(name), this.decode(value)]);
      return { id: String(id), fields: Object.fromEntries(pairs) };
    });
  };

  /** Parses the reply of XREAD or XREADGROUP for one stream. */
  readonly #parseRead = (reply: RespValue): StreamEntry<T>[] => {
    const [entries = []] = (reply as ReadonlyMap<RespValue, RespValue>).values();
    return this.#parseEntries(entries);
  };
}

/** Resolves with undefined instead of rejecting with the reason of the signal. */
function untilAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined) {
  return promise.catch((error): undefined => {
    if (!signal?.aborted || error !== signal.reason) throw error;
  });
}

function checkId(id: unknown): string {
  return checkText('an id', id);
}

function countWords(count: number): Word[] {
  return ['COUNT', checkInteger('count', count, 1)];
}

function lengthWords(maxLength: number): Word[] {
  return ['MAXLEN', checkInteger('maxLength', maxLength, 0)];
}
