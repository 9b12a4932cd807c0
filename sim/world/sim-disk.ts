// The disk as one process run of a simulated node sees it. Operations take virtual time and never
// complete after the process has ended. Their effects on contents and names are implemented in
// sim-file.ts and sim-directory.ts.
//
// A sync covers only what was appended before it began. Code that relies on a sync for a later
// append loses data at a simulated crash.

import { assert } from '../../src/base/assert.ts';
import { KvorumError } from '../../src/base/errors.ts';
import { diskError } from '../../src/base/host/disk/node-disk-file.ts';
import type {
  Disk,
  DiskFile,
  DiskLock,
  DiskSpace,
  ReadListener,
} from '../../src/base/host/host.ts';
import { type LastingFault, type SimDirectory, THE_DIRECTORY } from './sim-directory.ts';
import { SimFile } from './sim-file.ts';
import { ORDERING_GAP_MS, type SimProcess } from './sim-process.ts';
import { SimReadQueue } from './sim-read-queue.ts';

/** The errno with which each lasting fault fails one kind of operation. */
type Errnos = Readonly<Partial<Record<LastingFault, string>>>;

const READING: Errnos = { failing: 'EIO' };
const CHANGING: Errnos = { ...READING, 'read-only': 'EROFS' };
const LISTING: Errnos = { ...READING, 'no-descriptors': 'EMFILE' };
/** Files are always opened for writing too. */
const OPENING: Errnos = { ...CHANGING, ...LISTING };

export class SimDisk implements Disk {
  readonly #directory: SimDirectory;
  readonly #process: SimProcess;
  readonly #queue: SimReadQueue;

  constructor(directory: SimDirectory, life: SimProcess) {
    this.#directory = directory;
    this.#process = life;
    this.#queue = new SimReadQueue(directory, life);
  }

  create(name: string): Promise<DiskFile> {
    return this.#perform(`creates ${name}`, () => {
      assertPlainName(name);
      checkFault(this.#directory, name, OPENING);
      if (this.#directory.find(name) !== undefined) throw failure(name, 'EEXIST');
      if (!this.#directory.hasRoomFor(1)) throw failure(name, 'ENOSPC');
      const file = new SimFile();
      this.#directory.change({ kind: 'create', name, file });
      return this.#openFile(name, file);
    });
  }

  open(name: string): Promise<DiskFile> {
    return this.#perform(`opens ${name}`, () => {
      checkFault(this.#directory, name, OPENING);
      return this.#openFile(name, this.#existing(name));
    });
  }

  list(): Promise<string[]> {
    return this.#perform('lists', () => {
      checkFault(this.#directory, THE_DIRECTORY, LISTING);
      return this.#directory.names();
    });
  }

  rename(from: string, to: string): Promise<void> {
    return this.#perform(`renames ${from} to ${to}`, () => {
      assertPlainName(to);
      checkFault(this.#directory, from, CHANGING);
      this.#directory.change({ kind: 'rename', from, to, file: this.#existing(from) });
    });
  }

  remove(name: string): Promise<void> {
    return this.#perform(`removes ${name}`, () => {
      checkFault(this.#directory, name, CHANGING);
      this.#existing(name);
      this.#directory.change({ kind: 'remove', name });
    });
  }

  syncDirectory(): Promise<void> {
    const changes = this.#directory.changes();
    const delayMs = this.#directory.randomLatencyMs(this.#directory.pace.syncMs);
    return this.#performAfter(delayMs, 'synced its directory', () => {
      checkFault(this.#directory, THE_DIRECTORY, OPENING);
      if (this.#directory.takeDirectoryFault()) throw failure(THE_DIRECTORY, 'EIO');
      this.#directory.makeDurable(changes);
    });
  }

  space(): Promise<DiskSpace> {
    return this.#perform('asks for its space', () => {
      const { capacityBytes: totalBytes } = this.#directory;
      return { freeBytes: this.#directory.freeBytes(), totalBytes };
    });
  }

  lock(): Promise<DiskLock> {
    return this.#perform('locks its directory', () => {
      if (this.#directory.lockedBy !== undefined) {
        const fix = 'Stop the other node, or give this one a data directory of its own (--data).';
        throw new KvorumError('DIRECTORY_LOCKED', `${this.#process.node} is in use`, fix);
      }
      this.#directory.lockedBy = this.#process;
      const release = () => this.#perform('unlocks its directory', () => this.#unlock());
      return { release, [Symbol.asyncDispose]: release };
    });
  }

  isKeepingUp(limitMs: number): boolean {
    return this.#queue.isKeepingUp(limitMs);
  }

  #openFile(name: string, file: SimFile): DiskFile {
    const disk = { directory: this.#directory, life: this.#process, queue: this.#queue };
    return new SimDiskFile(name, file, disk);
  }

  #unlock(): void {
    if (this.#directory.lockedBy === this.#process) this.#directory.lockedBy = undefined;
  }

  #existing(name: string): SimFile {
    const file = this.#directory.find(name);
    if (file === undefined) throw failure(name, 'ENOENT');
    return file;
  }

  #perform<T>(label: string, act: () => T): Promise<T> {
    const delayMs = this.#directory.randomLatencyMs(this.#directory.pace.appendMs);
    return this.#performAfter(delayMs, label, act);
  }

  #performAfter<T>(delayMs: number, label: string, act: () => T): Promise<T> {
    return this.#process.perform(delayMs, label, () => {
      return runUnlessFrozen(this.#directory, this.#process, act);
    }) as Promise<T>;
  }
}

interface DiskOfFile {
  readonly directory: SimDirectory;
  readonly life: SimProcess;
  readonly queue: SimReadQueue;
}

class SimDiskFile implements DiskFile {
  readonly name: string;
  /** The start of the name, such as `table` or `values`. */
  readonly #kind: string;
  readonly #file: SimFile;
  readonly #directory: SimDirectory;
  readonly #process: SimProcess;
  readonly #queue: SimReadQueue;
  #isClosed = false;
  /**
   * The time at which the last change completes. Changes complete in the order in which they
   * started.
   */
  #lastChangeEndsMs = 0;

  constructor(name: string, file: SimFile, { directory, life, queue }: DiskOfFile) {
    this.name = name;
    this.#kind = name.split('-', 1)[0] as string;
    this.#file = file;
    this.#directory = directory;
    this.#process = life;
    this.#queue = queue;
  }

  size(): number {
    return this.#file.length;
  }

  append(bytes: Buffer): Promise<void> {
    if (!this.#process.isAlive) return this.#never();
    const append = this.#file.beginAppend(bytes);
    return this.#performInOrder(`appended ${bytes.length} to ${this.name}`, () => {
      this.#checkChange(() => this.#file.abandon(append));
      if (this.#directory.hasRoomFor(bytes.length)) return this.#file.finishAppend(append);
      this.#file.finishAppend(append, this.#directory.randomShortWriteBytes());
      throw failure(this.name, 'ENOSPC');
    });
  }

  truncate(length: number): Promise<void> {
    if (!this.#process.isAlive) return this.#never();
    const cut = this.#file.beginTruncation(length);
    return this.#performInOrder(`cut ${this.name} to ${length}`, () => {
      this.#checkChange(() => this.#file.abandon(cut));
      this.#file.finishTruncation(cut);
    });
  }

  writeThrough(bytes: Buffer, offset: number): Promise<void> {
    if (!this.#process.isAlive) return this.#never();
    const write = this.#file.beginWrite(offset, bytes);
    const delayMs = this.#directory.randomLatencyMs(this.#directory.pace.syncMs);
    return this.#perform(delayMs, `wrote ${bytes.length} through to ${this.name}`, () => {
      if (this.#directory.fault === 'failing') this.#file.failWrite(write);
      this.#checkChange(() => this.#file.finishWrite(write, 0));
      const growth = Math.max(0, offset + bytes.length - this.#file.length);
      if (growth > 0 && !this.#directory.hasRoomFor(growth)) {
        const short = this.#directory.randomShortWriteBytes();
        this.#file.finishWrite(write, bytes.length - growth + short);
        throw failure(this.name, 'ENOSPC');
      }
      if (!this.#directory.takeSyncFault(this.name)) return this.#file.finishWrite(write);
      this.#file.failWrite(write);
      throw failure(this.name, 'EIO');
    });
  }

  read(offset: number, length: number, room?: Buffer): Promise<Buffer> {
    this.#directory.countRead(this.#kind, length);
    const delayMs = this.#directory.randomLatencyMs(this.#directory.pace.readMs);
    return this.#perform(delayMs, `read ${length} of ${this.name} at ${offset}`, () => {
      checkFault(this.#directory, this.name, READING);
      if (this.#directory.takeReadFault(this.name)) throw failure(this.name, 'EIO');
      const available = Math.max(0, Math.min(length, this.#file.length - offset));
      if (room === undefined || available > room.length) return this.#file.read(offset, length);
      const bytes = room.subarray(0, available);
      this.#file.readInto(bytes, offset);
      return bytes;
    });
  }

  readNow(into: Buffer, offset: number): number | undefined {
    if (!this.#process.isAlive || this.#directory.fault === 'frozen') return undefined;
    if (!this.#directory.randomIsInMemory()) return undefined;
    return this.readBlocking(into, offset);
  }

  readBlocking(into: Buffer, offset: number): number {
    if (this.#isClosed) throw failure(this.name, 'EBADF');
    checkFault(this.#directory, this.name, READING);
    if (this.#directory.takeReadFault(this.name)) throw failure(this.name, 'EIO');
    this.#directory.countRead(this.#kind, into.length);
    return this.#file.readInto(into, offset);
  }

  readLater(offset: number, length: number, listener: ReadListener): void {
    this.#queue.add((onEnd) => {
      const end = (result: Buffer | Error) => {
        onEnd();
        listener(result);
        // The real disk reuses the memory, so a listener that keeps the bytes must fail here too.
        if (!(result instanceof Error)) result.fill(0xdd);
      };
      this.read(offset, length).then(end, end);
    });
  }

  sync(): Promise<void> {
    const covered = this.#file.completedChanges();
    const delayMs = this.#directory.randomLatencyMs(this.#directory.pace.syncMs);
    return this.#perform(delayMs, `synced ${this.name}`, () => {
      this.#checkChange(() => this.#file.failSync(covered));
      if (!this.#directory.takeSyncFault(this.name)) return this.#file.makeDurable(covered);
      this.#file.failSync(covered);
      throw failure(this.name, 'EIO');
    });
  }

  close(): Promise<void> {
    return this.#perform(0, `closed ${this.name}`, () => {
      this.#isClosed = true;
    });
  }

  /** Throws if a lasting fault prevents changes, after `giveUp` has ended the change. */
  #checkChange(giveUp: () => void): void {
    const { fault } = this.#directory;
    if (fault !== undefined && fault in CHANGING) giveUp();
    checkFault(this.#directory, this.name, CHANGING);
  }

  #performInOrder(label: string, act: () => void): Promise<void> {
    const nowMs = this.#process.nowMs;
    const ownEndMs = nowMs + this.#directory.randomLatencyMs(this.#directory.pace.appendMs);
    this.#lastChangeEndsMs = Math.max(ownEndMs, this.#lastChangeEndsMs + ORDERING_GAP_MS);
    return this.#perform(this.#lastChangeEndsMs - nowMs, label, act);
  }

  #perform<T>(delayMs: number, label: string, act: () => T): Promise<T> {
    const actIfOpen = () => {
      if (this.#isClosed) throw failure(this.name, 'EBADF');
      return act();
    };
    return this.#process.perform(delayMs, label, () => {
      return runUnlessFrozen(this.#directory, this.#process, actIfOpen);
    }) as Promise<T>;
  }

  #never(): Promise<void> {
    return new Promise(() => undefined);
  }
}

/** Runs `act` at once, or when the disk thaws if it is frozen. */
function runUnlessFrozen<T>(
  directory: SimDirectory,
  life: SimProcess,
  act: () => T,
): T | Promise<T> {
  if (directory.fault !== 'frozen') return act();
  const thawed = new Promise<void>((resume) => directory.whenThawed(() => life.deliver(resume)));
  return thawed.then(() => (life.isAlive ? act() : new Promise<T>(() => undefined)));
}

function checkFault({ fault }: SimDirectory, name: string, errnos: Errnos): void {
  const errno = fault === undefined ? undefined : errnos[fault];
  if (errno !== undefined) throw failure(name, errno);
}

function assertPlainName(name: string): void {
  assert(/^[\w-][\w.-]*$/.test(name), `a file name is plain: "${name}"`);
}

function failure(name: string, errno: string): KvorumError {
  return diskError(name, Object.assign(new Error('simulated'), { code: errno }));
}
