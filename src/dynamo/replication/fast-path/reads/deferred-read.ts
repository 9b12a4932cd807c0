// A read whose local copy has to come from the device. When the copy has arrived, the read is tried
// again and joins the batch of that tick.
//
//   accepted ──► block ──► large value, if any ──► batch ──► outcome
//                  └── slow, unreadable or declined ──► coordinator
//
// A read waits for each of the two at most once, so it ends even if the cache forgets its block.
//
// Its states are:
//
//   new ──► waiting ──► ended

import { assert } from '../../../../base/assert.ts';
import { KeySpan } from '../../../../parts/storage/engine.ts';
import type { Stored } from '../../../../parts/storage/engine-key.ts';
import { DISK_SLOW_MS, isOnlyQueued } from '../../../local-data/key-loads.ts';
import type { PreparedReplies } from '../../../protocol/request.ts';
import type { PendingWrite } from '../../quorum/deadline-sweep.ts';
import type { BatchDependencies } from '../batch-dependencies.ts';
import { ClientRead, Fallback } from './client-read.ts';

export interface DeferredReadDependencies extends BatchDependencies {
  /** Returns false if the fast path declines the read. */
  readAgain(deferred: DeferredRead): boolean;
}

type State =
  /** The client has no placeholder yet, so the fast path may still decline the read. */
  | 'new'
  | 'waiting'
  /** A batch or the coordinator has taken over. A late block or value is ignored. */
  | 'ended';

export class DeferredRead implements PendingWrite {
  readonly key = new KeySpan();
  readonly read: ClientRead;
  deadlineMs: number;
  /** The object that was read from a value file. */
  large: Stored | undefined;
  readonly #dependencies: DeferredReadDependencies;
  readonly #startMs: number;
  #state: State = 'new';

  constructor(dependencies: DeferredReadDependencies, key: KeySpan, replies: PreparedReplies) {
    const startMs = dependencies.context.clock.monotonicMs();
    this.#dependencies = dependencies;
    this.key.of({ keyspace: key.keyspace, slot: key.slot, key: Buffer.from(key.view()) });
    this.read = new ClientRead(dependencies.meters, replies, startMs);
    this.#startMs = startMs;
    this.deadlineMs = startMs + DISK_SLOW_MS;
  }

  /** Waits for the block of the key. Returns false if that would not help. */
  awaitBlock(): boolean {
    const isLoading = this.#dependencies.context.engine.load(this.key, () => this.#resume());
    if (isLoading) this.#wait();
    return isLoading;
  }

  /** Waits for a large value, which `reading` reads. Call it only while `large` is undefined. */
  async awaitValue(reading: Promise<Stored | undefined>): Promise<void> {
    if (this.#state === 'new') this.#wait();
    this.large = await reading.catch(() => undefined);
    if (this.large === undefined) this.#fallBack();
    else this.#resume();
  }

  endWait(): ClientRead {
    assert(this.#state === 'waiting', 'a read ends its wait for the disk once');
    this.#state = 'ended';
    this.#dependencies.coordinator.ownDisk.delete(this);
    return this.read;
  }

  /** Called after the deadline. A read that only queues for a healthy disk gets more time. */
  giveUp(): void {
    const { context, coordinator } = this.#dependencies;
    if (isOnlyQueued(context, this.#startMs)) {
      this.deadlineMs = context.clock.monotonicMs() + DISK_SLOW_MS;
      coordinator.ownDisk.add(this);
    } else this.#fallBack();
  }

  /** Has the coordinator read the key individually. It can do without a slow or failing disk. */
  #fallBack(): void {
    if (this.#hasEnded()) return;
    const sequence = this.#dependencies.context.engine.lastSequence();
    const options = { key: this.key, reason: 'key', sequence, mayBeLarge: true } as const;
    new Fallback(this.#dependencies, options).add(this.endWait());
  }

  #wait(): void {
    assert(this.#state === 'new', 'a read takes one permit');
    this.#state = 'waiting';
    this.#dependencies.coordinator.ownDisk.add(this);
    this.read.begin();
  }

  #hasEnded(): boolean {
    return this.#state === 'ended';
  }

  /** Tries the read again with all of its checks, because anything may have changed meanwhile. */
  #resume(): void {
    if (this.#hasEnded()) return;
    try {
      if (!this.#dependencies.readAgain(this)) this.#fallBack();
    } catch (error) {
      if (this.#hasEnded()) throw error;
      // The coordinator reports the error, for example that the keyspace was dropped.
      this.#fallBack();
    }
  }
}
