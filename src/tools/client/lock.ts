// A lock with a fencing token: a key in a linearizable keyspace that holds a random owner id and
// expires unless it is renewed.
//
//   take     KV.PUT name owner IF absent TTL ms     the token of this write is the fencing token
//   renew    SET name owner IFEQ owner PX ms
//   release  KV.DEL name IF unchanged, after a read that has shown the owner id
//
// The owner id makes each step safe to repeat, and a read settles an unknown outcome. The holder
// measures its lease from before it sent the request, so it gives up before the cluster does.

import { randomUUID } from 'node:crypto';
import { hasCode, KvorumError } from '../../base/errors.ts';
import { shortenByDrift } from '../../base/host/clock-drift.ts';
import { checkBytes, checkInteger, checkWaitMs } from './argument-checks.ts';
import type { Cluster } from './cluster.ts';
import { ContentionError } from './contention-error.ts';
import { pause, type Word } from './executor.ts';
import { type CancelSignal, parseRead, parseWritten, type Read } from './kv-reply.ts';
import type { Key } from './request-options.ts';

export interface LockOptions {
  /** A linearizable keyspace. Default: the keyspace of the client. */
  readonly keyspace?: string;
  /** How long the lock outlives its last renewal, for example after a crash. Default: 30,000. */
  readonly ttlMs?: number;
  /** How long to wait while another client holds the lock; may be Infinity. Default: 60,000. */
  readonly waitMs?: number;
  /** Ends the wait. It has no effect once the lock is held. */
  readonly signal?: CancelSignal;
}

/** A lock that is renewed in the background until it is released or lost. */
export interface Lock {
  /**
   * The fencing token, which is greater than that of every earlier holder. Send it to the protected
   * resource, which must reject tokens below the highest that it has seen.
   */
  readonly token: number;
  /** Aborted with LOCK_LOST when the lock may have expired or was taken away, and on release. */
  readonly signal: CancelSignal;
  /** Releases the lock if it is still held. If the cluster is unreachable, the lock expires. */
  release(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

const TTL_MS = 30_000;
const TTL_MS_MIN = 100;
/** The longest delay of a timer in Node.js. */
const TIMER_MS_MAX = 2 ** 31 - 1;
const WAIT_MS = 60_000;
const RENEWALS_PER_LEASE = 3;
const POLL_MS_MIN = 10;
const POLL_MS_MAX = 250;
const RELEASE_ATTEMPTS_MAX = 3;
const CREATE_FIX =
  'Run kvorum keyspace create locks --consistency linearizable, and pass the option ' +
  "{ keyspace: 'locks' }.";

/** The requests of one contender for one lock. */
class LockKey {
  readonly cluster: Cluster;
  readonly name: Buffer;
  readonly ttlMs: number;
  readonly #owner = randomUUID();

  constructor(cluster: Cluster, name: Buffer, ttlMs: number) {
    this.cluster = cluster;
    this.name = name;
    this.ttlMs = ttlMs;
  }

  /** Resolves with the token, or with undefined if another client holds the lock. */
  async take(isProbablyHeld: boolean): Promise<number | undefined> {
    let read = isProbablyHeld ? await this.#read() : undefined;
    if (read?.value === undefined) {
      const words = ['KV.PUT', this.name, this.#owner, 'IF', 'absent', 'TTL', this.ttlMs];
      const written = parseWritten(await this.#send(words));
      if (written.isApplied) return written.token ?? this.#refuseKeyspace();
      read = await this.#read();
    }
    if (read.value === undefined) return undefined;
    if (read.token === undefined) return this.#refuseKeyspace();
    // The own id shows that an earlier request succeeded although its reply was lost.
    return this.#isOwn(read) && (await this.renew()) ? read.token : undefined;
  }

  async renew(): Promise<boolean> {
    const words = ['SET', this.name, this.#owner, 'IFEQ', this.#owner, 'PX', this.ttlMs];
    return (await this.#send(words)) !== null;
  }

  /** Deletes the key if it has the own id. A renewal in flight may make an attempt fail. */
  async release(): Promise<void> {
    try {
      for (let attempt = 0; attempt < RELEASE_ATTEMPTS_MAX; attempt++) {
        const read = await this.#read();
        if (!this.#isOwn(read)) return;
        const words = ['KV.DEL', this.name, 'CONTEXT', read.context, 'IF', 'unchanged'];
        if (parseWritten(await this.#send(words)).isApplied) return;
      }
    } catch (error) {
      // The lock expires by itself, and an error here would hide the result of the holder's work.
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  async #refuseKeyspace(): Promise<never> {
    await this.release();
    const { keyspace } = this.cluster.options;
    const name = keyspace === '0' ? 'default' : keyspace;
    throw unsafeKeyspace('BAD_OPTION', `the keyspace "${name}" is not linearizable`);
  }

  #isOwn({ value }: Read): boolean {
    return value?.toString() === this.#owner;
  }

  async #read(): Promise<Read> {
    return parseRead(await this.#send(['KV.GET', this.name]));
  }

  #send(words: readonly Word[]) {
    return this.cluster.send({ key: this.name, words, isRead: true });
  }
}

class HeldLock implements Lock {
  readonly token: number;
  readonly #key: LockKey;
  readonly #ending = new AbortController();
  #validUntilMs = 0;
  #expiryTimer: NodeJS.Timeout | undefined;
  #lastFailure: unknown;
  #releasing: Promise<void> | undefined;

  /** `sentMs` is when the request that granted the lock was sent. */
  constructor(key: LockKey, token: number, sentMs: number) {
    this.#key = key;
    this.token = token;
    this.#extend(sentMs);
    key.cluster.closed.addEventListener('abort', this.#onClosed);
    void this.#keepRenewing(sentMs);
  }

  /** Checks the time too, because no timer fires while the event loop is blocked. */
  get signal(): AbortSignal {
    if (performance.now() >= this.#validUntilMs) this.#onExpired();
    return this.#ending.signal;
  }

  release(): Promise<void> {
    this.#end('was released');
    this.#releasing ??= this.#key.release();
    return this.#releasing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  async #keepRenewing(grantedMs: number): Promise<void> {
    const intervalMs = Math.min(TIMER_MS_MAX, this.#key.ttlMs / RENEWALS_PER_LEASE);
    let nextMs = grantedMs + intervalMs;
    for (;;) {
      await pause(Math.max(0, nextMs - performance.now()), this.signal);
      if (this.signal.aborted) return;
      const sentMs = performance.now();
      try {
        if (!(await this.#key.renew())) return this.#end('has expired or was deleted');
        if (!this.signal.aborted) this.#extend(sentMs);
        nextMs = sentMs + intervalMs;
      } catch (error) {
        this.#lastFailure = error;
        nextMs = performance.now() + Math.min(intervalMs, POLL_MS_MAX);
      }
    }
  }

  #extend(sentMs: number): void {
    this.#validUntilMs = sentMs + shortenByDrift(this.#key.ttlMs);
    this.#lastFailure = undefined;
    clearTimeout(this.#expiryTimer);
    const leftMs = Math.max(0, this.#validUntilMs - performance.now());
    if (leftMs <= TIMER_MS_MAX) this.#expiryTimer = setTimeout(this.#onExpired, leftMs);
  }

  readonly #onExpired = (): void => this.#end('could not be renewed in time');

  readonly #onClosed = (): void => this.#end('is not renewed, because the client was closed');

  #end(what: string): void {
    if (this.#ending.signal.aborted) return;
    clearTimeout(this.#expiryTimer);
    this.#key.cluster.closed.removeEventListener('abort', this.#onClosed);
    const message = `the lock "${this.#key.name}" ${what}`;
    const fix = 'Stop the work that it protects, because another client may hold it.';
    this.#ending.abort(new ContentionError('LOCK_LOST', message, fix, this.#lastFailure));
  }
}

/**
 * Takes a lock. Resolves with undefined if another client still holds it after `waitMs`.
 *
 * @internal
 */
export async function acquireLock(
  cluster: Cluster,
  name: Key,
  options: LockOptions,
): Promise<Lock | undefined> {
  const { signal, ttlMs = TTL_MS, waitMs = WAIT_MS } = options;
  const endMs = performance.now() + checkWaitMs(waitMs);
  const key = new LockKey(
    cluster,
    checkBytes('key', name),
    checkInteger('ttlMs', ttlMs, TTL_MS_MIN),
  );
  for (let attempt = 0; ; attempt++) {
    signal?.throwIfAborted();
    const sentMs = performance.now();
    const token = await key.take(attempt > 0).catch((error): undefined => {
      if (hasCode(error, 'NO_SUCH_KEYSPACE'))
        throw unsafeKeyspace('NO_SUCH_KEYSPACE', error.message);
      if (!isTemporary(error) || performance.now() >= endMs) throw error;
    });
    if (token !== undefined) {
      const lock = new HeldLock(key, token, sentMs);
      if (!signal?.aborted && !lock.signal.aborted) return lock;
      await lock.release();
      signal?.throwIfAborted();
      if (performance.now() >= endMs) {
        const message = `the lock was granted only after most of its ${ttlMs} ms had passed`;
        throw new KvorumError('NO_ANSWER', message, 'Try again, or raise ttlMs.');
      }
    }
    const leftMs = endMs - performance.now();
    if (leftMs <= 0) return undefined;
    const pollMs = Math.min(POLL_MS_MAX, POLL_MS_MIN * 2 ** attempt) * (0.5 + Math.random() / 2);
    await pause(Math.min(leftMs, pollMs), signal, cluster.closed);
  }
}

/** Whether an error may pass once the cluster has a leader again. */
function isTemporary({ code }: KvorumError): boolean {
  return /^(INDETERMINATE|NO_ANSWER|NOT_ENOUGH_REPLICAS|OVERLOADED|UNREACHABLE)$/.test(code);
}

/** The message names the command too, because many programs log nothing but the message. */
function unsafeKeyspace(code: 'BAD_OPTION' | 'NO_SUCH_KEYSPACE', why: string): KvorumError {
  return new KvorumError(code, `cannot give a safe lock: ${why}. ${CREATE_FIX}`, CREATE_FIX);
}
