// Streams in RDB files and DUMP payloads. Generations 1 to 5 of the format were introduced by Redis
// 5.0, 7.0, 7.2, 8.6 and 8.8; the brackets name the first generation that has a field.
//
//   stream    count │ { id │ node }* │ length │ last id │ [2] first id, last deleted id, entries
//             added │ count │ group* │ [4] producers
//   node      a listpack: live │ deleted │ count │ field names │ 0 │ entry*
//   entry     flags │ id minus the node's id │ values, or count and fields │ number of these items
//   group     name │ last id │ [2] entries read │ count │ { id │ time │ deliveries }* │
//             count │ { consumer │ seen │ [3] active │ count │ id* }* │ [5] count │ released id*
//   producers duration │ size │ count │ { producer │ count │ { message │ id }* }* │
//             added │ duplicates

import { badBytes } from '../../base/bytes.ts';
import {
  type CollectionPart,
  isProducerPart,
  type PartOf,
  partBytes,
} from '../datatypes/collection-part.ts';
import { isFirstState } from '../datatypes/streams/producers.ts';
import {
  ID_BYTES,
  idOfKey,
  keyOfId,
  msOf,
  PART_MAX,
  type StreamId,
  streamId,
} from '../datatypes/streams/stream-id.ts';
import type { ByteInput, Reading } from './byte-input.ts';
import { decodeListpack, encodeListpack, itemBytes, type PackedItem } from './packed-lists.ts';
import { encodeLength, encodeString, readLength, readLength64 } from './rdb-string.ts';
import type { ValueInput } from './value-input.ts';

export type StreamGeneration = 1 | 2 | 3 | 4 | 5;

const FLAG = { deleted: 1n, sameFields: 2n } as const;
/** Redis' defaults for stream-node-max-entries and stream-node-max-bytes. */
const NODE_ENTRIES_MAX = 100;
const NODE_BYTES_MAX = 4_096;
/** The owner of the entries that XNACK has released. Redis 7 has no entry without an owner. */
const NO_CONSUMER = Buffer.alloc(0);

export function* readStream(input: ValueInput, generation: StreamGeneration): Reading<void> {
  const { bytes } = input;
  let length = 0n;
  for (let nodes = yield* readLength(bytes); nodes > 0; nodes--) {
    const nodeId = decodeId(yield* input.string());
    const node = yield* input.packed();
    for (const entry of node === undefined ? [] : decodeNode(nodeId, node)) {
      input.emit(entry);
      length++;
    }
  }
  if ((yield* readLength64(bytes)) !== length && input.obstacle === undefined) {
    throw badBytes('the length of a stream does not match its entries');
  }
  const lastId = yield* readId(bytes);
  if (generation >= 2) yield* readId(bytes);
  const maxDeletedId = generation >= 2 ? yield* readId(bytes) : 0n;
  const entriesAdded = generation >= 2 ? yield* readLength64(bytes) : length;
  input.emit({ kind: 'state', lastId, maxDeletedId, entriesAdded });
  for (let groups = yield* readLength(bytes); groups > 0; groups--) {
    yield* readGroup(input, generation);
  }
  if (generation >= 4) yield* readProducers(input);
}

function* decodeNode(nodeId: StreamId, node: Buffer): Generator<PartOf<'entry'>, void> {
  const items = decodeListpack(node);
  const item = (): PackedItem => {
    const { value } = items.next();
    if (value === undefined) throw badBytes('a node of a stream is incomplete');
    return value;
  };
  const integer = (): bigint => {
    const value = item();
    if (typeof value !== 'bigint') throw badBytes('a node of a stream has text for a number');
    return value;
  };
  const strings = (count: bigint): Buffer[] => {
    const all: Buffer[] = [];
    while (all.length < count) all.push(itemBytes(item()));
    return all;
  };
  const [nodeMs, nodeSequence] = splitId(nodeId);
  const count = integer() + integer();
  const names = strings(integer());
  integer();
  for (let left = count; left > 0n; left--) {
    const flags = integer();
    const id = streamId((nodeMs + integer()) & PART_MAX, (nodeSequence + integer()) & PART_MAX);
    const fields =
      flags & FLAG.sameFields
        ? names.flatMap((name) => [name, itemBytes(item())])
        : strings(2n * integer());
    integer();
    if (!(flags & FLAG.deleted)) yield { kind: 'entry', id, fields };
  }
  if (!items.next().done) throw badBytes('a node of a stream has more entries than it declares');
}

function* readGroup(input: ValueInput, generation: StreamGeneration): Reading<void> {
  const { bytes } = input;
  const group = yield* input.string();
  const lastId = yield* readId(bytes);
  const entriesRead = generation >= 2 ? BigInt.asIntN(64, yield* readLength64(bytes)) : -1n;
  input.emit({ kind: 'group', group, lastId, entriesRead });
  const unowned = new Map<StreamId, { deliveredAt: number; deliveries: number }>();
  for (let left = yield* readLength(bytes); left > 0; left--) {
    const id = decodeId(yield* bytes.take(ID_BYTES));
    unowned.set(id, { deliveredAt: yield* input.time(), deliveries: yield* readLength(bytes) });
  }
  function* readOwnedIds(consumer: Buffer, count: number): Reading<void> {
    for (let left = count; left > 0; left--) {
      const id = decodeId(yield* bytes.take(ID_BYTES));
      const delivery = unowned.get(id);
      if (delivery === undefined) throw badBytes('a consumer has an entry that is not pending');
      unowned.delete(id);
      input.emit({ kind: 'pending', group, consumer, id, ...delivery });
    }
  }
  for (let left = yield* readLength(bytes); left > 0; left--) {
    const consumer = yield* input.string();
    input.emit({ kind: 'consumer', group, consumer, seenAt: yield* input.time() });
    if (generation >= 3) yield* input.time();
    yield* readOwnedIds(consumer, yield* readLength(bytes));
  }
  const released = generation >= 5 ? yield* readLength(bytes) : 0;
  if (released > 0) input.emit({ kind: 'consumer', group, consumer: NO_CONSUMER, seenAt: 0 });
  yield* readOwnedIds(NO_CONSUMER, released);
  if (unowned.size > 0) throw badBytes('a pending entry of a stream has no consumer');
}

/** The counters follow the messages, but their part must come first. */
function* readProducers(input: ValueInput): Reading<void> {
  const { bytes } = input;
  const durationSeconds = yield* readLength(bytes);
  const size = yield* readLength(bytes);
  const messages: PartOf<'message'>[] = [];
  for (let producers = yield* readLength(bytes); producers > 0; producers--) {
    const producer = yield* input.string();
    for (let left = yield* readLength(bytes); left > 0; left--) {
      const name = yield* input.string();
      messages.push({ kind: 'message', producer, name, id: yield* readId(bytes) });
    }
  }
  const added = yield* readLength(bytes);
  const duplicates = yield* readLength(bytes);
  const state = { durationSeconds, size, added, duplicates };
  if (messages.length > 0 || !isFirstState(state)) input.emit({ kind: 'producers', ...state });
  for (const message of messages) input.emit(message);
}

/** Reads an id that is stored as two lengths. */
function* readId(bytes: ByteInput): Reading<StreamId> {
  return streamId(yield* readLength64(bytes), yield* readLength64(bytes));
}

function decodeId(bytes: Buffer): StreamId {
  if (bytes.length !== ID_BYTES) throw badBytes('a stream has a malformed id');
  return idOfKey(bytes);
}

function splitId(id: StreamId): readonly [ms: bigint, sequence: bigint] {
  return [msOf(id), id & PART_MAX];
}

function encodeIdAsLengths(id: StreamId): Buffer[] {
  return splitId(id).map(encodeLength);
}

export function encodeTime(ms: number): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64LE(BigInt(ms));
  return bytes;
}

/**
 * Returns the generation in which a stream is written. Redis 7.0 and all later servers read
 * generation 2, so only a stream with idempotent producers gets generation 4.
 */
export function writtenGenerationOf(parts: readonly CollectionPart[]): 2 | 4 {
  return parts.some(isProducerPart) ? 4 : 2;
}

export function* encodeStream(parts: readonly CollectionPart[]): Generator<Buffer, void> {
  const entries = parts.filter((part) => part.kind === 'entry');
  const nodes = splitIntoNodes(entries);
  yield encodeLength(nodes.length);
  for (const node of nodes) {
    const nodeId = (node[0] as PartOf<'entry'>).id;
    yield* [...encodeString(keyOfId(nodeId)), ...encodeString(encodeNode(node))];
  }
  const state = parts.find((part) => part.kind === 'state') as PartOf<'state'>;
  yield encodeLength(entries.length);
  yield* [state.lastId, entries[0]?.id ?? 0n, state.maxDeletedId].flatMap(encodeIdAsLengths);
  yield encodeLength(state.entriesAdded);
  const groups = Map.groupBy(
    parts.filter((part) => 'group' in part),
    ({ group }) => group.toString('latin1'),
  );
  yield encodeLength(groups.size);
  const generation = writtenGenerationOf(parts);
  for (const group of groups.values()) yield* encodeGroup(group, generation);
  if (generation === 4) yield* encodeProducers(parts);
}

function* encodeProducers(parts: readonly CollectionPart[]): Generator<Buffer, void> {
  const state = parts.find((part) => part.kind === 'producers') as PartOf<'producers'>;
  const producers = Map.groupBy(
    parts.filter((part) => part.kind === 'message'),
    ({ producer }) => producer.toString('latin1'),
  );
  yield* [state.durationSeconds, state.size, producers.size].map(encodeLength);
  for (const [producer, messages] of producers) {
    yield* [...encodeString(Buffer.from(producer, 'latin1')), encodeLength(messages.length)];
    for (const { name, id } of messages) yield* [...encodeString(name), ...encodeIdAsLengths(id)];
  }
  yield* [state.added, state.duplicates].map(encodeLength);
}

function splitIntoNodes(entries: readonly PartOf<'entry'>[]): PartOf<'entry'>[][] {
  const nodes: PartOf<'entry'>[][] = [];
  let bytes = 0;
  for (const entry of entries) {
    const last = nodes.at(-1);
    bytes += partBytes(entry);
    if (last !== undefined && last.length < NODE_ENTRIES_MAX && bytes <= NODE_BYTES_MAX) {
      last.push(entry);
    } else {
      nodes.push([entry]);
      bytes = partBytes(entry);
    }
  }
  return nodes;
}

function encodeNode(entries: readonly PartOf<'entry'>[]): Buffer {
  const first = entries[0] as PartOf<'entry'>;
  const names = first.fields.filter((_, at) => at % 2 === 0);
  const [nodeMs, nodeSequence] = splitId(first.id);
  const items = entries.flatMap(({ id, fields }): PackedItem[] => {
    const [ms, sequence] = splitId(id);
    const offsets = [ms - nodeMs, sequence - nodeSequence].map((each) => BigInt.asIntN(64, each));
    const hasSameFields =
      fields.length === 2 * names.length &&
      names.every((name, at) => name.equals(fields[2 * at] as Buffer));
    const entry = hasSameFields
      ? [FLAG.sameFields, ...offsets, ...fields.filter((_, at) => at % 2 === 1)]
      : [0n, ...offsets, BigInt(fields.length / 2), ...fields];
    return [...entry, BigInt(entry.length)];
  });
  return encodeListpack([BigInt(entries.length), 0n, BigInt(names.length), ...names, 0n, ...items]);
}

function* encodeGroup(
  parts: readonly CollectionPart[],
  generation: StreamGeneration,
): Generator<Buffer, void> {
  const { group, lastId, entriesRead } = parts[0] as PartOf<'group'>;
  yield* [...encodeString(group), ...encodeIdAsLengths(lastId)];
  yield encodeLength(BigInt.asUintN(64, entriesRead));
  const pending = parts.filter((part) => part.kind === 'pending');
  yield encodeLength(pending.length);
  for (const { id, deliveredAt, deliveries } of pending) {
    yield* [keyOfId(id), encodeTime(deliveredAt), encodeLength(deliveries)];
  }
  const owned = Map.groupBy(pending, ({ consumer }) => consumer.toString('latin1'));
  const consumers = parts.filter((part) => part.kind === 'consumer');
  yield encodeLength(consumers.length);
  for (const { consumer, seenAt } of consumers) {
    const own = owned.get(consumer.toString('latin1')) ?? [];
    yield* [...encodeString(consumer), encodeTime(seenAt)];
    if (generation >= 3) yield encodeTime(seenAt);
    yield encodeLength(own.length);
    for (const { id } of own) yield keyOfId(id);
  }
}
