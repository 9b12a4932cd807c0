// Fetches a part of a range from one member, a table at a time: orders the table, copies its files
// in chunks, has them verified, and adds the table to the local replica.

import { hasCode, KvorumError, messageOf } from '../../../base/errors.ts';
import {
  rangeAfterPart,
  type TableFiles,
  TRANSFER_FILES,
  type TransferRange,
} from '../../../parts/storage/table-transfer.ts';
import { PacedWindow } from '../../admission/paced-window.ts';
import type { ReceivedTable } from '../../local-data/node-engine.ts';
import type { MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import type {
  ReadRequest,
  TransferReply,
  TransferRequest,
} from '../../protocol/messages/transfer-messages.ts';
import { callPeer } from '../../protocol/peers.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { ReceiveRules, TableContents } from './table-contents.ts';
import { listWatermarks, TableIngestion, type VerifiedTable } from './table-ingestion.ts';
import type { PartMeter } from './transfer-meter.ts';

const CHUNK_BYTES = 512 * 1024;
/**
 * Maximum number of chunks requested at once. Client requests wait behind the chunks, but a link to
 * another data center needs more of them.
 */
const CHUNKS_IN_FLIGHT = { local: 4, remote: 12 };
/**
 * If a chunk takes longer, the link is full, and fewer chunks are requested at once. Within a data
 * center, a delay is more likely to come from a busy sender, whose budget protects its clients.
 */
const SLOW_CHUNK_MS = { local: 1_500, remote: 400 };
/**
 * The timeout of a transfer request, as a multiple of the request timeout. The sender may wait for
 * one request timeout before it responds, and chunks are large.
 */
const TIMEOUT_FACTOR = 3;
const LOSSES_MAX = 3;
/** A flush or a job that takes longer than this is stuck. */
const PENDING_MS_MAX = 300_000;

const NOT_ADDED = new KvorumError(
  'OVERLOADED',
  'the slots were emptied, purged or damaged during the transfer, or compaction is behind',
  'The table is fetched again.',
);
const NOT_WANTED = new KvorumError(
  'CLOSED',
  'this node is stopping, or does not need the slots',
  'No action is needed.',
);
const NO_ROOM = new KvorumError(
  'OVERLOADED',
  'the table would take the disk space that the writes of clients need',
  'It is fetched when there is room.',
);

type UnverifiedTable = Omit<VerifiedTable, 'contents' | 'source'>;

/** A table that the sender has written. */
interface OfferedTable {
  readonly id: number;
  readonly files: TableFiles;
  readonly meter: PartMeter;
}

export interface FetchObserver {
  readonly isClosed: boolean;
  onBytes(count: number): void;
  /** `sequence` is at least that of every entry that the table has added or changed. */
  onAdded(added: { range: TransferRange; contents: TableContents; sequence: number }): void;
}

export class TableFetcher {
  readonly #context: ReplicationContext;
  readonly #member: MemberIndex;
  readonly #observer: FetchObserver;
  readonly #chunksMax: number;
  readonly #slowChunkMs: number;
  /** Limits the chunk requests in flight, across all tables fetched from the member. */
  readonly #chunks: PacedWindow;

  constructor(context: ReplicationContext, member: MemberIndex, observer: FetchObserver) {
    this.#context = context;
    this.#member = member;
    this.#observer = observer;
    const { view } = context;
    const isLocal = view.dataCenterOf(member) === view.dataCenterOf(view.self);
    const link = isLocal ? 'local' : 'remote';
    this.#chunksMax = CHUNKS_IN_FLIGHT[link];
    this.#slowChunkMs = SLOW_CHUNK_MS[link];
    this.#chunks = new PacedWindow({ atStart: 1, max: this.#chunksMax });
  }

  /**
   * Sends a request until it has a final reply. Rejects with the member's refusal, with NO_ANSWER,
   * or with CLOSED.
   */
  async ask<Kind extends TransferReply['kind']>(
    request: TransferRequest,
    kind: Kind,
  ): Promise<Extract<TransferReply, { kind: Kind }>> {
    const { clock, peers, requestMs, view } = this.#context;
    const endMs = clock.monotonicMs() + PENDING_MS_MAX;
    for (let losses = 0; losses < LOSSES_MAX && clock.monotonicMs() < endMs;) {
      if (this.#observer.isClosed) throw NOT_WANTED;
      if (!view.isAlive(this.#member)) break;
      const reply = await callPeer(peers, this.#member, request, TIMEOUT_FACTOR * requestMs);
      if (reply.kind === kind) return reply as Extract<TransferReply, { kind: Kind }>;
      if (reply.kind === 'refused') throw new KvorumError(reply.code, reply.why, reply.fix);
      losses = reply.kind === 'transfer-pending' ? 0 : losses + 1;
    }
    const why = `${view.nameOf(this.#member)} did not respond`;
    throw new KvorumError('NO_ANSWER', why, 'The transfer is tried again.');
  }

  /** Rejects like ask(), and with the errors of the engine. */
  async fetchPart(part: TransferRange, meter: PartMeter): Promise<void> {
    const { engine, peers, random, requestMs, transferRoom } = this.#context;
    for (let rest: TransferRange | undefined = part; rest !== undefined;) {
      if (!this.#isWanted(rest)) throw NOT_WANTED;
      if (!transferRoom.admit(startOf(rest), 1)) throw NO_ROOM;
      const table = engine.transfers.receive(rest);
      const id = random.u32();
      const end = () => callPeer(peers, this.#member, { kind: 'transfer-end', id }, requestMs);
      try {
        rest = rangeAfterPart(rest, await this.#fetchTable(id, rest, { meter, table }));
      } finally {
        meter.onTableEnd();
        if (!this.#observer.isClosed) void end();
        await table.discard();
      }
    }
  }

  /** Resolves with the beginning of the range that the table covers. */
  async #fetchTable(
    id: number,
    rest: TransferRange,
    { meter, table }: { readonly meter: PartMeter; readonly table: ReceivedTable },
  ): Promise<TransferRange> {
    const { transferRoom } = this.#context;
    const watermarks = listWatermarks(this.#context, rest);
    const ordered = { id, range: rest, order: table.order, watermarks };
    const files = await this.ask({ kind: 'transfer-write', ...ordered }, 'transfer-written');
    const { end } = files;
    const range = end ? { ...rest, toSlot: end.slot, last: Buffer.from(end.key) } : rest;
    const bytes = files.table + files.values;
    meter.onWritten({ bytes, isLast: end === undefined });
    if (files.table === 0) return range;
    const incoming = { table, range, watermarks, isWanted: () => this.#isWanted(range) };
    if (!transferRoom.claim(startOf(range), bytes)) throw NO_ROOM;
    try {
      await this.#copyFiles({ id, files, meter }, incoming);
    } finally {
      transferRoom.release(bytes);
    }
    await this.#add(incoming);
    return range;
  }

  async #add(incoming: UnverifiedTable): Promise<void> {
    const { digestSeed, engine, view } = this.#context;
    const { range, table } = incoming;
    const rules: ReceiveRules = { digestSeed, nodeNumber: view.nodeNumber(view.self) };
    const contents = (await table.verify(range, rules).catch(throwAsTransient)) as TableContents;
    const ingestion = new TableIngestion(this.#context, {
      ...incoming,
      contents,
      source: 'transfer',
    });
    if (!(await ingestion.run())) throw NOT_ADDED;
    this.#observer.onAdded({ range, contents, sequence: engine.lastSequence() });
  }

  async #copyFiles({ id, files, meter }: OfferedTable, incoming: UnverifiedTable): Promise<void> {
    const { isWanted, table } = incoming;
    for (const file of TRANSFER_FILES) {
      const requested: Promise<Buffer>[] = [];
      const storeOldest = async () => {
        await table.append(file, await (requested.shift() as Promise<Buffer>));
      };
      for (let offset = 0; offset < files[file]; offset += CHUNK_BYTES) {
        if (requested.length === this.#chunksMax) await storeOldest();
        const length = Math.min(CHUNK_BYTES, files[file] - offset);
        await this.#context.budget.turn('transfer', length);
        if (!isWanted()) throw NOT_WANTED;
        await this.#chunks.begin(() => {
          const chunk = this.#readChunk({ kind: 'transfer-read', id, file, offset, length }, meter);
          requested.push(chunk);
          // storeOldest() reports the error.
          return chunk.catch(() => undefined);
        });
      }
      while (requested.length > 0) await storeOldest();
    }
  }

  async #readChunk(request: ReadRequest, meter: PartMeter): Promise<Buffer> {
    const { clock } = this.#context;
    const sentMs = clock.monotonicMs();
    const { bytes } = await this.ask(request, 'transfer-bytes');
    this.#chunks.adapt(clock.monotonicMs() - sentMs < this.#slowChunkMs);
    this.#observer.onBytes(bytes.length);
    meter.onBytes(bytes.length);
    return bytes;
  }

  /** A slot that this node gives up is dropped, and must stay empty afterwards. */
  #isWanted({ keyspace, fromSlot, toSlot }: TransferRange): boolean {
    const rebuilding = this.#context.rebuild.slotsIn(keyspace).within({ fromSlot, toSlot });
    return !this.#observer.isClosed && rebuilding.size === toSlot + 1 - fromSlot;
  }
}

function startOf({ keyspace, fromSlot }: TransferRange): SlotAt {
  return { keyspace, slot: fromSlot };
}

/**
 * Rethrows the error, turning CORRUPTION into IO_ERROR. The sender has verified the data that it
 * read, so another attempt may succeed.
 */
function throwAsTransient(error: unknown): never {
  if (!hasCode(error, 'CORRUPTION')) throw error;
  const why = `a table was damaged during its transfer: ${messageOf(error)}`;
  throw new KvorumError('IO_ERROR', why, 'If this repeats, check the disks of both nodes.');
}
