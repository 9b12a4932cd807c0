// The blocked commands of one leader. A waiter is a proposal whose transaction runs after each
// command that writes one of its keys, in the same batch, until it does not decline. The oldest
// ticket goes first.
//
// A proposal waits for at most a few seconds, and its node then sends it again
// (blocked-commands.ts). That finds a deposed leader, a moved slot and a key that a plain write has
// replaced, and it bounds how long the leader keeps a waiter whose node has vanished. Between two
// proposals a waiter is away: it keeps its place, and the waiters behind it are not served.

import type { Clock, Timer } from '../../host/host.ts';
import type { Wait } from '../../protocol/log-commands.ts';
import { type Proposal, waitOf } from './proposal.ts';

/** How long a waiter keeps its place between two of its proposals. */
const AWAY_MS = 500;

interface Waiter {
  readonly name: string;
  readonly ticket: number;
  /** Maps the name of each key to what the waiter needs there (see WaitedKey). */
  readonly needs: ReadonlyMap<string, string>;
  /** The proposal that waits or, while the waiter is away, that has waited last. */
  proposal: Proposal;
  timer: Timer | undefined;
}

/** The waiters of one key. */
interface Line {
  waiters: Set<Waiter>;
  /** The highest ticket that was added, and whether all tickets were added in their order. */
  lastTicket: number;
  isSorted: boolean;
  /** Maps each need to its number of waiters. */
  readonly needs: Map<string, number>;
}

export interface WaitersDependencies {
  readonly clock: Clock;
  readonly requestMs: number;
  /** Requests a batch that serves the keys of the proposal. */
  readonly wake: (proposal: Proposal) => void;
}

export class Waiters {
  readonly #dependencies: WaitersDependencies;
  readonly #byName = new Map<string, Waiter>();
  readonly #lines = new Map<string, Line>();

  constructor(dependencies: WaitersDependencies) {
    this.#dependencies = dependencies;
  }

  get size(): number {
    return this.#byName.size;
  }

  /**
   * Makes a proposal wait, in place of an earlier proposal of its waiter. Without keys it cancels
   * that.
   */
  add(proposal: Proposal, wait: Wait): void {
    const { clock, requestMs, wake } = this.#dependencies;
    const known = this.#byName.get(nameOf(wait));
    if (wait.keys.length === 0) {
      if (known !== undefined) this.#dismiss(known);
      proposal.finish({ kind: 'waited' });
      return;
    }
    const waiter = known ?? this.#enter(proposal, wait);
    const previous = waiter.proposal;
    waiter.proposal = proposal;
    if (previous !== proposal) previous.finish({ kind: 'waited' });
    waiter.timer?.cancel();
    // The rest of the proposal's time is for the commit.
    const waitMs = Math.max(0, proposal.options.deadlineMs - requestMs - clock.monotonicMs());
    waiter.timer = clock.after(waitMs, () => {
      if (wait.isLast) this.#leave(waiter);
      else waiter.timer = clock.after(AWAY_MS, () => this.#dismiss(waiter));
      proposal.finish({ kind: 'waited' });
    });
    wake(proposal);
  }

  /** Forgets a proposal that was served, refused or ended. */
  remove(proposal: Proposal): void {
    const wait = waitOf(proposal);
    const waiter = wait && this.#byName.get(nameOf(wait));
    if (waiter?.proposal === proposal) this.#leave(waiter);
  }

  /** Ends all waits, because the leadership has ended. */
  close(): void {
    for (const waiter of this.#byName.values()) {
      this.#leave(waiter);
      waiter.proposal.finish({ kind: 'waited' });
    }
  }

  has(key: string): boolean {
    return this.#lines.has(key);
  }

  /** Requests a batch that serves a key. */
  wakeKey(key: string): void {
    const [first] = this.#lines.get(key)?.waiters ?? [];
    if (first !== undefined) this.#dependencies.wake(first.proposal);
  }

  /**
   * Yields the proposals that wait for a key, in order. The caller adds a proposal to `served`
   * unless it goes on waiting, in which case the later proposals with the same need are left out.
   */
  *proposalsOf(key: string, served: ReadonlySet<Proposal>): Generator<Proposal, void> {
    const line = this.#lines.get(key);
    if (line === undefined) return;
    if (!line.isSorted)
      line.waiters = new Set([...line.waiters].sort((a, b) => a.ticket - b.ticket));
    line.isSorted = true;
    const unmet = new Set<string>();
    for (const { proposal, needs } of line.waiters) {
      const need = needs.get(key) as string;
      if (served.has(proposal) || unmet.has(need)) continue;
      if (!proposal.isDone) yield proposal;
      if (!served.has(proposal)) unmet.add(need);
      if (unmet.size >= line.needs.size) return;
    }
  }

  #enter(proposal: Proposal, wait: Wait): Waiter {
    const { ticket } = wait;
    const needs = new Map(wait.keys.map(({ key, need }) => [key.toString('latin1'), need]));
    const waiter = { name: nameOf(wait), ticket, needs, proposal, timer: undefined };
    this.#byName.set(waiter.name, waiter);
    for (const [key, need] of needs) {
      const empty = { waiters: new Set<Waiter>(), lastTicket: 0, isSorted: true, needs: new Map() };
      const line: Line = this.#lines.get(key) ?? empty;
      this.#lines.set(key, line);
      line.waiters.add(waiter);
      line.isSorted &&= ticket >= line.lastTicket;
      line.lastTicket = Math.max(line.lastTicket, ticket);
      line.needs.set(need, (line.needs.get(need) ?? 0) + 1);
    }
    return waiter;
  }

  #leave(waiter: Waiter): void {
    waiter.timer?.cancel();
    this.#byName.delete(waiter.name);
    for (const [key, need] of waiter.needs) {
      const line = this.#lines.get(key) as Line;
      const count = (line.needs.get(need) as number) - 1;
      line.waiters.delete(waiter);
      if (count === 0) line.needs.delete(need);
      else line.needs.set(need, count);
      if (line.waiters.size === 0) this.#lines.delete(key);
    }
  }

  /** Removes a waiter. If it was away, it may have kept others from being served. */
  #dismiss(waiter: Waiter): void {
    this.#leave(waiter);
    if (waiter.proposal.isDone) for (const key of waiter.needs.keys()) this.wakeKey(key);
    else waiter.proposal.finish({ kind: 'waited' });
  }
}

/**
 * The waiters that one run of a batch serves. It changes nothing, because the run may be repeated.
 */
export class Wakeups {
  /** The keys whose waiters may be ready, in the order in which they were written. */
  readonly keys = new Set<string>();
  /** The proposals that do not wait any more. */
  readonly served = new Set<Proposal>();
  readonly #waiters: Waiters;
  #proposals: Generator<Proposal, void> | undefined;

  constructor(waiters: Waiters) {
    this.#waiters = waiters;
  }

  signal(keys: Iterable<string>): void {
    for (const key of keys) if (this.#waiters.has(key)) this.keys.add(key);
  }

  /** Returns the next proposal to run, or undefined if all signalled keys are served. */
  next(): Proposal | undefined {
    if (this.keys.size === 0) return undefined;
    for (const key of this.keys) {
      this.#proposals ??= this.#waiters.proposalsOf(key, this.served);
      const { value: proposal } = this.#proposals.next();
      if (proposal !== undefined) return proposal;
      this.#proposals = undefined;
      this.keys.delete(key);
    }
    return undefined;
  }
}

function nameOf({ sender, ticket }: Wait): string {
  return `${sender}:${ticket}`;
}
