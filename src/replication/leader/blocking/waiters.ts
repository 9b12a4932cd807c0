// The blocked commands of one leader. A waiter is a proposal whose transaction runs after each
// command that writes one of its keys, in the same batch, until it does not decline. The oldest
// ticket goes first.
//
// A held waiter has no timer. It stays until it is served or cancelled, or until the lease of its
// node ends (wait-leases.ts). Any other proposal waits until shortly before its deadline. After
// either, a waiter is away until its node sends it again (blocked-commands.ts): it keeps its place,
// and the waiters behind it are not served. A watcher (key-watchers.ts) is also away after it has
// been served, while its node takes the element.
//
// One review a second, for all waiters together, finds what no command of this leader announces:
//
//   a later topology, in which a slot may have moved   all held waiters are sent again
//   a plain write to a key, or its expiry              the waiters of that key run
//   a later leader, or a lost majority                 the waiters of one key run, and are checked

import { assert } from '../../../base/assert.ts';
import { decodeObject } from '../../../causality/object-format.ts';
import type { LockHolder } from '../../../commit/lock-table.ts';
import type { Timer } from '../../../host/host.ts';
import type { KeyAt } from '../../../protocol/addressing.ts';
import type { Wait } from '../../../protocol/log-commands.ts';
import { slotOf } from '../../../ring/slot.ts';
import type { ReplicationContext } from '../../replica/context.ts';
import { nameOfKey } from '../execution/batch-record.ts';
import { readCopy } from '../execution/local-copies.ts';
import type { RememberedReplies } from '../log/remembered-replies.ts';
import { type Proposal, waitOf } from '../routing/proposal.ts';

/** How long a waiter keeps its place between two of its proposals. */
const AWAY_MS = 500;
const REVIEW_MS = 1_000;

interface Waiter {
  readonly name: string;
  readonly ticket: number;
  /** Maps the name of each key to what the waiter needs there (see WaitedKey). */
  readonly needs: ReadonlyMap<string, string>;
  /** The proposal that waits or, while the waiter is away, that has waited last. */
  proposal: Proposal;
  isHeld: boolean;
  /** Whether this is a watcher whose proposal has been served or refused. */
  hasReported: boolean;
  timer: Timer | undefined;
}

/** The waiters of one key. */
interface Line {
  readonly name: string;
  readonly at: KeyAt;
  readonly stopListening: () => void;
  /** The cluster time at which the key expires, as of the last review that read it. */
  expiresAt: number;
  waiters: Set<Waiter>;
  /** The highest ticket that was added, and whether all tickets were added in their order. */
  lastTicket: number;
  isSorted: boolean;
  /** Maps each need to its number of waiters. */
  readonly needs: Map<string, number>;
  /** Set from a write of the key until its waiters have run, if a later batch runs them. */
  served: (PromiseWithResolvers<void> & { isAwaited?: true }) | undefined;
  /** The last transaction that has stopped a waiter, by a lock on any key of that waiter. */
  obstacle: LockHolder | undefined;
}

export interface WaitersDependencies {
  readonly context: ReplicationContext;
  readonly replies: RememberedReplies;
  /** Called before each review. It may end the leadership. */
  readonly onReview: () => void;
  /** Requests a batch that serves the keys of the proposal. */
  readonly wake: (proposal: Proposal) => void;
}

export class Waiters {
  readonly #dependencies: WaitersDependencies;
  readonly #byName = new Map<string, Waiter>();
  readonly #lines = new Map<string, Line>();
  /** The lines whose key is new or has changed since the last review. */
  readonly #changed = new Set<Line>();
  /** No key of a line expires before this cluster time. */
  #expiresAt = Number.POSITIVE_INFINITY;
  #reviewTimer: Timer | undefined;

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
    const { context, wake } = this.#dependencies;
    const { clock, requestMs } = context;
    const known = this.#byName.get(nameOf(wait));
    if (wait.keys.length === 0) {
      if (known !== undefined) this.#dismiss(known);
      proposal.finish({ kind: 'waited' });
      return;
    }
    const waiter = known ?? this.#enter(proposal, wait);
    const previous = waiter.hasReported ? proposal : waiter.proposal;
    this.#unhold(waiter);
    waiter.proposal = proposal;
    waiter.hasReported = false;
    if (previous !== proposal) previous.finish({ kind: 'waited' });
    waiter.timer?.cancel();
    waiter.timer = undefined;
    if (wait.isHeld) this.#hold(waiter);
    else {
      // The rest of the proposal's time is for the commit.
      const waitMs = Math.max(0, proposal.deadlineMs - requestMs - clock.monotonicMs());
      waiter.timer = clock.after(waitMs, () => {
        if (wait.isLast) this.#dismiss(waiter);
        else this.#release(waiter);
      });
    }
    if (this.#reviewTimer === undefined) this.#reviewLater();
    wake(proposal);
  }

  /** Forgets a proposal that was served, refused or ended. */
  remove(proposal: Proposal): void {
    const wait = waitOf(proposal);
    const waiter = wait && this.#byName.get(nameOf(wait));
    if (waiter?.proposal !== proposal) return;
    if (waiter.isHeld) proposal.resumeDeadline(this.#deadlineOf(proposal));
    if (wait?.keepsPlace) {
      waiter.hasReported = true;
      this.#keepPlace(waiter);
    } else this.#leave(waiter);
  }

  /** Ends all waits, because the leadership has ended. */
  close(): void {
    this.#reviewTimer?.cancel();
    for (const waiter of this.#byName.values()) {
      this.#leave(waiter);
      if (!waiter.hasReported) waiter.proposal.finish({ kind: 'waited' });
    }
  }

  has(key: string): boolean {
    return this.#lines.has(key);
  }

  /** Records that a batch has been logged without running the waiters of a key. */
  noteUnserved(key: string): void {
    const line = this.#lines.get(key);
    if (line !== undefined) line.served ??= Promise.withResolvers();
  }

  noteServed(key: string): void {
    const line = this.#lines.get(key);
    line?.served?.resolve();
    if (line !== undefined) line.served = undefined;
  }

  /** Returns a promise if the waiters of a key have yet to see its last write. */
  whenServed(key: string): Promise<void> | undefined {
    const served = this.#lines.get(key)?.served;
    if (served !== undefined) served.isAwaited = true;
    return served?.promise;
  }

  /** Whether a promise of whenServed() is pending. */
  isAwaited(key: string): boolean {
    return this.#lines.get(key)?.served?.isAwaited === true;
  }

  /** Records that a waiter with these keys has met a lock. */
  noteObstacle(keys: readonly string[], holder: LockHolder): void {
    for (const key of keys) {
      const line = this.#lines.get(key);
      if (line !== undefined) line.obstacle = holder;
    }
  }

  /** Returns the transaction for whose locks a waiter of the key is waiting. */
  obstacleOf(key: string): LockHolder | undefined {
    const holder = this.#lines.get(key)?.obstacle;
    return holder?.state === 'released' ? undefined : holder;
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
    for (const waiter of line.waiters) {
      const { proposal, needs } = waiter;
      const need = needs.get(key) as string;
      if (unmet.has(need)) continue;
      if (!served.has(proposal) && !waiter.hasReported) {
        if (waiter.isHeld) this.#prepare(waiter);
        if (!proposal.isDone) yield proposal;
      }
      if (!served.has(proposal) || waitOf(proposal)?.keepsPlace) unmet.add(need);
      if (unmet.size >= line.needs.size) return;
    }
  }

  #hold(waiter: Waiter): void {
    const { attempt, lease } = waiter.proposal;
    assert(!waiter.isHeld && waiter.timer === undefined, 'a waiter has a lease or a timer');
    waiter.isHeld = true;
    waiter.proposal.suspendDeadline();
    if (attempt !== undefined) lease?.add(attempt, () => this.#release(waiter));
  }

  #unhold(waiter: Waiter): void {
    const { attempt, lease } = waiter.proposal;
    if (waiter.isHeld && attempt !== undefined) lease?.remove(attempt);
    waiter.isHeld = false;
  }

  /** Ends the waiter's proposal. The waiter is then away. */
  #release(waiter: Waiter): void {
    this.#keepPlace(waiter);
    waiter.proposal.finish({ kind: 'waited' });
  }

  #keepPlace(waiter: Waiter): void {
    this.#unhold(waiter);
    waiter.timer?.cancel();
    waiter.timer = this.#dependencies.context.clock.after(AWAY_MS, () => this.#dismiss(waiter));
  }

  /** Gives a held waiter a deadline for its run, or releases it if it must not run. */
  #prepare(waiter: Waiter): void {
    const { proposal } = waiter;
    proposal.lease?.releaseIfRestarted();
    // A reply look-up fences all earlier attempts of its node. A refusal would cost the place.
    const isFenced = proposal.attempt && this.#dependencies.replies.isFenced(proposal.attempt);
    if (isFenced || proposal.isDone) this.#release(waiter);
    else proposal.deadlineMs = Math.max(proposal.deadlineMs, this.#deadlineOf(proposal));
  }

  #deadlineOf(proposal: Proposal): number {
    const { clock, requestMs } = this.#dependencies.context;
    return proposal.lease?.endMs ?? clock.monotonicMs() + requestMs;
  }

  #reviewLater(): void {
    const { context, onReview } = this.#dependencies;
    const { epoch } = context.view;
    this.#reviewTimer = context.clock.after(REVIEW_MS, () => {
      onReview();
      this.#reviewTimer = undefined;
      if (this.#byName.size === 0) return;
      this.#reviewLater();
      if (context.view.epoch === epoch) this.#review();
      else for (const waiter of this.#byName.values()) if (waiter.isHeld) this.#release(waiter);
    });
  }

  #review(): void {
    const nowMs = this.#dependencies.context.view.wallMs();
    if (this.#expiresAt <= nowMs) {
      this.#expiresAt = Number.POSITIVE_INFINITY;
      for (const line of this.#lines.values()) {
        if (line.expiresAt <= nowMs) this.#changed.add(line);
        else this.#expiresAt = Math.min(this.#expiresAt, line.expiresAt);
      }
    }
    // The keys take turns, so that a plain write which has not reached this node is found too.
    const next = this.#lines.values().next().value as Line;
    this.#lines.delete(next.name);
    this.#lines.set(next.name, next);
    for (const line of this.#changed.add(next)) {
      void this.#readExpiry(line, nowMs);
      this.wakeKey(line.name);
    }
    this.#changed.clear();
  }

  async #readExpiry(line: Line, nowMs: number): Promise<void> {
    const stored = await readCopy(this.#dependencies.context, line.at);
    const siblings = typeof stored === 'object' ? decodeObject(stored.value).siblings : [];
    const times = siblings.map(({ expiresAt }) => expiresAt).filter((time) => time > nowMs);
    line.expiresAt = Math.min(...times);
    this.#expiresAt = Math.min(this.#expiresAt, line.expiresAt);
  }

  #openLine(name: string, { keyspace }: Proposal): Line {
    const key = Buffer.from(name, 'latin1');
    const at = { keyspace, slot: slotOf(key), key };
    const { listeners } = this.#dependencies.context.replica;
    const line: Line = {
      name,
      at,
      expiresAt: Number.POSITIVE_INFINITY,
      served: undefined,
      obstacle: undefined,
      waiters: new Set(),
      lastTicket: 0,
      isSorted: true,
      needs: new Map(),
      stopListening: listeners.add(at, () => this.#changed.add(line)),
    };
    this.#lines.set(name, line);
    this.#changed.add(line);
    return line;
  }

  #enter(proposal: Proposal, wait: Wait): Waiter {
    const { ticket } = wait;
    const needs = new Map(wait.keys.map(({ key, need }) => [nameOfKey(key), need]));
    const waiter = {
      name: nameOf(wait),
      ticket,
      needs,
      proposal,
      isHeld: false,
      hasReported: false,
      timer: undefined,
    };
    this.#byName.set(waiter.name, waiter);
    for (const [key, need] of needs) {
      const line = this.#lines.get(key) ?? this.#openLine(key, proposal);
      line.waiters.add(waiter);
      line.isSorted &&= ticket >= line.lastTicket;
      line.lastTicket = Math.max(line.lastTicket, ticket);
      line.needs.set(need, (line.needs.get(need) ?? 0) + 1);
    }
    return waiter;
  }

  #leave(waiter: Waiter): void {
    assert(this.#byName.get(waiter.name) === waiter, 'a waiter leaves once');
    this.#unhold(waiter);
    waiter.timer?.cancel();
    this.#byName.delete(waiter.name);
    for (const [key, need] of waiter.needs) {
      const line = this.#lines.get(key) as Line;
      const count = (line.needs.get(need) as number) - 1;
      line.waiters.delete(waiter);
      if (count === 0) line.needs.delete(need);
      else line.needs.set(need, count);
      if (line.waiters.size > 0) continue;
      assert(line.needs.size === 0, 'each need of a key has a waiter');
      this.noteServed(key);
      this.#lines.delete(key);
      this.#changed.delete(line);
      line.stopListening();
    }
  }

  /** Removes a waiter. If it was away, it may have kept others from being served. */
  #dismiss(waiter: Waiter): void {
    this.#leave(waiter);
    const isAway = waiter.proposal.isDone || waiter.hasReported;
    if (isAway) for (const key of waiter.needs.keys()) this.wakeKey(key);
    else waiter.proposal.finish({ kind: 'waited' });
  }
}

function nameOf({ sender, ticket }: Wait): string {
  return `${sender}:${ticket}`;
}
