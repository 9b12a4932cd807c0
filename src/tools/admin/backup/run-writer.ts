// Writes a run: the data files of one backup or one compaction, which have their slots in order.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { SlotPart } from '../../../cluster/keyspace/slot-reads/slot-part.ts';
import type { StoreWriter } from './backup-store.ts';
import { BASE_RELEASE, findReleaseOfPart } from './needed-release.ts';
import { type ManifestFile, type PartKind, SlotFileWriter, type StoredPart } from './slot-file.ts';

/** A file is finished at the end of a slot once it has this size, and then outlasts a crash. */
const FILE_BYTES = 64 * 1024 * 1024;

export interface IndexedFile {
  readonly file: ManifestFile;
  readonly parts: readonly StoredPart[];
}

export class RunWriter {
  readonly finished: IndexedFile[] = [];
  /** The names of all files, including the unfinished file. */
  readonly names = new Set<string>();
  readonly #store: StoreWriter;
  readonly #run: number;
  readonly #nameNextFile: () => string;
  #writer: SlotFileWriter | undefined;
  /** The release that the unfinished file needs. */
  #neededRelease = BASE_RELEASE;

  constructor(store: StoreWriter, run: number, nameNextFile: () => string) {
    this.#store = store;
    this.#run = run;
    this.#nameNextFile = nameNextFile;
  }

  /** Calls `addParts`, and finishes the last file. A failure removes the unfinished file. */
  async write<Result>(addParts: () => Promise<Result>): Promise<Result> {
    try {
      const result = await addParts();
      await this.#finishFile();
      return result;
    } catch (error) {
      await this.#writer?.abandon();
      throw error;
    }
  }

  /** Returns the stored size of the part. */
  async add(keyspace: KeyspaceNumber, kind: PartKind, part: SlotPart): Promise<number> {
    if (this.#writer === undefined) {
      const name = this.#nameNextFile();
      this.names.add(name);
      this.#writer = await SlotFileWriter.create(this.#store, name);
    }
    this.#neededRelease = Math.max(this.#neededRelease, findReleaseOfPart(part));
    const { length } = await this.#writer.add(keyspace, kind, part);
    if (part.isLast && this.#writer.bytes >= FILE_BYTES) await this.#finishFile();
    return length;
  }

  async #finishFile(): Promise<void> {
    const writer = this.#writer;
    if (writer === undefined) return;
    const details = { run: this.#run, checkedAtMs: Date.now(), neededRelease: this.#neededRelease };
    const file = { ...(await writer.finish()), ...details };
    this.finished.push({ file, parts: writer.parts });
    this.#writer = undefined;
    this.#neededRelease = BASE_RELEASE;
  }
}
