// The source of the objects on which a write set is built: the copies of a leader (batch-reads.ts),
// or the leaders of several groups (cross-group/remote-reads.ts).

import type { Slot } from '../../../base/ids.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { HeadCache } from '../../../parts/datatypes/head-cache.ts';
import type { WriteTimes } from '../log/write-times.ts';
import type { BatchRecord } from './batch-record.ts';

export interface Reads {
  readonly context: ReplicationContext;
  readonly keyspace: Keyspace;
  readonly records: Map<string, BatchRecord>;
  readonly heads: HeadCache;
  /** The size of the keys and objects that have been read. */
  bytes: number;
  /** The highest position that any object or watermark claims to have seen. */
  readonly highestPosition: number;
  /** Returns the cluster time for a new run. */
  nowMs(): number;
  /** Begins to read a record. If it is still loading afterwards, load() completes it. */
  read(record: BatchRecord, key: Buffer): void;
  /** Completes a record with an object that needs no check. */
  adopt(record: BatchRecord, object: StoredObject, bytes: number): void;
  /** Makes load() wait for the promise, which must not reject. */
  waitFor(work: Promise<unknown>): void;
  /**
   * Resolves when no record is loading. A record is unread again if its read is slow, or if the
   * objects have grown beyond `bytesMax`.
   */
  load(bytesMax: number): Promise<void>;
  /** Whether later batches may use the record's object without reading it again. */
  mayCache(record: BatchRecord): boolean;
  /** See SuccessorOptions.purgedTime. */
  purgedTimeOf(record: BatchRecord): number;
  /** See StaleWriteGuard.erasedTimeOf(). */
  erasedTimeOf(record: BatchRecord, positions: Pick<WriteTimes, 'timeOf'>): number;
  /** Returns the position up to which the last flush has erased the log's writes, or 0. */
  flushedPositionIn(slot: Slot): number;
}
