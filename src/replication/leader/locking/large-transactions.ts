// The transactions of one leader that take too long for a batch, and the proposals that wait for
// their keys. A large transaction is set apart: it begins again as a batch of its own, which runs
// beside the other batches and locks every key that it uses (key-locks.ts).
//
//   batch ──too long, or a locked key──► deferred ──sent again alone──► batch ──► set apart
//                                                                          └────► parked
//
// The results of a message return together, and a client's deadline is short. So the leader first
// defers such a proposal, and its node sends it again alone and with more time (proposal.ts).
//
// Invariants:
//
// - No other entry writes a key between a large transaction's first use of it and its entry. So the
//   transaction takes effect at its entry, as if it had run there.
// - A large transaction locks no key whose blocked commands have yet to see its last write. It
//   releases its locks instead, and begins again when they have run. It then locks that key first,
//   so that further writes cannot starve it.
// - No later proposal of the same client queue is executed before a proposal that is held here.

import type { RunningTransaction } from '../log-counters.ts';
import type { Proposal } from '../routing/proposal.ts';
import { KeyLocks, type LockSet } from './key-locks.ts';

/** Each large transaction may take the memory of a command (datatypes/command-memory.ts). */
const RUNNING_MAX = 4;

/** Why a batch cannot execute a proposal. */
export type Obstacle = 'large' | 'locked';

export interface ApartEnd {
  /** The proposals that must run again, and what they must wait for. */
  readonly unexecuted: readonly Proposal[];
  readonly notBefore?: Promise<void> | undefined;
}

interface LargeTransactionsDependencies {
  readonly monotonicMs: () => number;
  /** Runs a proposal in a batch of its own. */
  readonly runApart: (proposal: Proposal, locks: LockSet) => Promise<ApartEnd>;
  /** Serves the blocked commands of the keys, and then the proposals, before all others. */
  readonly resume: (proposals: readonly Proposal[], keys: readonly Iterable<string>[]) => void;
}

export class LargeTransactions {
  readonly locks = new KeyLocks();
  readonly #dependencies: LargeTransactionsDependencies;
  /** The proposals that run again when a large transaction ends, in the order of their arrival. */
  #parked: Proposal[] = [];
  /** The keys whose blocked commands have met a lock. */
  readonly #unservedKeys = new Set<string>();
  /** Maps the running transactions to the monotonic times of their starts. */
  readonly #running = new Map<Proposal, number>();
  #isClosed = false;

  constructor(dependencies: LargeTransactionsDependencies) {
    this.#dependencies = dependencies;
  }

  listRunning(): RunningTransaction[] {
    const nowMs = this.#dependencies.monotonicMs();
    const waiting = this.#parked.filter(({ isDone }) => !isDone).length;
    return Array.from(this.#running, ([{ command, keyspace }, sinceMs]) => {
      return { keyspace, command, runningMs: nowMs - sinceMs, waiting };
    });
  }

  /** Takes over a proposal that a batch has undone. */
  hold(proposal: Proposal, obstacle: Obstacle): void {
    if (proposal.isDone) return;
    if (this.#isClosed) proposal.refuse();
    else if (!proposal.isLarge) proposal.refuseAsLarge();
    else {
      proposal.queue.refuseAfter(proposal);
      const mayStart = obstacle === 'large' && this.locks.holderCount < RUNNING_MAX;
      if (mayStart) void this.#run(proposal);
      else this.#parked.push(proposal);
      if (this.locks.holderCount === 0) this.#resume([]);
    }
  }

  /** Has the blocked commands of the keys served when a large transaction ends. */
  serveLater(keys: Iterable<string>): void {
    for (const key of keys) this.#unservedKeys.add(key);
    if (this.locks.holderCount === 0) this.#resume([]);
  }

  /** Releases all locks and refuses the parked proposals, because the leadership has ended. */
  close(): void {
    this.#isClosed = true;
    this.locks.releaseAll();
    for (const proposal of this.#parked.splice(0)) proposal.refuse();
  }

  async #run(proposal: Proposal): Promise<void> {
    const locks = this.locks.open();
    this.#running.set(proposal, this.#dependencies.monotonicMs());
    const { notBefore, unexecuted } = await this.#dependencies.runApart(proposal, locks);
    this.#running.delete(proposal);
    if (this.#isClosed) return;
    const hasLost = !this.locks.isOpen(locks);
    this.locks.release(locks);
    if (notBefore === undefined) this.#parked.push(...unexecuted);
    // A transaction that has lost its locks waits for the winner.
    if (!hasLost || this.locks.holderCount === 0) this.#resume(locks);
    if (notBefore === undefined) return;
    await notBefore;
    if (this.#isClosed) for (const each of unexecuted) each.refuse();
    else this.#dependencies.resume(unexecuted, []);
  }

  #resume(released: Iterable<string>): void {
    const keys = [...this.#unservedKeys];
    this.#unservedKeys.clear();
    this.#dependencies.resume(this.#parked.splice(0), [released, keys]);
  }
}
