// Writes staged keys through a load, with the outcomes that entry-writer.ts has for commands. A
// collection that one RESTORE would write is sent as that payload, and a larger one as its pages.

import { randomInt } from 'node:crypto';
import { assert } from '../../../../base/assert.ts';
import { ByteReader } from '../../../../base/bytes.ts';
import { sumOf } from '../../../../base/lists/sums.ts';
import {
  type BatchResult,
  type LoadException,
  readEntry,
  readSections,
} from '../../../../cluster/keyspace/bulk-load/load-batch.ts';
import {
  CHUNK_BYTES,
  type Chunk,
  readChunk,
} from '../../../../dynamo/protocol/messages/collection-chunks.ts';
import { slotOf } from '../../../../dynamo/ring/slot.ts';
import { decodeEnvelope, sizeOfValue } from '../../../../parts/datatypes/envelope.ts';
import { pagesOfHead } from '../../../../parts/datatypes/head.ts';
import { childPagesOf } from '../../../../parts/datatypes/tree/node.ts';
import { payloadOfCollection } from '../../../../parts/rdb/dump.ts';
import {
  type Entry,
  isEntry,
  type StagedCollection,
  VALUE_BYTES_MAX,
} from '../../entries/entry.ts';
import { stagedParts } from '../../entries/staged-collections.ts';
import type { StagingArea } from '../../entries/staging-area.ts';
import { BatchSender, type SenderOptions } from '../../load/batch-sender.ts';
import type { TableLoad } from '../../load/table-load.ts';
import { listPartsIfSmall } from './collection-writer.ts';
import { LEFT_OUT, type Outcome } from './entry-writer.ts';

/** The limit of randomInt(), which is below that of tokens. */
const RANDOM_TOKENS = 2 ** 48 - 1;

const OUTCOMES: Readonly<Record<LoadException, Outcome>> = {
  kept: 'kept',
  expired: 'expired',
  absent: 'expired',
  'siblings-dropped': LEFT_OUT.siblingsDropped,
  'too-large': LEFT_OUT.tooLarge,
  'too-many-siblings': LEFT_OUT.tooManySiblings,
  unmergeable: LEFT_OUT.unmergeable,
};

export interface TableWriterOptions extends Pick<SenderOptions, 'send'> {
  readonly load: Pick<TableLoad, 'fromSlot' | 'acceptsStoredFormats'>;
  readonly staging: StagingArea;
  /**
   * Called for each added key when it is durable, in the order in which the keys were added. The
   * bytes of the key are valid only during the call.
   */
  onDone(key: Buffer, outcome: Outcome): void;
}

export class TableWriter {
  readonly #options: TableWriterOptions;
  readonly #sender: BatchSender;
  /** The chunks of the last key, which flush() reads one by one. */
  #chunks: Iterable<Chunk> | undefined;

  constructor(options: TableWriterOptions) {
    this.#options = options;
    const onResult = (result: BatchResult, batch: Buffer) => this.#report(result, batch);
    this.#sender = new BatchSender({ send: options.send, onResult });
  }

  /** Whether flush() must be awaited before the next key is added. */
  get isFull(): boolean {
    return this.#chunks !== undefined || this.#sender.isFull;
  }

  /** Adds a key, and returns true. Returns false if the key must be written with commands. */
  tryAdd(found: Entry | StagedCollection): boolean {
    assert(this.#chunks === undefined, 'a full writer is flushed');
    const { load, staging } = this.#options;
    const { key } = found;
    const slot = slotOf(key);
    if (slot < load.fromSlot) return false;
    if (isEntry(found)) {
      const bytes = sumOf(found.values, ({ value }) => value.length);
      if (bytes > VALUE_BYTES_MAX) return false;
      this.#sender.addStrings(key, found.values, slot);
      return true;
    }
    const parts = listPartsIfSmall(stagedParts(staging, found));
    if (parts !== undefined) {
      const { payload, version } = payloadOfCollection(found.type, parts);
      const builtBytes = sizeOfValue({ value: found.envelope, isCollection: true });
      this.#sender.addDumpPayload(
        key,
        { payload, version, expiresAt: found.expiresAt },
        builtBytes,
      );
      return true;
    }
    // A batch has room for one more value of the maximum size, and a stream entry may be larger.
    const hasHugePage = staging.measureLargestPage(found.envelope) > VALUE_BYTES_MAX;
    if (!load.acceptsStoredFormats || hasHugePage) return false;
    this.#chunks = readChunks(staging, found);
    return true;
  }

  /** Rejects if a batch has failed. */
  async flush(): Promise<void> {
    for (const chunk of this.#chunks ?? []) {
      this.#sender.addChunk(chunk);
      await this.#sender.flush();
    }
    this.#chunks = undefined;
    await this.#sender.flush();
  }

  /** Resolves when all keys are durable. */
  async settle(): Promise<void> {
    await this.flush();
    await this.#sender.settle();
  }

  /** Resolves when no batch is in flight, whatever their outcome. */
  abandon(): Promise<void> {
    return this.#sender.abandon();
  }

  /** Reads the keys from the batch, because keeping them would take more memory than the batch. */
  #report({ keys, exceptions }: BatchResult, batch: Buffer): void {
    const reasons = new Map(exceptions);
    let index = 0;
    for (const key of listKeys(batch)) {
      const reason = reasons.get(index++);
      this.#options.onDone(key, reason === undefined ? 'written' : OUTCOMES[reason]);
    }
    assert(index === keys, 'a node reports on all keys of a batch');
  }
}

function* listKeys(batch: Buffer): Generator<Buffer, void> {
  for (const { kind, body } of readSections(batch)) {
    const r = new ByteReader(body);
    if (kind === 'chunk') {
      const { isLast, key } = readChunk(r);
      if (isLast) yield key;
    } else while (r.left > 0) yield readEntry(r).key;
  }
}

/** Yields the pages that the head of a collection leads to, and then the head. */
function* readChunks(staging: StagingArea, collection: StagedCollection): Generator<Chunk, void> {
  const { key, envelope, expiresAt } = collection;
  const { id, head } = decodeEnvelope(envelope);
  const stored = staging.pagesOf(id);
  const token = randomInt(RANDOM_TOKENS);
  const unread = pagesOfHead(head).reverse();
  for (let isFirst = true; isFirst || unread.length > 0; isFirst = false) {
    const pages: [number, Buffer][] = [];
    for (let bytes = 0; bytes < CHUNK_BYTES && unread.length > 0;) {
      const number = unread.pop() as number;
      const page = stored.read(number);
      unread.push(...childPagesOf(page).reverse());
      pages.push([number, page]);
      bytes += page.length;
    }
    const isLast = unread.length === 0;
    const value = isLast ? { value: envelope, expiresAt, isCollection: true as const } : undefined;
    yield { key, token, isFirst, isLast, pages, value };
  }
}
