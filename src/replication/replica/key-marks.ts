// Marks the keys of the entries that this node has logged and not yet applied. Such an entry may be
// acknowledged already (raft/visibility.ts), so a plain request must not use the copy of a marked
// key. It waits until the entries that marked the key on its arrival are applied or replaced. Later
// entries are concurrent with the request, so a key that is written all the time starves nobody.
//
// The next message of the leader usually ends the wait. Otherwise this node asks the group to pass
// a barrier, which elects a leader if there is none, and reaches a leader through other members.
// Each entry before the barrier is then applied by a majority or lost for good, and needs no mark.
//
// The keys of an entry are indexed only when a plain request arrives, so a node that serves only
// logged commands does no work for each key.

import type { ByteSpan } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { ItemReader } from '../../protocol/batch-items.ts';
import type { GroupId, LogEntry } from '../../protocol/log-messages.ts';
import { KeySpan } from '../../storage/engine-key.ts';
import type { BaseContext } from './base-context.ts';

/** Interval at which waiting requests are examined. A healthy leader is much faster. */
const POLL_MS = 50;
/** An entry that is older than this holds up no weak read, and no request without a majority. */
const BOUNDED_WAIT_MS = 250;

const UNDECIDED = new KvorumError(
  'NO_ANSWER',
  'a replica has an undecided write of the key, and no leader has decided it in time',
  'Try again; "kvorum status" shows which nodes are down or slow.',
);

export interface MarkingGroup {
  readonly id: GroupId;
  readonly majority: number;
}

/** An entry that marks its keys. */
interface Mark {
  readonly group: MarkingGroup;
  readonly entry: LogEntry;
  readonly sinceMs: number;
  /** The hashes of its keys, once they are indexed. A collision only makes a request wait. */
  readonly hashes: Set<number>;
  /** The slot of each indexed key. */
  readonly slots: Slot[];
}

export interface WaitOptions {
  /** The node that has sent the request, which is alive whatever the failure detector says. */
  readonly sender?: MemberIndex | undefined;
  /** Whether the request is a read of so few replicas that it may miss a majority anyway. */
  readonly isWeak?: boolean;
}

interface Waiter extends WaitOptions, PromiseWithResolvers<void> {
  /** The marks that the request has found on its arrival. */
  readonly marks: readonly Mark[];
  /**
   * The groups that had no majority then. The request cannot have heard from a majority of them.
   */
  readonly minorities: ReadonlySet<MarkingGroup>;
  readonly sinceMs: number;
}

export class KeyMarks {
  /** Resolves with the position up to which the group's log is settled, or undefined on failure. */
  passBarrier: (group: GroupId) => Promise<number | undefined> = async () => undefined;
  readonly #context: BaseContext;
  /** The unapplied entries of each group that has any, including those behind a barrier. */
  readonly #byGroup = new Map<MarkingGroup, readonly Mark[]>();
  readonly #marks = new Set<Mark>();
  readonly #unindexed = new Set<Mark>();
  /** Number of indexed keys in each slot, over all keyspaces. Most look-ups end here. */
  readonly #countBySlot = new Uint32Array(SLOT_COUNT);
  /** In the order of their arrival. */
  readonly #waiters = new Set<Waiter>();
  readonly #passing = new Set<MarkingGroup>();
  readonly #span = new KeySpan();
  #isPolling = false;

  constructor(context: BaseContext) {
    this.#context = context;
  }

  /** Replaces the marks of a group with those of these entries, which are in ascending order. */
  follow(group: MarkingGroup, entries: readonly LogEntry[]): void {
    const before = this.#byGroup.get(group) ?? [];
    const marks: Mark[] = [];
    let at = 0;
    for (const entry of entries) {
      if (entry.items.length === 0) continue;
      while (at < before.length && before[at]!.entry.position < entry.position) {
        this.#remove(before[at++]!);
      }
      const isKnown = before[at]?.entry.position === entry.position;
      marks.push(isKnown ? before[at++]! : this.#add(group, entry));
    }
    while (at < before.length) this.#remove(before[at++]!);
    if (marks.length > 0) this.#byGroup.set(group, marks);
    else this.#byGroup.delete(group);
    this.#wake();
  }

  isMarked(key: KeySpan): boolean {
    return this.#marks.size > 0 && this.#marksOf(key) !== undefined;
  }

  /**
   * Returns undefined if a plain request may use the key at once, and otherwise a promise for that.
   * It rejects with NO_ANSWER after the request timeout.
   */
  whenApplied(at: KeyAt, options: WaitOptions = {}): Promise<void> | undefined {
    const marks = this.#marks.size === 0 ? undefined : this.#marksOf(this.#span.of(at));
    return marks && this.#wait(marks, options);
  }

  /** Like whenApplied(), for a request that lists, counts or compares the keys of a keyspace. */
  whenAllApplied(keyspace: KeyspaceNumber, options: WaitOptions = {}): Promise<void> | undefined {
    const marks = [...this.#marks].filter(({ group }) => group.id.keyspace === keyspace);
    return this.#wait(marks, options);
  }

  #add(group: MarkingGroup, entry: LogEntry): Mark {
    const sinceMs = this.#context.clock.monotonicMs();
    const mark: Mark = { group, entry, sinceMs, hashes: new Set(), slots: [] };
    this.#marks.add(mark);
    this.#unindexed.add(mark);
    return mark;
  }

  #remove(mark: Mark): void {
    if (!this.#marks.delete(mark)) return;
    this.#unindexed.delete(mark);
    for (const slot of mark.slots) this.#countBySlot[slot]! -= 1;
  }

  #marksOf(key: KeySpan): Mark[] | undefined {
    if (this.#unindexed.size > 0) this.#index();
    if (this.#countBySlot[key.slot] === 0) return undefined;
    const hash = hashOf(key);
    let found: Mark[] | undefined;
    for (const mark of this.#marks) {
      const isSame = mark.group.id.keyspace === key.keyspace && mark.hashes.has(hash);
      if (isSame) (found ??= []).push(mark);
    }
    return found;
  }

  #index(): void {
    for (const { entry, group, hashes, slots } of this.#unindexed) {
      for (const reader = new ItemReader(group.id.keyspace, entry.items); reader.next(); ) {
        const { key } = reader;
        hashes.add(hashOf(key));
        slots.push(key.slot);
        this.#countBySlot[key.slot]! += 1;
      }
    }
    this.#unindexed.clear();
  }

  #wait(marks: readonly Mark[], options: WaitOptions): Promise<void> | undefined {
    const { sender } = options;
    const groups = marks.map(({ group }) => group);
    const minorities = new Set(groups.filter((group) => !this.#hasMajority(group, sender)));
    const sinceMs = this.#context.clock.monotonicMs();
    const waiter = { ...Promise.withResolvers<void>(), ...options, marks, minorities, sinceMs };
    if (this.#mayProceed(waiter)) return undefined;
    this.#waiters.add(waiter);
    this.#pollSoon();
    return waiter.promise;
  }

  #hasMajority({ id, majority }: MarkingGroup, sender: MemberIndex | undefined): boolean {
    const { view } = this.#context;
    const live = id.members.filter((member) => {
      return member === sender || view.isAlive(member) || view.isUnknown(member);
    });
    return live.length >= majority;
  }

  #mayProceed({ isWeak, marks, minorities, sender }: Waiter): boolean {
    return marks.every((mark) => {
      if (!this.#marks.has(mark)) return true;
      const isMinority = minorities.has(mark.group) && !this.#hasMajority(mark.group, sender);
      if (!isMinority && !isWeak) return false;
      return this.#context.clock.monotonicMs() - mark.sinceMs >= BOUNDED_WAIT_MS;
    });
  }

  #wake(): void {
    for (const waiter of this.#waiters) {
      if (!this.#mayProceed(waiter)) continue;
      this.#waiters.delete(waiter);
      waiter.resolve();
    }
  }

  #pollSoon(): void {
    if (this.#isPolling || this.#waiters.size === 0) return;
    this.#isPolling = true;
    this.#context.clock.after(POLL_MS, () => {
      this.#isPolling = false;
      this.#poll();
      this.#pollSoon();
    });
  }

  #poll(): void {
    const { clock, requestMs } = this.#context;
    const nowMs = clock.monotonicMs();
    this.#wake();
    for (const waiter of this.#waiters) {
      for (const mark of waiter.marks) {
        const isLate = this.#marks.has(mark) && nowMs - mark.sinceMs >= POLL_MS;
        if (isLate && !this.#passing.has(mark.group)) void this.#settle(mark.group);
      }
      if (nowMs - waiter.sinceMs < requestMs) continue;
      this.#waiters.delete(waiter);
      waiter.reject(UNDECIDED);
    }
  }

  async #settle(group: MarkingGroup): Promise<void> {
    this.#passing.add(group);
    const settled = (await this.passBarrier(group.id)) ?? 0;
    this.#passing.delete(group);
    for (const mark of this.#byGroup.get(group) ?? []) {
      if (mark.entry.position <= settled) this.#remove(mark);
    }
    this.#wake();
  }
}

/** FNV-1a, cut to 30 bits so that the result is a small integer for the JavaScript engine. */
function hashOf({ bytes, from, length }: ByteSpan): number {
  let hash = 0x811c9dc5;
  for (let at = from; at < from + length; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193);
  return hash >>> 2;
}
