// Fills a data directory by writing tables and the manifest directly, which is many times faster
// than the path through the log, the memtables and compaction. The directory must have an identity
// and no tables, and its engine must be closed. The writes in its log are discarded.

import { ok } from 'node:assert/strict';
import type { Disk } from '../../../src/base/host/host.ts';
import { OBJECT_FILTER } from '../../../src/cluster/node/expiry/object-filter.ts';
import { ChangeView } from '../../../src/parts/storage/change-view.ts';
import type { Put } from '../../../src/parts/storage/engine-key.ts';
import { EntrySpan } from '../../../src/parts/storage/entry-span.ts';
import { readIdentity, writeIdentity } from '../../../src/parts/storage/files/identity-file.ts';
import { segmentNumberOf } from '../../../src/parts/storage/log/log-format.ts';
import { LogSegment } from '../../../src/parts/storage/log/log-segment.ts';
import { Summary } from '../../../src/parts/storage/slot-summary.ts';
import { TableWriter } from '../../../src/parts/storage/sstable/table-writer.ts';
import {
  type TableInfo,
  tableKeyOf,
  tableName,
  VALUE,
} from '../../../src/parts/storage/table-entry.ts';
import { EMPTY_MANIFEST, writeManifest } from '../../../src/parts/storage/tables/manifest.ts';

export class DirectTables {
  readonly #disk: Disk;
  readonly #tables: TableInfo[] = [];
  readonly #summary = new Summary();
  #sequence = 0;

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  /**
   * Writes a table without compression. The puts are in key order, and count as newer than those of
   * all tables before.
   */
  async add(level: number, puts: Iterable<Put>, expectedEntries: number): Promise<void> {
    const number = this.#tables.length + 1;
    const file = await this.#disk.create(tableName(number));
    try {
      const options = { compression: false, expectedEntries, expiry: OBJECT_FILTER };
      const writer = new TableWriter(file, number, options);
      const entry = new EntrySpan();
      const change = new ChangeView();
      for (const put of puts) {
        this.#sequence += 1;
        this.#summary.apply(change.of(put));
        const key = tableKeyOf(put);
        const writing = writer.add(
          entry.of({
            key,
            kind: VALUE,
            sequence: this.#sequence,
            value: put.value,
          }),
        );
        if (writing !== undefined) await writing;
      }
      this.#tables.push({ ...(await writer.finish()), level, droppedUpTo: 0 });
    } finally {
      await file.close();
    }
  }

  /** Leaves the directory as a clean shutdown does. `newestTime` is the time of the last write. */
  async finish(newestTime = 0): Promise<void> {
    const disk = this.#disk;
    const identity = await readIdentity(disk);
    ok(identity !== undefined, 'the directory has an identity');
    for (const name of await disk.list()) {
      if (segmentNumberOf(name) !== undefined) await disk.remove(name);
    }
    await (await LogSegment.create(disk, EMPTY_MANIFEST.firstSegment)).close();
    this.#summary.noteTime(newestTime);
    await writeManifest(disk, {
      ...EMPTY_MANIFEST,
      flushedSequence: this.#sequence,
      nextTable: this.#tables.length + 1,
      tables: this.#tables.map((info) => ({ info, isSuspect: false })),
      summary: this.#summary.sealed(),
    });
    await writeIdentity(disk, { ...identity, closedAt: this.#sequence });
  }
}
