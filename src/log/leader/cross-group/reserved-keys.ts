// Keeps one run of a coordinated batch from overtaking blocked commands. Leaders serve these only
// after the commit. So a transaction leaves the batch if it uses a key that its leader has
// reserved, or a key with blocked commands that an earlier transaction of the run has written.

import { mustYield, type WaiterRule } from '../../../dynamo/protocol/execution.ts';
import type { LockedKey } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { Reservations } from '../execution/transaction-execution.ts';
import type { Proposal } from '../proposals/proposal.ts';
import { nameOfKey } from '../write-set/batch-record.ts';
import type { WriteSet } from '../write-set/write-set.ts';

/** A proposal gives way at most this often, so that a steady flow of pushes cannot starve it. */
const YIELDS_MAX = 8;

export class ReservedKeys implements Reservations {
  readonly #waiters: ReadonlyMap<string, LockedKey['waiters']>;
  readonly #writeSet: WriteSet;
  /** The keys whose blocked commands an earlier transaction of the run may have woken. */
  readonly #woken = new Set<string>();
  /** The keys that join them if the current transaction writes them. */
  readonly #candidates = new Set<string>();
  #mayYield = true;

  /** `waiters` has the names of the locked keys with blocked commands. */
  constructor(waiters: ReadonlyMap<string, LockedKey['waiters']>, writeSet: WriteSet) {
    this.#waiters = waiters;
    this.#writeSet = writeSet;
  }

  beginTransaction({ yieldCount }: Proposal): void {
    this.#mayYield = yieldCount < YIELDS_MAX;
  }

  checkKey(key: Buffer, rule: WaiterRule): void {
    if (this.#waiters.size === 0) return;
    const name = nameOfKey(key);
    const waiters = this.#waiters.get(name);
    if (waiters === undefined) return;
    const state = waiters === 'idle' && this.#woken.has(name) ? 'unserved' : waiters;
    if (mustYield(rule, state) && this.#mayYield) this.#writeSet.stopAtReservedKey(name);
    if (rule.wakes) this.#candidates.add(name);
  }

  endTransaction(): void {
    if (this.#candidates.size === 0) return;
    const { undo } = this.#writeSet;
    for (let at = 0; at < undo.length; at++) {
      const { name } = undo.recordAt(at);
      if (this.#candidates.has(name)) this.#woken.add(name);
    }
    this.#candidates.clear();
  }
}
