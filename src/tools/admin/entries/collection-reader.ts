// Reads a collection from a Redis server or a Kvorum cluster. DUMP gives an exact snapshot, so it
// is used whenever the collection is small enough and the server allows it. Otherwise the
// collection is read in pages, and changes that other clients make meanwhile may be seen in part.

import {
  type CollectionType,
  forSingleValues,
  isSingleValueType,
  SINGLE_VALUE_TRAITS,
  type SingleValueType,
} from '../../../base/data-types.ts';
import { KvorumError } from '../../../base/errors.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import {
  BATCH_LIMITS,
  batchesOf,
  type CollectionPart,
  elementPart,
  fieldPart,
  partBytes,
  stringsOf,
} from '../../../parts/datatypes/collection-part.ts';
import { finish } from '../../../parts/datatypes/steps.ts';
import { isFirstState } from '../../../parts/datatypes/streams/producers.ts';
import {
  formatId,
  MAX_ID,
  parseId,
  type StreamId,
} from '../../../parts/datatypes/streams/stream-id.ts';
import { collectionTypeOfDump, parseDumpedCollection } from '../../../parts/rdb/dump.ts';
import { parseScore } from '../../../parts/rdb/rdb-types.ts';
import { isWrongType } from '../../client/failure.ts';
import { toPairs } from '../../client/key-handle.ts';
import type { RespValue } from '../../client/reply-parser.ts';
import { scanPages } from '../../client/scan-pages.ts';
import { ARGUMENT_BYTES_MAX, OBSTACLES } from './entry.ts';

/** Sends a command for the key. Rejects with a KvorumError if the reply is an error. */
export type Send = (...words: (string | number | Buffer)[]) => Promise<RespValue>;

/** Half of what a node's DUMP returns at most, because the size of a collection is an estimate. */
export const KVORUM_DUMP_BYTES_MAX = 8 * 1024 * 1024;
/** The size of the elements is unknown until the first page has arrived. */
const FIRST_PAGE_COUNT = 4;
/** The reply of HPEXPIRETIME for a field without an expiry. For a missing field it is lower. */
const NO_EXPIRY = -1;
const REFUSALS: readonly string[] = ['BAD_OPTION', 'NOT_PERMITTED', 'VALUE_TOO_LARGE'];
const MISSING_COMMAND = /(unknown|unsupported) command/i;

export const UNREAD_MESSAGES_NOTE =
  'Some streams could not be read with DUMP, so their copies lack the messages that XADD … IDMP ' +
  'remembers. If a producer repeats such a message, it is added twice. Let the producers finish ' +
  'their retries before they use the copy.';

/** Limits the total size of the collections that are being read. */
export class DumpBudget {
  readonly bytesMax: number;
  #usedBytes = 0;
  #released = Promise.withResolvers<void>();

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  async during<Result>(bytes: number, read: () => Promise<Result>): Promise<Result> {
    while (this.#usedBytes + bytes > this.bytesMax) await this.#released.promise;
    this.#usedBytes += bytes;
    try {
      return await read();
    } finally {
      this.#usedBytes -= bytes;
      this.#released.resolve();
      this.#released = Promise.withResolvers();
    }
  }
}

interface ReaderOptions {
  readonly send: Send;
  readonly key: Buffer;
  readonly type: CollectionType;
  readonly budget: DumpBudget;
}

type OnParts = (parts: readonly CollectionPart[]) => void | Promise<void>;
type Pages = AsyncGenerator<CollectionPart[], void>;

export class CollectionReader {
  /** Whether the collection was read in several steps. */
  isPaged = false;
  /** Whether a stream remembers messages of idempotent producers that could not be read. */
  hasUnreadMessages = false;
  readonly #send: Send;
  readonly #key: Buffer;
  readonly #type: CollectionType;
  readonly #budget: DumpBudget;
  #pageCount = FIRST_PAGE_COUNT;
  #mayHaveFieldExpiry = true;

  constructor({ send, key, type, budget }: ReaderOptions) {
    this.#send = send;
    this.#key = key;
    this.#type = type;
    this.#budget = budget;
  }

  /**
   * Passes the parts to `onParts` in batches; none if the key does not exist. Returns why Kvorum
   * cannot store the collection, if that is so.
   */
  async read(onParts: OnParts): Promise<string | undefined> {
    const size = await this.#sendIfAllowed('MEMORY', 'USAGE', this.#key);
    if (typeof size === 'number' && size <= this.#budget.bytesMax) {
      const result = await this.#budget.during(size, () => this.#readDump(onParts));
      if (result !== 'unreadable') return result?.misfit;
    }
    this.isPaged = !isSingleValueType(this.#type);
    return await this.#budget.during(BATCH_LIMITS.bytes, () => this.#readPages(onParts));
  }

  async #readDump(onParts: OnParts): Promise<{ misfit: string } | 'unreadable' | undefined> {
    const dump = await this.#sendIfAllowed('DUMP', this.#key);
    if (!Buffer.isBuffer(dump) || collectionTypeOfDump(dump) !== this.#type) return 'unreadable';
    const parts: CollectionPart[] = [];
    const fault = finish(
      parseDumpedCollection(dump, ARGUMENT_BYTES_MAX, (part) => parts.push(part)),
    );
    if (fault === 'long element') return { misfit: OBSTACLES[fault] };
    if (fault !== undefined) return 'unreadable';
    for (const batch of batchesOf(parts, BATCH_LIMITS)) await onParts(batch);
    return undefined;
  }

  async #readPages(onParts: OnParts): Promise<string | undefined> {
    const readers: Record<CollectionType, () => Pages> = {
      hash: () => this.#scanPages('HSCAN', (items) => this.#withExpiries(toPairs(items))),
      set: () => this.#scanPages('SSCAN', (items) => items.map(elementPart)),
      zset: () => this.#scanPages('ZSCAN', (items) => toPairs(items).map(toMember)),
      list: () => this.#listPages(),
      stream: () => this.#streamPages(),
      ...forSingleValues((type) => () => this.#singleValuePages(type)),
    };
    for await (const parts of readers[this.#type]()) {
      if (parts.length === 0) continue;
      if (parts.some((part) => stringsOf(part).some(({ length }) => length > ARGUMENT_BYTES_MAX))) {
        return OBSTACLES['long element'];
      }
      const averageBytes = sumOf(parts, (part) => partBytes(part)) / parts.length;
      const fitting = Math.ceil(BATCH_LIMITS.bytes / averageBytes);
      this.#pageCount = Math.min(fitting, 4 * this.#pageCount, BATCH_LIMITS.count);
      for (const batch of batchesOf(parts, BATCH_LIMITS)) await onParts(batch);
    }
    return undefined;
  }

  async *#singleValuePages(type: SingleValueType): Pages {
    const value = await this.#send(SINGLE_VALUE_TRAITS[type].readCommand, this.#key);
    if (Buffer.isBuffer(value)) yield [elementPart(value)];
  }

  async *#listPages(): Pages {
    for (let start = 0; ;) {
      const end = start + this.#pageCount - 1;
      const values = (await this.#send('LRANGE', this.#key, start, end)) as Buffer[];
      if (values.length === 0) return;
      start += values.length;
      yield values.map(elementPart);
    }
  }

  async *#scanPages(
    name: string,
    toParts: (items: Buffer[]) => CollectionPart[] | Promise<CollectionPart[]>,
  ): Pages {
    const request = (cursor: string) =>
      this.#send(name, this.#key, cursor, 'COUNT', this.#pageCount);
    for await (const items of scanPages(request)) yield await toParts(items);
  }

  async *#streamPages(): Pages {
    if ((await this.#send('EXISTS', this.#key)) === 0) return;
    // The state comes first, so that it covers all entries that are then read.
    const state = fieldsOf(await this.#send('XINFO', 'STREAM', this.#key));
    const lastId = idOf(state.get('last-generated-id'));
    for (let from = 0n; from <= lastId;) {
      const range = [formatId(from), formatId(lastId), 'COUNT', this.#pageCount];
      const rows = (await this.#send('XRANGE', this.#key, ...range)) as [Buffer, Buffer[]][];
      from = (rows.length === 0 ? MAX_ID : idOf(rows.at(-1)?.[0])) + 1n;
      yield rows.map(([id, fields]) => ({ kind: 'entry', id: idOf(id), fields }));
    }
    const maxDeletedId = idOf(state.get('max-deleted-entry-id'));
    const entriesAdded = BigInt(String(state.get('entries-added') ?? state.get('length')));
    yield [{ kind: 'state', lastId, maxDeletedId, entriesAdded }];
    const groups = (await this.#send('XINFO', 'GROUPS', this.#key)) as RespValue[];
    for (const group of groups) yield* this.#groupPages(fieldsOf(group));
    if (!state.has('idmp-duration')) return;
    // No command lists the messages of the producers.
    const numberOf = (name: string) => Number(state.get(name));
    this.hasUnreadMessages = numberOf('iids-tracked') > 0;
    const producers = {
      durationSeconds: numberOf('idmp-duration'),
      size: numberOf('idmp-maxsize'),
      added: numberOf('iids-added'),
      duplicates: numberOf('iids-duplicates'),
    };
    if (!isFirstState(producers)) yield [{ kind: 'producers', ...producers }];
  }

  async *#groupPages(info: ReadonlyMap<RespValue, RespValue>): Pages {
    const group = info.get('name') as Buffer;
    const entriesRead = BigInt(String(info.get('entries-read') ?? -1));
    yield [{ kind: 'group', group, lastId: idOf(info.get('last-delivered-id')), entriesRead }];
    const consumers = (await this.#send('XINFO', 'CONSUMERS', this.#key, group)) as RespValue[];
    const timeOf = (idleMs: unknown) => Math.max(0, Date.now() - Number(idleMs));
    yield consumers.map(fieldsOf).map((each) => {
      return {
        kind: 'consumer',
        group,
        consumer: each.get('name') as Buffer,
        seenAt: timeOf(each.get('idle')),
      };
    });
    for (let from = 0n; from <= MAX_ID;) {
      const range = [formatId(from), '+', BATCH_LIMITS.count];
      const reply = await this.#send('XPENDING', this.#key, group, ...range);
      const rows = reply as [id: Buffer, consumer: Buffer, idleMs: number, deliveries: number][];
      from = (rows.length === 0 ? MAX_ID : idOf(rows.at(-1)?.[0])) + 1n;
      yield rows.map(([id, consumer, idleMs, deliveries]) => {
        const delivery = { deliveredAt: timeOf(idleMs), deliveries: Number(deliveries) };
        return { kind: 'pending', group, consumer, id: idOf(id), ...delivery };
      });
    }
  }

  /** Returns the parts of fields and values, without the fields that have ended meanwhile. */
  async #withExpiries(pairs: readonly [Buffer, Buffer][]): Promise<CollectionPart[]> {
    let times: RespValue | undefined;
    if (pairs.length > 0 && this.#mayHaveFieldExpiry) {
      const fields = pairs.map(([field]) => field);
      try {
        times = await this.#send('HPEXPIRETIME', this.#key, 'FIELDS', fields.length, ...fields);
      } catch (error) {
        // After any other error, the fields would be copied without the expiries that they have.
        if (!lacksFieldExpiry(error)) throw error;
      }
      this.#mayHaveFieldExpiry = times !== undefined;
    }
    return pairs.flatMap(([field, value], at) => {
      const ms = Array.isArray(times) ? Number(times[at]) : NO_EXPIRY;
      return ms < NO_EXPIRY ? [] : [fieldPart(field, value, ms === NO_EXPIRY ? undefined : ms)];
    });
  }

  /** Returns undefined if the server does not have the command, or refuses it. */
  async #sendIfAllowed(...words: Parameters<Send>): Promise<RespValue | undefined> {
    try {
      return await this.#send(...words);
    } catch (error) {
      const isRefusal = error instanceof KvorumError && REFUSALS.includes(error.code);
      if (isRefusal && !isWrongType(error)) return undefined;
      throw error;
    }
  }
}

/** Whether HPEXPIRETIME has failed because no field of the hash can have an expiry. */
function lacksFieldExpiry(error: unknown): boolean {
  return error instanceof KvorumError && MISSING_COMMAND.test(error.message);
}

function toMember([member, score]: [Buffer, Buffer]): CollectionPart {
  return { kind: 'member', member, score: parseScore(score) };
}

/** Converts a map, which RESP2 sends as an array of names and values. */
function fieldsOf(reply: RespValue): ReadonlyMap<RespValue, RespValue> {
  if (reply instanceof Map) return reply;
  return new Map(toPairs(reply as RespValue[]).map(([name, value]) => [String(name), value]));
}

/** Servers before Redis 7 do not report all ids. */
function idOf(reply: RespValue | undefined): StreamId {
  return (Buffer.isBuffer(reply) ? parseId(reply) : undefined) ?? 0n;
}
