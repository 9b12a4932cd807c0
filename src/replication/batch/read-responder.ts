// Serves a batch of reads for a node that holds no copy of the keys (direct-reads.ts), using only
// the local copies. Like every read, it exposes only durable data.

import { ByteSpan, ByteWriter } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { PlainObject } from '../../causality/plain-object.ts';
import { writeVector } from '../../causality/version-vector.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import { ItemReader } from '../../protocol/batch-items.ts';
import type { ItemsRequest, Reply } from '../../protocol/messages.ts';
import { isValueWanted, writeEntry } from '../../protocol/read-items.ts';
import { StoredSpan } from '../../storage/engine.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** Values that would make the response longer than this limit are omitted. */
const REPLY_BYTES_MAX = 1024 * 1024;
/** Initial size of the response buffer, small enough for the Node.js buffer pool. */
const INITIAL_BUFFER_BYTES = 2048;

/** Scratch objects that are reused for each item. */
const found = new StoredSpan();
const copy = new PlainObject();
const content = new ByteSpan();
const watermark = new ByteWriter();

/** Handles a batch of direct reads. Throws BAD_BYTES. */
export function handleDirectReads(
  context: ReplicationContext,
  request: ItemsRequest,
): MaybePromise<Reply> {
  const { engine, traffic } = context;
  const { keyspace, items } = request;
  const reply = new ReadReply(context, request);
  const reader = new ItemReader(keyspace, items);
  let diskReads: Promise<void>[] | undefined;
  while (reader.next()) {
    const { index, key } = reader;
    const wantsValue = isValueWanted(reader.value);
    if (!reply.mayServe(key) || context.replica.marks.isMarked(key)) continue;
    if (wantsValue) traffic.note(key.slot);
    const peeked = engine.peek(key, found);
    if (peeked === 'absent') reply.addAbsent(index, key, wantsValue);
    else if (peeked !== 'on-disk') reply.addCopy(index, found, found.sequence, wantsValue);
    else {
      // The key is copied, because the frame buffer is reused during the disk read.
      const at = { keyspace, slot: key.slot, key: Buffer.from(key.view()) };
      (diskReads ??= []).push(reply.addFromDisk(index, at, wantsValue));
    }
  }
  if (diskReads === undefined) return reply.whenDurable();
  return Promise.all(diskReads).then(() => reply.whenDurable());
}

class ReadReply {
  readonly #context: ReplicationContext;
  readonly #keyspace: ItemsRequest['keyspace'];
  readonly #entries = new ByteWriter(INITIAL_BUFFER_BYTES);
  #lastSequence = 0;

  constructor(context: ReplicationContext, { keyspace }: ItemsRequest) {
    this.#context = context;
    this.#keyspace = keyspace;
  }

  /** Whether the local copies count for reads of the slot. */
  mayServe(at: SlotAt): boolean {
    return this.#isPrimary(at.slot) && !this.#context.rebuild.isRebuilding(at);
  }

  addAbsent(index: number, at: SlotAt, wantsValue: boolean): void {
    watermark.clear();
    if (wantsValue) writeVector(watermark, this.#context.watermarks.objectAt(at).context);
    content.pointAt(watermark.reserve(0), 0, watermark.length);
    writeEntry(this.#entries, index, 0, content);
  }

  addCopy(index: number, object: ByteSpan, sequence: number, wantsValue: boolean): void {
    const { bytes, from, length } = object;
    if (!copy.read(bytes, from, length)) return;
    if (wantsValue && this.#entries.length + length > REPLY_BYTES_MAX) return;
    const versionLength = copy.versionEnd - from;
    content.pointAt(bytes, from, wantsValue ? length : versionLength);
    writeEntry(this.#entries, index, versionLength, content);
    if (sequence > this.#lastSequence) this.#lastSequence = sequence;
  }

  /** An unreadable copy gets no entry. The retried read reports the error. */
  async addFromDisk(index: number, at: KeyAt, wantsValue: boolean): Promise<void> {
    try {
      const stored = await this.#context.engine.get(at);
      if (!this.mayServe(at)) return;
      if (stored === undefined) {
        this.addAbsent(index, at, wantsValue);
        return;
      }
      const object = new ByteSpan();
      object.pointAt(stored.value);
      this.addCopy(index, object, stored.sequence, wantsValue);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  whenDurable(): MaybePromise<Reply> {
    const { replica, view } = this.#context;
    const reply = { kind: 'read-copies', entries: this.#entries.view() } as const;
    const sequence = this.#lastSequence;
    const durable = replica.whenKept(view.keyspace(this.#keyspace), { sequence });
    return durable === undefined ? reply : durable.then(() => reply);
  }

  #isPrimary(slot: Slot): boolean {
    const { view } = this.#context;
    return view.primaries(view.keyspace(this.#keyspace, slot), slot).includes(view.self);
  }
}
