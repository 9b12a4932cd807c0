// Admits the writes that add data under one size limit. A key counts towards the limit only once it
// is stored, so each write reserves its size until it ends. Otherwise all writes that arrive
// together would see the same free room. Writes that find no room wait in order of arrival.

import { KvorumError } from '../../../base/errors.ts';
import { type Clock, sleep } from '../../../base/host/host.ts';
import { OUT_OF_MEMORY } from '../../../dynamo/protocol/size-limit.ts';

const EVICTION_IS_BEHIND = new KvorumError(
  'OVERLOADED',
  'usage is far above maxmemory, and eviction is not keeping up',
  'Nothing was written. Try again. If the error persists, check the node logs.',
);

/** Waiting writes are rejected when no write was admitted for this long. */
const EVICTION_WAIT_MS = 2_000;
/** Pause between polls while writes are waiting. */
const EVICTION_POLL_MS = 2;
/**
 * After this time without progress, one write passes the writes in flight. They may be waiting for
 * that write, because the commands of a connection reach their leader in order.
 */
const STALL_MS = 250;

export interface RoomDependencies {
  readonly clock: Clock;
  /** Whether the limit is reached and nothing can be evicted. */
  isFull(): boolean;
  /** This node's share of the bytes that may still be added; 0 or less if there is no room. */
  freeBytes(): number;
  /** Like freeBytes(), but while usage is far above the limit, grants what eviction has freed. */
  takeFreeBytes(): number;
  /** Resolves when the other nodes have reported their usage. */
  refresh(): Promise<void>;
}

interface WaitingWrite {
  readonly bytes: number;
  readonly resolve: (refusal: KvorumError | undefined) => void;
}

export class WriteRoom {
  readonly #dependencies: RoomDependencies;
  readonly #waiting: WaitingWrite[] = [];
  #reservedBytes = 0;
  #admittedMs = 0;
  #isPolling = false;

  constructor(dependencies: RoomDependencies) {
    this.#dependencies = dependencies;
  }

  /** The last write may exceed the room, so that a value larger than the room can be written. */
  tryReserve(bytes: number): boolean {
    const { freeBytes, isFull } = this.#dependencies;
    if (this.#waiting.length > 0 || isFull() || this.#reservedBytes >= freeBytes()) return false;
    this.#reservedBytes += bytes;
    return true;
  }

  /** Resolves when the bytes are reserved, or with the error that rejects the write. */
  reserve(bytes: number): Promise<KvorumError | undefined> {
    return new Promise((resolve) => {
      if (this.#waiting.length === 0) this.#admittedMs = this.#dependencies.clock.monotonicMs();
      this.#waiting.push({ bytes, resolve });
      if (!this.#isPolling) void this.#poll();
    });
  }

  release(bytes: number): void {
    // The keyspace of the write may have had another limit when the write began.
    this.#reservedBytes = Math.max(0, this.#reservedBytes - bytes);
    if (this.#waiting.length > 0 && !this.#dependencies.isFull()) {
      this.#admit(this.#dependencies.freeBytes());
    }
  }

  #admit(freeBytes: number): void {
    while (this.#waiting.length > 0 && this.#reservedBytes < freeBytes) {
      const { bytes, resolve } = this.#waiting.shift() as WaitingWrite;
      this.#reservedBytes += bytes;
      this.#admittedMs = this.#dependencies.clock.monotonicMs();
      resolve(undefined);
    }
  }

  async #poll(): Promise<void> {
    const { clock, isFull, refresh, takeFreeBytes } = this.#dependencies;
    this.#isPolling = true;
    while (this.#waiting.length > 0) {
      // The estimate may be stale, for example if a client has just deleted keys through another
      // node. So only a write that is older than the estimate is rejected.
      const newest = this.#waiting.at(-1) as WaitingWrite;
      await refresh();
      if (isFull()) {
        this.#reject(this.#waiting.indexOf(newest) + 1, OUT_OF_MEMORY);
        continue;
      }
      const waitedMs = clock.monotonicMs() - this.#admittedMs;
      const freeBytes = takeFreeBytes();
      const mayPass = freeBytes > 0 && waitedMs >= STALL_MS;
      this.#admit(mayPass ? Math.max(freeBytes, this.#reservedBytes + 1) : freeBytes);
      if (freeBytes <= 0 && waitedMs >= EVICTION_WAIT_MS) {
        this.#reject(this.#waiting.length, EVICTION_IS_BEHIND);
      }
      if (this.#waiting.length > 0) await sleep(clock, EVICTION_POLL_MS);
    }
    this.#isPolling = false;
  }

  #reject(count: number, refusal: KvorumError): void {
    for (const { resolve } of this.#waiting.splice(0, count)) resolve(refusal);
  }
}
