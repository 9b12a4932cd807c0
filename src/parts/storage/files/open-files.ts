// Bounds the descriptors of immutable files: tables and value files. A file is opened by its first
// read, and closed when others need its descriptor, unless a read is in flight. So a file must stay
// in the directory until close() has been called for it.
//
// Files are closed in the order in which they were opened, but one that has been read since its
// last turn is passed over once (CLOCK).

import { assert } from '../../../base/assert.ts';
import { hasCode } from '../../../base/errors.ts';
import type { Disk, DiskFile, ReadListener } from '../../../base/host/host.ts';
import { corruption, engineClosed } from '../storage-errors.ts';

/** The default for the files that an engine keeps open for reads. */
export const OPEN_FILES_MAX = 512;
/** A compaction keeps this many tables open, and as many value files. */
export const JOB_OPEN_FILES_MAX = 16;

/** A number of files, or a function that returns it. The result may grow, but must not shrink. */
export type OpenFilesMax = number | (() => number);

export class OpenFiles {
  readonly disk: Disk;
  readonly #countMax: () => number;
  /** The files that have a descriptor, in the order in which they are considered for closing. */
  readonly #open = new Set<ImmutableFile>();
  /** Number of descriptors, including those that are being opened or closed. */
  #count = 0;
  readonly #waiting: (() => void)[] = [];

  constructor(disk: Disk, countMax: OpenFilesMax) {
    this.disk = disk;
    this.#countMax = typeof countMax === 'number' ? () => countMax : countMax;
    assert(this.#countMax() >= 1, 'at least one file may be open');
  }

  /** Returns a file without opening it. */
  file(name: string): ImmutableFile {
    return new ImmutableFile(this, name);
  }

  /** Resolves when the caller may open a descriptor. It must call release() after closing it. */
  reserve(): Promise<void> | undefined {
    if (this.#count < this.#countMax()) {
      this.#count += 1;
      return undefined;
    }
    const reserved = new Promise<void>((resolve) => this.#waiting.push(resolve));
    this.#closeOne();
    return reserved;
  }

  release(): void {
    const next = this.#waiting.shift();
    if (next === undefined) this.#count -= 1;
    else next();
  }

  noteOpened(file: ImmutableFile): void {
    this.#open.add(file);
  }

  noteClosing(file: ImmutableFile): void {
    this.#open.delete(file);
  }

  /** Whether more files wait for a descriptor than descriptors are about to be free. */
  get isShort(): boolean {
    return this.#waiting.length > this.closingCount;
  }

  /** Number of descriptors that are being closed. */
  closingCount = 0;

  /** Closes the descriptor of one idle file, preferably not recently read. Busy files stay open. */
  #closeOne(): void {
    let turnsLeft = 2 * this.#open.size;
    for (const file of this.#open) {
      if (turnsLeft-- === 0) return;
      if (!file.wasRead && file.isIdle) {
        file.closeDescriptor();
        return;
      }
      file.wasRead = false;
      this.#open.delete(file);
      this.#open.add(file);
    }
  }
}

/** A file that is read like a DiskFile. Reads also fail with CORRUPTION if the file is missing. */
export class ImmutableFile {
  readonly name: string;
  wasRead = false;
  readonly #files: OpenFiles;
  #descriptor: DiskFile | undefined;
  #opening: Promise<DiskFile> | undefined;
  #closing: Promise<void> | undefined;
  /** Number of reads in flight, including those that wait for the descriptor. */
  #reads = 0;
  /** Set by close(), and called when no read is in flight. */
  #onIdle: (() => void) | undefined;
  #closed: Promise<void> | undefined;

  constructor(files: OpenFiles, name: string) {
    this.#files = files;
    this.name = name;
  }

  get isIdle(): boolean {
    return this.#reads === 0;
  }

  /** Returns undefined if the file has no descriptor. */
  readNow(into: Buffer, offset: number): number | undefined {
    this.wasRead = true;
    return this.#descriptor?.readNow(into, offset);
  }

  read(offset: number, length: number): Promise<Buffer> {
    return this.use((file) => file.read(offset, length));
  }

  readLater(offset: number, length: number, listener: ReadListener): void {
    const end = (result: Buffer | Error) => {
      this.#endRead();
      listener(result);
    };
    const file = this.#beginRead();
    if (file instanceof Promise) file.then((each) => each.readLater(offset, length, end), end);
    else file.readLater(offset, length, end);
  }

  /** Keeps the descriptor open while `read` runs, which must not wait for another file. */
  async use<T>(read: (file: DiskFile) => Promise<T>): Promise<T> {
    try {
      const file = this.#beginRead();
      return await read(file instanceof Promise ? await file : file);
    } finally {
      this.#endRead();
    }
  }

  /** Waits for the reads in flight and closes the file. Later reads fail with CLOSED. */
  close(): Promise<void> {
    this.#closed ??= this.#closeWhenIdle();
    return this.#closed;
  }

  /** The next read opens the file again. */
  closeDescriptor(): void {
    const descriptor = this.#descriptor;
    if (descriptor === undefined) return;
    const files = this.#files;
    const release = () => {
      files.closingCount -= 1;
      files.release();
    };
    this.#descriptor = undefined;
    files.noteClosing(this);
    files.closingCount += 1;
    // Nothing was written through the descriptor, so a failure to close it loses nothing.
    this.#closing = descriptor.close().then(release, release);
  }

  async #closeWhenIdle(): Promise<void> {
    if (!this.isIdle) {
      await new Promise<void>((resolve) => {
        this.#onIdle = resolve;
      });
    }
    this.closeDescriptor();
    await this.#closing;
  }

  #beginRead(): DiskFile | Promise<DiskFile> {
    this.#reads += 1;
    this.wasRead = true;
    if (this.#closed !== undefined) return Promise.reject(engineClosed());
    return this.#descriptor ?? (this.#opening ??= this.#open());
  }

  #endRead(): void {
    this.#reads -= 1;
    if (!this.isIdle) return;
    if (this.#files.isShort) this.closeDescriptor();
    this.#onIdle?.();
  }

  async #open(): Promise<DiskFile> {
    const files = this.#files;
    await files.reserve();
    try {
      this.#descriptor = await files.disk.open(this.name);
      files.noteOpened(this);
      return this.#descriptor;
    } catch (error) {
      files.release();
      const isMissing =
        hasCode(error, 'IO_ERROR') && !(await files.disk.list()).includes(this.name);
      throw isMissing ? corruption(this.name, 'the file is missing') : error;
    } finally {
      this.#opening = undefined;
    }
  }
}
