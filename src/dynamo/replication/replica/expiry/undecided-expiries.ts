// Holds back the report of an expired copy while a logged write of its key may be on its way. The
// leader may have found the key live, so that write may extend its life, or belong before the
// expiry. The report waits for the entries that this node has logged (key-marks.ts), and briefly
// for the entry of a leader that has only checked the key (expiry-marks.ts). It waits for an intent
// until its end, but an overdue report does not hold up the other events of its slot.

import type { Timer } from '../../../../base/host/host.ts';
import { toSlotIndex } from '../../../../base/ids.ts';
import { KeySpan } from '../../../../parts/storage/engine.ts';
import { EXPIRY_MARK_MS } from '../../../objects/expiry-rules.ts';
import type { KeyAt, SlotAt } from '../../../protocol/addressing.ts';
import type { Expiry } from '../../../protocol/expiry.ts';
import type { BaseContext } from '../base-context.ts';
import type { KeyMarks } from '../key-marks.ts';
import type { ExpiryMarks } from './expiry-marks.ts';

export interface ReplicaMarks {
  readonly marks: Pick<KeyMarks, 'hasIntent' | 'isMarked'>;
  readonly expiryMarks: Pick<ExpiryMarks, 'has'>;
}

/** The promise resolves when the expiry is removed or overdue. */
interface Undecided extends PromiseWithResolvers<void> {
  readonly expiry: Expiry;
}

/** The time from a leader's check to the arrival of its entry, which is one round trip. */
const ENTRY_WAIT_MS = 50;
const POLL_MS = 10;

export class UndecidedExpiries {
  readonly #context: BaseContext;
  readonly #replica: ReplicaMarks;
  readonly #report: (expiry: Expiry) => void;
  /** The waiting expiries by the index of their slot, and then by their key as a latin1 string. */
  readonly #slots = new Map<number, Map<string, Undecided>>();
  readonly #span = new KeySpan();
  #timer: Timer | undefined;

  constructor(context: BaseContext, replica: ReplicaMarks, report: (expiry: Expiry) => void) {
    this.#context = context;
    this.#replica = replica;
    this.#report = report;
  }

  /** Reports the expiry at once, or when it is decided. The key's buffer may be reused. */
  add(expiry: Expiry): void {
    if (this.#isDecided(expiry)) {
      this.#report(expiry);
      return;
    }
    this.remove(expiry);
    const keys = this.#slots.getOrInsertComputed(toSlotIndex(expiry), () => new Map());
    const copy = { ...expiry, key: Buffer.from(expiry.key) };
    keys.set(copy.key.toString('latin1'), { expiry: copy, ...Promise.withResolvers<void>() });
    this.#timer ??= this.#context.clock.after(POLL_MS, () => this.#reportDecided());
  }

  /** Removes the expiry of a key without reporting it. Returns whether it was waiting. */
  remove(at: KeyAt): boolean {
    const keys = this.#slots.get(toSlotIndex(at));
    const name = at.key.toString('latin1');
    const undecided = keys?.get(name);
    if (keys === undefined || undecided === undefined) return false;
    keys.delete(name);
    if (keys.size === 0) this.#slots.delete(toSlotIndex(at));
    undecided.resolve();
    return true;
  }

  /** Resolves when only overdue expiries of the slot wait. Returns undefined if that is so. */
  whenDecided(at: SlotAt): Promise<void> | undefined {
    const keys = this.#slots.size > 0 ? this.#slots.get(toSlotIndex(at)) : undefined;
    const first = keys?.values().find(({ expiry }) => !this.#isOverdue(expiry));
    return first?.promise.then(() => this.whenDecided(at));
  }

  clear(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const expiry of this.list()) this.remove(expiry);
  }

  list(): Expiry[] {
    return this.#listWaiting().map(({ expiry }) => expiry);
  }

  #listWaiting(): Undecided[] {
    return [...this.#slots.values()].flatMap((keys) => [...keys.values()]);
  }

  #reportDecided(): void {
    for (const { expiry, resolve } of this.#listWaiting()) {
      if (this.#isOverdue(expiry)) resolve();
      if (this.#isDecided(expiry) && this.remove(expiry)) this.#report(expiry);
    }
    const { clock } = this.#context;
    const isWaiting = this.#slots.size > 0;
    this.#timer = isWaiting ? clock.after(POLL_MS, () => this.#reportDecided()) : undefined;
  }

  #isOverdue({ expiredAtMs }: Expiry): boolean {
    return this.#context.view.wallMs() - expiredAtMs >= EXPIRY_MARK_MS;
  }

  #isDecided(expiry: Expiry): boolean {
    if (this.#isOverdue(expiry)) return !this.#replica.marks.hasIntent(expiry);
    const ageMs = this.#context.view.wallMs() - expiry.expiredAtMs;
    const key = this.#span.of(expiry);
    if (this.#replica.marks.isMarked(key)) return false;
    return ageMs >= ENTRY_WAIT_MS || !this.#replica.expiryMarks.has(key);
  }
}
