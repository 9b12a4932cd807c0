// Tracks which slots of this node are being rebuilt. After a disk is lost or rolled back, this node
// has lost writes that it acknowledged, so R + W > N no longer guarantees that a read sees them.
// Until such a slot has been in sync with every other primary once, the node still reports its
// data, but its responses do not count toward read quorums. Its write acknowledgements count
// throughout.
//
// Until its timeout, a request from before the loss may still count an acknowledgement for a write
// that this node has lost. By that timeout, everything that the request wrote has reached the other
// replicas. Therefore only comparisons that begin after the timeout complete a slot.
//
// The engine stores which slots are complete, so an empty directory has no complete slots. The
// nodes of a new cluster rebuild from each other, which takes one comparison.
//
// Redis databases without a configuration are recorded when a directory is first used. If an older
// directory has no record of a database, a newer version of Kvorum introduced that database. This
// node cannot have acknowledged any write in it, so its slots are complete.
//
// The same holds for a keyspace that is created while this node runs, unless the node is rebuilding
// other slots: then it may have lost its disk after the creation. A dropped keyspace is complete,
// because its data is void.
//
// Invariant: a complete slot stays complete, also after a restart, until distrust() or begin().

import { badBytes } from '../../../../base/bytes.ts';
import { KvorumError } from '../../../../base/errors.ts';
import { ALL_SLOTS, type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../../base/ids.ts';
import { sumOf } from '../../../../base/lists/sums.ts';
import { SlotSet } from '../../../../base/slot-set.ts';
import { isCorruption } from '../../../../parts/storage/engine.ts';
import type { Stored } from '../../../../parts/storage/engine-key.ts';
import type { NodeEngine, RecordKey, RecordPut } from '../../../local-data/node-engine.ts';
import type { MemberIndex, SlotAt } from '../../../protocol/addressing.ts';
import type { ClusterView } from '../../../protocol/cluster-view.ts';
import { isPlainDatabase, type Keyspace, PURGE_KEYSPACE } from '../../../protocol/keyspace.ts';
import type { BaseContext } from '../base-context.ts';
import { REBUILT } from '../purge-watermarks.ts';

/** The progress of rebuilding one keyspace. */
interface RebuildProgress {
  /** Maps each other replica to the slots that have not been in sync with it yet. */
  readonly byMember: Map<MemberIndex, SlotSet>;
  /** The union of all slot sets in `byMember`. */
  slots: SlotSet;
  /** Whether the current rebuild progress has been written to the engine. */
  isSaved: boolean;
  /** Whether the engine has no record of the keyspace yet. */
  isFirst: boolean;
}

/** The previous topology. */
type PreviousTopology = Pick<ClusterView, 'epoch' | 'heldBy' | 'keyspaces'>;

/**
 * The slots that a comparison found to be in sync: all slots or a range of slots, minus the slots
 * in `except`.
 */
interface SyncedSlots {
  readonly fromSlot?: Slot;
  readonly toSlot?: Slot;
  readonly except: ReadonlySet<Slot>;
  /** When the comparison began, on the monotonic clock. */
  readonly fromMs: number;
}

export class RebuildState {
  /** Is called when slots that are being rebuilt have been in sync with another replica. */
  onInSync: ((keyspace: KeyspaceNumber, slots: SlotSet) => void) | undefined;
  /** Called when the data directory has turned out to be rolled back. */
  onDistrust: (() => void) | undefined;
  /** These slots stay incomplete, because only the log brings back the marks of open intents. */
  findSlotsWithLostLog: (keyspace: KeyspaceNumber) => SlotSet = () => SlotSet.NONE;
  readonly #context: BaseContext;
  /** Rebuild progress, indexed by keyspace number. */
  readonly #progress: (RebuildProgress | undefined)[] = [];
  /** Comparisons that began before this monotonic time do not count. */
  #countsFromMs: number;
  /** Likewise after slots were gained, for which the wait ends when the topology settles. */
  #gainCountsFromMs = Number.NEGATIVE_INFINITY;
  /** Sequence number of the last write of a record. */
  #savedSequence = 0;
  /** Whether data has been lost since this process started. */
  #hasLostSince = false;

  constructor(context: BaseContext) {
    this.#context = context;
    this.#countsFromMs = context.clock.monotonicMs() + context.requestMs;
  }

  /**
   * Loads the stored state. Call it once, before any read. Rejects with the errors of Engine.get,
   * except for corrupt records.
   */
  async load(): Promise<void> {
    const { engine, view } = this.#context;
    const { keyspaces } = view;
    for (const keyspace of keyspaces) {
      const { number } = keyspace;
      const stored = await readRecord(engine, rebuiltKey(number));
      const isNew = stored === undefined && isPlainDatabase(keyspace);
      const isComplete = keyspace.isDropped || (isNew && !isFresh(engine));
      const complete = isComplete ? SlotSet.ALL : completeIn(stored);
      const isFirst = stored === undefined || stored === 'damaged';
      const progress = { byMember: new Map(), slots: SlotSet.NONE, isSaved: !isNew, isFirst };
      this.#progress[number] = progress;
      this.#requireSync(keyspace, progress, SlotSet.ALL.without(complete));
    }
    try {
      for (const { number } of keyspaces)
        this.#save(number, this.#progress[number] as RebuildProgress);
    } catch (error) {
      // The error can be ignored, because a disk that rejects this record also rejects client
      // writes. The record is written with the next change.
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  /** Whether the slot is being rebuilt, so that this node's read responses for it do not count. */
  isRebuilding({ keyspace, slot }: SlotAt): boolean {
    return this.slotsIn(keyspace).has(slot);
  }

  /** Returns the slots of the keyspace that are being rebuilt. */
  slotsIn(keyspace: KeyspaceNumber): SlotSet {
    return this.#progress[keyspace]?.slots ?? SlotSet.NONE;
  }

  /** Number of slots that are being rebuilt, in all keyspaces. */
  get slotsWaiting(): number {
    return sumOf(this.#progress, (progress) => progress?.slots.size ?? 0);
  }

  /** Whether a slot still has to be compared with `member`, and a comparison would count now. */
  needsMember(member: MemberIndex): boolean {
    if (this.#isTooEarly(this.#context.clock.monotonicMs())) return false;
    return this.#progress.some((progress) => (progress?.byMember.get(member)?.size ?? 0) > 0);
  }

  /**
   * Whether a comparison that began at `fromMs` is too early to count. A new cluster need not wait:
   * its copies count as soon as they have been compared.
   */
  #isTooEarly(fromMs: number): boolean {
    if (fromMs < this.#gainCountsFromMs) return true;
    if (fromMs >= this.#countsFromMs) return false;
    return this.#hasLostSince || !this.#context.view.startedTogether();
  }

  /** Whether a slot of the keyspace still has to be compared with `member`. */
  needsMemberIn({ number }: Keyspace, member: MemberIndex): boolean {
    return (this.#progress[number]?.byMember.get(member)?.size ?? 0) > 0;
  }

  /** Returns the slots for which noteInSync() would count this comparison. */
  slotsGainedBy({ number }: Keyspace, member: MemberIndex, comparison: SyncedSlots): SlotSet {
    const missing = this.#progress[number]?.byMember.get(member);
    if (missing === undefined || this.#isTooEarly(comparison.fromMs)) return SlotSet.NONE;
    return missing.within({ ...ALL_SLOTS, ...comparison }).without(SlotSet.of(comparison.except));
  }

  /**
   * Records that the slots shared with `member` were in sync. The record becomes durable together
   * with the data that filled the slots. Returns the number of slots that were in sync with
   * `member` for the first time. Throws the errors of Engine.write, in which case the slots must be
   * compared again.
   */
  noteInSync(keyspace: Keyspace, member: MemberIndex, comparison: SyncedSlots): number {
    const progress = this.#progress[keyspace.number];
    if (progress === undefined || this.#isTooEarly(comparison.fromMs)) return 0;
    const missing = progress.byMember.get(member) ?? SlotSet.NONE;
    const withLog = missing.without(this.findSlotsWithLostLog(keyspace.number));
    const compared = withLog.within({ ...ALL_SLOTS, ...comparison });
    const synced = compared.without(SlotSet.of(comparison.except));
    progress.byMember.set(member, missing.without(synced));
    const before = progress.slots;
    progress.slots = unionOf(progress.byMember);
    if (progress.slots.size < before.size) progress.isSaved = false;
    try {
      this.#save(keyspace.number, progress);
    } catch (error) {
      progress.byMember.set(member, missing);
      progress.slots = before;
      throw error;
    }
    this.onInSync?.(keyspace.number, synced);
    return synced.size;
  }

  /** Starts rebuilding slots whose data was dropped. Throws the errors of Engine.write. */
  begin(keyspace: Keyspace, slots: readonly Slot[]): void {
    const { clock, requestMs } = this.#context;
    this.#countsFromMs = clock.monotonicMs() + requestMs;
    this.#hasLostSince = true;
    const progress = this.#progress[keyspace.number];
    if (progress === undefined) return;
    this.#requireSync(keyspace, progress, SlotSet.of(slots));
    progress.isSaved = false;
    this.#save(keyspace.number, progress);
  }

  /**
   * Handles a topology change from `before`. Slots that this node has gained must be rebuilt,
   * because its copies are empty although the stored record lists them as complete. record() makes
   * the new state durable.
   *
   * A node that gains a slot in the next topology has no more of its data than the current
   * replicas. However, a node that lost its disk may start with the configured members and only
   * then learn that the slot migrated long ago. In that case any current replica may have the
   * missing data.
   */
  follow(before: PreviousTopology): void {
    const { clock, engine, requestMs, view } = this.#context;
    const isNext = view.epoch === before.epoch + 1;
    // A fresh node that shares no slot in its configured topology is rebuilding nothing.
    const isIntact = this.slotsWaiting === 0 && (isNext || before.epoch > 1 || !isFresh(engine));
    const known = new Set(before.keyspaces.flatMap((each) => (each.isDropped ? [] : each.number)));
    for (const keyspace of view.keyspaces) {
      if (keyspace.isDropped || !known.has(keyspace.number)) {
        this.#restart(keyspace, keyspace.isDropped || isIntact ? SlotSet.NONE : SlotSet.ALL);
        continue;
      }
      const progress = this.#progress[keyspace.number] as RebuildProgress;
      const gained = view.heldBy(keyspace, view.self).without(before.heldBy(keyspace, view.self));
      this.#requireSync(keyspace, progress, isNext ? gained : gained.union(progress.slots));
      if (gained.size === 0) continue;
      progress.isSaved = false;
      this.#hasLostSince = true;
      this.#gainCountsFromMs = clock.monotonicMs() + requestMs;
    }
  }

  /** Call this when the nodes with slots have finished their requests of earlier topologies. */
  settle(): void {
    this.#gainCountsFromMs = Math.min(this.#gainCountsFromMs, this.#context.clock.monotonicMs());
  }

  /** Discards the progress of a new or dropped keyspace, in which `slots` must be rebuilt. */
  #restart(keyspace: Keyspace, slots: SlotSet): void {
    const known = this.#progress[keyspace.number];
    const { isFirst = true, isSaved = false } = known ?? {};
    const isSame = isSaved && known?.slots.size === 0 && slots.size === 0;
    const progress = { byMember: new Map(), slots: SlotSet.NONE, isSaved: isSame, isFirst };
    this.#progress[keyspace.number] = progress;
    this.#requireSync(keyspace, progress, slots);
  }

  /**
   * Adds these slots to the slots that must get in sync with every other replica. Excludes slots
   * that the two nodes do not share, and members that were declared lost.
   */
  #requireSync(keyspace: Keyspace, progress: RebuildProgress, slots: SlotSet): void {
    if (slots.size === 0 && progress.slots.size === 0) return;
    const { view } = this.#context;
    const { byMember } = progress;
    const own = view.heldBy(keyspace, view.self);
    for (let member = 0; member < view.memberCount; member++) {
      const isOther = member !== view.self && view.isPresent(member);
      const shared = isOther ? own.intersection(view.heldBy(keyspace, member)) : SlotSet.NONE;
      const due = slots.union(byMember.get(member) ?? SlotSet.NONE).intersection(shared);
      const isDown = view.isUnreachable(member);
      byMember.set(member, isDown ? due.without(this.#findSlotsFillingAnyway(keyspace)) : due);
    }
    const before = progress.slots;
    progress.slots = unionOf(byMember);
    if (before.without(progress.slots).intersection(own).size > 0) progress.isSaved = false;
  }

  /**
   * Returns the slots that this node receives in spite of an unreachable replica. The primaries
   * that serve them have a quorum of each write, so no write depends on what this node once had.
   */
  #findSlotsFillingAnyway(keyspace: Keyspace): SlotSet {
    const { view } = this.#context;
    return view.slotsWhere((slot) => {
      if (!view.isFilling(keyspace, slot) || view.isHeldUp(keyspace, slot)) return false;
      return !view.primaries(keyspace, slot).includes(view.self);
    });
  }

  /**
   * Resolves when the current state is durable. Throws or rejects with the errors of Engine.write.
   */
  async record(): Promise<void> {
    for (const { number } of this.#context.view.keyspaces) {
      this.#save(number, this.#progress[number] as RebuildProgress);
    }
    await this.#context.engine.whenDurable(this.#savedSequence);
  }

  /** Returns the current records, so that they can be rewritten. */
  records(): RecordPut[] {
    return this.#context.view.keyspaces.map(({ number }) =>
      rebuiltPut(number, this.#completeIn(number), true),
    );
  }

  /**
   * Marks all slots for rebuilding, because the data directory was rolled back. Throws the errors
   * of Engine.write.
   */
  distrust(): void {
    const { keyspaces } = this.#context.view;
    this.onDistrust?.();
    for (const keyspace of keyspaces) {
      const progress = this.#progress[keyspace.number] as RebuildProgress;
      this.#requireSync(keyspace, progress, SlotSet.ALL);
      progress.isSaved = false;
    }
    for (const { number } of keyspaces)
      this.#save(number, this.#progress[number] as RebuildProgress);
  }

  #save(keyspace: KeyspaceNumber, progress: RebuildProgress): void {
    if (progress.isSaved) return;
    const put = rebuiltPut(keyspace, this.#completeIn(keyspace), progress.isFirst);
    this.#savedSequence = this.#context.engine.write([put], 0, 'drop').sequence;
    progress.isSaved = true;
    progress.isFirst = false;
  }

  #completeIn(keyspace: KeyspaceNumber): SlotSet {
    return SlotSet.ALL.without(this.slotsIn(keyspace));
  }
}

function unionOf(byMember: RebuildProgress['byMember']): SlotSet {
  return [...byMember.values()].reduce((all, slots) => all.union(slots), SlotSet.NONE);
}

async function readRecord(
  engine: NodeEngine,
  key: RecordKey,
): Promise<Stored | 'damaged' | undefined> {
  try {
    return await engine.get(key);
  } catch (error) {
    if (!isCorruption(error)) throw error;
    return 'damaged';
  }
}

function completeIn(stored: Stored | 'damaged' | undefined): SlotSet {
  return stored === undefined || stored === 'damaged' ? SlotSet.NONE : readRebuilt(stored.value);
}

/** Whether the directory is in use for the first time. */
function isFresh({ identity }: NodeEngine): boolean {
  return identity.incarnationBefore === 0;
}

const BITMAP_BYTES = SLOT_COUNT / 8;

/**
 * The record of complete slots, one for each keyspace. It is stored beside the purge watermarks, so
 * that it is lost and restored together with the copies.
 *
 *   keyspace 255, slot 0;  key: 03 | u8 keyspace   value: 16,384 bits; that of slot s is bit s % 8
 *                                                  of byte s / 8
 */
export function rebuiltKey(keyspace: KeyspaceNumber): RecordKey {
  const key = Buffer.from([REBUILT, keyspace]);
  return { keyspace: PURGE_KEYSPACE, slot: 0 as Slot, key };
}

export function rebuiltPut(
  keyspace: KeyspaceNumber,
  complete: SlotSet,
  isFirst: boolean,
): RecordPut {
  const value = complete.toBits();
  return { ...rebuiltKey(keyspace), kind: 'put', value, growth: isFirst ? 1 : 0 };
}

/** Decodes the stored bitmap of complete slots. Throws BAD_BYTES. */
export function readRebuilt(value: Buffer): SlotSet {
  if (value.length !== BITMAP_BYTES)
    throw badBytes(`a slot set record has an invalid length of ${value.length} bytes`);
  return SlotSet.ofBits(value);
}
