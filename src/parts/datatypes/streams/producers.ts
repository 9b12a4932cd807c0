// The messages that idempotent producers have recently added to a stream, by which XADD recognizes
// a repetition. A record ends when its entry is older than the duration, or when its producer has
// added too many later messages. One tree has all records, under keys that begin with their kind:
//
//   tree 6   0 → varint duration │ varint size │ varint added │ varint duplicates
//            1, bytes producer → nothing
//            2, bytes producer, message → id
//            3, bytes producer, id → message
//            4, id, producer → nothing

import { ByteReader, ByteWriter, NO_BYTES } from '../../../base/bytes.ts';
import type { Entry } from '../tree/node.ts';
import type { Tree } from '../tree/tree.ts';
import {
  ID_BYTES,
  idOfKey,
  keyOfId,
  loadId,
  MAX_ID,
  type StreamId,
  streamId,
} from './stream-id.ts';
import type { Stream } from './streams.ts';

/** The number of the tree. A stream may have an empty root for it without any producer. */
const PRODUCERS_TREE = 6;

const STATE = 0;
const PRODUCERS = 1;
const BY_MESSAGE = 2;
const BY_PRODUCER = 3;
const BY_ID = 4;
/** Each new record removes up to this many expired records, so these cannot pile up. */
const EXPIRED_PER_ADD = 8;
const RECORDS_PER_READ = 256;

export interface ProducerSettings {
  readonly durationSeconds: number;
  /** Maximum number of records for each producer. */
  readonly size: number;
}

export interface ProducerState extends ProducerSettings {
  /** How many messages were ever added, and how many were recognized as repetitions. */
  readonly added: number;
  readonly duplicates: number;
}

/** The settings are the defaults of Redis. */
const FIRST_STATE: ProducerState = { durationSeconds: 100, size: 100, added: 0, duplicates: 0 };

/** The highest settings that Redis allows. */
export const SETTINGS_MAX: ProducerSettings = { durationSeconds: 86_400, size: 10_000 };

/** Whether this is the state of a stream that has never had a producer. */
export function isFirstState(state: ProducerState): boolean {
  return Object.entries(FIRST_STATE).every(([name, value]) => Reflect.get(state, name) === value);
}

export function isPossibleState({ durationSeconds, size, added, duplicates }: ProducerState) {
  const isCount = (count: number) => Number.isSafeInteger(count) && count >= 0;
  const hasDuration = durationSeconds >= 1 && durationSeconds <= SETTINGS_MAX.durationSeconds;
  return (
    hasDuration && size >= 1 && size <= SETTINGS_MAX.size && [added, duplicates].every(isCount)
  );
}

export interface Message {
  readonly producer: Buffer;
  /** What identifies the message among those of its producer. */
  readonly name: Buffer;
}

/** Whether a stream has ever had an idempotent producer, or settings for producers. */
export function hasProducers({ collection }: Stream): boolean {
  return collection.hasTree(PRODUCERS_TREE);
}

export class Producers {
  readonly #tree: Tree;
  readonly #nowMs: number;
  #state: ProducerState;

  constructor({ collection }: Stream, nowMs: number) {
    this.#tree = collection.tree(PRODUCERS_TREE);
    this.#nowMs = nowMs;
    const value = this.#tree.get(Buffer.of(STATE));
    this.#state = value === undefined ? FIRST_STATE : decodeState(value);
  }

  get state(): ProducerState {
    return this.#state;
  }

  /** The number of producers with records, which may have expired. */
  get producerCount(): number {
    return this.#tree.rank(Buffer.of(BY_MESSAGE)) - this.#tree.rank(Buffer.of(PRODUCERS));
  }

  get messageCount(): number {
    return this.#tree.count - this.#tree.rank(keyOfId(this.#oldestId, Buffer.of(BY_ID)));
  }

  /** As in Redis, a change of a setting drops all records. */
  configure(settings: ProducerSettings): void {
    const { durationSeconds, size } = this.#state;
    if (settings.durationSeconds !== durationSeconds || settings.size !== size) this.#tree.clear();
    this.#update(settings);
  }

  /** Returns the id of a message that was added before, and counts the repetition. */
  recognize({ producer, name }: Message): StreamId | undefined {
    const id = this.find({ producer, name });
    if (id !== undefined) this.#update({ duplicates: this.#state.duplicates + 1 });
    return id;
  }

  /** Returns the id of a message that was added before. */
  find(message: Message): StreamId | undefined {
    const id = this.#idOf(message);
    return id !== undefined && id >= this.#oldestId ? id : undefined;
  }

  /** Yields all records, which may have expired, by producer and then by id. */
  *records(): Generator<Message & { readonly id: StreamId }, void> {
    const end = this.#tree.rank(Buffer.of(BY_ID));
    for (let at = this.#tree.rank(Buffer.of(BY_PRODUCER)); at < end; at += RECORDS_PER_READ) {
      for (const { key, value } of this.#tree.slice(at, Math.min(end, at + RECORDS_PER_READ))) {
        yield { producer: new ByteReader(key, 1).bytes(), name: value, id: idOfKey(key) };
      }
    }
  }

  restoreState({ durationSeconds, size, added, duplicates }: ProducerState): void {
    this.#update({ durationSeconds, size, added, duplicates });
  }

  record(message: Message, id: StreamId): void {
    this.restore(message, id);
    this.#update({ added: this.#state.added + 1 });
  }

  /** Like record(), for a message that the state has counted already. */
  restore(message: Message, id: StreamId): void {
    const { producer, name } = message;
    const tree = this.#tree;
    this.#removeExpired();
    // The message may have an expired record, and after XSETID the id may have a record too.
    for (const each of [this.#idOf(message), id])
      if (each !== undefined) this.#remove(producer, each);
    const [start, end] = this.#spanOf(producer);
    if (end - start >= this.#state.size)
      this.#remove(producer, idOfKey((tree.at(start) as Entry).key));
    tree.set(prefixOf(PRODUCERS, producer), NO_BYTES);
    tree.set(messageKey(message), keyOfId(id));
    tree.set(keyOfId(id, prefixOf(BY_PRODUCER, producer)), name);
    tree.set(idKey(id, producer), NO_BYTES);
  }

  /** The records of lower ids have expired. */
  get #oldestId(): StreamId {
    return streamId(BigInt(Math.max(0, this.#nowMs - 1_000 * this.#state.durationSeconds)), 0n);
  }

  #idOf(message: Message): StreamId | undefined {
    const value = this.#tree.get(messageKey(message));
    return value && idOfKey(value);
  }

  #spanOf(producer: Buffer): [start: number, end: number] {
    const prefix = prefixOf(BY_PRODUCER, producer);
    const beyond = Buffer.concat([keyOfId(MAX_ID, prefix), Buffer.of(0)]);
    return [this.#tree.rank(prefix), this.#tree.rank(beyond)];
  }

  #removeExpired(): void {
    const start = this.#tree.rank(Buffer.of(BY_ID));
    const end = Math.min(this.#tree.count - this.messageCount, start + EXPIRED_PER_ADD);
    for (const { key } of this.#tree.slice(start, end)) {
      this.#remove(key.subarray(1 + ID_BYTES), loadId(key, 1));
    }
  }

  #remove(producer: Buffer, id: StreamId): void {
    const name = this.#tree.delete(keyOfId(id, prefixOf(BY_PRODUCER, producer)));
    if (name === undefined) return;
    this.#tree.delete(messageKey({ producer, name }));
    this.#tree.delete(idKey(id, producer));
    const [start, end] = this.#spanOf(producer);
    if (start === end) this.#tree.delete(prefixOf(PRODUCERS, producer));
  }

  #update(changes: Partial<ProducerState>): void {
    this.#state = { ...this.#state, ...changes };
    const { durationSeconds, size, added, duplicates } = this.#state;
    const w = new ByteWriter(24);
    for (const number of [durationSeconds, size, added, duplicates]) w.varint(number);
    this.#tree.set(Buffer.of(STATE), w.view());
  }
}

function decodeState(value: Buffer): ProducerState {
  const r = new ByteReader(value);
  const durationSeconds = r.varint();
  const size = r.varint();
  return { durationSeconds, size, added: r.varint(), duplicates: r.varint() };
}

function prefixOf(kind: number, producer: Buffer): Buffer {
  const w = new ByteWriter(8 + producer.length);
  w.u8(kind);
  w.bytes(producer);
  return w.view();
}

function messageKey({ producer, name }: Message): Buffer {
  return Buffer.concat([prefixOf(BY_MESSAGE, producer), name]);
}

function idKey(id: StreamId, producer: Buffer): Buffer {
  return Buffer.concat([keyOfId(id, Buffer.of(BY_ID)), producer]);
}
