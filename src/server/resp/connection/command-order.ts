// Decides which commands of one connection may run concurrently. A client that pipelines `SET a 1;
// GET a` must read its own write although both commands wait for other nodes, while a pipeline over
// many keys must not wait at all.
//
//   key a:  [SET] → [GET GET] → [INCR] → …    one group runs; the next starts when it is done
//   key b:  [GET]                             groups of other keys run at the same time
//
// - keyed: starts when its group is the first on each of its keys. Consecutive reads share a group;
//   each write has its own. Two in-flight writes to a key could be reordered, because the first may
//   be retried or written by another node.
// - ordered (INCR): keyed, but consecutive commands share a group, because they go to the leader
//   one behind the other (session/command-sequence.ts).
// - transaction (MULTI, EXEC, EVAL): may use any key, and goes to the leader in the same way. It
//   waits for all earlier commands that do not, and all later commands that do not wait for it.
// - barrier (SCAN, SELECT, AUTH): waits until all earlier commands have finished; all later
//   commands wait until it has finished.
// - free (PING, CLIENT REPLY): starts after all earlier commands have started, and before any later
//   command starts. Only a queued command (after MULTI, or rejected) may overtake a transaction.
// - message (PUBLISH): free, but waits until the earlier keyed commands have finished, so that a
//   subscriber finds their writes, and gets their events first.
//
// A command can also be blocked by something outside this order, namely earlier requests on the
// fast path. It keeps its position, and does not start before unblock() is called.

import { keyHash } from '../../../commands/command-keys.ts';
import { KeyGroups } from './key-groups.ts';

export type Claim =
  | { readonly kind: 'keyed'; readonly effect: Effect; readonly keys: readonly Buffer[] }
  | { readonly kind: 'barrier' }
  | { readonly kind: 'transaction' }
  | { readonly kind: 'free' }
  | { readonly kind: 'message' }
  | { readonly kind: 'queued' };

export type Effect = 'read' | 'write' | 'ordered';

/** A command that has arrived and has not yet finished. */
export interface ScheduledCommand<Item> {
  readonly item: Item;
  readonly claim: Claim;
  groups: readonly KeyGroup<Item>[];
  /** Whether arrive() allowed the command to start immediately. */
  mayStart: boolean;
  isBlocked: boolean;
  /**
   * Number of the command's keys on which another group runs first, plus 1 while it is blocked. 0
   * if the command may start or has started.
   */
  waitsFor: number;
}

interface KeyGroup<Item> {
  readonly hash: number;
  readonly effect: Effect;
  /** Number of unfinished commands. Invariant: more than 0 while the group is reachable. */
  unfinished: number;
  /**
   * Commands that wait until this group is the first of its key; undefined once the group is the
   * first.
   */
  waiting: ScheduledCommand<Item>[] | undefined;
  latest: ScheduledCommand<Item>;
  next: KeyGroup<Item> | undefined;
  /** The next group in the same bucket of KeyGroups. */
  nextInBucket: KeyGroup<Item> | undefined;
}

const NOTHING: readonly never[] = [];

export class CommandOrder<Item> {
  /** The last command group of each key. Only the first group of a key runs. */
  readonly #lastGroups: KeyGroups<KeyGroup<Item>>;
  /** Commands that wait behind a barrier or a free command, and are in no group yet. */
  #held: ScheduledCommand<Item>[] = [];
  #unfinished = 0;
  #waiting = 0;
  /** Number of admitted commands that are neither ordered nor transactions. */
  #unordered = 0;
  /** Number of admitted keyed commands. */
  #keyed = 0;
  /** Number of transactions that are admitted, and that are admitted or held. */
  #admittedTransactions = 0;
  #transactions = 0;
  #isBarrierRunning = false;

  /** `seed` seeds the hash table and must not be guessable by clients. */
  constructor(seed: number) {
    this.#lastGroups = new KeyGroups(seed);
  }

  /** Whether all commands have finished, so that the next command may start immediately. */
  get isIdle(): boolean {
    return this.#unfinished === 0 && this.#held.length === 0;
  }

  /** Whether commands wait behind a barrier or a free command. */
  get isHolding(): boolean {
    return this.#held.length > 0;
  }

  /** Whether a command on this key would start at once, whatever its effect. */
  isKeyFree(key: Buffer): boolean {
    if (this.#isBarrierRunning || this.#held.length > 0 || this.#transactions > 0) return false;
    return this.#lastGroups.find(keyHash(key)) === undefined;
  }

  /** Whether a command on this key would wait for a leader unless it went to the leader too. */
  isBehindLeader(key: Buffer): boolean {
    return this.#transactions > 0 || this.#lastGroups.find(keyHash(key))?.effect === 'ordered';
  }

  /**
   * Registers a command. If it may not start at once, a later finish() or unblock() returns it.
   */
  arrive(item: Item, claim: Claim, isBlocked = false): ScheduledCommand<Item> {
    const scheduled: ScheduledCommand<Item> = {
      item,
      claim,
      groups: NOTHING,
      mayStart: false,
      isBlocked,
      waitsFor: 0,
    };
    if (claim.kind === 'transaction') this.#transactions++;
    if (this.#held.length > 0 || !this.#isAdmissible(scheduled)) this.#held.push(scheduled);
    else scheduled.mayStart = this.#admit(scheduled);
    return scheduled;
  }

  /** Finishes a started command and returns the commands that may start now, in order. */
  finish(scheduled: ScheduledCommand<Item>): readonly ScheduledCommand<Item>[] {
    let ready: readonly ScheduledCommand<Item>[] = NOTHING;
    this.#count(scheduled.claim, -1);
    if (scheduled.claim.kind === 'transaction') this.#transactions--;
    if (scheduled.claim.kind === 'barrier') this.#isBarrierRunning = false;
    for (const group of scheduled.groups) {
      if (--group.unfinished === 0) ready = this.#promoteNextGroup(group, ready);
    }
    return this.#held.length === 0 ? ready : [...ready, ...this.#admitHeld()];
  }

  /** Removes the block of a command; returns the commands that may start now, in order. */
  unblock(scheduled: ScheduledCommand<Item>): readonly ScheduledCommand<Item>[] {
    scheduled.isBlocked = false;
    // A held command has not yet counted its block in `waitsFor`.
    if (scheduled.waitsFor === 0) return this.#admitHeld();
    if (--scheduled.waitsFor > 0) return NOTHING;
    this.#waiting--;
    return [scheduled, ...this.#admitHeld()];
  }

  #admitHeld(): ScheduledCommand<Item>[] {
    const ready: ScheduledCommand<Item>[] = [];
    let admitted = 0;
    for (; admitted < this.#held.length; admitted++) {
      const first = this.#held[admitted] as ScheduledCommand<Item>;
      if (!this.#isAdmissible(first)) break;
      if (this.#admit(first)) ready.push(first);
    }
    if (admitted > 0) this.#held = this.#held.slice(admitted);
    return ready;
  }

  #isAdmissible({ claim, isBlocked }: ScheduledCommand<Item>): boolean {
    if (this.#isBarrierRunning) return false;
    if (claim.kind === 'keyed')
      return claim.effect === 'ordered' || this.#admittedTransactions === 0;
    if (isBlocked || this.#waiting > 0) return false;
    if (claim.kind === 'transaction') return this.#unordered === 0;
    if (claim.kind === 'free') return this.#admittedTransactions === 0;
    if (claim.kind === 'message') return this.#admittedTransactions + this.#keyed === 0;
    return claim.kind === 'queued' || this.#unfinished === 0;
  }

  #count(claim: Claim, change: 1 | -1): void {
    this.#unfinished += change;
    if (claim.kind === 'keyed') this.#keyed += change;
    if (claim.kind === 'transaction') this.#admittedTransactions += change;
    else if (claim.kind !== 'keyed' || claim.effect !== 'ordered') this.#unordered += change;
  }

  /** Adds the command to its groups and returns whether it may start now. */
  #admit(scheduled: ScheduledCommand<Item>): boolean {
    this.#count(scheduled.claim, 1);
    if (scheduled.claim.kind === 'barrier') this.#isBarrierRunning = true;
    if (scheduled.claim.kind !== 'keyed') return true;
    const { keys, effect } = scheduled.claim;
    if (keys.length === 1) {
      const group = this.#join(scheduled, keyHash(keys[0] as Buffer), effect);
      scheduled.groups = group === undefined ? NOTHING : [group];
    } else {
      const joined = keys.map((key) => this.#join(scheduled, keyHash(key), effect));
      scheduled.groups = joined.filter((group) => group !== undefined);
    }
    if (scheduled.isBlocked) scheduled.waitsFor++;
    if (scheduled.waitsFor > 0) this.#waiting++;
    return scheduled.waitsFor === 0;
  }

  /** Adds the command to a group of the key. Returns undefined if it is already in that group. */
  #join(
    scheduled: ScheduledCommand<Item>,
    hash: number,
    effect: Effect,
  ): KeyGroup<Item> | undefined {
    const last = this.#lastGroups.find(hash);
    if (last?.latest === scheduled) return undefined;
    let group = last;
    if (group === undefined || group.effect !== effect || effect === 'write') {
      group = this.#newGroup(scheduled, hash, effect, last);
    }
    group.unfinished++;
    group.latest = scheduled;
    if (group.waiting !== undefined) {
      group.waiting.push(scheduled);
      scheduled.waitsFor++;
    }
    return group;
  }

  #newGroup(
    latest: ScheduledCommand<Item>,
    hash: number,
    effect: Effect,
    last: KeyGroup<Item> | undefined,
  ): KeyGroup<Item> {
    const waiting = last === undefined ? undefined : [];
    const group: KeyGroup<Item> = {
      hash,
      effect,
      unfinished: 0,
      waiting,
      latest,
      next: undefined,
      nextInBucket: undefined,
    };
    if (last !== undefined) {
      last.next = group;
      this.#lastGroups.remove(last);
    }
    this.#lastGroups.add(group);
    return group;
  }

  /** Called when the first group of a key is done: the next group becomes the first. */
  #promoteNextGroup(
    group: KeyGroup<Item>,
    before: readonly ScheduledCommand<Item>[],
  ): readonly ScheduledCommand<Item>[] {
    const next = group.next;
    if (next === undefined) {
      this.#lastGroups.remove(group);
      return before;
    }
    const ready = [...before];
    for (const scheduled of next.waiting ?? []) {
      if (--scheduled.waitsFor > 0) continue;
      this.#waiting--;
      ready.push(scheduled);
    }
    next.waiting = undefined;
    return ready;
  }
}
