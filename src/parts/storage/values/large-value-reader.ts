// Reads large values outside the table set, and opens each value file when it is first needed.

import type { Disk } from '../../../base/host/host.ts';
import { JOB_OPEN_FILES_MAX, OpenFiles } from '../files/open-files.ts';
import { openValueFile, type ValueFile } from './value-file.ts';
import { decodePointer } from './value-pointer.ts';

export class LargeValueReader {
  readonly #files: OpenFiles;
  readonly #opened = new Map<number, ValueFile>();

  constructor(disk: Disk) {
    this.#files = new OpenFiles(disk, JOB_OPEN_FILES_MAX);
  }

  async open(number: number): Promise<ValueFile> {
    const file = this.#opened.get(number) ?? (await openValueFile(this.#files, number));
    this.#opened.set(number, file);
    return file;
  }

  async read(encodedPointer: Buffer): Promise<Buffer> {
    const pointer = decodePointer(encodedPointer);
    return await (await this.open(pointer.file)).read(pointer);
  }

  async close(): Promise<void> {
    for (const file of this.#opened.values()) await file.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
