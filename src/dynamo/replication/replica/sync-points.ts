// Remembers when the slots of this node were last in sync with each other member. A sync point is a
// pair of sequence numbers, one of each engine: each side has the writes that the other had stored
// up to its sequence. So the keys that differ later are among those written since, and a repair
// reads only these (repair/incremental-repair.ts).
//
// A sync point proves nothing, because either disk may have lost writes since. It only says where
// to look first. So a record may be missing, outdated or wrong, and nobody waits for its write.
//
// The records in slot 0 of keyspace 255:
//
//   key     0c │ u8 keyspace │ varint node number
//   value   varint count │ group*
//   group   varint own sequence │ varint peer's sequence │ varint count │ (u16 first │ u16 last)*
//
// Source: the incremental repair of Cassandra 2.1.

import { ByteReader, ByteWriter, copyUnpooled, readMany } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { Entry } from '../../../parts/storage/engine.ts';
import type { RecordPut } from '../../local-data/node-engine.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { PURGE_KEYSPACE } from '../../protocol/keyspace.ts';
import type { SyncPoint } from '../../protocol/messages/range-messages.ts';
import type { BaseContext } from './base-context.ts';
import type { RollbackDetector } from './recovery/rollback-detector.ts';

/** The kind of the records. */
const SYNC_POINTS = 12;
/**
 * Transferred slots join the previous group until it has this many slots. Sharing a sync point
 * keeps the records small: a terabyte arrives in 16,000 tables.
 */
const GROUP_SLOTS_MIN = 64;

/** The slots of one keyspace that have the same sync point with one member. */
interface SlotGroup extends SyncPoint {
  readonly slots: SlotSet;
}

/** The sync points of one keyspace with one member. */
interface PeerRecord {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  groups: readonly SlotGroup[];
  /** What the last comparison has recorded. Repeating it would make idle nodes write. */
  recorded?: { readonly state: string; readonly slots: SlotSet } | undefined;
  isStored: boolean;
}

/** The moment at which a comparison with a member begins. */
export interface ComparisonStart extends SyncPoint {
  readonly member: MemberIndex;
  readonly keyspace: KeyspaceNumber;
  /** Changes with every write to the keyspace, and with every start of the member. */
  readonly state: string;
}

/** Slots whose data this node has received in bulk from one of their primaries. */
export interface TransferredSlots {
  readonly keyspace: KeyspaceNumber;
  readonly slots: SlotSet;
  /** The sequence of the transferred entries. */
  readonly sequence: number;
  /** The result of peerSequences() just before the sender took its snapshot. */
  readonly peerSequences: readonly number[];
}

export class SyncPoints {
  readonly #context: BaseContext;
  readonly #disks: Pick<RollbackDetector, 'stateOf'>;
  /** The records by their keys, as latin1 strings. */
  readonly #records = new Map<string, PeerRecord>();
  readonly #unsaved = new Set<PeerRecord>();

  constructor(context: BaseContext, disks: Pick<RollbackDetector, 'stateOf'>) {
    this.#context = context;
    this.#disks = disks;
  }

  /** Loads a record at startup. Other kinds of records in its keyspace are ignored. */
  load({ key, value }: Entry): void {
    if (key[0] !== SYNC_POINTS) return;
    const groups = readMany(new ByteReader(value), readGroup);
    const keyspace = key[1] as KeyspaceNumber;
    const record = { keyspace, key: copyUnpooled(key), groups, isStored: true };
    this.#records.set(key.toString('latin1'), record);
  }

  /** Returns the sync point of each slot, or undefined for a slot that has none. */
  find(
    member: MemberIndex,
    keyspace: KeyspaceNumber,
    slots: readonly Slot[],
  ): (SyncPoint | undefined)[] {
    const wanted = SlotSet.of(slots);
    const points = new Map<Slot, SyncPoint>();
    for (const { own, peer, slots: grouped } of this.#recordOf(member, keyspace).groups) {
      for (const slot of grouped.intersection(wanted)) points.set(slot, { own, peer });
    }
    return slots.map((slot) => points.get(slot));
  }

  /** Call it before a comparison reads a digest, and pass the result to noteInSync(). */
  begin(member: MemberIndex, keyspace: KeyspaceNumber): ComparisonStart {
    const { engine } = this.#context;
    const { run, sequence: peer } = this.#disks.stateOf(member);
    const changes = engine.digests(keyspace)?.changes.reduce((sum, count) => sum + count);
    return { member, keyspace, own: engine.lastSequence(), peer, state: `${changes} ${run}` };
  }

  /** Records that a comparison has left these slots with equal digests. See save(). */
  noteInSync({ member, keyspace, own, peer, state }: ComparisonStart, slots: SlotSet): void {
    const isEmpty = this.#context.engine.digests(keyspace) === undefined;
    if (isEmpty || peer === 0) return;
    const record = this.#recordOf(member, keyspace);
    if (record.recorded?.state === state && record.recorded.slots.equals(slots)) return;
    this.#set(record, slots, { own, peer });
    record.recorded = { state, slots };
  }

  /** Returns the latest sequence that this node has seen of each member, or 0. */
  peerSequences(): number[] {
    const length = this.#context.view.memberCount;
    return Array.from({ length }, (_, member) => this.#disks.stateOf(member).sequence);
  }

  /** Assumes that every replica of the slots had, at the snapshot, what the sender had. */
  noteTransferred({ keyspace, slots, sequence: own, peerSequences }: TransferredSlots): void {
    const { view } = this.#context;
    for (let member = 0; member < view.memberCount; member++) {
      const shared = slots.intersection(view.heldBy(view.keyspace(keyspace), member));
      const peer = peerSequences[member] || this.#disks.stateOf(member).sequence;
      if (member === view.self || shared.size === 0 || peer === 0) continue;
      const record = this.#recordOf(member, keyspace);
      // The parts of a large slot may arrive in any order.
      const later = record.groups.filter((group) => group.own > own);
      const due = later.reduce((rest, group) => rest.without(group.slots), shared);
      const last = record.groups.at(-1);
      const isJoined = last?.peer === peer && last.own <= own && last.slots.size < GROUP_SLOTS_MIN;
      this.#set(record, isJoined ? due.union(last.slots) : due, { own, peer });
    }
    this.save();
  }

  /** Discards the sync points of slots that have lost old entries, or were given up. */
  forget(keyspace: KeyspaceNumber, slots: SlotSet): void {
    for (const record of this.#records.values()) {
      const isAffected = record.groups.some((group) => group.slots.intersection(slots).size > 0);
      if (record.keyspace === keyspace && isAffected) this.#set(record, slots, undefined);
    }
    this.save();
  }

  /** Stores what has changed. Call it after a series of comparisons, which then share one sync. */
  save(): void {
    if (this.#unsaved.size === 0) return;
    try {
      this.#context.engine.write([...this.#unsaved].map(putOf));
    } catch (error) {
      // The earlier records stay, and only make a repair after a restart read more.
      if (!(error instanceof KvorumError)) throw error;
      return;
    }
    for (const record of this.#unsaved) record.isStored = true;
    this.#unsaved.clear();
  }

  /** Returns all records, so that they can be rewritten. */
  records(): RecordPut[] {
    const stored = [...this.#records.values()].filter(({ isStored }) => isStored);
    return stored.map((record) => putOf({ ...record, isStored: false }));
  }

  #set(record: PeerRecord, slots: SlotSet, point: SyncPoint | undefined): void {
    const groups = record.groups.map((group) => ({ ...group, slots: group.slots.without(slots) }));
    if (point !== undefined) groups.push({ ...point, slots });
    record.groups = groups.filter((group) => group.slots.size > 0);
    record.recorded = undefined;
    this.#unsaved.add(record);
  }

  #recordOf(member: MemberIndex, keyspace: KeyspaceNumber): PeerRecord {
    const key = new ByteWriter(16);
    key.u8(SYNC_POINTS);
    key.u8(keyspace);
    key.varint(this.#context.view.nodeNumber(member));
    const name = key.view().toString('latin1');
    return this.#records.getOrInsertComputed(name, () => ({
      keyspace,
      key: copyUnpooled(key.view()),
      groups: [],
      isStored: false,
    }));
  }
}

function putOf({ key, groups, isStored }: PeerRecord): RecordPut {
  const w = new ByteWriter(64);
  w.varint(groups.length);
  for (const { own, peer, slots } of groups) {
    const spans = slots.spans();
    w.varint(own);
    w.varint(peer);
    w.varint(spans.length);
    for (const { fromSlot, toSlot } of spans) {
      w.u16(fromSlot);
      w.u16(toSlot);
    }
  }
  const growth = isStored ? 0 : 1;
  return { kind: 'put', keyspace: PURGE_KEYSPACE, slot: 0 as Slot, key, value: w.view(), growth };
}

function readGroup(r: ByteReader): SlotGroup {
  const own = r.varint();
  const peer = r.varint();
  const spans = readMany(r, () => ({ fromSlot: r.u16() as Slot, toSlot: r.u16() as Slot }));
  return { own, peer, slots: SlotSet.ofSpans(spans) };
}
