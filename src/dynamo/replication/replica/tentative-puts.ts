// Keeps a put from being seen on its coordinator while it may still be repeated, or is on no other
// replica (register/put-rules.ts). A reader takes the local copy, waits for the latest put that is
// pending at that moment, and merges the last attempt of that put into what it has taken. It never
// looks at the local copy again, so a key that is written all the time starves nobody.
//
// While this node revokes a lease because the leaseholder lacks a write, all its copies of the
// group count as tentative (register/lease-rules.ts).

import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import { mergeCopies } from '../../protocol/keyspace.ts';
import type { WriteOutcome } from '../../protocol/request.ts';
import type { BaseContext } from './base-context.ts';
import type { LeaseTable } from './leases/lease-table.ts';

/**
 * The longest wait, in request timeouts. A put takes this long only if no peer can store it, and
 * reads go on even then.
 */
const WAIT_TIMEOUTS = 1 / 3;

/** Resolves with undefined if the put has been settled as it was first written. */
export type PendingPut = Promise<WriteOutcome | undefined>;

/** The puts of the fast path, which are not registered one by one (fast-path/pending-puts.ts). */
export interface BatchedPuts {
  mayHaveSlot(at: SlotAt): boolean;
  mayBeOpen(key: KeySpan): boolean;
  findTentative(at: KeyAt): PendingPut | undefined;
}

export class TentativePuts {
  batched: BatchedPuts | undefined;
  readonly #context: BaseContext;
  readonly #leases: LeaseTable;
  /** The latest attempt of each key outside a batch. */
  readonly #attempts = new Map<string, PendingPut>();

  constructor(context: BaseContext, leases: LeaseTable) {
    this.#context = context;
    this.#leases = leases;
  }

  /** Registers an attempt. Call this in the step that writes it to the local copy. */
  add(at: KeyAt, outcome: PendingPut): void {
    const name = nameOfKeyAt(at);
    const remove = () => {
      if (this.#attempts.get(name) === outcome) this.#attempts.delete(name);
    };
    this.#attempts.set(name, outcome);
    outcome.then(remove, remove);
  }

  /** Returns false if no key of the slot is tentative. */
  mayHaveSlot(at: SlotAt): boolean {
    if (this.#attempts.size > 0 || this.#leases.isWithheld(at)) return true;
    return this.batched?.mayHaveSlot(at) === true;
  }

  /** Returns false if the key has no pending put. */
  mayHaveKey(key: KeySpan): boolean {
    if (this.batched?.mayBeOpen(key)) return true;
    if (this.#attempts.size === 0) return false;
    return this.#attempts.has(nameOfKeyAt({ keyspace: key.keyspace, key: key.view() }));
  }

  /**
   * Returns undefined if the local copy may be used as it is at this moment. Otherwise the promise
   * resolves with the encoded objects that must be merged into it first. It never rejects.
   */
  whenSettled(at: KeyAt): Promise<readonly Buffer[]> | undefined {
    const { clock, requestMs } = this.#context;
    if (!this.mayHaveSlot(at)) return undefined;
    const single = this.#attempts.get(nameOfKeyAt(at));
    const batched = this.batched?.findTentative(at);
    const revoking = this.#leases.whenRevoked(at.keyspace, at.slot);
    if ((single ?? batched ?? revoking) === undefined) return undefined;
    return new Promise((resolve) => {
      const timer = clock.after(WAIT_TIMEOUTS * requestMs, () => resolve([]));
      void Promise.allSettled([single, batched, revoking]).then((results) => {
        timer.cancel();
        resolve(results.flatMap(objectsOf));
      });
    });
  }

  /** Completes a read of the local copy that has begun in this step with the tentative puts. */
  settle(at: KeyAt, reading: MaybePromise<Buffer | undefined>): MaybePromise<Buffer | undefined> {
    const settling = this.whenSettled(at);
    if (settling === undefined) return reading;
    return thenOrNow(reading, async (copy) => copy && this.merge(at, copy, await settling));
  }

  /** Merges the result of whenSettled() into an encoded copy. */
  merge(at: KeyAt, copy: Buffer, settled: readonly Buffer[]): Buffer {
    if (settled.length === 0) return copy;
    const keyspace = this.#context.view.keyspace(at.keyspace);
    const objects = [copy, ...settled].map((each) => decodeObject(each));
    return encodeObject(objects.reduce((one, other) => mergeCopies(keyspace, one, other)));
  }
}

export function nameOfKeyAt({ key, keyspace }: Pick<KeyAt, 'key' | 'keyspace'>): string {
  return `${keyspace}:${key.toString('latin1')}`;
}

function objectsOf(result: PromiseSettledResult<WriteOutcome | undefined>): Buffer[] {
  const outcome = result.status === 'fulfilled' ? result.value : undefined;
  return outcome?.kind === 'ok' && outcome.object !== undefined ? [outcome.object] : [];
}
