// The blocked commands that one run of a batch serves. The waiters (waiters.ts) learn of that only
// when the run is logged, because it may be repeated.

import type { Wait } from '../../../protocol/log-commands.ts';
import { type BatchRecord, nameOfKey } from '../execution/batch-record.ts';
import type { Proposal } from '../routing/proposal.ts';
import type { Waiters } from './waiters.ts';

/** Maximum number of waiters that a batch serves. */
const SERVED_MAX = 1_024;

export class Wakeups {
  /** The keys whose waiters may be ready, in the order in which they were written. */
  readonly keys = new Set<string>();
  /** Whether a large transaction waits until a requested key is served. */
  isAwaited = false;
  readonly #waiters: Waiters;
  /** The proposals that do not wait any more. */
  readonly #served = new Set<Proposal>();
  /** The keys that the batch was asked to serve. */
  readonly #requested: string[] = [];
  /** The keys of the waiters that have met a lock or a slow read. */
  #obstructed: Set<string> | undefined;
  #proposals: Generator<Proposal, void> | undefined;

  constructor(waiters: Waiters) {
    this.#waiters = waiters;
  }

  get isFull(): boolean {
    return this.#served.size >= SERVED_MAX;
  }

  /** Serves the keys of a blocked command, although the run may not have written them. */
  request({ keys }: Wait): void {
    for (const { key } of keys) {
      const name = nameOfKey(key);
      this.#requested.push(name);
      this.signal(name);
      this.isAwaited ||= this.#waiters.isAwaited(name);
    }
  }

  signal(key: string): void {
    if (this.#waiters.has(key)) this.keys.add(key);
  }

  /** Returns the next proposal to run, or undefined if all signalled keys are served. */
  next(): Proposal | undefined {
    if (this.keys.size === 0) return undefined;
    for (const key of this.keys) {
      this.#proposals ??= this.#waiters.proposalsOf(key, this.#served);
      const { value: proposal } = this.#proposals.next();
      if (proposal !== undefined) return proposal;
      this.#proposals = undefined;
      this.keys.delete(key);
    }
    return undefined;
  }

  noteServed(proposal: Proposal): void {
    this.#served.add(proposal);
  }

  /** Removes a waiter that has been ended or refused. */
  drop(proposal: Proposal): void {
    this.#waiters.remove(proposal);
    this.#served.add(proposal);
  }

  /** Records that a waiter could not run, and returns the names of its keys. */
  noteObstructed({ keys }: Wait): string[] {
    const names = keys.map(({ key }) => nameOfKey(key));
    for (const name of names) (this.#obstructed ??= new Set()).add(name);
    return names;
  }

  /** Tells the waiters which keys they must see before a large transaction locks them. */
  noteLogged(records: ReadonlyMap<string, BatchRecord>): void {
    for (const name of this.#requested) {
      if (!this.#obstructed?.has(name) && !this.keys.has(name)) this.#waiters.noteServed(name);
    }
    for (const name of this.#obstructed ?? []) {
      if (records.get(name)?.written !== undefined) this.#waiters.noteUnserved(name);
    }
    for (const name of this.keys) this.#waiters.noteUnserved(name);
  }
}
