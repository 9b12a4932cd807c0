// Marks the keys of the entries that this node has logged and not yet applied. Such an entry may be
// acknowledged already (raft/visibility.ts), so a plain request must not use the copy of a marked
// key. It waits until the entries that marked the key on its arrival are applied or replaced. Later
// entries are concurrent with the request, so a key that is written all the time starves nobody.
//
// The next message of the leader usually ends the wait. Otherwise this node asks the group to pass
// a barrier, which elects a leader if there is none, and reaches a leader through other members.
// Each entry before the barrier is then applied by a majority or lost for good.
//
// So a barrier _drops_ the marks of entries that this node has not applied, and so does skipping
// them. A request that begins later meets the majority that has applied them. But a request that is
// under way may have read the other replicas before they had the entry. So for one request timeout,
// this node responds about the keys of a dropped mark like a replica that is being rebuilt.
// Skipped entries are gone after a restart, so a node that restarts in this time starts later.
//
// The keys of an entry are indexed only when a plain request arrives, so a node that serves only
// logged commands does no work for each key.

import { ByteReader, type ByteSpan } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { readVersion } from '../../causality/object-format.ts';
import { descends, EMPTY_VECTOR, type VersionVector } from '../../causality/version-vector.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { ItemReader } from '../../protocol/batch-items.ts';
import type { GroupId, LogEntry } from '../../protocol/log-messages.ts';
import { defaultRequirement } from '../../protocol/quorum-requirement.ts';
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
  isDropped: boolean;
  /** The context of each key in the entry. Only a dropped mark needs them. */
  contexts?: ReadonlyMap<string, VersionVector>;
}

export interface WaitOptions {
  /** The node that has sent the request, which is alive whatever the failure detector says. */
  readonly sender?: MemberIndex | undefined;
  /** Whether the request is a read of so few replicas that it may miss a majority anyway. */
  readonly isWeak?: boolean;
  /** Whether the request counts toward W instead of R. */
  readonly isWrite?: boolean;
  /** Whether the request also waits for dropped marks, because its reply cannot report them. */
  readonly includesDropped?: boolean;
}

interface Waiter extends WaitOptions, PromiseWithResolvers<void> {
  /** The marks that the request has found on its arrival. */
  readonly marks: readonly Mark[];
  /** The groups that had no majority then, and of which the request needs none. */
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
    return this.#wait(this.#marksIn(keyspace), options);
  }

  /**
   * Whether the copy may lack an acknowledged write that a request under way relies on. `context`
   * is that of the copy, if it is known: a later entry or a repair may have made up for the write.
   */
  isDropped(at: KeyAt, context = EMPTY_VECTOR): boolean {
    const marks = this.#marks.size === 0 ? undefined : this.#marksOf(this.#span.of(at));
    if (marks === undefined) return false;
    return marks.some((mark) => {
      if (!mark.isDropped) return false;
      mark.contexts ??= contextsOf(mark);
      return !descends(context, mark.contexts.get(at.key.toString('latin1')) ?? EMPTY_VECTOR);
    });
  }

  /** Like isDropped(), for any key of a keyspace. */
  isAnyDropped(keyspace: KeyspaceNumber): boolean {
    return this.#marksIn(keyspace).some((mark) => mark.isDropped);
  }

  /** Drops the marks of a group that skips its entries, and so removes them from its log. */
  skip(group: MarkingGroup): void {
    for (const mark of this.#byGroup.get(group) ?? []) this.#drop(mark);
    this.#byGroup.delete(group);
  }

  #marksIn(keyspace: KeyspaceNumber): Mark[] {
    return [...this.#marks].filter(({ group }) => group.id.keyspace === keyspace);
  }

  #add(group: MarkingGroup, entry: LogEntry): Mark {
    const sinceMs = this.#context.clock.monotonicMs();
    const mark: Mark = { group, entry, sinceMs, hashes: new Set(), slots: [], isDropped: false };
    this.#marks.add(mark);
    this.#unindexed.add(mark);
    return mark;
  }

  #drop(mark: Mark): void {
    if (mark.isDropped) return;
    mark.isDropped = true;
    const { clock, requestMs } = this.#context;
    clock.after(requestMs, () => {
      this.#remove(mark);
      this.#wake();
    });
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
    const minorities = new Set(
      groups.filter(
        (each) => !this.#hasMajority(each, sender) && !this.#needsMajority(each, options),
      ),
    );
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

  /**
   * Whether another member has sent the request, and needs a majority for it. That member may reach
   * a majority that this node does not see. If it does not, this node's reply would not help it.
   */
  #needsMajority({ id, majority }: MarkingGroup, { isWrite, sender }: WaitOptions): boolean {
    const { view } = this.#context;
    if (sender === undefined || !id.members.includes(sender)) return false;
    const keyspace = view.keyspace(id.keyspace);
    const need = defaultRequirement(keyspace, isWrite ? 'W' : 'R', view.dataCenterOf(sender)) ?? [];
    return need.reduce((sum, { needed }) => sum + needed, 0) >= majority;
  }

  #mayProceed({ includesDropped, isWeak, marks, minorities, sender }: Waiter): boolean {
    return marks.every((mark) => {
      if (!this.#marks.has(mark)) return true;
      if (mark.isDropped) return !includesDropped;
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
        const isLate = this.#marks.has(mark) && !mark.isDropped && nowMs - mark.sinceMs >= POLL_MS;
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
      if (mark.entry.position <= settled) this.#drop(mark);
    }
    this.#wake();
  }
}

function contextsOf({ entry, group }: Mark): Map<string, VersionVector> {
  const contexts = new Map<string, VersionVector>();
  for (const reader = new ItemReader(group.id.keyspace, entry.items); reader.next(); ) {
    const { context } = readVersion(new ByteReader(reader.value.view()));
    contexts.set(reader.key.view().toString('latin1'), context);
  }
  return contexts;
}

/** FNV-1a, cut to 30 bits so that the result is a small integer for the JavaScript engine. */
function hashOf({ bytes, from, length }: ByteSpan): number {
  let hash = 0x811c9dc5;
  for (let at = from; at < from + length; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193);
  return hash >>> 2;
}
