// The messages with which a node fetches slots as tables (replication/transfer/). The node that
// sends the requests receives the tables.
//
//   transfer-survey   How much do you have in these slots?
//   transfer-plan     Flush, and tell me how much of this range makes one table.
//   transfer-write    Write that table for me.
//   transfer-read     Send me these bytes of it.
//   transfer-end      Remove it.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import {
  type RangePart,
  type TableFiles,
  type TableOrder,
  TRANSFER_FILES,
  type TransferFile,
  type TransferRange,
} from '../../../parts/storage/table-transfer.ts';
import {
  BYTES,
  checked,
  enumCodec,
  FLAG,
  KEYSPACE,
  optional,
  record,
  SLOT,
  U32,
  VARINT,
} from '../field-codec.ts';
import type { SlotWatermark } from './purge-messages.ts';

export type TransferRequest = SurveyRequest | PlanRequest | WriteRequest | ReadRequest | EndRequest;

export type TransferReply =
  | SurveyReply
  | ({ readonly kind: 'transfer-planned' } & RangePart)
  | ({ readonly kind: 'transfer-written' } & TableFiles)
  | { readonly kind: 'transfer-bytes'; readonly bytes: Buffer }
  /** The flush or the job has not ended, so the request must be repeated. */
  | { readonly kind: 'transfer-pending' }
  | { readonly kind: 'transfer-ended' };

export interface SurveyRequest {
  readonly kind: 'transfer-survey';
  readonly keyspace: KeyspaceNumber;
  /** The bitmap of a SlotSet. */
  readonly slots: Buffer;
}

export interface SurveyReply {
  readonly kind: 'transfer-surveyed';
  /** The live keys, including those in memtables. */
  readonly keys: number;
  /** The estimated size of the slots in tables and value files. */
  readonly bytes: number;
  /** The last sequence of the sender's engine. */
  readonly sequence: number;
  /** Whether the sender is rebuilding any of the slots itself. */
  readonly isRebuilding: boolean;
}

/** Reply: `transfer-planned`, once the writes up to `sequence` are in tables. */
export interface PlanRequest {
  readonly kind: 'transfer-plan';
  readonly range: TransferRange;
  readonly sequence: number;
}

/** Reply: `transfer-written`. A request with the same `id` waits for the same table. */
export interface WriteRequest {
  readonly kind: 'transfer-write';
  readonly id: number;
  readonly range: TransferRange;
  readonly order: TableOrder;
  /** What the absent keys of the receiver represent. The table is merged with them. */
  readonly watermarks: readonly SlotWatermark[];
}

/** Reply: `transfer-bytes`, with fewer bytes only at the end of the file. */
export interface ReadRequest {
  readonly kind: 'transfer-read';
  readonly id: number;
  readonly file: TransferFile;
  readonly offset: number;
  readonly length: number;
}

export interface EndRequest {
  readonly kind: 'transfer-end';
  readonly id: number;
}

export const CHUNK_BYTES_MAX = 1024 * 1024;

export const TRANSFER_RANGE = checked(
  record<TransferRange>({
    keyspace: KEYSPACE,
    fromSlot: SLOT,
    after: optional(BYTES),
    toSlot: SLOT,
    last: optional(BYTES),
  }),
  ({ fromSlot, toSlot }) => fromSlot <= toSlot,
  'a range of slots is empty',
);

export const TABLE_ORDER = record<TableOrder>({ number: U32, sequence: VARINT, bytesMax: VARINT });

export const TRANSFER_READ = record<Omit<ReadRequest, 'kind'>>({
  id: VARINT,
  file: enumCodec(TRANSFER_FILES, 'file'),
  offset: VARINT,
  length: checked(VARINT, (length) => length <= CHUNK_BYTES_MAX, 'a chunk is too large'),
});

export const TRANSFER_SURVEYED = record<Omit<SurveyReply, 'kind'>>({
  keys: VARINT,
  bytes: VARINT,
  sequence: VARINT,
  isRebuilding: FLAG,
});

export const TRANSFER_WRITTEN = record<TableFiles>({
  table: VARINT,
  values: VARINT,
  end: optional(record({ slot: SLOT, key: BYTES })),
});
