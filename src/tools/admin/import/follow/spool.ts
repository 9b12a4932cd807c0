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

const SEGMENT_BYTES = 256 * 1024 * 1024;
const READ_BYTES_MAX = 64 * 1024;

interface Segment {
  readonly descriptor: number;
  writtenBytes: number;
  readBytes: number;
}

export class Spool {
  readonly #segmentBytes: number;
  readonly #segments: Segment[] = [];

  constructor(segmentBytes = SEGMENT_BYTES) {
    this.#segmentBytes = segmentBytes;
  }

  /** Throws IO_ERROR. */
  append(bytes: Buffer): void {
    try {
      const last = this.#segments.at(-1);
      const segment = last && last.writtenBytes < this.#segmentBytes ? last : this.#addSegment();
      writeFileSync(segment.descriptor, bytes);
      segment.writtenBytes += bytes.length;
      noteTraffic(bytes.length);
    } catch (error) {
      const fix = 'Set TMPDIR to a directory with room for twice its data, and start again.';
      throw new KvorumError('IO_ERROR', 'cannot buffer what the source sends', fix, error);
    }
  }

  /** Removes and returns the next bytes. Returns undefined if the queue is empty. */
  take(): Buffer | undefined {
    const [segment] = this.#segments;
    if (segment === undefined || segment.readBytes === segment.writtenBytes) return undefined;
    const { descriptor, readBytes, writtenBytes } = segment;
    const bytes = Buffer.allocUnsafe(Math.min(READ_BYTES_MAX, writtenBytes - readBytes));
    const length = readSync(descriptor, bytes, 0, bytes.length, readBytes);
    segment.readBytes += length;
    if (segment.readBytes === writtenBytes && writtenBytes >= this.#segmentBytes) {
      closeSync(descriptor);
      this.#segments.shift();
    }
    noteTraffic(length);
    return bytes.subarray(0, length);
  }

  close(): void {
    for (const { descriptor } of this.#segments.splice(0)) closeSync(descriptor);
  }

  #addSegment(): Segment {
    // The default is that of the staging area, because /tmp is often kept in memory.
    const path = join(process.env.TMPDIR || '/var/tmp', `kvorum-import-${randomUUID()}`);
    const segment = { descriptor: openSync(path, 'wx+', 0o600), writtenBytes: 0, readBytes: 0 };
    this.#segments.push(segment);
    unlinkSync(path);
    return segment;
  }
}
