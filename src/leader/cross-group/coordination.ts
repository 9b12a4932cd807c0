// Decides when this node begins a coordinated batch (coordinated-batch.ts). A keyspace usually has
// one batch at a time, and its windows collect meanwhile. So they share their commits, and the
// clients of one node have no conflicts with each other.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { SlotKey } from '../../protocol/messages/commit-messages.ts';
import { RUNNING_MAX } from '../execution/large-transactions.ts';
import type { Proposal } from '../proposals/proposal.ts';
import { nameOfSlotKey } from '../write-set/batch-record.ts';
import { CoordinatedBatch, type CoordinationDependencies } from './coordinated-batch.ts';

/** A batch takes no further window once it has this many proposals. */
const BATCH_PROPOSALS = 2_048;
/**
 * The next batch waits at most this long for a batch, which may wait for a lock or a far leader.
 */
const OVERLAP_AFTER_MS = 100;

type Window = readonly Proposal[];

export class Coordination {
  readonly #dependencies: CoordinationDependencies;
  readonly #idPrefix: string;
  /** The windows for the next batch of each keyspace that has a batch. */
  readonly #waiting = new Map<KeyspaceNumber, Window[]>();
  /** The key that a proposal has found locked for long. It must not hold up other proposals. */
  readonly #awaitedKeys = new WeakMap<Proposal, SlotKey>();
  /** The large proposals that wait for their turn, because each may take much memory. */
  readonly #waitingLarge: Proposal[] = [];
  #runningLargeCount = 0;
  #batchCount = 0;

  /** `idPrefix` must differ for each node and each of its starts. */
  constructor(dependencies: CoordinationDependencies, idPrefix: string) {
    this.#dependencies = dependencies;
    this.#idPrefix = idPrefix;
  }

  /** Takes over proposals of one client queue and one keyspace. */
  add(window: Window): void {
    const first = window[0] as Proposal;
    const { isLarge, keyspace } = first;
    const waiting = this.#waiting.get(keyspace);
    if (isLarge) {
      this.#waitingLarge.push(first);
      if (this.#runningLargeCount < RUNNING_MAX) void this.#serveLarge();
    } else if (waiting !== undefined) waiting.push(window);
    else {
      this.#waiting.set(keyspace, [window]);
      void this.#serve(keyspace);
    }
  }

  async #serve(keyspace: KeyspaceNumber): Promise<void> {
    const { clock } = this.#dependencies.context;
    const waiting = this.#waiting.get(keyspace) as Window[];
    while (waiting.length > 0) {
      await new Promise<void>((resolve) => clock.atTickEnd(resolve));
      const clientCount = waiting.length;
      const ordinary: Proposal[] = [];
      const locked = new Map<string, { key: SlotKey; proposals: Proposal[] }>();
      for (let count = 0; waiting.length > 0 && count < BATCH_PROPOSALS; ) {
        const window = waiting.shift() as Window;
        const key = this.#awaitedKeys.get(window[0] as Proposal);
        count += window.length;
        if (key === undefined) ordinary.push(...window);
        else {
          const name = nameOfSlotKey(key);
          const proposals = locked.get(name)?.proposals ?? [];
          proposals.push(...window);
          locked.set(name, { key, proposals });
        }
      }
      for (const { key, proposals } of locked.values()) void this.#execute(proposals, true, key);
      if (ordinary.length === 0) continue;
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = clock.after(OVERLAP_AFTER_MS, resolve);
      void this.#execute(ordinary, false).then(async (batch) => {
        // Meanwhile the next commands of its clients join the waiting windows. Otherwise two halves
        // of the clients would take turns, at twice the number of commits.
        if (waiting.length > 0 || clientCount > 1) await batch.whenResolved();
        resolve();
      });
      await promise;
      timer.cancel();
    }
    this.#waiting.delete(keyspace);
  }

  async #serveLarge(): Promise<void> {
    const { clock } = this.#dependencies.context;
    this.#runningLargeCount += 1;
    while (this.#waitingLarge.length > 0) {
      const proposal = this.#waitingLarge.shift() as Proposal;
      if (proposal.deadlineMs <= clock.monotonicMs()) proposal.finish({ kind: 'late' });
      else await this.#execute([proposal], true);
    }
    this.#runningLargeCount -= 1;
  }

  async #execute(
    proposals: Window,
    waitsForLocks: boolean,
    awaitedKey?: SlotKey,
  ): Promise<CoordinatedBatch> {
    this.#batchCount += 1;
    const batch = new CoordinatedBatch(this.#dependencies, proposals, {
      id: `${this.#idPrefix}-${this.#batchCount}`,
      waitsForLocks,
      awaitedKey,
      onLocked: (proposal, key) => this.#awaitedKeys.set(proposal, key),
    });
    await batch.execute();
    return batch;
  }
}
