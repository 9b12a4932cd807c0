// Converts between a collection of any type and its parts (collection-part.ts).

import { badBytes, NO_BYTES } from '../../base/bytes.ts';
import { COLLECTION_TRAITS, type CollectionType, forSingleValues } from '../../base/data-types.ts';
import type { Collection } from './collection.ts';
import {
  type CollectionPart,
  elementPart,
  fieldPart,
  type PartOf,
  partBytes,
  type StreamPart,
  stringsOf,
} from './collection-part.ts';
import { DEFAULT_ENCODING_LIMITS, type EncodingLimits } from './encoding-limits.ts';
import { Hash } from './hashes.ts';
import { List } from './lists.ts';
import { MemberSet } from './sets.ts';
import { readSingleValue, writeSingleValue } from './single-value.ts';
import { SortedSet } from './sorted-sets/sorted-sets.ts';
import { type ConsumerGroup, createGroup, findGroup, groupsOf } from './streams/consumer-groups.ts';
import { hasProducers, isPossibleState, Producers } from './streams/producers.ts';
import { MAX_ID, MIN_ID, type StreamId } from './streams/stream-id.ts';
import { Stream } from './streams/streams.ts';

/** Number of elements that are read at a time. */
const STEP = 256;
/** A builder adds this many parts at a time, or parts of this size. */
const BATCH = { count: 10_000, bytes: 4 * 1024 * 1024 } as const;

type Parts = Generator<CollectionPart, void>;

interface Conversion {
  read(collection: Collection): Parts;
  /** The parts must be of the kinds that read() yields. */
  add(collection: Collection, parts: readonly CollectionPart[], limits: EncodingLimits): void;
}

const CONVERSIONS: Readonly<Record<CollectionType, Conversion>> = {
  hash: {
    read: readInSlices((collection, start, end) => {
      const fields = new Hash(collection).slice(start, end);
      return fields.map(({ key, value, expiresAt }) => fieldPart(key, value, expiresAt));
    }),
    add(collection, parts: readonly PartOf<'field'>[], limits) {
      addToHash(new Hash(collection, limits), parts);
    },
  },
  set: {
    read: readInSlices((collection, start, end) => {
      return new MemberSet(collection).slice(start, end).map(elementPart);
    }),
    add(collection, parts: readonly PartOf<'element'>[], limits) {
      new MemberSet(collection, limits).restoreAll(parts.map(({ value }) => value));
    },
  },
  zset: {
    read: readInSlices((collection, start, end) => {
      const members = new SortedSet(collection).slice(start, end);
      return members.map((each) => ({ kind: 'member', ...each }));
    }),
    add(collection, parts: readonly PartOf<'member'>[], limits) {
      new SortedSet(collection, limits).addAll(parts);
    },
  },
  list: {
    read: readInSlices((collection, start, end) => {
      return new List(collection, DEFAULT_ENCODING_LIMITS).range(start, end - 1).map(elementPart);
    }),
    add(collection, parts: readonly PartOf<'element'>[], limits) {
      const values = parts.map(({ value }) => value);
      new List(collection, limits).push('right', values);
    },
  },
  stream: {
    read: (collection) => partsOfStream(collection, STEP),
    add(collection, parts: readonly StreamPart[], limits) {
      const stream = new Stream(collection, limits);
      for (const part of parts) addToStream(stream, part);
    },
  },
  ...forSingleValues(() => ({
    read: readInSlices((collection) => [elementPart(readSingleValue(collection))]),
    /** The value must be the result of normalizeSingleValue(). */
    add(collection: Collection, parts: readonly PartOf<'element'>[]) {
      for (const { value } of parts) writeSingleValue(collection, value);
    },
  })),
};

export function partsOf(collection: Collection): Parts {
  return CONVERSIONS[collection.type].read(collection);
}

function readInSlices(
  slice: (collection: Collection, start: number, end: number) => CollectionPart[],
): Conversion['read'] {
  return function* (collection) {
    for (let start = 0; start < collection.count; start += STEP) {
      yield* slice(collection, start, start + STEP);
    }
  };
}

function* partsOfStream(collection: Collection, count: number): Generator<StreamPart, void> {
  const stream = new Stream(collection, DEFAULT_ENCODING_LIMITS);
  for (const { id, words } of byId((first) => stream.range({ first, last: MAX_ID, count }))) {
    yield { kind: 'entry', id, fields: words };
  }
  const { lastId, maxDeletedId, entriesAdded } = stream.counters;
  yield { kind: 'state', lastId, maxDeletedId, entriesAdded };
  for (const each of groupsOf(stream)) {
    const { name: group, position } = each;
    yield {
      kind: 'group',
      group,
      lastId: position.lastId,
      entriesRead: position.entriesRead ?? -1n,
    };
    for (const { name, seenMs } of each.consumers()) {
      yield { kind: 'consumer', group, consumer: name, seenAt: seenMs };
    }
    // Redis 7 has no entry without an owner, so released entries get a consumer without a name.
    if (each.releasedCount > 0 && each.findConsumer(NO_BYTES) === undefined) {
      yield { kind: 'consumer', group, consumer: NO_BYTES, seenAt: 0 };
    }
    for (const pending of byId((first) => each.pending({ first, last: MAX_ID, count }))) {
      const { id, owner, deliveredMs: deliveredAt } = pending;
      const delivery = { deliveredAt, deliveries: clamp(Number(pending.deliveries)) };
      yield { kind: 'pending', group, consumer: owner?.name ?? NO_BYTES, id, ...delivery };
    }
  }
  if (!hasProducers(stream)) return;
  const producers = new Producers(stream, 0);
  yield { kind: 'producers', ...producers.state };
  for (const record of producers.records()) yield { kind: 'message', ...record };
}

/** Yields all items of a function that returns some items from an id on. */
function* byId<Item extends { readonly id: StreamId }>(readFrom: (first: StreamId) => Item[]) {
  for (let first = MIN_ID; first <= MAX_ID;) {
    const items = readFrom(first);
    yield* items;
    first = (items.at(-1)?.id ?? MAX_ID) + 1n;
  }
}

/** Checks that the parts of a stream come in a possible order. */
class StreamOrder {
  #topId = MIN_ID;
  #hasState = false;
  #hasProducers = false;
  readonly #groups = new Set<string>();

  /** Returns what is wrong with the next part, if anything. */
  check(part: StreamPart): string | undefined {
    if (part.kind === 'entry') {
      if (this.#hasState || part.id <= this.#topId)
        return 'the entries of a stream are out of order';
      this.#topId = part.id;
      const isPaired = part.fields.length > 0 && part.fields.length % 2 === 0;
      return isPaired ? undefined : 'an entry of a stream does not consist of fields and values';
    }
    if (part.kind === 'state') {
      this.#hasState = true;
      return part.lastId < this.#topId ? 'the last id of a stream is below its entries' : undefined;
    }
    if (part.kind === 'producers') {
      const isPossible = this.#hasState && !this.#hasProducers && isPossibleState(part);
      this.#hasProducers = true;
      return isPossible ? undefined : 'the state of the producers of a stream is impossible';
    }
    if (part.kind === 'message') {
      if (!this.#hasProducers) return 'a message comes before the state of the producers';
      return part.producer.length > 0 && part.name.length > 0 ? undefined : 'a message has no name';
    }
    const name = part.group.toString('latin1');
    if (part.kind !== 'group')
      return this.#groups.has(name) ? undefined : 'a consumer has no group';
    if (this.#groups.has(name)) return 'a stream has the same group twice';
    this.#groups.add(name);
    return undefined;
  }
}

/** Returns a function that tells whether the next part can belong to a collection of a server. */
export function consistencyCheck(type: CollectionType): (part: CollectionPart) => boolean {
  switch (COLLECTION_TRAITS[type].identity) {
    case 'position':
      return () => true;
    case 'name': {
      const names = new Set<string | undefined>();
      return (part) => names.size < names.add(stringsOf(part)[0]?.toString('latin1')).size;
    }
    case 'id': {
      const order = new StreamOrder();
      return (part) => order.check(part as StreamPart) === undefined;
    }
  }
}

interface BuilderOptions {
  readonly limits?: EncodingLimits;
  /** Called when a batch has been added, so that the caller can save the collection. */
  readonly onBatch?: () => void;
}

/** Fills a new collection. A repeated field or member replaces the earlier one. */
export class CollectionBuilder {
  readonly #collection: Collection;
  readonly #limits: EncodingLimits;
  readonly #onBatch: (() => void) | undefined;
  readonly #order = new StreamOrder();
  #batch: CollectionPart[] = [];
  #batchBytes = 0;

  constructor(
    collection: Collection,
    { limits = DEFAULT_ENCODING_LIMITS, onBatch }: BuilderOptions,
  ) {
    this.#collection = collection;
    this.#limits = limits;
    this.#onBatch = onBatch;
  }

  /** The part must belong to the type. Throws BAD_BYTES if a part of a stream is out of order. */
  add(part: CollectionPart): void {
    const defect = this.#collection.type === 'stream' && this.#order.check(part as StreamPart);
    if (defect) throw badBytes(defect);
    this.#batchBytes += partBytes(part);
    if (this.#batch.push(part) < BATCH.count && this.#batchBytes < BATCH.bytes) return;
    this.finish();
    this.#onBatch?.();
  }

  /** Adds the parts that are still waiting for their batch. */
  finish(): void {
    const parts = this.#batch;
    this.#batch = [];
    this.#batchBytes = 0;
    CONVERSIONS[this.#collection.type].add(this.#collection, parts, this.#limits);
  }
}

function addToHash(hash: Hash, parts: readonly PartOf<'field'>[]): void {
  if (parts.some(({ expiresAt }) => expiresAt !== undefined)) {
    for (const { field, value, expiresAt } of parts) hash.set(field, value, expiresAt);
  } else hash.setAll(parts.map(({ field, value }) => ({ key: field, value })));
}

function addToStream(stream: Stream, part: StreamPart): void {
  if (part.kind === 'entry') stream.add({ id: part.id, words: part.fields });
  else if (part.kind === 'state') {
    const { lastId, maxDeletedId, entriesAdded } = part;
    stream.setCounters({ lastId, maxDeletedId, entriesAdded });
  } else if (part.kind === 'producers') new Producers(stream, 0).restoreState(part);
  else if (part.kind === 'message') new Producers(stream, 0).restore(part, part.id);
  else if (part.kind === 'group') {
    const entriesRead = part.entriesRead < 0n ? undefined : part.entriesRead;
    createGroup(stream, part.group, { lastId: part.lastId, entriesRead });
  } else {
    const group = findGroup(stream, part.group) as ConsumerGroup;
    const time = clamp(part.kind === 'consumer' ? part.seenAt : part.deliveredAt);
    const owner =
      group.findConsumer(part.consumer) ??
      group.createConsumer(part.consumer, { seenMs: time, activeMs: time });
    if (part.kind === 'consumer') return;
    group.setPending({
      id: part.id,
      owner,
      deliveredMs: time,
      deliveries: BigInt(clamp(part.deliveries)),
    });
  }
}

/** Redis has 64 signed bits for times and counts. */
function clamp(number: number): number {
  return Math.max(0, Math.min(number, Number.MAX_SAFE_INTEGER));
}
