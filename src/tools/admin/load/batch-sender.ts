// Gathers the entries of a load in batches, and sends a few batches at a time. Adding an entry is
// synchronous, because a promise for each key would cost more than encoding it:
//
//   sender.addStrings(key, values);
//   if (sender.isFull) await sender.flush();

import { setImmediate as nextTick } from 'node:timers/promises';
import type { Slot } from '../../../base/ids.ts';
import {
  BATCH_TARGET,
  type BatchResult,
  BatchWriter,
  type DumpPayload,
  type LoadedString,
} from '../../../cluster/keyspace/bulk-load/load-batch.ts';
import type { SlotPart } from '../../../cluster/keyspace/slot-reads/slot-part.ts';
import type { Chunk } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';

/** A node builds the table of one batch while the next batch arrives. */
const IN_FLIGHT_MAX = 2;
/** The sockets and timers get a turn whenever a batch has grown by this much. */
const TURN_BYTES = 256 * 1024;
/** A node holds a built batch in memory, so its collections may grow only by this factor. */
const BUILT_FACTOR_MAX = 2;
/** A batch ends with the entry that crosses the target, so its memory is this much larger. */
const SLACK_BYTES = 1024 * 1024;

export interface SenderOptions {
  /** Resolves when the batch is durable. */
  send(batch: Buffer): Promise<BatchResult>;
  /** Called for each batch, in their order. The memory of the batch is reused afterwards. */
  onResult(result: BatchResult, batch: Buffer): void;
  /** The size at which a batch ends. */
  readonly target?: { readonly bytes: number; readonly keys: number };
}

interface Batch {
  readonly bytes: Buffer;
  readonly memory: Buffer;
  /** Whether it has chunks of a collection that began in an earlier batch. */
  readonly isContinuation: boolean;
}

export class BatchSender {
  readonly #options: SenderOptions;
  readonly #writer: BatchWriter;
  /** The memory of the current batch, and that of batches which are done. */
  #memory: Buffer;
  readonly #unusedMemory: Buffer[] = [];
  readonly #unsent: Batch[] = [];
  readonly #inFlight: { readonly batch: Batch; readonly result: Promise<BatchResult> }[] = [];
  /** The tokens of the collections that have begun in the current batch. */
  readonly #tokens = new Set<number>();
  #keys = 0;
  #builtBytes = 0;
  #lastSlot = 0;
  #isContinuation = false;
  #turnAtBytes = TURN_BYTES;
  readonly #abandonment = new AbortController();

  constructor(options: SenderOptions) {
    this.#options = options;
    this.#memory = this.#takeMemory();
    this.#writer = new BatchWriter(this.#memory);
  }

  /** Whether flush() must be awaited before more is added. */
  get isFull(): boolean {
    return this.#unsent.length > 0 || this.#writer.length >= this.#turnAtBytes;
  }

  addStrings(key: Buffer, strings: readonly LoadedString[], slot = slotOf(key)): void {
    this.#prepareFor(slot);
    this.#writer.addStrings(key, strings, slot);
  }

  /** `builtBytes` is the size of the collection as trees, which may be many times its payload. */
  addDumpPayload(key: Buffer, collection: DumpPayload, builtBytes: number): void {
    const slot = slotOf(key);
    this.#prepareFor(slot);
    this.#builtBytes += builtBytes;
    this.#writer.addDumpPayload(key, collection, slot);
  }

  addSavedItems({ slot, items, keys }: Pick<SlotPart, 'slot' | 'items' | 'keys'>): void {
    this.#prepareFor(slot, keys);
    this.#writer.addSavedItems(slot, items);
  }

  addChunk(chunk: Chunk): void {
    // A backup without a snapshot may have had to begin a collection again.
    const isRestart = chunk.isFirst && this.#tokens.has(chunk.token);
    if (isRestart) this.#endBatch();
    this.#prepareFor(slotOf(chunk.key));
    if (chunk.isFirst) this.#tokens.add(chunk.token);
    this.#isContinuation ||= isRestart || !this.#tokens.has(chunk.token);
    this.#writer.addChunk(chunk);
  }

  /** Starts to send the complete batches. Rejects if an earlier batch has failed. */
  async flush(): Promise<void> {
    for (const batch of this.#unsent.splice(0)) {
      await this.#receiveUntil(batch.isContinuation ? 0 : IN_FLIGHT_MAX - 1);
      const result = this.#options.send(batch.bytes);
      // A failure is reported when the result is awaited.
      result.catch(() => undefined);
      this.#inFlight.push({ batch, result });
    }
    this.#turnAtBytes = this.#writer.length + TURN_BYTES;
    await nextTick();
    this.#abandonment.signal.throwIfAborted();
  }

  /** Resolves when all that was added is durable. More may be added afterwards. */
  async settle(): Promise<void> {
    this.#endBatch();
    await this.flush();
    await this.#receiveUntil(0);
  }

  /** Resolves when no batch is in flight, whatever their outcome. A running flush() rejects. */
  async abandon(): Promise<void> {
    this.#abandonment.abort();
    await Promise.allSettled(this.#inFlight.map(({ result }) => result));
  }

  #prepareFor(slot: Slot, keys = 1): void {
    const target = this.#options.target ?? BATCH_TARGET;
    const isComplete =
      this.#keys >= target.keys ||
      this.#writer.length >= target.bytes ||
      this.#builtBytes >= BUILT_FACTOR_MAX * target.bytes;
    if (isComplete || slot < this.#lastSlot) this.#endBatch();
    this.#lastSlot = slot;
    this.#keys += keys;
  }

  #endBatch(): void {
    if (this.#writer.length === 0) return;
    const memory = this.#memory;
    this.#memory = this.#takeMemory();
    const bytes = this.#writer.take(this.#memory);
    this.#unsent.push({ bytes, memory, isContinuation: this.#isContinuation });
    this.#tokens.clear();
    this.#keys = 0;
    this.#builtBytes = 0;
    this.#isContinuation = false;
  }

  #takeMemory(): Buffer {
    const { bytes } = this.#options.target ?? BATCH_TARGET;
    return this.#unusedMemory.pop() ?? Buffer.allocUnsafeSlow(bytes + SLACK_BYTES);
  }

  async #receiveUntil(inFlightMax: number): Promise<void> {
    while (this.#inFlight.length > inFlightMax) {
      const { batch, result } = this.#inFlight[0]!;
      const received = await result;
      this.#abandonment.signal.throwIfAborted();
      this.#inFlight.shift();
      this.#options.onResult(received, batch.bytes);
      this.#unusedMemory.push(batch.memory);
    }
  }
}
