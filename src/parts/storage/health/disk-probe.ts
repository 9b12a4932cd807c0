// Tries what the commit log needs of the disk, so that an idle node learns of a fault before a
// client does. The probe opens the identity and the log's current segment by name, because writes
// to an open file still succeed after it has been removed. Then it overwrites `disk-probe`:
//
//   magic "KVPR" u32 · zeros up to 512 bytes
//
// Nothing reads that file, so unlike a write to the log, a failed probe may be repeated.

import type { Disk, DiskFile } from '../../../base/host/host.ts';
import { IDENTITY_NAME } from '../files/identity-file.ts';

export const PROBE_NAME = 'disk-probe';
const SECTOR_BYTES = 512;
const CONTENT = Buffer.concat([Buffer.from('KVPR')], SECTOR_BYTES);

export class DiskProbe {
  readonly #disk: Disk;
  readonly #currentSegmentName: () => string;
  readonly #onProgress: () => void;
  #file: DiskFile | undefined;

  /** `onProgress` is called after each step that leads up to the write. */
  constructor(disk: Disk, currentSegmentName: () => string, onProgress: () => void) {
    this.#disk = disk;
    this.#currentSegmentName = currentSegmentName;
    this.#onProgress = onProgress;
  }

  /** Rejects with DISK_FULL or IO_ERROR. Only one call may run at a time. */
  async run(): Promise<void> {
    await this.#find(IDENTITY_NAME);
    await this.#findSegment();
    this.#file ??= await this.#openFile();
    this.#onProgress();
    try {
      await this.#file.writeThrough(CONTENT, 0);
    } catch (error) {
      // A descriptor may stay unusable after its file system has been repaired.
      await this.close();
      throw error;
    }
  }

  /** Never rejects, because the file has nothing to lose. */
  async close(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    await file?.close().catch(() => undefined);
  }

  async #find(name: string): Promise<void> {
    const file = await this.#disk.open(name);
    this.#onProgress();
    await file.close();
    this.#onProgress();
  }

  async #findSegment(): Promise<void> {
    const name = this.#currentSegmentName();
    try {
      await this.#find(name);
    } catch (error) {
      // A flush may have removed a segment that the log has left meanwhile.
      if (name === this.#currentSegmentName()) throw error;
    }
  }

  async #openFile(): Promise<DiskFile> {
    const exists = (await this.#disk.list()).includes(PROBE_NAME);
    return exists ? this.#disk.open(PROBE_NAME) : this.#disk.create(PROBE_NAME);
  }
}
