// Knows which slots of this node are being rebuilt. After a disk was lost or went back in time,
// this node has forgotten writes that it had confirmed, so R + W > N no longer guarantees that a
// read sees them. Until such a slot has been in sync with each other primary once, the node still
// reports what it has, but its answers do not count for reads. Its confirmations of writes count
// all the while.
//
// A request from before the loss may still count a confirmation that this node has forgotten, until
// its time limit has passed. Everything that the request wrote to other replicas is there by then.
// Therefore only comparisons that begin later complete a slot.
//
// The engine stores which slots are complete, so that an empty directory means that none is. The
// nodes of a new cluster are rebuilt from each other, which takes one comparison.
//
// Redis databases without a configuration are recorded when a directory is first used. If an older
// directory has no record of one, the database came with a new version of Kvorum. This node has
// then confirmed no write in it, so its slots are complete.
//
// Invariant: a complete slot stays complete, also after a restart, until distrust() or begin().

import { badBytes } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { ALL_SLOTS, type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import type { MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { isPlainDatabase, type Keyspace, PURGE_KEYSPACE } from '../../protocol/keyspace.ts';
import { type Engine, isDamage } from '../../storage/engine.ts';
import type { EngineKey, Put, Stored } from '../../storage/engine-key.ts';
import type { BaseContext } from './base-context.ts';
import { REBUILT } from './purge-watermarks.ts';

/** The progress of rebuilding one keyspace. */
interface RebuildProgress {
  /** For each other holder, the slots that have not been in sync with it yet. */
  readonly byMember: Map<MemberIndex, SlotSet>;
  /** All of these together. */
  slots: SlotSet;
  /** Whether the engine has the current state. */
  isSaved: boolean;
  /** Whether the engine has no record of the keyspace yet. */
  isFirst: boolean;
}

/** The topology that was followed until now. */
type Before = Pick<ClusterView, 'epoch' | 'heldBy'>;

/** The slots that a comparison found to be in sync: all, or those of a range, except `except`. */
interface SyncedSlots {
  readonly fromSlot?: Slot;
  readonly toSlot?: Slot;
  readonly except: ReadonlySet<Slot>;
  /** When the comparison began, on the monotonic clock. */
  readonly fromMs: number;
}

export class RebuildState {
  readonly #context: BaseContext;
  /** By number of the keyspace. */
  readonly #progress: (RebuildProgress | undefined)[] = [];
  /** Comparisons that began before this monotonic time do not count. */
  #countsFromMs: number;
  /** Sequence number of the last write of a record. */
  #savedSequence = 0;
  /** Whether data was lost since the start, not only before it. */
  #hasLostSince = false;

  constructor(context: BaseContext) {
    this.#context = context;
    this.#countsFromMs = context.clock.monotonicMs() + context.requestMs;
  }

  /** Call this once, before anything is read. Rejects as Engine.get, except for damaged records. */
  async load(): Promise<void> {
    const { engine, keyspaces } = this.#context;
    for (const keyspace of keyspaces) {
      const { number } = keyspace;
      const stored = await readRecord(engine, rebuiltKey(number));
      const isNew = stored === undefined && isPlainDatabase(keyspace);
      const complete = isNew && !isFresh(engine) ? SlotSet.ALL : completeIn(stored);
      const isFirst = stored === undefined || stored === 'damaged';
      const progress = { byMember: new Map(), slots: SlotSet.NONE, isSaved: !isNew, isFirst };
      this.#progress[number] = progress;
      this.#expect(keyspace, progress, SlotSet.ALL.without(complete));
    }
    try {
      for (const { number } of keyspaces)
        this.#save(number, this.#progress[number] as RebuildProgress);
    } catch (error) {
      // A disk that refuses this also refuses writes. The record is written with the next change.
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  /** Whether this node's answers for the slot do not count. */
  isRebuilding({ keyspace, slot }: SlotAt): boolean {
    return this.slotsIn(keyspace).has(slot);
  }

  /** All slots of the keyspace for which they do not. */
  slotsIn(keyspace: KeyspaceNumber): SlotSet {
    return this.#progress[keyspace]?.slots ?? SlotSet.NONE;
  }

  /** Number of slots that are being rebuilt, in all keyspaces. */
  get slotsWaiting(): number {
    return this.#progress.reduce((sum, progress) => sum + (progress?.slots.size ?? 0), 0);
  }

  /** Whether a slot still has to be compared with `member`, and a comparison would count now. */
  needsMember(member: MemberIndex): boolean {
    if (this.#isTooEarly(this.#context.clock.monotonicMs())) return false;
    return this.#progress.some((progress) => (progress?.byMember.get(member)?.size ?? 0) > 0);
  }

  /** A new cluster need not wait: all its copies count as soon as they were compared. */
  #isTooEarly(fromMs: number): boolean {
    if (fromMs >= this.#countsFromMs) return false;
    return this.#hasLostSince || !this.#context.view.startedTogether();
  }

  /** Whether a slot of the keyspace still has to be compared with `member`. */
  needsMemberIn({ number }: Keyspace, member: MemberIndex): boolean {
    return (this.#progress[number]?.byMember.get(member)?.size ?? 0) > 0;
  }

  /**
   * Records that the slots shared with `member` were in sync. The record becomes durable together
   * with the data that the slots were filled with. Returns the number of slots for which this was
   * the first time. Throws as Engine.write; they must then be compared again.
   */
  noteInSync(keyspace: Keyspace, member: MemberIndex, comparison: SyncedSlots): number {
    const progress = this.#progress[keyspace.number];
    if (progress === undefined || this.#isTooEarly(comparison.fromMs)) return 0;
    const missing = progress.byMember.get(member) ?? SlotSet.NONE;
    const compared = missing.within({ ...ALL_SLOTS, ...comparison });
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
    return synced.size;
  }

  /** Starts to rebuild slots whose data was dropped. Throws as Engine.write. */
  begin(keyspace: Keyspace, slots: readonly Slot[]): void {
    const { clock, requestMs } = this.#context;
    this.#countsFromMs = clock.monotonicMs() + requestMs;
    this.#hasLostSince = true;
    const progress = this.#progress[keyspace.number];
    if (progress === undefined) return;
    this.#expect(keyspace, progress, SlotSet.of(slots));
    progress.isSaved = false;
    this.#save(keyspace.number, progress);
  }

  /**
   * Call this when the topology has changed from `before`. Slots that this node holds from now on
   * are rebuilt: its copies are empty, and the record says that they are complete. record() makes
   * that durable.
   *
   * Whoever gets a slot with the next topology has no more of it than its present holders. But a
   * node that lost its disk may start by the configured members, and hear then that the slot has
   * long moved: what it lacks, any of the holders may have.
   */
  follow(before: Before): void {
    const { clock, keyspaces, requestMs, view } = this.#context;
    const isNext = view.epoch === before.epoch + 1;
    for (const keyspace of keyspaces) {
      const progress = this.#progress[keyspace.number] as RebuildProgress;
      const gained = view.heldBy(keyspace, view.self).without(before.heldBy(keyspace, view.self));
      this.#expect(keyspace, progress, isNext ? gained : gained.union(progress.slots));
      if (gained.size === 0) continue;
      progress.isSaved = false;
      this.#hasLostSince = true;
      this.#countsFromMs = clock.monotonicMs() + requestMs;
    }
  }

  /**
   * Requires that these slots get in sync with each other holder, too. Nothing is awaited for slots
   * that either node does not hold, nor from members that were declared lost.
   */
  #expect(keyspace: Keyspace, progress: RebuildProgress, slots: SlotSet): void {
    if (slots.size === 0 && progress.slots.size === 0) return;
    const { view } = this.#context;
    const { byMember } = progress;
    const own = view.heldBy(keyspace, view.self);
    for (let member = 0; member < view.memberCount; member++) {
      const isOther = member !== view.self && view.isPresent(member);
      const shared = isOther ? own.intersection(view.heldBy(keyspace, member)) : SlotSet.NONE;
      byMember.set(member, slots.union(byMember.get(member) ?? SlotSet.NONE).intersection(shared));
    }
    progress.slots = unionOf(byMember);
  }

  /** Resolves when the engine durably has the current state. Throws or rejects as Engine.write. */
  async record(): Promise<void> {
    for (const { number } of this.#context.keyspaces) {
      this.#save(number, this.#progress[number] as RebuildProgress);
    }
    await this.#context.engine.whenDurable(this.#savedSequence);
  }

  /** The current records, for writing them anew. */
  records(): Put[] {
    return this.#context.keyspaces.map(({ number }) =>
      rebuiltPut(number, this.#completeIn(number), true),
    );
  }

  /** Rebuilds all slots, because the directory went back in time. Throws as Engine.write. */
  distrust(): void {
    const { keyspaces } = this.#context;
    for (const keyspace of keyspaces) {
      const progress = this.#progress[keyspace.number] as RebuildProgress;
      this.#expect(keyspace, progress, SlotSet.ALL);
      progress.isSaved = false;
    }
    for (const { number } of keyspaces)
      this.#save(number, this.#progress[number] as RebuildProgress);
  }

  #save(keyspace: KeyspaceNumber, progress: RebuildProgress): void {
    if (progress.isSaved) return;
    const put = rebuiltPut(keyspace, this.#completeIn(keyspace), progress.isFirst);
    this.#savedSequence = this.#context.engine.write([put], 0, 'upkeep').sequence;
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

async function readRecord(engine: Engine, key: EngineKey): Promise<Stored | 'damaged' | undefined> {
  try {
    return await engine.get(key);
  } catch (error) {
    if (!isDamage(error)) throw error;
    return 'damaged';
  }
}

function completeIn(stored: Stored | 'damaged' | undefined): SlotSet {
  return stored === undefined || stored === 'damaged' ? SlotSet.NONE : readRebuilt(stored.value);
}

/** Whether the directory is in use for the first time. */
function isFresh({ identity }: Engine): boolean {
  return identity.incarnationBefore === 0;
}

const BYTES = SLOT_COUNT / 8;

/**
 * The record of complete slots, one for each keyspace. It is stored beside the purge watermarks, so
 * that it is lost and restored together with the copies.
 *
 *   keyspace 255, slot 0;  key: 03 | u8 keyspace   value: 16,384 bits; that of slot s is bit s % 8
 *                                                  of byte s / 8
 */
export function rebuiltKey(keyspace: KeyspaceNumber): EngineKey {
  const key = Buffer.from([REBUILT, keyspace]);
  return { keyspace: PURGE_KEYSPACE, slot: 0 as Slot, key };
}

export function rebuiltPut(keyspace: KeyspaceNumber, complete: SlotSet, isFirst: boolean): Put {
  const value = complete.toBits();
  return { ...rebuiltKey(keyspace), kind: 'put', value, growth: isFirst ? 1 : 0 };
}

/** Throws BAD_BYTES. */
export function readRebuilt(value: Buffer): SlotSet {
  if (value.length !== BYTES) throw badBytes(`${value.length} bytes are no set of slots`);
  return SlotSet.ofBits(value);
}
