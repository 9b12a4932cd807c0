// Schedules the transactions of one leader that take too long for a batch (large-transaction.ts),
// and keeps the proposals that wait for locks.
//
//   batch ──too long, or a locked key──► refused as large ──► batch ──► runs with locks
//                                                               └─────► waits for a lock
//
// The results of a message return together, and a client's deadline is short. So the leader first
// refuses such a proposal as large, and its node sends it again alone and with more time.
//
// Invariant: no later proposal of the same client queue is executed before a proposal that runs or
// waits here.

import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { type Age, isOlder, type LockHolder, type LockTable } from '../../commit/lock-table.ts';
import type { RunningTransaction } from '../log/log-counters.ts';
import type { Proposal } from '../proposals/proposal.ts';

/** Each large transaction may take the memory of a command (datatypes/command-memory.ts). */
export const RUNNING_MAX = 4;
/** A waiting transaction takes locks itself once this many locks in a row have stopped it. */
const LOCK_WAITS_MAX = 4;

/** One attempt to execute a proposal with locks. */
export interface LockingTransaction {
  readonly proposal: Proposal;
  readonly holder: LockHolder;
  /** Whether the proposal has been neither logged nor refused. */
  readonly isUnexecuted: boolean;
  /** Set if the transaction has met a key whose blocked commands must run first. */
  readonly waitersServed: Promise<void> | undefined;
  /** Set if it has met a prepared transaction across groups, for which it waits with its locks. */
  readonly awaitedHolder: LockHolder | undefined;
  /** The monotonic time since which the transaction has waited for the disk without progress. */
  readonly waitingSinceMs: number;
  /** Runs the transaction and has its reads checked. Resolves with whether it may be committed. */
  prepare(): Promise<boolean>;
  /** Logs the prepared transaction if it is still valid at its turn. */
  commit(): Promise<void>;
}

interface LargeTransactionsDependencies {
  readonly context: Pick<ReplicationContext, 'clock' | 'view'>;
  readonly locks: LockTable;
  readonly begin: (proposal: Proposal, holder: LockHolder) => LockingTransaction;
  /** Serves the blocked commands of the keys, and then the proposals, before all others. */
  readonly resume: (proposals: readonly Proposal[], keys: readonly Iterable<string>[]) => void;
}

export class LargeTransactions {
  readonly #dependencies: LargeTransactionsDependencies;
  /** The proposals that run again when locks are released, in the order of their arrival. */
  readonly #waiting: Proposal[] = [];
  /** The proposals that wait for reserved keys, by the result of Waiters.whenServed(). */
  readonly #yielding = new Map<Promise<void> | undefined, { proposal: Proposal; age: Age }[]>();
  /** The keys whose blocked commands have met a lock. */
  readonly #unservedKeys = new Set<string>();
  /** Maps the running transactions to the monotonic times of their starts. */
  readonly #running = new Map<LockingTransaction, number>();
  readonly #ages = new WeakMap<Proposal, Age>();
  #ageCount = 0;
  /** The key at which each proposal has stopped last, and how often that was another key. */
  readonly #lockWaits = new WeakMap<Proposal, { readonly name: string; readonly count: number }>();
  /** Resolves at the next resumeWaiting(). */
  #resumed: PromiseWithResolvers<void> | undefined;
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

  get isAnyRunning(): boolean {
    return this.#running.size > 0;
  }

  listRunning(): RunningTransaction[] {
    const nowMs = this.#dependencies.context.clock.monotonicMs();
    const waiting = this.#waiting.filter(({ isDone }) => !isDone).length;
    return Array.from(this.#running, ([{ proposal }, sinceMs]) => {
      const { command, keyspace } = proposal;
      return { keyspace, command, runningMs: nowMs - sinceMs, waiting };
    });
  }

  /** Takes over a proposal that is too large for a batch. */
  start(proposal: Proposal): void {
    if (this.#countActive() >= RUNNING_MAX) this.waitForLocks(proposal);
    else if (this.#accept(proposal)) void this.#run(proposal);
  }

  hasHolder(holder: LockHolder): boolean {
    return this.#running.keys().some((transaction) => transaction.holder === holder);
  }

  /**
   * Records that a proposal has met a locked key, and returns whether it should start() instead of
   * waiting. Without locks it needs all its keys to be free at once, which may never happen.
   */
  noteLockedKey(proposal: Proposal, name: string): boolean {
    if (!proposal.isLarge || proposal.command.kind !== 'transaction') return false;
    const last = this.#lockWaits.get(proposal);
    const count = (last?.count ?? 0) + Number(name !== last?.name);
    this.#lockWaits.set(proposal, { name, count });
    return count >= LOCK_WAITS_MAX && this.#countActive() < RUNNING_MAX;
  }

  /** Takes over a proposal that needs a locked key. */
  waitForLocks(proposal: Proposal): void {
    if (!this.#accept(proposal)) return;
    this.#waiting.push(proposal);
    if (this.#isFreeOfLocks) this.resumeWaiting([]);
  }

  /** Takes over a proposal that needs a reserved key. See Waiters.whenServed() for `served`. */
  waitForWaiters(proposal: Proposal, served: Promise<void> | undefined): void {
    if (this.#accept(proposal)) void this.#resumeAfter(proposal, served);
  }

  /** Serves the blocked commands of the keys when locks are released. */
  serveLater(keys: Iterable<string>): void {
    for (const key of keys) this.#unservedKeys.add(key);
    if (this.#isFreeOfLocks) this.resumeWaiting([]);
  }

  /** Releases all locks and refuses all proposals, because the leadership has ended. */
  close({ isOrderly }: { readonly isOrderly: boolean }): void {
    this.#isClosed = true;
    for (const proposal of this.#waiting.splice(0)) proposal.refuse();
    for (const { holder, isUnexecuted, proposal } of this.#running.keys()) {
      this.#dependencies.locks.release(holder);
      if (!isUnexecuted) continue;
      if (!isOrderly) proposal.lostLeaders += 1;
      proposal.refuse();
    }
    this.#resumed?.resolve();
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

  #countActive(): number {
    return [...this.#running.keys()].filter(({ holder }) => holder.state === 'active').length;
  }

  /** Whether no release is to come that would resume a waiting proposal. */
  get #isFreeOfLocks(): boolean {
    return this.#dependencies.locks.isEmpty && this.#countActive() === 0;
  }

  /** A proposal keeps the age of its first attempt. */
  #ageOf(proposal: Proposal): Age {
    return this.#ages.getOrInsertComputed(proposal, () => ({
      sinceMs: Math.floor(this.#dependencies.context.view.wallMs()),
      id: String(++this.#ageCount).padStart(16, '0'),
    }));
  }

  async #run(proposal: Proposal, keptHolder?: LockHolder): Promise<void> {
    const { begin, context, locks } = this.#dependencies;
    const holder = keptHolder ?? locks.open(this.#ageOf(proposal));
    const transaction = begin(proposal, holder);
    this.#running.set(transaction, context.clock.monotonicMs());
    if (await transaction.prepare()) await transaction.commit();
    const { awaitedHolder, isUnexecuted, waitersServed } = transaction;
    // A prepared transaction needs no further lock, so this wait cannot be part of a deadlock.
    if (awaitedHolder?.state === 'prepared' && holder.state === 'active') {
      await (this.#resumed ??= Promise.withResolvers()).promise;
    }
    const hasLost = holder.state === 'released';
    const keepsLocks = awaitedHolder !== undefined && isUnexecuted && !hasLost && !proposal.isDone;
    if (!keepsLocks) locks.release(holder);
    this.#running.delete(transaction);
    if (this.#isClosed) return;
    if (keepsLocks) return this.#run(proposal, holder);
    if (isUnexecuted && waitersServed === undefined) this.#waiting.push(proposal);
    // A transaction that has lost its locks waits for the winner.
    if (!hasLost || this.#isFreeOfLocks) this.resumeWaiting(holder.names);
    if (isUnexecuted && waitersServed !== undefined)
      await this.#resumeAfter(proposal, waitersServed);
  }

  /** The oldest proposal runs first, because any other may reserve the key again. */
  async #resumeAfter(proposal: Proposal, waitersServed: Promise<void> | undefined): Promise<void> {
    const yielding = this.#yielding.getOrInsert(waitersServed, []);
    yielding.push({ proposal, age: this.#ageOf(proposal) });
    if (yielding.length > 1) return;
    await waitersServed;
    this.#yielding.delete(waitersServed);
    yielding.sort((a, b) => (isOlder(a.age, b.age) ? -1 : 1));
    const proposals = yielding.map((each) => each.proposal);
    if (this.#isClosed) for (const each of proposals) each.refuse();
    else this.#dependencies.resume(proposals, []);
  }

  /** Runs everything again that waits for a lock, and serves the released keys. */
  resumeWaiting(released: Iterable<string>): void {
    this.#resumed?.resolve();
    this.#resumed = undefined;
    const keys = [...this.#unservedKeys];
    this.#unservedKeys.clear();
    this.#dependencies.resume(this.#waiting.splice(0), [released, keys]);
  }
}
