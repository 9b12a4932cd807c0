// This member's records of the restores that have begun or ended (unfinished-restores.ts). They are
// in slot 0 of keyspace 255. The records of imports (finished-imports.ts) have another first byte.
//
//   key     15 │ u8 keyspace
//   value   varint time │ bytes source, which is empty after the end │ the flush watermark │
//           the union of the purge watermarks
//
// A record that release 0.6.0 has stored lacks the last field. The flush watermark then stands for
// it, so every purge since the last flush counts as later than the record.

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SerialQueue } from '../../../base/serial-queue.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import { readVector, writeVector } from '../../../dynamo/causality/vector-format.ts';
import {
  descends,
  EMPTY_VECTOR,
  mergeVectors,
  type VersionVector,
} from '../../../dynamo/causality/version-vector.ts';
import type { RecordKey } from '../../../dynamo/local-data/node-engine.ts';
import { PURGE_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';

const RECORD_KIND = 0x15;
export const ENDED = '';

export interface RestoreRecord {
  readonly keyspace: KeyspaceNumber;
  readonly time: HybridTime;
  /** The command's name for the keys that it restores, or ENDED. */
  readonly source: string;
  /** See DeletesQuery. The record of an end needs none. */
  readonly purged?: VersionVector;
}

export class RestoreRecords {
  readonly #context: ReplicationContext;
  readonly #kind: number;
  /** The flush watermarks of the unfinished restores that were read or written since the start. */
  readonly #unfinished = new Map<KeyspaceNumber, VersionVector>();
  /** Operations take turns, because a write reads the record that it replaces. */
  readonly #queue = new SerialQueue();

  constructor(context: ReplicationContext, kind = RECORD_KIND) {
    this.#context = context;
    this.#kind = kind;
  }

  /** Whether the record that was last read or written says so, and no flush has followed it. */
  isUnfinished(keyspace: KeyspaceNumber): boolean {
    const flushed = this.#unfinished.get(keyspace);
    if (flushed === undefined) return false;
    return descends(flushed, this.#context.watermarks.keyspaceWatermarkOf(keyspace));
  }

  /** Rejects with the errors of Engine.get. */
  read(keyspaces: readonly KeyspaceNumber[]): Promise<RestoreRecord[]> {
    return this.#queue.run(async () => {
      const records = await Promise.all(keyspaces.map((keyspace) => this.#readOne(keyspace)));
      return records.filter((record) => record !== undefined);
    });
  }

  /** Keeps the later records. Resolves when the others are durable. */
  write(records: readonly RestoreRecord[]): Promise<void> {
    return this.#queue.run(async () => {
      await Promise.all(records.map((record) => this.#writeOne(record)));
    });
  }

  async #readOne(keyspace: KeyspaceNumber): Promise<RestoreRecord | undefined> {
    const stored = await this.#context.engine.get(keyOf(this.#kind, keyspace));
    this.#unfinished.delete(keyspace);
    if (stored === undefined) return undefined;
    const r = new ByteReader(stored.value);
    const time = r.varint();
    const source = r.bytes().toString();
    const flushed = readVector(r);
    const purged = r.left > 0 ? readVector(r) : flushed;
    if (source !== ENDED) this.#unfinished.set(keyspace, flushed);
    return { keyspace, time, source: this.isUnfinished(keyspace) ? source : ENDED, purged };
  }

  async #writeOne({ keyspace, purged = EMPTY_VECTOR, source, time }: RestoreRecord): Promise<void> {
    const { engine, stalls, watermarks } = this.#context;
    const before = await this.#readOne(keyspace);
    if (before !== undefined && before.time > time) return;
    const flushed = watermarks.keyspaceWatermarkOf(keyspace);
    const w = new ByteWriter(128);
    w.varint(time);
    w.bytes(Buffer.from(source));
    writeVector(w, flushed);
    writeVector(w, mergeVectors(purged, flushed));
    const growth = before === undefined ? 1 : 0;
    const put = { ...keyOf(this.#kind, keyspace), kind: 'put', value: w.view(), growth } as const;
    // The end follows the last keys of the restore, which may have filled the memtables.
    await stalls.run(put.value.length, () => engine.write([put], time, 'drop').durable);
    if (source === ENDED) this.#unfinished.delete(keyspace);
    else this.#unfinished.set(keyspace, flushed);
  }
}

function keyOf(kind: number, keyspace: KeyspaceNumber): RecordKey {
  return { keyspace: PURGE_KEYSPACE, slot: 0 as Slot, key: Buffer.of(kind, keyspace) };
}
