// An exclusive lease on a prefix, so that one backup does not delete files that another has just
// written. It needs consistent listings, but no conditional writes, which some servers lack.
//
// A process writes the object `lock.UUID` and then lists all locks. If it sees only its own, it
// holds the lease: of two processes, at least the later one sees both. The holder rewrites its
// object regularly. A lock that has not been rewritten for a while belongs to a killed process and
// is deleted. Ages are measured by the server's clock.

import { randomUUID } from 'node:crypto';
import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { KvorumError } from '../../../base/errors.ts';
import type { S3Client } from './s3-client.ts';
import { type ListedObject, listObjects } from './s3-listing.ts';
import { deleteObject, putObject } from './s3-upload.ts';

const LOCK = 'lock.';
/** Other objects whose names begin like a lock belong to the user. */
const LOCK_NAME = /^lock\.[\da-f-]{36}$/;
const EXPIRY_MS = 30_000;
const RENEWALS_PER_EXPIRY = 6;

export class S3Lease {
  readonly #client: S3Client;
  readonly #name = `${LOCK}${randomUUID()}`;
  readonly #expiryMs: number;
  #timer: NodeJS.Timeout | undefined;
  #renewal: Promise<void> | undefined;
  #isLost = false;

  constructor(client: S3Client, expiryMs = EXPIRY_MS) {
    this.#client = client;
    this.#expiryMs = expiryMs;
  }

  /**
   * Rejects with DIRECTORY_LOCKED if a live process holds the lease. `onWait` is called once if
   * there is a lock, and it is not yet known whether its process is alive.
   */
  async acquire(onWait: (secondsMax: number) => void): Promise<void> {
    const intervalMs = this.#expiryMs / RENEWALS_PER_EXPIRY;
    const firstSeen = new Map<string, number>();
    for (;;) {
      const others = await this.#listLiveLocks();
      if (others.length === 0) {
        await this.#write();
        if ((await this.#listLiveLocks()).every(({ name }) => name === this.#name)) break;
        await deleteObject(this.#client, this.#name);
      }
      for (const { name, modifiedMs, ageMs } of others) {
        if (firstSeen.size === 0) onWait(Math.ceil((this.#expiryMs - ageMs) / 1_000));
        if (!firstSeen.has(name)) firstSeen.set(name, modifiedMs);
        if (firstSeen.get(name) !== modifiedMs) throw this.#lockedError('is in use by');
      }
      await sleep((intervalMs / 2) * Math.random());
    }
    // A failed renewal is harmless unless the lease is taken over, which confirm() detects.
    this.#timer = setInterval(() => this.confirm().catch(() => undefined), intervalMs).unref();
  }

  /**
   * Renews the lease. Rejects with DIRECTORY_LOCKED if it was taken over, as after a long pause of
   * this process. Call it before every change.
   */
  confirm(): Promise<void> {
    this.#renewal ??= this.#renew().finally(() => {
      this.#renewal = undefined;
    });
    return this.#renewal;
  }

  async release(): Promise<void> {
    clearInterval(this.#timer);
    this.#isLost = true;
    await Promise.allSettled([this.#renewal]);
    await deleteObject(this.#client, this.#name);
  }

  async #renew(): Promise<void> {
    const locks = await Array.fromAsync(listObjects(this.#client, LOCK));
    const own = locks.find(({ name }) => name === this.#name);
    this.#isLost ||= own === undefined;
    if (!this.#isLost && own !== undefined) {
      if (own.ageMs < this.#expiryMs / RENEWALS_PER_EXPIRY / 2) return;
      await this.#write();
      if (own.ageMs < this.#expiryMs / 2) return;
      // Another process may have judged the lock expired just before it was rewritten.
      const names = (await this.#listLiveLocks()).map(({ name }) => name);
      this.#isLost ||= names.join() !== this.#name;
    }
    if (this.#isLost) throw this.#lockedError('was taken over by');
  }

  /** Deletes the expired locks and returns the others. */
  async #listLiveLocks(): Promise<ListedObject[]> {
    const live: ListedObject[] = [];
    for await (const lock of listObjects(this.#client, LOCK)) {
      if (!LOCK_NAME.test(lock.name)) continue;
      if (lock.ageMs < this.#expiryMs) live.push(lock);
      else await deleteObject(this.#client, lock.name);
    }
    return live;
  }

  async #write(): Promise<void> {
    const body = Buffer.from(`process ${process.pid} on ${hostname()}\n`);
    await putObject(this.#client, this.#name, body);
  }

  #lockedError(state: string): KvorumError {
    const { bucket, prefix } = this.#client.settings;
    const message = `s3://${bucket}/${prefix} ${state} another backup`;
    const fix = `Wait until it has finished. The object ${LOCK}… there names its machine.`;
    return new KvorumError('DIRECTORY_LOCKED', message, fix);
  }
}
