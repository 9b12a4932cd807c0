// Keeps a file that only takes space, and deletes it when other files have filled the disk. The
// writes that the log has accepted then still become durable, and the node can record the
// topologies by which it hands its slots to a new node. The file returns when there is room.
//
// Source: the emergency ballast of CockroachDB.

import { messageOf } from '../../../base/errors.ts';
import type { Host } from '../../../base/host/host.ts';
import { SerialQueue } from '../../../base/serial-queue.ts';
import type { SpaceWatch } from '../space-watch.ts';
import { encodeFramed, replaceWhole, temporaryNameOf } from './whole-file.ts';

export const BALLAST_NAME = 'disk-ballast';
/** The file is never read, but its magic tells it from a file that no node has written. */
const FRAME = { name: BALLAST_NAME, magic: 'KVBL', format: 1 };
/** Enough for a full batch of the log, or for the records of a migration. */
export const BALLAST_BYTES = 1024 * 1024;
/** The part of the reserve that not even deletes may use, so no client takes the released space. */
const RESERVE_SHARE_MAX = 1 / 2;
/** The pause after a disk has refused a write although it reports room, as under a quota. */
const RETRY_MS = 60_000;

type BallastHost = Pick<Host, 'clock' | 'disk' | 'log' | 'random'>;

export class Ballast {
  readonly #host: BallastHost;
  readonly #space: SpaceWatch;
  readonly #bytesMax: number;
  readonly #operations = new SerialQueue();
  /** Undefined until the directory has been listed. */
  #exists: boolean | undefined;
  /** The monotonic time before which the file is not created. */
  #pausedUntilMs = Number.NEGATIVE_INFINITY;
  #isStopped = false;

  /** There is no ballast if `bytesMax` is 0. */
  constructor(host: BallastHost, space: SpaceWatch, bytesMax: number) {
    this.#host = host;
    this.#space = space;
    this.#bytesMax = bytesMax;
    space.onChecked = () => this.#follow();
    this.#follow();
  }

  /**
   * Deletes the file for a write that did not fit. Returns undefined if there is none. The promise
   * never rejects.
   */
  makeRoom(): Promise<void> | undefined {
    if (this.#bytes === 0 || this.#exists === false || this.#isStopped) return undefined;
    // The check comes first, so that further writes are refused before they take the space.
    return this.#space.check().then(() => {
      if (this.#hasRoom) this.#pause();
      return this.#release();
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#operations.drained;
  }

  get #bytes(): number {
    const { reservedBytes } = this.#space.stats;
    return Math.floor(Math.min(this.#bytesMax, RESERVE_SHARE_MAX * reservedBytes));
  }

  get #hasRoom(): boolean {
    return this.#space.hasRoomFor(2 * this.#bytes);
  }

  #pause(): void {
    this.#pausedUntilMs = this.#host.clock.monotonicMs() + RETRY_MS;
  }

  #follow(): void {
    const freeBytes = this.#space.stats.disk?.freeBytes;
    if (this.#bytes === 0 || freeBytes === undefined || this.#isStopped) return;
    if (this.#exists !== false && freeBytes < this.#bytes) void this.#release();
    else if (!this.#exists && this.#hasRoom) void this.#create();
  }

  #release(): Promise<void> {
    return this.#attempt(async () => {
      if (!this.#exists) return;
      await this.#host.disk.remove(BALLAST_NAME);
      this.#exists = false;
      this.#host.log.warn('ballast-released', { bytes: this.#bytes });
    });
  }

  #create(): Promise<void> {
    const { clock, disk, random } = this.#host;
    return this.#attempt(async () => {
      if (this.#exists || clock.monotonicMs() < this.#pausedUntilMs) return;
      // A file system that compresses would not allocate zeros.
      const content = encodeFramed(FRAME, (writer) => writer.raw(random.bytes(this.#bytes)));
      await replaceWhole(disk, BALLAST_NAME, content);
      this.#exists = true;
    });
  }

  /** A failure is only logged, because the log and the flushes report the faults of the disk. */
  #attempt(operation: () => Promise<void>): Promise<void> {
    const { disk, log } = this.#host;
    return this.#operations.run(async () => {
      try {
        this.#exists ??= (await disk.list()).includes(BALLAST_NAME);
        await operation();
      } catch (error) {
        log.warn('ballast-not-changed', { why: messageOf(error) });
        this.#exists = false;
        this.#pause();
        // A part of the file would take space for good. Usually there is none, or it cannot go.
        await Promise.allSettled([disk.remove(temporaryNameOf(BALLAST_NAME))]);
      }
    });
  }
}
