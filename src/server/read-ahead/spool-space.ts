// The memory and disk space that the request spools of a node share, and the source of their files.
//
// A file is removed from the data directory as soon as it is open, and is never synced. So the
// operating system frees it however the process ends, and no request stays on the disk by name.

import type { Disk, DiskFile } from '../../base/host/host.ts';
import { ConnectionBudget } from '../../base/host/network/connection-budget.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import { SharedBudget } from '../../base/shared-budget.ts';
import { describeExceededShare, UserShares } from '../../parts/access/user-shares.ts';

export interface SpoolLimits {
  /** The bytes that may be read ahead for one connection. */
  readonly readAheadBytesMax: number;
  /** The disk space of all spools together. */
  readonly spoolsBytesMax: number;
}

/** Memory for requests that are not in a file yet. It also serves while the disk is full. */
export const SPOOL_MEMORY_BYTES = 8 * 1024 * 1024;
/** The spools leave most of the free disk space to the storage engine. */
const FREE_SPACE_SHARE = 1 / 4;
const FILE_NAME = 'request-spool';

export class SpoolSpace {
  readonly limits: SpoolLimits;
  readonly memory = new SharedBudget(SPOOL_MEMORY_BYTES);
  /** The bytes in the files of each user. */
  readonly shares = new UserShares();
  /** The data directory; undefined until the node has locked it. */
  disk: Disk | undefined;
  /** All files have the same name, so they are created one at a time. */
  readonly #creations = new SerialQueue();
  readonly #budget: ConnectionBudget;
  #fileCount = 0;
  #fileBytes = 0;
  #fileBytesMax = 0;

  constructor(limits: SpoolLimits, budget = new ConnectionBudget()) {
    this.limits = limits;
    this.#budget = budget;
    // A spool keeps its file until it is empty.
    const count = () => this.#fileCount;
    budget.track({ count, guaranteed: count, close: () => undefined });
  }

  /** The total size of the open files. */
  get fileBytes(): number {
    return this.#fileBytes;
  }

  createFile(): Promise<DiskFile> {
    return this.#creations.run(async () => {
      const { disk } = this;
      if (disk === undefined) throw new Error('the node has not opened its data directory');
      if (this.#fileCount >= this.#budget.spoolFilesMax) {
        throw new Error(`its limit of open files allows ${this.#fileCount} temporary files`);
      }
      const { freeBytes } = await disk.space();
      const share = Math.floor((freeBytes + this.#fileBytes) * FREE_SPACE_SHARE);
      this.#fileBytesMax = Math.min(share, this.limits.spoolsBytesMax);
      // A crash between the creation and the removal leaves an empty file.
      const isLeftOver = (await disk.list()).includes(FILE_NAME);
      const file = await (isLeftOver ? disk.open(FILE_NAME) : disk.create(FILE_NAME));
      try {
        await disk.remove(FILE_NAME);
      } catch (error) {
        await file.close();
        throw error;
      }
      this.#fileCount += 1;
      this.#budget.makeRoom();
      return file;
    });
  }

  closeFile(file: DiskFile): Promise<void> {
    this.#fileCount -= 1;
    return file.close();
  }

  /** Reserves space in the files. Throws if too little is left. */
  reserve(bytes: number, user = ''): void {
    if (this.#fileBytes + bytes > this.#fileBytesMax) {
      throw new Error(`all connections together may use ${this.#fileBytesMax} bytes of its disk`);
    }
    if (!this.shares.allows(user, this.#fileBytesMax - this.#fileBytes - bytes)) {
      throw new Error(describeExceededShare('the space for temporary files'));
    }
    this.#fileBytes += bytes;
    this.shares.add(user, bytes);
  }

  release(bytes: number, user = ''): void {
    this.shares.add(user, -bytes);
    this.#fileBytes -= bytes;
  }
}
