// Marks the keys of the entries that this node has logged and not yet applied. Such an entry may be
// acknowledged already (raft/visibility.ts), so a plain request must not use the copy of a marked
// key. It waits until the entries that marked the key on its arrival are applied or replaced. Later
// entries are concurrent with the request, so a key that is written all the time starves nobody.
//
// This node asks the leader for the commit. If the wait goes on, it asks the group to pass
// a barrier, which elects a leader if there is none, and reaches a leader through other members.
// Each entry before the barrier is then applied by a majority or lost for good.
//
// So a barrier _drops_ the marks of entries that this node has not applied, and so does skipping
// them. A request that begins later meets the majority that has applied them. But a request that is
// under way may have read the other replicas before they had the entry. So for one request timeout,
// this node responds about the keys of a dropped mark like a replica that is being rebuilt.
// Skipped entries are gone after a restart, so a node that restarts in this time starts later.
//
// An intent (commit/) marks the keys that it writes, until this node has applied its end. Its age
// does not show whether its transaction is acknowledged, so each read of these keys waits, and
// fails at once when the intent is overdue. That can last for days, so repairs and the copies of
// other nodes wait only briefly: a plain write ranks after the writes of the intent, whichever
// arrives first. A node that gets no entries asks for a barrier above the intent. A majority has
// then applied its end or a repetition.
//
// The keys of an entry are indexed only when a plain request arrives, so a node that serves only
// logged commands does no work for each key.

import { ByteReader, type ByteSpan } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { Glob } from '../../../base/glob.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { KeySpan } from '../../../parts/storage/engine-key.ts';
import { transferMs } from '../../admission/admission.ts';
import { readContext } from '../../causality/object-format.ts';
import { descends, EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { ItemReader } from '../../protocol/messages/batch-items.ts';
import type { MarkedIntent, TransactionId } from '../../protocol/messages/commit-messages.ts';
import type { GroupId, LogEntry } from '../../protocol/messages/log-messages.ts';
import { isPageSpan } from '../../protocol/page-keys.ts';
import { defaultRequirement, totalOf } from '../../protocol/quorum-requirement.ts';
import { UNDECIDED_TRANSACTION } from '../../protocol/undecided.ts';
import type { BaseContext } from './base-context.ts';
import type { LeaseTable } from './leases/lease-table.ts';

/** Interval at which waiting requests are examined. A healthy leader is much faster. */
const POLL_MS = 50;
/** An entry that is older than this holds up no weak read, and no request without a majority. */
const BOUNDED_WAIT_MS = 250;
/** The limits of the wait for an intent, in request timeouts. */
const INTENT_TIMEOUTS = {
  /** An older intent holds up only the requests that insist on it. */
  brief: 0.5,
  /** A request waits this long, which leaves time to tell its client the cause. */
  wait: 0.8,
  /** No request waits for an older intent, because it would delay the other keys of its message. */
  overdue: 1.5,
};

const UNDECIDED = new KvorumError(
  'NO_ANSWER',
  'a replica has an undecided write of the key, and no leader has decided it in time',
  'Try again; "kvorum status" shows which nodes are down or slow.',
);

export interface MarkingGroup {
  readonly id: GroupId;
  readonly majority: number;
  /** Whether this node gets and applies the entries of a leader. `nowMs` is a monotonic time. */
  isKeepingUp(nowMs: number): boolean;
}

/** An entry or an intent that marks its keys. */
interface Mark {
  readonly group: MarkingGroup;
  readonly kind: 'entry' | 'intent';
  readonly items: Buffer;
  /** The position of an intent advances with each repetition. */
  position: number;
  readonly sinceMs: number;
  /** The hashes of its keys, once they are indexed. For an entry, a collision costs a wait. */
  hashes: Set<number> | undefined;
  /** The slot of each indexed key. */
  readonly slots: Slot[];
  isDropped: boolean;
  /** See MarkedIntent. */
  isEnding?: boolean;
  /** The encoded object of each key, by its name. Only intents and dropped marks need them. */
  objects?: Map<string, Buffer>;
}

export interface WaitOptions {
  /** The node that has sent the request, which is alive whatever the failure detector says. */
  readonly sender?: MemberIndex | undefined;
  /** Whether the request is a read of so few replicas that it may miss a majority anyway. */
  readonly isWeak?: boolean;
  /** Whether the request counts toward W instead of R. */
  readonly isWrite?: boolean;
  /** Whether the request fails without a majority, so that no entry may be passed over for it. */
  readonly needsMajority?: boolean;
  /** Whether the request also waits for dropped marks, because its reply cannot report them. */
  readonly includesDropped?: boolean;
  /** Whether the request may miss the writes of an intent that stays open. */
  readonly mayMissIntents?: boolean;
  /** Whether the request uses findIntended() instead of waiting for the key's latest intent. */
  readonly passesIntents?: boolean;
}

/** The keys that a listing may return. */
export interface ListedKeys {
  readonly keyspace: KeyspaceNumber;
  readonly from: { readonly slot: Slot };
  readonly toSlot: Slot;
  readonly pattern?: Buffer | undefined;
}

interface Waiter extends WaitOptions, PromiseWithResolvers<void> {
  /** The marks that the request has found on its arrival. */
  readonly marks: readonly Mark[];
  /** The groups that had no majority then, and of which the request needs none. */
  readonly minorities: ReadonlySet<MarkingGroup>;
  readonly sinceMs: number;
}

export class KeyMarks {
  /** Resolves with the position at which the group has passed it, or undefined on failure. */
  passBarrier: (group: GroupId, above: number) => Promise<number | undefined> = async () =>
    undefined;
  /** Asks the group's leader not to hold back the commits of the entries that this node has. */
  requestCommit: (group: MarkingGroup) => void = () => undefined;
  readonly #context: BaseContext;
  readonly #leases: LeaseTable;
  /** The unapplied entries of each group that has any, including those behind a barrier. */
  readonly #byGroup = new WeakMap<MarkingGroup, readonly Mark[]>();
  readonly #intentsByGroup = new Map<MarkingGroup, ReadonlyMap<TransactionId, Mark>>();
  readonly #marks = new Set<Mark>();
  #unindexedCount = 0;
  /** Number of indexed keys in each slot, over all keyspaces. Most look-ups end here. */
  readonly #countBySlot = new Uint32Array(SLOT_COUNT);
  /** In the order of their arrival. */
  readonly #waiters = new Set<Waiter>();
  readonly #passing = new Set<MarkingGroup>();
  readonly #span = new KeySpan();
  #isPolling = false;
  #skipCount = 0;

  constructor(context: BaseContext, leases: LeaseTable) {
    this.#context = context;
    this.#leases = leases;
  }

  /** Replaces the marks of a group with those of these entries, which are in ascending order. */
  follow(group: MarkingGroup, entries: readonly LogEntry[]): void {
    const before = this.#byGroup.get(group) ?? [];
    const marks = new Array<Mark>(entries.length);
    let count = 0;
    let at = 0;
    for (let index = 0; index < entries.length; index++) {
      const entry = entries[index]!;
      if (entry.items.length === 0) continue;
      while (at < before.length && before[at]!.position < entry.position) {
        this.#remove(before[at++]!);
      }
      const isKnown = before[at]?.position === entry.position;
      marks[count++] = isKnown ? before[at++]! : this.#add(group, 'entry', entry);
    }
    while (at < before.length) this.#remove(before[at++]!);
    this.#byGroup.set(group, count === marks.length ? marks : marks.slice(0, count));
    this.#wake();
  }

  /** Replaces the marks of a group's intents. */
  followIntents(group: MarkingGroup, intents: readonly MarkedIntent[]): void {
    const before = this.#intentsByGroup.get(group);
    if (before === undefined && intents.length === 0) return;
    const marks = new Map<TransactionId, Mark>();
    for (const { intent, isEnding, position } of intents) {
      let mark = before?.get(intent.id);
      // With a repetition, this node may belong to the majority that marks the keys again.
      if (mark === undefined || (mark.isDropped && mark.position !== position)) {
        mark = this.#add(group, 'intent', { position, items: intent.writes });
      }
      mark.position = position;
      mark.isEnding = isEnding;
      // The end arrives after the requests that wait for it.
      if (isEnding && this.#waiters.size > 0) this.requestCommit(group);
      marks.set(intent.id, mark);
    }
    for (const [id, mark] of before ?? []) if (!marks.has(id)) this.#remove(mark);
    if (marks.size > 0) this.#intentsByGroup.set(group, marks);
    else this.#intentsByGroup.delete(group);
    this.#wake();
  }

  isMarked(key: KeySpan): boolean {
    const mark = this.#marks.size === 0 ? undefined : this.#marksOf(key)?.[0];
    if (mark?.kind === 'entry') this.requestCommit(mark.group);
    return mark !== undefined;
  }

  hasIntent(at: KeyAt): boolean {
    return this.findIntended(at) !== undefined;
  }

  /** Returns the encoded object that the latest intent of the key writes. */
  findIntended(at: KeyAt): Buffer | undefined {
    if (this.#intentsByGroup.size === 0) return undefined;
    const mark = this.#marksOf(this.#span.of(at))?.findLast(isIntent);
    return mark && objectIn(mark, at.key);
  }

  /**
   * Returns undefined if a plain request may use the key at once, and otherwise a promise for that.
   * It rejects with NO_ANSWER after the request timeout, or earlier with UNDECIDED_TRANSACTION.
   */
  whenApplied(at: KeyAt, options: WaitOptions = {}): Promise<void> | undefined {
    const marks = this.#marks.size === 0 ? undefined : this.#marksOf(this.#span.of(at));
    if (marks === undefined) return undefined;
    // No data center of an active-active keyspace may depend on a leader that it cannot reach.
    const isLocal =
      this.#context.view.keyspace(at.keyspace).isActiveActive && !options.needsMajority;
    return this.#wait(marks, isLocal ? { ...options, isWeak: true } : options);
  }

  /** Like whenApplied(), for a request that compares all keys of a keyspace. */
  whenAllApplied(keyspace: KeyspaceNumber, options: WaitOptions): Promise<void> | undefined {
    return this.#wait(this.#marksIn(keyspace), options);
  }

  /**
   * Waits for the entries of a keyspace, but for no intent. Returns the keys whose copies may still
   * lack a write that was acknowledged before the call, so that the caller can wait for only the
   * keys that it needs. Pages are left out, and so are the entries and intents without a key that
   * passes `isWanted`. Rejects with NO_ANSWER.
   */
  async listUnappliedKeys(
    keyspace: KeyspaceNumber,
    options: WaitOptions,
    isWanted?: (at: KeyAt) => boolean,
  ): Promise<KeyAt[]> {
    const marks = this.#marksIn(keyspace).filter((mark) => {
      return isWanted === undefined || listClientKeys(mark).some(isWanted);
    });
    const entries = marks.filter((mark) => !isIntent(mark));
    await this.#wait(entries, options);
    return marks.filter((mark) => this.#marks.has(mark)).flatMap(listClientKeys);
  }

  /** Waits briefly for the entries of one group. */
  whenGroupApplied(group: MarkingGroup): Promise<void> | undefined {
    return this.#wait([...(this.#byGroup.get(group) ?? [])], { isWeak: true });
  }

  /** Like whenApplied(), for a listing. */
  whenListable(listed: ListedKeys, options: WaitOptions = {}): Promise<void> | undefined {
    const marks = this.#marksIn(listed.keyspace);
    const awaited = marks.filter((mark) => mark.kind === 'entry' || hasListedKey(mark, listed));
    return this.#wait(awaited, options);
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
      if (mark.kind === 'intent') return true;
      const object = objectIn(mark, at.key);
      return object !== undefined && !descends(context, readContext(new ByteReader(object)));
    });
  }

  /** Like isDropped(), for any key of a keyspace. */
  isAnyDropped(keyspace: KeyspaceNumber): boolean {
    return this.#marksIn(keyspace).some((mark) => mark.isDropped);
  }

  /** Returns the slots to which intents write that have been open for longer than is usual. */
  findSlotsOfLateIntents(keyspace: KeyspaceNumber): Set<Slot> {
    const limitMs = this.#context.clock.monotonicMs() - BOUNDED_WAIT_MS;
    const late = this.#marksIn(keyspace).filter(({ kind, sinceMs }) => {
      return kind === 'intent' && sinceMs <= limitMs;
    });
    if (late.length > 0) this.#index();
    return new Set(late.flatMap(({ slots }) => slots));
  }

  /** Drops the marks of a group that skips its entries, and so removes them from its log. */
  skip(group: MarkingGroup): void {
    this.#skipCount += 1;
    this.#leases.noteMissedEntry(group.id);
    for (const mark of this.#byGroup.get(group) ?? []) this.#drop(mark);
    for (const mark of this.#intentsOf(group)) this.#drop(mark);
    this.#byGroup.delete(group);
    this.#intentsByGroup.delete(group);
  }

  /** How often this node has skipped entries, whose writes only a repair can bring. */
  get skipCount(): number {
    return this.#skipCount;
  }

  #intentsOf(group: MarkingGroup): Iterable<Mark> {
    return this.#intentsByGroup.get(group)?.values() ?? [];
  }

  #marksIn(keyspace: KeyspaceNumber): Mark[] {
    return [...this.#marks].filter(({ group }) => group.id.keyspace === keyspace);
  }

  #add(
    group: MarkingGroup,
    kind: Mark['kind'],
    { items, position }: Pick<Mark, 'items' | 'position'>,
  ): Mark {
    const sinceMs = this.#context.clock.monotonicMs();
    const mark: Mark = {
      group,
      kind,
      items,
      position,
      sinceMs,
      hashes: undefined,
      slots: [],
      isDropped: false,
    };
    this.#marks.add(mark);
    this.#unindexedCount += 1;
    return mark;
  }

  #drop(mark: Mark): void {
    if (mark.isDropped) return;
    mark.isDropped = true;
    this.#leases.noteMissedEntry(mark.group.id);
    const { clock, requestMs } = this.#context;
    clock.after(requestMs, () => {
      this.#remove(mark);
      this.#wake();
    });
  }

  #remove(mark: Mark): void {
    if (!this.#marks.delete(mark)) return;
    if (mark.hashes === undefined) this.#unindexedCount -= 1;
    for (const slot of mark.slots) this.#countBySlot[slot]! -= 1;
  }

  #marksOf(key: KeySpan): Mark[] | undefined {
    if (this.#unindexedCount > 0) this.#index();
    if (this.#countBySlot[key.slot] === 0) return undefined;
    const hash = hashOf(key);
    let found: Mark[] | undefined;
    for (const mark of this.#marks) {
      const isSame = mark.group.id.keyspace === key.keyspace && mark.hashes?.has(hash);
      if (isSame && (mark.kind === 'entry' || hasKey(mark, key))) (found ??= []).push(mark);
    }
    return found;
  }

  #index(): void {
    for (const mark of this.#marks) {
      if (mark.hashes !== undefined) continue;
      const { group, items, slots } = mark;
      mark.hashes = new Set();
      for (const reader = new ItemReader(group.id.keyspace, items); reader.next();) {
        const { key } = reader;
        mark.hashes.add(hashOf(key));
        slots.push(key.slot);
        this.#countBySlot[key.slot]! += 1;
      }
    }
    this.#unindexedCount = 0;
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
    for (const group of groups) this.requestCommit(group);
    if (this.#waitsInVain(waiter, sinceMs)) this.#examine(waiter, sinceMs);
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
   * Whether the sender needs a majority for the request. It may reach a majority that this node
   * does not see. If it does not, this node's reply would not help it.
   */
  #needsMajority({ id, majority }: MarkingGroup, options: WaitOptions): boolean {
    const { view } = this.#context;
    const { isWrite, needsMajority, sender } = options;
    if (needsMajority) return true;
    if (sender === undefined || !id.members.includes(sender)) return false;
    const keyspace = view.keyspace(id.keyspace);
    const need = defaultRequirement(keyspace, isWrite ? 'W' : 'R', view.dataCenterOf(sender)) ?? [];
    return totalOf(need) >= majority;
  }

  #mayProceed(waiter: Waiter): boolean {
    return waiter.marks.every((mark) => this.#mayPass(waiter, mark));
  }

  #mayPass(waiter: Waiter, mark: Mark): boolean {
    const { includesDropped, isWeak, isWrite, mayMissIntents, minorities, sender } = waiter;
    const { clock, requestMs } = this.#context;
    if (!this.#marks.has(mark)) return true;
    if (mark.isDropped) return !includesDropped;
    if (waiter.passesIntents && mark === waiter.marks.findLast(isIntent)) return true;
    if (mark.kind === 'intent' && !isWeak) {
      if (!isWrite && !mayMissIntents) return false;
      return clock.monotonicMs() - mark.sinceMs >= INTENT_TIMEOUTS.brief * requestMs;
    }
    const isMinority = minorities.has(mark.group) && !this.#hasMajority(mark.group, sender);
    if (!isMinority && !isWeak) return false;
    return clock.monotonicMs() - mark.sinceMs >= BOUNDED_WAIT_MS;
  }

  /** Whether the request is held up by an intent that is not going to end in time. */
  #waitsInVain(waiter: Waiter, nowMs: number): boolean {
    const { requestMs } = this.#context;
    return waiter.marks.some((mark) => {
      if (mark.kind !== 'intent' || mark.isDropped || this.#mayPass(waiter, mark)) return false;
      if (nowMs - waiter.sinceMs >= INTENT_TIMEOUTS.wait * requestMs) return true;
      if (mark.isEnding && mark.group.isKeepingUp(nowMs)) return false;
      // A barrier may show that the intent has ended without this node.
      if (!mark.group.isKeepingUp(nowMs) && this.#hasMajority(mark.group, undefined)) return false;
      const overdueMs = INTENT_TIMEOUTS.overdue * requestMs + transferMs(mark.items.length);
      return nowMs - mark.sinceMs >= overdueMs;
    });
  }

  #wake(): void {
    if (this.#waiters.size === 0) return;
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
    const nowMs = this.#context.clock.monotonicMs();
    this.#wake();
    for (const waiter of this.#waiters) this.#examine(waiter, nowMs);
  }

  /** Asks for the barriers that may end the wait, and fails a request whose time is up. */
  #examine(waiter: Waiter, nowMs: number): void {
    for (const mark of waiter.marks) {
      const { group, kind, position } = mark;
      const isLate = this.#marks.has(mark) && !mark.isDropped && nowMs - mark.sinceMs >= POLL_MS;
      if (!isLate || this.#passing.has(group)) continue;
      if (kind === 'entry') void this.#settle(group, 0);
      else if (!group.isKeepingUp(nowMs)) void this.#settle(group, position);
    }
    const isInVain = this.#waitsInVain(waiter, nowMs);
    if (!isInVain && nowMs - waiter.sinceMs < this.#context.requestMs) return;
    this.#waiters.delete(waiter);
    waiter.reject(isInVain ? UNDECIDED_TRANSACTION : UNDECIDED);
  }

  async #settle(group: MarkingGroup, above: number): Promise<void> {
    this.#passing.add(group);
    const settled = (await this.passBarrier(group.id, above)) ?? 0;
    this.#passing.delete(group);
    for (const mark of this.#byGroup.get(group) ?? []) {
      if (mark.position <= settled) this.#drop(mark);
    }
    for (const mark of this.#intentsOf(group)) {
      if (mark.position <= Math.min(above, settled)) this.#drop(mark);
    }
    this.#wake();
  }
}

function hasKey(mark: Mark, key: KeySpan): boolean {
  return objectIn(mark, key.view()) !== undefined;
}

function isIntent({ kind }: Mark): boolean {
  return kind === 'intent';
}

function hasListedKey({ items }: Mark, { keyspace, from, toSlot, pattern }: ListedKeys): boolean {
  const glob = pattern && new Glob(pattern);
  for (const reader = new ItemReader(keyspace, items); reader.next();) {
    const { key } = reader;
    if (key.slot < from.slot || key.slot > toSlot || isPageSpan(key)) continue;
    if (glob?.matches(key.view()) ?? true) return true;
  }
  return false;
}

function listClientKeys({ group, items }: Mark): KeyAt[] {
  const { keyspace } = group.id;
  const keys: KeyAt[] = [];
  for (const reader = new ItemReader(keyspace, items); reader.next();) {
    const { key } = reader;
    if (!isPageSpan(key)) keys.push({ keyspace, slot: key.slot, key: key.view() });
  }
  return keys;
}

function objectIn(mark: Mark, key: Buffer): Buffer | undefined {
  if (mark.objects === undefined) {
    mark.objects = new Map();
    for (const reader = new ItemReader(mark.group.id.keyspace, mark.items); reader.next();) {
      mark.objects.set(reader.key.view().toString('latin1'), reader.value.view());
    }
  }
  return mark.objects.get(key.toString('latin1'));
}

/** FNV-1a, cut to 30 bits so that the result is a small integer for the JavaScript engine. */
export function hashOf({
  bytes,
  from,
  length,
}: Pick<ByteSpan, 'bytes' | 'from' | 'length'>): number {
  let hash = 0x811c9dc5;
  for (let at = from; at < from + length; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193);
  return hash >>> 2;
}
