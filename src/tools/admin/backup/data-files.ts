// The data files of a locked backup directory: their names, their indexes, and the compactions that
// run in the background. A compaction only writes new files. They take effect when a later manifest
// lists them instead of the inputs, so a crash at any moment loses only work.

import { hasCode, messageOf } from '../../../base/errors.ts';
import { dataFileName } from './backup-directory.ts';
import { type BackupStore, readAhead, type StoreWriter } from './backup-store.ts';
import { type CompactionRequest, compact, findFullTier, isMostlyOverhead } from './compaction.ts';
import { findReleaseOfFile } from './needed-release.ts';
import { type IndexedFile, RunWriter } from './run-writer.ts';
import { SavedSlots } from './saved-slots.ts';
import { type ManifestFile, readIndex, type StoredPart } from './slot-file.ts';

/** A failed compaction has probably filled the disk, which must not happen with each backup. */
const RETRY_DELAY_MS = 600_000;

interface Compaction {
  readonly inputs: ReadonlySet<string>;
  /** The number of the last run of the inputs, which the output inherits. */
  readonly run: number;
  readonly writer: RunWriter;
  readonly controller: AbortController;
  /** Never rejects. */
  readonly done: Promise<void>;
  outcome?: 'finished' | { readonly error: unknown };
}

export class DataFiles {
  readonly #store: BackupStore;
  readonly #writer: StoreWriter;
  readonly #indexes = new Map<string, readonly StoredPart[]>();
  readonly #compactions = new Set<Compaction>();
  #lastNumber = 0;
  #retryAtMs = 0;

  constructor(store: BackupStore, writer: StoreWriter) {
    this.#store = store;
    this.#writer = writer;
  }

  get lastNumber(): number {
    return this.#lastNumber;
  }

  /** Makes new files get numbers after `lastUsed`. */
  skipNumbers(lastUsed: number): void {
    this.#lastNumber = Math.max(this.#lastNumber, lastUsed);
  }

  beginRun(run: number, prefix: 'slots' | 'merged' = 'slots'): RunWriter {
    return new RunWriter(this.#writer, run, () => dataFileName(prefix, ++this.#lastNumber));
  }

  /** Returns the finished files of a run, and remembers their indexes. */
  collect({ finished }: RunWriter): ManifestFile[] {
    for (const { file, parts } of finished) this.#indexes.set(file.name, parts);
    return finished.map(({ file }) => file);
  }

  /** Rejects with CORRUPTION. */
  async readIndex(name: string): Promise<readonly StoredPart[]> {
    const parts = this.#indexes.get(name) ?? (await readIndex(this.#store, name));
    this.#indexes.set(name, parts);
    return parts;
  }

  /** Returns the files, each with the release that it needs, unless the file cannot be read. */
  async addNeededReleases(
    files: readonly ManifestFile[],
    warnings: string[],
  ): Promise<ManifestFile[]> {
    const described: ManifestFile[] = [];
    for (const file of files) {
      try {
        const neededRelease =
          file.neededRelease ??
          (await findReleaseOfFile(this.#store, await this.readIndex(file.name)));
        described.push({ ...file, neededRelease });
      } catch (error) {
        warnings.push(`${file.name} of an earlier backup could not be read: ${messageOf(error)}`);
        // A file without a tag is verified before it is reused.
        const isDamaged = hasCode(error, 'CORRUPTION') || hasCode(error, 'BAD_BYTES');
        described.push(isDamaged ? { ...file, etag: undefined } : file);
      }
    }
    return described;
  }

  /** Builds the index of a backup with these files, and forgets the indexes of other files. */
  async readSlots(files: readonly ManifestFile[]): Promise<SavedSlots> {
    const names = new Set(files.map(({ name }) => name));
    for (const name of this.#indexes.keys()) if (!names.has(name)) this.#indexes.delete(name);
    const saved = new SavedSlots();
    for await (const parts of readAhead(names, (name) => this.readIndex(name))) saved.add(parts);
    return saved;
  }

  /** Starts a compaction if it is due. Small runs are merged while a large compaction goes on. */
  async startCompaction(
    files: readonly ManifestFile[],
    saved: SavedSlots,
    keyspaces: CompactionRequest['keyspaces'],
  ): Promise<void> {
    if (performance.now() < this.#retryAtMs) return;
    const busyRun = Math.max(...this.#compactions.values().map(({ run }) => run));
    const isFull =
      this.#compactions.size === 0 && isMostlyOverhead(files, saved.partsOf(keyspaces));
    const chosen = isFull ? files : findFullTier(files.filter(({ run = 0 }) => run > busyRun));
    if (chosen.length === 0) return;
    const inputs: IndexedFile[] = [];
    for (const file of chosen) inputs.push({ file, parts: await this.readIndex(file.name) });
    const run = chosen.at(-1)?.run ?? 0;
    const writer = this.beginRun(run, 'merged');
    const controller = new AbortController();
    const done = compact({
      store: this.#store,
      inputs,
      keyspaces,
      writer,
      signal: controller.signal,
    }).then(
      () => {
        compaction.outcome = 'finished';
      },
      (error) => {
        compaction.outcome = { error };
      },
    );
    const names = new Set(chosen.map(({ name }) => name));
    const compaction: Compaction = { inputs: names, run, writer, controller, done };
    this.#compactions.add(compaction);
  }

  /** Returns the files with the results of the finished compactions in place of their inputs. */
  applyCompactions(files: readonly ManifestFile[], warnings: string[]): ManifestFile[] {
    let result = [...files];
    for (const compaction of this.#compactions) {
      const { inputs, outcome, writer } = compaction;
      if (outcome === undefined) continue;
      this.#compactions.delete(compaction);
      if (outcome === 'finished') {
        result = [...result.filter(({ name }) => !inputs.has(name)), ...this.collect(writer)];
        continue;
      }
      warnings.push(`the files of the backup were not merged: ${messageOf(outcome.error)}`);
      this.#retryAtMs = performance.now() + RETRY_DELAY_MS;
      if (!hasCode(outcome.error, 'CORRUPTION')) continue;
      // A file without a tag is verified before it is reused.
      result = result.map((file) => (inputs.has(file.name) ? { ...file, etag: undefined } : file));
    }
    return result.sort((a, b) => (a.run ?? 0) - (b.run ?? 0));
  }

  /** Whether a compaction may read or have written the file. */
  isInUse(name: string): boolean {
    return this.#compactions
      .values()
      .some(({ inputs, writer }) => inputs.has(name) || writer.names.has(name));
  }

  async waitForCompactions(): Promise<void> {
    for (const { done } of this.#compactions) await done;
  }

  async cancelCompactions(): Promise<void> {
    for (const { controller } of this.#compactions) controller.abort();
    await this.waitForCompactions();
    this.#compactions.clear();
  }
}
