// The commands of the log with which nodes maintain, copy and restore collections. Each has the
// result `executed`, with the bytes that are described here.

import { type ByteReader, type ByteWriter, readMany } from '../../../base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { CollectionId } from '../../../parts/datatypes/envelope.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import type { FieldExpiry } from '../execution.ts';
import { oneOf } from '../field-codec.ts';
import {
  type Chunk,
  type ChunkCursor,
  decodeCursor,
  encodeCursor,
  readChunk,
  writeChunk,
} from './collection-chunks.ts';

export interface PageCommand {
  readonly kind: 'pages';
  readonly slot: Slot;
  readonly task: Sweep | Copy | Load | Expire;
}

/** See ReplicatedLog.runOnPages(). */
export type RunOnPages = (keyspace: KeyspaceNumber, command: PageCommand) => Promise<Buffer>;

/**
 * Frees the pages of a collection if nothing refers to it, and otherwise its detached pages. The
 * result is the index of a SweepState.
 */
export interface Sweep {
  readonly kind: 'sweep';
  readonly id: CollectionId;
  readonly pages: readonly PageNumber[];
}

/** `trimming`: the collection is needed, and further steps would free more detached pages. */
export const SWEEP_STATES = ['needed', 'trimming', 'freed'] as const;
export type SweepState = (typeof SWEEP_STATES)[number];

/** Reads a chunk. The result is `bytes` next cursor, empty after the last chunk, and the chunk. */
export interface Copy {
  readonly kind: 'copy';
  readonly cursor: ChunkCursor;
}

/** Restores a chunk. The result is 1 if the key has been written, and otherwise 0. */
export interface Load {
  readonly kind: 'load';
  readonly chunk: Chunk;
  /** The start of the restore. A key that was written later keeps its value. */
  readonly time: HybridTime;
  /** Whether any live value is kept. */
  readonly keepsValue: boolean;
}

/**
 * Expires the due fields of a hash, and frees some of its expired fields. The result is the index
 * in FIELD_EXPIRIES. For the key of an intent, it finishes the intent (node/intent-upgrade.ts).
 */
export interface Expire {
  readonly kind: 'expire';
  readonly key: Buffer;
}

export const FIELD_EXPIRIES: readonly FieldExpiry[] = ['unchanged', 'freed', 'expired', 'deleted'];

const TASKS = ['sweep', 'copy', 'load', 'expire'] as const;

export function writeTask(w: ByteWriter, task: PageCommand['task']): void {
  w.u8(TASKS.indexOf(task.kind));
  if (task.kind === 'sweep') {
    for (const number of [task.id, task.pages.length, ...task.pages]) w.varint(number);
  } else if (task.kind === 'copy') w.bytes(encodeCursor(task.cursor));
  else if (task.kind === 'expire') w.bytes(task.key);
  else {
    writeChunk(w, task.chunk);
    w.varint(task.time);
    w.u8(Number(task.keepsValue));
  }
}

/** Throws BAD_BYTES. */
export function readTask(r: ByteReader): PageCommand['task'] {
  const kind = oneOf(TASKS, r.u8(), 'task');
  if (kind === 'sweep') return { kind, id: r.varint(), pages: readMany(r, () => r.varint()) };
  if (kind === 'copy') return { kind, cursor: decodeCursor(r.bytes()) };
  if (kind === 'expire') return { kind, key: Buffer.from(r.bytes()) };
  return { kind, chunk: readChunk(r), time: r.varint(), keepsValue: r.u8() === 1 };
}

/** Returns the approximate size of the encoded task. */
export function sizeOfTask(task: PageCommand['task']): number {
  if (task.kind === 'expire') return task.key.length;
  if (task.kind !== 'load')
    return 5 * (task.kind === 'sweep' ? task.pages : task.cursor.unread).length;
  const { pages, value } = task.chunk;
  return pages.reduce((sum, [, bytes]) => sum + bytes.length, value?.value.length ?? 0);
}
