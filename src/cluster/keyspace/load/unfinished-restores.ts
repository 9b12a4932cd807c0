// Remembers which restore has begun in a keyspace and has not ended, so that the same command may
// continue it although the keyspace has keys. Every live member stores the begin and the end, and
// the latest record wins. A flush of the keyspace also ends its restore, unless it deletes the keys
// one by one because a member is down. After such a flush, or if only members that have missed the
// end respond, the same command continues without asking for `--missing`. If all records are lost,
// it asks for that option.
//
// The records in slot 0 of keyspace 255:
//
//   key     15 │ u8 keyspace
//   value   varint time │ bytes source, which is empty after the end │ the flush watermark

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { LOAD_RELEASE } from '../../../base/release.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import { readVector, writeVector } from '../../../dynamo/causality/vector-format.ts';
import { descends } from '../../../dynamo/causality/version-vector.ts';
import { PURGE_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { EngineKey } from '../../../parts/storage/engine-key.ts';
import type { LoadLink, RemoteStep } from './load-link.ts';

const RECORD_KIND = 0x15;
const ENDED = '';
const NOT_RECORDED = new KvorumError(
  'NO_ANSWER',
  'no member could record the state of the restore',
  'Run the command again when "kvorum status" shows a healthy cluster.',
);

interface RestoreRecord {
  readonly keyspace: KeyspaceNumber;
  readonly time: HybridTime;
  /** The command's name for the keys that it restores, or ENDED. */
  readonly source: string;
}

export class UnfinishedRestores {
  readonly #context: ReplicationContext;
  readonly #link: LoadLink;
  readonly #read: RemoteStep<readonly KeyspaceNumber[], RestoreRecord[]>;
  readonly #write: RemoteStep<readonly RestoreRecord[], void>;
  /** Writes take turns, because each reads the records that it replaces. */
  #lastWrite: Promise<unknown> = Promise.resolve();

  constructor(context: ReplicationContext, link: LoadLink) {
    this.#context = context;
    this.#link = link;
    this.#read = link.defineStep('read-restores', async (keyspaces: readonly KeyspaceNumber[]) => {
      const records = await Promise.all(keyspaces.map((keyspace) => this.#readRecord(keyspace)));
      return records.filter((record) => record !== undefined);
    });
    this.#write = link.defineStep('write-restores', (records: readonly RestoreRecord[]) => {
      const writing = this.#lastWrite.then(() => this.#writeRecords(records));
      this.#lastWrite = Promise.allSettled([writing]);
      return writing;
    });
  }

  /** Returns the sources by their keyspaces, or undefined if the cluster keeps no records yet. */
  async list(): Promise<Map<KeyspaceNumber, string> | undefined> {
    const { view } = this.#context;
    if (!view.hasRelease(LOAD_RELEASE)) return undefined;
    const keyspaces = view.keyspaces.map(({ number }) => number);
    const reports = await this.#link.askLiveMembers((member) => this.#read(member, keyspaces));
    // A member that has only caught up with an earlier flush takes its record for ended, so a
    // source sorts after an end of the same time.
    const records = [...reports.values()].flat();
    records.sort((a, b) => a.time - b.time || a.source.length - b.source.length);
    const latest = new Map(records.map(({ keyspace, source }) => [keyspace, source]));
    return new Map(latest.entries().filter(([, source]) => source !== ENDED));
  }

  /**
   * Resolves when the records are durable on all members that can store them. Rejects with
   * NO_ANSWER if no member can.
   */
  async begin(sources: ReadonlyMap<KeyspaceNumber, string>): Promise<void> {
    const { replica, view } = this.#context;
    if (!view.hasRelease(LOAD_RELEASE)) return;
    const time = replica.hybridClock.next();
    const records = [...sources].map(([keyspace, source]) => ({ keyspace, time, source }));
    const stored = await this.#link.askLiveMembers((member) => this.#write(member, records));
    if (stored.size === 0) throw NOT_RECORDED;
  }

  end(keyspaces: readonly KeyspaceNumber[]): Promise<void> {
    return this.begin(new Map(keyspaces.map((keyspace) => [keyspace, ENDED])));
  }

  async #readRecord(keyspace: KeyspaceNumber): Promise<RestoreRecord | undefined> {
    const { engine, watermarks } = this.#context;
    const stored = await engine.get(keyOf(keyspace));
    if (stored === undefined) return undefined;
    const r = new ByteReader(stored.value);
    const time = r.varint();
    const source = r.bytes().toString();
    const isFlushed = !descends(readVector(r), watermarks.keyspaceWatermarkOf(keyspace));
    return { keyspace, time, source: isFlushed ? ENDED : source };
  }

  async #writeRecords(records: readonly RestoreRecord[]): Promise<void> {
    const { engine, stalls, watermarks } = this.#context;
    const writes = records.map(async ({ keyspace, source, time }) => {
      const before = await this.#readRecord(keyspace);
      if (before !== undefined && before.time > time) return;
      const w = new ByteWriter(128);
      w.varint(time);
      w.bytes(Buffer.from(source));
      writeVector(w, watermarks.keyspaceWatermarkOf(keyspace));
      const growth = before === undefined ? 1 : 0;
      const put = { ...keyOf(keyspace), kind: 'put', value: w.view(), growth } as const;
      // The end follows the last keys of the restore, which may have filled the memtables.
      await stalls.run(put.value.length, () => engine.write([put], time, 'drop').durable);
    });
    await Promise.all(writes);
  }
}

function keyOf(keyspace: KeyspaceNumber): EngineKey {
  return { keyspace: PURGE_KEYSPACE, slot: 0 as Slot, key: Buffer.of(RECORD_KIND, keyspace) };
}
