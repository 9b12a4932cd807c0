// Schedules the transactions of one leader that take too long for a batch (large-transaction.ts),
// and keeps the proposals that wait for their locks.
//
//   batch ──too long, or a locked key──► refused as large ──► batch ──► runs with locks
//                                                               └─────► waits for a lock
//
// The results of a message return together, and a client's deadline is short. So the leader first
// refuses such a proposal as large, and its node sends it again alone and with more time.
//
// Invariant: no later proposal of the same client queue is executed before a proposal that runs or
// waits here.

import { assert } from '../../../base/assert.ts';
import type { Clock } from '../../../host/host.ts';
import type { RunningTransaction } from '../log-counters.ts';
import type { Proposal } from '../routing/proposal.ts';
import { KeyLocks, type LockHolder } from './key-locks.ts';

/** Each large transaction may take the memory of a command (datatypes/command-memory.ts). */
const RUNNING_MAX = 4;

/** One attempt to execute a proposal with locks. */
export interface LockingTransaction {
  readonly proposal: Proposal;
  readonly holder: LockHolder;
  /** Whether the proposal has been neither logged nor refused. */
  readonly isUnexecuted: boolean;
  /** Set if the transaction has met a key whose blocked commands must run first. */
  readonly waitersServed: Promise<void> | undefined;
  /** The monotonic time since which the transaction has waited for the disk without progress. */
  readonly waitingSinceMs: number;
  /** Runs the transaction and has its reads checked. Resolves with whether it may be committed. */
  prepare(): Promise<boolean>;
  /** Logs the prepared transaction if it is still valid at its turn. */
  commit(): Promise<void>;
}

interface LargeTransactionsDependencies {
  readonly clock: Clock;
  readonly begin: (proposal: Proposal) => LockingTransaction;
  /** Serves the blocked commands of the keys, and then the proposals, before all others. */
  readonly resume: (proposals: readonly Proposal[], keys: readonly Iterable<string>[]) => void;
}

export class LargeTransactions {
  readonly locks = new KeyLocks();
  readonly #dependencies: LargeTransactionsDependencies;
  /** The proposals that run again when a large transaction ends, in the order of their arrival. */
  readonly #waiting: Proposal[] = [];
  /** The keys whose blocked commands have met a lock. */
  readonly #unservedKeys = new Set<string>();
  /** Maps the running transactions to the monotonic times of their starts. */
  readonly #running = new Map<LockingTransaction, number>();
  #isClosed = false;

  constructor(dependencies: LargeTransactionsDependencies) {
    this.#dependencies = dependencies;
  }

  /** The earliest time since which a transaction has waited for the disk, or Infinity. */
  get waitingSinceMs(): number {
    let sinceMs = Number.POSITIVE_INFINITY;
    for (const each of this.#running.keys()) sinceMs = Math.min(sinceMs, each.waitingSinceMs);
    return sinceMs;
  }

  listRunning(): RunningTransaction[] {
    const nowMs = this.#dependencies.clock.monotonicMs();
    const waiting = this.#waiting.filter(({ isDone }) => !isDone).length;
    return Array.from(this.#running, ([{ proposal }, sinceMs]) => {
      const { command, keyspace } = proposal;
      return { keyspace, command, runningMs: nowMs - sinceMs, waiting };
    });
  }

  /** Takes over a proposal that is too large for a batch. */
  start(proposal: Proposal): void {
    if (this.locks.holderCount >= RUNNING_MAX) this.waitForLocks(proposal);
    else if (this.#accept(proposal)) void this.#run(this.#dependencies.begin(proposal));
  }

  /** Takes over a proposal that needs a locked key. */
  waitForLocks(proposal: Proposal): void {
    if (!this.#accept(proposal)) return;
    this.#waiting.push(proposal);
    if (this.locks.holderCount === 0) this.#resume([]);
  }

  /** Serves the blocked commands of the keys when a large transaction ends. */
  serveLater(keys: Iterable<string>): void {
    for (const key of keys) this.#unservedKeys.add(key);
    if (this.locks.holderCount === 0) this.#resume([]);
  }

  /** Releases all locks and refuses all proposals, because the leadership has ended. */
  close(): void {
    this.#isClosed = true;
    for (const proposal of this.#waiting.splice(0)) proposal.refuse();
    for (const { holder, isUnexecuted, proposal } of this.#running.keys()) {
      this.locks.release(holder);
      if (isUnexecuted) proposal.refuse();
    }
    assert(this.locks.holderCount === 0, 'no lock outlasts its leadership');
  }

  /** Returns whether the proposal may stay here. Otherwise it has been refused. */
  #accept(proposal: Proposal): boolean {
    if (proposal.isDone) return false;
    const mayStay = proposal.isLarge && !this.#isClosed;
    if (mayStay) proposal.queue.refuseAfter(proposal);
    else if (this.#isClosed) proposal.refuse();
    else proposal.refuseAsLarge();
    return mayStay;
  }

  async #run(transaction: LockingTransaction): Promise<void> {
    this.#running.set(transaction, this.#dependencies.clock.monotonicMs());
    if (await transaction.prepare()) await transaction.commit();
    this.#running.delete(transaction);
    if (this.#isClosed) return;
    const { holder, isUnexecuted, proposal, waitersServed } = transaction;
    const hasLost = holder.state === 'lost';
    this.locks.release(holder);
    if (isUnexecuted && waitersServed === undefined) this.#waiting.push(proposal);
    // A transaction that has lost its locks waits for the winner.
    if (!hasLost || this.locks.holderCount === 0) this.#resume(holder.names);
    if (!isUnexecuted || waitersServed === undefined) return;
    await waitersServed;
    if (this.#isClosed) proposal.refuse();
    else this.#dependencies.resume([proposal], []);
  }

  #resume(released: Iterable<string>): void {
    const keys = [...this.#unservedKeys];
    this.#unservedKeys.clear();
    this.#dependencies.resume(this.#waiting.splice(0), [released, keys]);
  }
}
