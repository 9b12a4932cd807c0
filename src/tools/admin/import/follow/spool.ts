// A queue of bytes on disk. Redis drops a replica that reads too slowly, so everything that it
// sends is stored at once, however far the cluster lags.
//
// The queue is a chain of private files that are unlinked when they are created. So the space of a
// file is freed when it has been read, or when the process is killed.

import { randomUUID } from 'node:crypto';
import { closeSync, openSync, readSync, unlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { KvorumError } from '../../../../base/errors.ts';
import { noteTraffic } from '../../../../base/host/heap-governor.ts';

const FILE_BYTES = 256 * 1024 * 1024;
const READ_BYTES_MAX = 64 * 1024;

interface SpoolFile {
  readonly descriptor: number;
  writtenBytes: number;
  readBytes: number;
}

export class Spool {
  readonly #fileBytes: number;
  readonly #files: SpoolFile[] = [];

  constructor(fileBytes = FILE_BYTES) {
    this.#fileBytes = fileBytes;
  }

  /** Throws IO_ERROR. */
  append(bytes: Buffer): void {
    try {
      const last = this.#files.at(-1);
      const file = last && last.writtenBytes < this.#fileBytes ? last : this.#addFile();
      writeFileSync(file.descriptor, bytes);
      file.writtenBytes += bytes.length;
      noteTraffic(bytes.length);
    } catch (error) {
      const fix = 'Set TMPDIR to a directory with room for twice its data, and start again.';
      throw new KvorumError('IO_ERROR', 'cannot buffer what the source sends', fix, error);
    }
  }

  /** Removes and returns the next bytes. Returns undefined if the queue is empty. */
  take(): Buffer | undefined {
    const [file] = this.#files;
    if (file === undefined || file.readBytes === file.writtenBytes) return undefined;
    const { descriptor, readBytes, writtenBytes } = file;
    const bytes = Buffer.allocUnsafe(Math.min(READ_BYTES_MAX, writtenBytes - readBytes));
    const length = readSync(descriptor, bytes, 0, bytes.length, readBytes);
    file.readBytes += length;
    if (file.readBytes === writtenBytes && writtenBytes >= this.#fileBytes) {
      closeSync(descriptor);
      this.#files.shift();
    }
    noteTraffic(length);
    return bytes.subarray(0, length);
  }

  close(): void {
    for (const { descriptor } of this.#files.splice(0)) closeSync(descriptor);
  }

  #addFile(): SpoolFile {
    // The default is that of the staging area, because /tmp is often kept in memory.
    const path = join(process.env.TMPDIR || '/var/tmp', `kvorum-import-${randomUUID()}`);
    const file = { descriptor: openSync(path, 'wx+', 0o600), writtenBytes: 0, readBytes: 0 };
    this.#files.push(file);
    unlinkSync(path);
    return file;
  }
}
