// The file in which a node saves an index with its cursor, so that a restart reads only the later
// changes. The file is a cache: if it is missing or damaged, the node copies all keys again.
//
//   file     "KVSI" │ u32 format │ owner │ (documents | field expiries)* │ cursor+
//   record   u8 kind │ u32 length │ content │ u32 CRC-32 of the record's earlier bytes
//
//   owner            a text that names the definition and the consumer
//   documents        a chunk of SearchIndex.save()
//   field expiries   (bytes key │ varint time)*
//   cursor           a cursor of the feed. The last counts; an unchanged index only appends it.

import { ByteReader, ByteWriter, badBytes } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/checksum.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { DiskFile } from '../../../base/host/host.ts';
import { SerialQueue } from '../../../base/serial-queue.ts';
import { moveReserveBytes } from '../../../dynamo/protocol/move-reserve.ts';
import { appendInSteps, temporaryNameOf } from '../../../parts/storage/open-engine.ts';
import { formatIndexRecord, type IndexRecord } from '../../topology/index-records.ts';
import { type Cursor, formatCursor, parseCursor } from '../feed/cursor.ts';
import type { IndexedDocuments } from './indexed-documents.ts';
import type { SearchContext } from './search-context.ts';

const SIGNATURE = Buffer.from('KVSI\0\0\0\x01', 'latin1');
const FILE_NAME = /^(search-[0-9a-f]{8})(\.new)?$/;
const KIND = { owner: 1, documents: 2, fieldExpiries: 3, cursor: 4 } as const;
const FRONT_BYTES = 5;
const CHECKSUM_BYTES = 4;
const EXPIRIES_BYTES = 256 * 1024;

const NO_ROOM = new KvorumError('DISK_FULL', 'the disk has no room to spare', 'Free disk space.');

interface FileRecord {
  readonly kind: number;
  readonly content: Buffer;
}

/** Returns the name of an index's file if `name` is that file or its temporary file. */
export function parseIndexFileName(name: string): string | undefined {
  return FILE_NAME.exec(name)?.[1];
}

export function nameOfIndexFile(record: IndexRecord): string {
  const checksum = crc32(Buffer.from(formatIndexRecord(record))) >>> 0;
  return `search-${checksum.toString(16).padStart(8, '0')}`;
}

/** All methods reject with the errors of the disk, and with those of `checkActive`. */
export class IndexFile {
  readonly #context: SearchContext;
  readonly #record: IndexRecord;
  readonly #name: string;
  readonly #queue = new SerialQueue();

  constructor(context: SearchContext, record: IndexRecord) {
    this.#context = context;
    this.#record = record;
    this.#name = nameOfIndexFile(record);
  }

  get drained(): Promise<void> {
    return this.#queue.drained;
  }

  /**
   * Fills empty documents, and returns their cursor, or undefined if there is no file. Rejects with
   * BAD_BYTES if the file is of no use.
   */
  load(into: IndexedDocuments, checkActive: () => void): Promise<Cursor | undefined> {
    const { disk, steps } = this.#context;
    return this.#queue.run(async () => {
      if (!(await disk.list()).includes(this.#name)) return undefined;
      const file = await disk.open(this.#name);
      let owner: string | undefined;
      let cursor: Cursor | undefined;
      try {
        for await (const { kind, content } of readRecords(file)) {
          if (kind === KIND.owner) owner = content.toString();
          else if (kind === KIND.documents) await steps.run(into.index.load(content));
          else if (kind === KIND.fieldExpiries) decodeExpiries(content, into);
          else cursor = parseCursor(content.toString());
          checkActive();
        }
      } finally {
        await file.close();
      }
      if (cursor !== undefined && owner === this.#formatOwner(cursor)) return cursor;
      throw badBytes('the file is incomplete, or belongs to a consumer that was removed');
    });
  }

  /** Replaces the file. The documents must be at least as new as the cursor. */
  save(documents: IndexedDocuments, cursor: Cursor, checkActive: () => void): Promise<void> {
    const { disk, steps } = this.#context;
    const temporaryName = temporaryNameOf(this.#name);
    return this.#queue.run(async () => {
      this.#checkRoom(documents.memoryBytes);
      await this.#removeIfPresent([temporaryName]);
      const file = await disk.create(temporaryName);
      try {
        await file.append(SIGNATURE);
        for (const record of this.#listRecords(documents, cursor)) {
          await appendInSteps(file, encodeRecord(record));
          await steps.pause();
          checkActive();
        }
        await file.sync();
      } finally {
        await file.close();
      }
      await disk.rename(temporaryName, this.#name);
      await disk.syncDirectory();
    });
  }

  /** Records that the saved documents are still current at a later cursor. */
  appendCursor(cursor: Cursor): Promise<void> {
    return this.#queue.run(async () => {
      const file = await this.#context.disk.open(this.#name);
      try {
        await file.append(encodeRecord(recordOfCursor(cursor)));
        await file.sync();
      } finally {
        await file.close();
      }
    });
  }

  remove(): Promise<void> {
    return this.#queue.run(() => this.#removeIfPresent([this.#name, temporaryNameOf(this.#name)]));
  }

  *#listRecords(documents: IndexedDocuments, cursor: Cursor): Generator<FileRecord> {
    yield { kind: KIND.owner, content: Buffer.from(this.#formatOwner(cursor)) };
    for (const content of documents.index.save()) yield { kind: KIND.documents, content };
    for (const content of encodeExpiries(documents)) yield { kind: KIND.fieldExpiries, content };
    yield recordOfCursor(cursor);
  }

  /** The id of a consumer is unique only in its cluster, so the time of registration is added. */
  #formatOwner({ consumer }: Cursor): string {
    const record = this.#context.map.topology.consumers?.find(({ id }) => id === consumer);
    return `${record?.name} ${record?.registeredMs} ${formatIndexRecord(this.#record)}`;
  }

  /** The file leaves as much space to the writes of clients as a move does. */
  #checkRoom(bytes: number): void {
    const { disk, diskReservedBytes, state } = this.#context.engine.condition();
    const neededBytes = bytes + moveReserveBytes(diskReservedBytes, Number.POSITIVE_INFINITY);
    if (state !== 'open' || (disk !== undefined && disk.freeBytes < neededBytes)) throw NO_ROOM;
  }

  async #removeIfPresent(names: readonly string[]): Promise<void> {
    const { disk } = this.#context;
    for (const name of await disk.list()) if (names.includes(name)) await disk.remove(name);
  }
}

function recordOfCursor(cursor: Cursor): FileRecord {
  return { kind: KIND.cursor, content: Buffer.from(formatCursor(cursor)) };
}

function encodeRecord({ kind, content }: FileRecord): Buffer {
  const w = new ByteWriter(FRONT_BYTES + content.length + CHECKSUM_BYTES);
  w.u8(kind);
  w.u32(content.length);
  w.raw(content);
  w.u32(crc32(w.view()));
  return w.view();
}

/** Yields the records up to the first damaged record. Rejects with BAD_BYTES for another format. */
async function* readRecords(file: DiskFile): AsyncGenerator<FileRecord> {
  if (!SIGNATURE.equals(await file.read(0, SIGNATURE.length))) {
    throw badBytes('the file has another format');
  }
  for (let at = SIGNATURE.length; at + FRONT_BYTES <= file.size();) {
    const front = new ByteReader(await file.read(at, FRONT_BYTES));
    const kind = front.u8();
    const checkedBytes = FRONT_BYTES + front.u32();
    if (at + checkedBytes + CHECKSUM_BYTES > file.size()) return;
    const bytes = await file.read(at, checkedBytes + CHECKSUM_BYTES);
    if (crc32(bytes.subarray(0, checkedBytes)) !== bytes.readUInt32BE(checkedBytes)) return;
    yield { kind, content: bytes.subarray(FRONT_BYTES, checkedBytes) };
    at += bytes.length;
  }
}

/** An entry that changes meanwhile belongs to a key that the feed will deliver again. */
function* encodeExpiries({ fieldExpiries }: IndexedDocuments): Generator<Buffer> {
  let w = new ByteWriter();
  for (const [key, atMs] of fieldExpiries) {
    w.bytes(Buffer.from(key, 'latin1'));
    w.varint(atMs);
    if (w.length < EXPIRIES_BYTES) continue;
    yield w.view();
    w = new ByteWriter();
  }
  yield w.view();
}

function decodeExpiries(content: Buffer, into: IndexedDocuments): void {
  for (const r = new ByteReader(content); r.left > 0;) {
    into.setFieldExpiry(r.bytes().toString('latin1'), r.varint());
  }
}
