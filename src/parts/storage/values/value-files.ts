// The value files of an open engine, with reference counts. A value file is kept as long as any
// table refers to it, including old tables that a reader still uses. When the last such table
// is gone, the file is deleted.
//
// If a value file cannot be opened, or some of its values could not be moved, only that file's
// values are affected: reading a corrupt value fails with CORRUPTION. Compaction then moves no more
// values out of that file.

import { messageOf } from '../../../base/errors.ts';
import type { Host } from '../../../base/host/host.ts';
import { ByteLimitedQueue } from '../../../base/lists/byte-limited-queue.ts';
import type { CorruptRange } from '../engine.ts';
import type { Stored } from '../engine-key.ts';
import type { OpenFiles } from '../files/open-files.ts';
import type { DamageFinding, DamageFindings } from '../health/damage-findings.ts';
import { corruption, openOrCorruption } from '../storage-errors.ts';
import type { KeyState, ValueUse } from '../table-entry.ts';
import { openValueFile, ValueFile, valuesName } from './value-file.ts';
import { decodePointer, type ValuePointer } from './value-pointer.ts';

/**
 * The bytes of large values that are read at the same time, which are enough to keep a disk busy. A
 * request learns the size of a value only when it has the value, so without a limit a hundred reads
 * would take gigabytes before the request could drop any of them.
 */
const LARGE_READS_BYTES_MAX = 16 * 1024 * 1024;

export type Damage = Pick<CorruptRange, 'file' | 'extent'>;

/** What the directory and the manifest say about the files. */
export interface KnownFiles {
  readonly isThere: (name: string) => boolean;
  readonly sizes?: ReadonlyMap<number, number> | undefined;
}

interface HeldFile {
  /** The file, or the error that prevented opening it. */
  readonly content: ValueFile | Error;
  /** Number of open tables that refer to the file. */
  tables: number;
}

export class ValueFiles {
  readonly #host: Pick<Host, 'disk' | 'log'>;
  readonly #openFiles: OpenFiles;
  readonly #findings: DamageFindings;
  readonly #files = new Map<number, HeldFile>();
  readonly #largeReads = new ByteLimitedQueue({ bytesMax: LARGE_READS_BYTES_MAX });
  /** Each read of a key may ask for the size and the damage, so neither takes a pass over files. */
  #bytes = 0;
  /** The files that could not be opened or are quarantined. */
  readonly #damaged = new Set<number>();

  constructor(host: Pick<Host, 'disk' | 'log'>, findings: DamageFindings, openFiles: OpenFiles) {
    this.#host = host;
    this.#openFiles = openFiles;
    this.#findings = findings;
  }

  /** The sizes of the files that could be opened, for the manifest. */
  sizes(): Map<number, number> {
    const sizes = new Map<number, number>();
    for (const [number, { content }] of this.#files) {
      if (!(content instanceof Error)) sizes.set(number, content.bytes);
    }
    return sizes;
  }

  /** The files from which values may be moved. `bytes` counts all records, including garbage. */
  get readable(): { readonly number: number; readonly bytes: number }[] {
    return [...this.#files.values()].flatMap(({ content }) => {
      if (content instanceof Error || this.#damaged.has(content.number)) return [];
      return [{ number: content.number, bytes: content.recordsBytes }];
    });
  }

  get count(): number {
    return this.#files.size;
  }

  /** Total size of the files that could be opened. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Whether any value file is known to be corrupt. */
  get isDamaged(): boolean {
    return this.#damaged.size > 0;
  }

  /** Whether the file could not be opened or is quarantined. */
  isDamagedFile(number: number): boolean {
    return this.#damaged.has(number);
  }

  /** The numbers of the files that could not be opened or are quarantined. */
  get damagedNumbers(): number[] {
    return [...this.#files.keys()].filter((number) => this.isDamagedFile(number));
  }

  /** Returns the files in `uses` that could not be opened or are quarantined. */
  damagedOf(uses: readonly ValueUse[]): Damage[] {
    return uses.flatMap(({ file: number }): Damage[] => {
      const held = this.#files.get(number);
      const file = valuesName(number);
      if (held?.content instanceof Error) return [{ file, extent: 'whole' }];
      return this.#damaged.has(number) ? [{ file, extent: 'part' }] : [];
    });
  }

  /**
   * Increments the reference counts of the files that a table refers to, and opens those whose size
   * is unknown. Resolves to an error if a new file is corrupt. Rejects with IO_ERROR, NEWER_FORMAT
   * or OLDER_FORMAT after releasing the files.
   */
  async hold(uses: readonly ValueUse[], known: KnownFiles): Promise<Error | undefined> {
    const held: ValueUse[] = [];
    let damage: Error | undefined;
    try {
      for (const use of uses) {
        damage = (await this.#hold(use.file, known)) ?? damage;
        held.push(use);
      }
      return damage;
    } catch (error) {
      await this.release(held, false);
      throw error;
    }
  }

  /**
   * Releases the files that a closed table refers to. With `removes`, files without other
   * references are deleted.
   */
  async release(uses: readonly ValueUse[], removes: boolean): Promise<void> {
    // All counts are updated before the first await, because other tables may release files
    // concurrently.
    const unreferenced: { readonly file: number; readonly content: HeldFile['content'] }[] = [];
    for (const { file } of uses) {
      const held = this.#files.get(file) as HeldFile;
      held.tables -= 1;
      if (held.tables > 0) continue;
      this.#files.delete(file);
      this.#damaged.delete(file);
      if (!(held.content instanceof Error)) this.#bytes -= held.content.bytes;
      unreferenced.push({ file, content: held.content });
    }
    for (const { file, content } of unreferenced) await this.#close(file, content, removes);
  }

  /** Quarantines a damaged file, so that compaction does not move its values. */
  quarantine(number: number, finding: Omit<DamageFinding, 'file'>): void {
    if (this.#files.has(number)) this.#damaged.add(number);
    this.#findings.record({ file: valuesName(number), ...finding });
  }

  /** Returns the value to which `state` points. Throws or rejects with CORRUPTION or IO_ERROR. */
  stored({ sequence, value }: KeyState): Stored | Promise<Stored> {
    const read = this.read(decodePointer(value));
    if (read instanceof Promise) return read.then((later) => ({ sequence, value: later }));
    return { sequence, value: read };
  }

  /** Reads the value at `pointer`. Throws or rejects with CORRUPTION or IO_ERROR. */
  read(pointer: ValuePointer): Buffer | Promise<Buffer> {
    const content = this.#files.get(pointer.file)?.content;
    if (content === undefined) throw corruption(valuesName(pointer.file), 'no table lists it');
    if (content instanceof Error) throw content;
    return content.read(pointer, this.#largeReads);
  }

  async #hold(number: number, { isThere, sizes }: KnownFiles): Promise<Error | undefined> {
    const known = this.#files.get(number);
    if (known !== undefined) {
      known.tables += 1;
      return undefined;
    }
    const content = isThere(valuesName(number))
      ? await this.#open(number, sizes?.get(number))
      : missing(number);
    this.#files.set(number, { content, tables: 1 });
    if (!(content instanceof Error)) {
      this.#bytes += content.bytes;
      return undefined;
    }
    this.#damaged.add(number);
    this.#findings.record({ file: valuesName(number), why: content.message, foundBy: 'open' });
    return content;
  }

  #open(number: number, bytes: number | undefined): ValueFile | Promise<ValueFile | Error> {
    const name = valuesName(number);
    if (bytes !== undefined) return new ValueFile(this.#openFiles.file(name), number, bytes);
    return openOrCorruption(name, () => openValueFile(this.#openFiles, number));
  }

  async #close(number: number, content: ValueFile | Error, removes: boolean): Promise<void> {
    const file = valuesName(number);
    try {
      if (!(content instanceof Error)) await content.close();
      if (removes) await this.#host.disk.remove(file);
    } catch (error) {
      // The file is removed the next time the engine starts.
      this.#host.log.warn('values-not-removed', { file, why: messageOf(error) });
    }
  }
}

function missing(number: number): Error {
  return corruption(valuesName(number), 'missing, though a table refers to it');
}
