// Shares the node's budget for unsent replies between the queries that are collecting results. A
// result counts from its first row until its reply is written, and then as output of its
// connection.
//
// The size of a result is known only at its end. If all queries waited for memory alike, each could
// hold a part of the budget, and none could finish. So there are two ways to get memory:
//
// - All queries share an eighth of the budget. A query goes on while it holds less than is still
//   free there, so large results stop first, and leave room for small results.
// - One query at a time has the turn, and grows beyond that share. It waits only for results that
//   are on their way to their clients, which need no further memory to leave.
//
// A connection writes its replies in order. So only its oldest running query may get the turn. The
// results of a transaction leave together, so it keeps the turn until it has its reply.

import { assert } from '../../base/assert.ts';
import { KvorumError } from '../../base/errors.ts';
import type { Clock, Timer } from '../../base/host/host.ts';
import type { SharedBudget } from '../../base/shared-budget.ts';
import { commandLimits } from '../../parts/datatypes/command-memory.ts';
import { RecentRefusal } from './recent-refusal.ts';

/** The fractions of the budget for the queries without the turn, and for open cursors. */
const COMMON_SHARE = 1 / 8;
const CURSORS_SHARE = 5 / 16;
/** While other replies take no more than this fraction, the query with the turn never waits. */
const LEAVING_SHARE_MIN = 1 / 8;
/** A result of this size never waits, like a small pipeline. */
const SMALL_RESULT_BYTES = 128 * 1024;
/**
 * A waiting query is refused when no large result has been completed for this long. A client that
 * has stopped reading is disconnected after the same time.
 */
const WAIT_MS_MAX = 30_000;
/** The interval at which waiting queries check whether connections have sent their output. */
const POLL_MS = 20;

const NO_MEMORY = new KvorumError(
  'OVERLOADED',
  `the query has waited for ${WAIT_MS_MAX / 1000} s, because the results of other queries and ` +
    'unread replies fill the memory of this node',
  'Try again, or ask for fewer results or fields.',
);

/** The memory of the result of one query. */
export interface ResultReservation {
  readonly bytes: number;
  /** Whether the result may grow further. */
  readonly hasRoom: boolean;
  /** Counts bytes that are already allocated. A negative number releases bytes. */
  add(bytes: number): void;
  /**
   * Resolves when the result may grow, or has been released, and then adds `expectedBytes`, which
   * the caller is about to allocate. Rejects with OVERLOADED.
   */
  waitForRoom(expectedBytes?: number): Promise<void>;
  /** Records that the result is complete. Its bytes still count. */
  finish(): void;
  /** Releases all bytes. Later calls of any method have no effect. */
  release(): void;
}

/**
 * The record of a command. It finishes its results when it has its reply, and releases them when it
 * writes that reply.
 */
export interface ResultHolder {
  /** The memory of the results that it holds. */
  readonly resultBytes: number;
  holdResult(result: ResultReservation): void;
}

interface ReservationOptions {
  readonly holder?: ResultHolder | undefined;
  /** Called regularly during a wait. If it throws, the wait rejects with that error. */
  readonly checkActive?: () => void;
}

interface ConnectionQueries {
  /** Oldest first. */
  readonly running: Set<Account>;
  /** The bytes of the results that have had the turn. A transaction may hold several. */
  largeBytes: number;
}

interface Account extends ReservationOptions {
  readonly queries: ConnectionQueries;
  bytes: number;
  /** Whether the bytes count in the common share, because the query has not had the turn. */
  isCommon: boolean;
  isReleased: boolean;
}

interface Wait extends PromiseWithResolvers<void> {
  readonly expectedBytes: number;
  /** When the wait began, or was last seen to depend on an earlier query of its connection. */
  sinceMs: number;
}

export class ResultMemory {
  /** Queries that have waited for memory, and queries that have been refused after their wait. */
  readonly counters = { waits: 0, refusals: 0 };
  readonly refusal: RecentRefusal;
  readonly #budget: SharedBudget;
  readonly #clock: Clock;
  readonly #connections = new WeakMap<object, ConnectionQueries>();
  /** In the order in which they began. */
  readonly #waits = new Map<Account, Wait>();
  #turn: Account | undefined;
  #resultBytes = 0;
  #commonBytes = 0;
  #cursorBytes = 0;
  /** When a query with the turn last completed its result. */
  #progressMs = Number.NEGATIVE_INFINITY;
  #pollTimer: Timer | undefined;

  constructor(budget: SharedBudget, clock: Clock) {
    this.#budget = budget;
    this.#clock = clock;
    this.refusal = new RecentRefusal(clock);
  }

  /** The bytes of all results whose replies are not written yet, and of open cursors. */
  get bytes(): number {
    return this.#resultBytes + this.#cursorBytes;
  }

  get cursorBytesMax(): number {
    return CURSORS_SHARE * this.#budget.bytesMax;
  }

  get freeCursorBytes(): number {
    return this.cursorBytesMax - this.#cursorBytes;
  }

  /** Call it when a query starts, so that the queries of a connection are known in their order. */
  reserve(connection: object, options: ReservationOptions = {}): ResultReservation {
    const queries = this.#connections.get(connection) ?? { running: new Set(), largeBytes: 0 };
    this.#connections.set(connection, queries);
    const account: Account = { ...options, queries, bytes: 0, isCommon: true, isReleased: false };
    queries.running.add(account);
    const hasRoom = () => this.#hasRoom(account);
    return {
      get bytes() {
        return account.bytes;
      },
      get hasRoom() {
        return hasRoom();
      },
      add: (bytes) => this.#add(account, bytes),
      waitForRoom: (expectedBytes = 0) => this.#waitForRoom(account, expectedBytes),
      finish: () => {
        if (this.#turn === account) this.#progressMs = this.#clock.monotonicMs();
        this.#finish(account);
      },
      release: () => {
        this.#add(account, -account.bytes);
        account.isReleased = true;
        this.#finish(account);
      },
    };
  }

  /**
   * Reserves bytes that an open cursor keeps between its commands, or returns false if the cursors
   * have used up their share. A negative number releases bytes.
   */
  takeForCursor(bytes: number): boolean {
    if (bytes > 0 && this.#cursorBytes + bytes > this.cursorBytesMax) return false;
    this.#cursorBytes += bytes;
    this.#budget.add(bytes);
    return true;
  }

  #add(account: Account, bytes: number): void {
    if (account.isReleased) return;
    account.bytes += bytes;
    this.#resultBytes += bytes;
    if (account.isCommon) this.#commonBytes += bytes;
    else account.queries.largeBytes += bytes;
    this.#budget.add(bytes);
  }

  /** Gives the query the turn if it needs the turn, and no other query has a claim to it. */
  #hasRoom(account: Account, expectedBytes = 0): boolean {
    if (account.bytes + expectedBytes <= SMALL_RESULT_BYTES) return true;
    const { bytes, bytesMax, isSpent } = this.#budget;
    const { queries } = account;
    // The budget does not depend on `--memory`, so a small node uses only a part of it.
    const { replyBytesMax } = commandLimits();
    const usableBytes = Math.min(bytesMax, 2 * replyBytesMax);
    if (account.isCommon) {
      const freeBytes = COMMON_SHARE * usableBytes - this.#commonBytes - expectedBytes;
      if (!isSpent && account.bytes + expectedBytes < freeBytes) return true;
      if (!isOldest(account) || !haveSameReply(this.#turn ?? account, account)) return false;
      this.#turn ??= account;
      this.#commonBytes -= account.bytes;
      queries.largeBytes += account.bytes;
      account.isCommon = false;
    }
    const leavingBytes = bytes - queries.largeBytes - this.#commonBytes - this.#cursorBytes;
    if (leavingBytes <= LEAVING_SHARE_MIN * usableBytes) return true;
    return bytes + expectedBytes < Math.min(bytesMax, replyBytesMax);
  }

  /** Adds the bytes at once, so that the next query does not count on the same room. */
  #tryAdd(account: Account, expectedBytes: number): boolean {
    if (!account.isReleased && !this.#hasRoom(account, expectedBytes)) return false;
    this.#add(account, expectedBytes);
    return true;
  }

  async #waitForRoom(account: Account, expectedBytes: number): Promise<void> {
    if (this.#tryAdd(account, expectedBytes)) return;
    assert(!this.#waits.has(account), 'a query waits for one thing at a time');
    const sinceMs = this.#clock.monotonicMs();
    const wait = { ...Promise.withResolvers<void>(), sinceMs, expectedBytes };
    this.#waits.set(account, wait);
    this.counters.waits += 1;
    this.#schedulePoll();
    await wait.promise;
  }

  #finish(account: Account): void {
    account.queries.running.delete(account);
    this.#waits.get(account)?.resolve();
    this.#waits.delete(account);
    if (this.#turn !== account) return;
    this.#turn = undefined;
    this.#endWaits();
  }

  #endWaits(): void {
    for (const [account, wait] of this.#waits) {
      try {
        account.checkActive?.();
        if (!this.#tryAdd(account, wait.expectedBytes)) {
          this.#checkProgress(account, wait);
          continue;
        }
        wait.resolve();
      } catch (error) {
        wait.reject(error);
      }
      this.#waits.delete(account);
    }
  }

  /** Throws OVERLOADED. An earlier query may wait for a build, which is no lack of memory. */
  #checkProgress(account: Account, wait: Wait): void {
    const nowMs = this.#clock.monotonicMs();
    if (!isOldest(account)) wait.sinceMs = nowMs;
    if (nowMs - Math.max(wait.sinceMs, this.#progressMs) < WAIT_MS_MAX) return;
    this.counters.refusals += 1;
    this.refusal.record(NO_MEMORY);
    throw NO_MEMORY;
  }

  #schedulePoll(): void {
    if (this.#waits.size === 0) return;
    this.#pollTimer ??= this.#clock.after(POLL_MS, () => {
      this.#pollTimer = undefined;
      this.#endWaits();
      this.#schedulePoll();
    });
  }
}

/** Whether no query with an earlier reply is running on the same connection. */
function isOldest(account: Account): boolean {
  const [oldest = account] = account.queries.running;
  return haveSameReply(oldest, account);
}

function haveSameReply(one: Account, other: Account): boolean {
  return one === other || (one.holder !== undefined && one.holder === other.holder);
}
