// One member's share of a snapshot of the cluster: its storage engine at one moment, and all state
// that a quorum read needs besides the objects. That state is copied, because its later versions
// would be wrong for the snapshot. A later purge watermark, for example, would declare a write
// obsolete that this member had merely not received yet.

import { assert } from '../../../base/assert.ts';
import { ByteWriter } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { encodeObject } from '../../../dynamo/causality/object-format.ts';
import { positionIn } from '../../../dynamo/causality/position.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { writeVector } from '../../../dynamo/causality/vector-format.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { CopiesReply } from '../../../dynamo/protocol/messages/messages.ts';
import type {
  ChangePosition,
  ChangesReply,
  ChangesRequest,
  ObjectsReply,
  ReadRequest,
  ScanRequest,
  SnapshotId,
  SurveyReply,
} from '../../../dynamo/protocol/messages/snapshot-messages.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import {
  isCorruption,
  type Reader,
  type ScanRange,
  type SlotRange,
  type Snapshot,
} from '../../../parts/storage/engine.ts';
import { listCopies } from '../slot-reads/local-copies.ts';
import { encodeItems, type SlotItem } from '../slot-reads/slot-items.ts';
import type { Placement } from '../slot-reads/slot-survey.ts';

/** A reply takes no further object once it has this size. */
const REPLY_BYTES = 512 * 1024;
/** A listing of changes reads at most this many portions of the engine, which may be empty. */
const SCANS_PER_REPLY = 32;
const ENTRIES_PER_SCAN = 1_024;

/** What all members know about a snapshot, so that each of them can coordinate its reads. */
export interface SnapshotDescription {
  readonly id: SnapshotId;
  readonly members: readonly MemberIndex[];
  readonly wallMs: number;
  readonly keyspaces: readonly KeyspaceNumber[];
  readonly placement: Placement;
}

interface KeyspaceState {
  /** See DigestTable.words. */
  readonly digestWords: Int32Array | undefined;
  /** By slot, the object that an absent key represents; see PurgeWatermarks.objectAt(). */
  readonly absentObjects: readonly (StoredObject | undefined)[];
  readonly flushed: number;
  readonly keyCounts: Uint32Array | undefined;
  readonly position: ChangePosition;
  incomplete: SlotSet;
}

export class LocalSnapshot {
  readonly description: SnapshotDescription;
  readonly #context: ReplicationContext;
  readonly #lastSequence: number;
  readonly #keyspaces = new Map<KeyspaceNumber, KeyspaceState>();
  #engine: Snapshot | undefined;
  /** A request may be between two reads when the snapshot is released. */
  readonly #reader: Reader = {
    get: (at) => this.#requireEngine().get(at),
    scan: (range, limits) => this.#requireEngine().scan(range, limits),
  };

  constructor(context: ReplicationContext, description: SnapshotDescription) {
    const { engine, rebuild, rollback, watermarks } = context;
    this.description = description;
    this.#context = context;
    for (const keyspace of description.keyspaces) {
      const watermark = new ByteWriter();
      writeVector(watermark, watermarks.keyspaceWatermarkOf(keyspace));
      const { epoch } = description.placement;
      this.#keyspaces.set(keyspace, {
        position: { ...rollback.settledState, epoch, watermark: watermark.view() },
        keyCounts: engine.digests(keyspace) && countKeys(context, keyspace),
        digestWords: engine.digests(keyspace)?.words.slice(),
        absentObjects: watermarks.copyObjects(keyspace),
        flushed: positionIn(watermarks.keyspaceWatermarkOf(keyspace)),
        incomplete: rebuild.slotsIn(keyspace).union(SlotSet.of(engine.damagedSlots(keyspace))),
      });
    }
    this.#lastSequence = engine.lastSequence();
    this.#engine = engine.snapshot();
  }

  release(): void {
    this.#engine?.release();
    this.#engine = undefined;
  }

  async survey(keyspace: KeyspaceNumber): Promise<SurveyReply> {
    const { digestWords, flushed, incomplete, position } = this.#stateOf(keyspace);
    // A crash changes the copies that are not durable, and no later listing would show that.
    const durable = await this.#context.engine.whenDurable(this.#lastSequence).then(
      () => position,
      () => undefined,
    );
    return {
      kind: 'snapshot-surveyed',
      digests: digestWords && encodeWords(digestWords),
      incomplete: incomplete.toBits(),
      flushed,
      position: durable,
    };
  }

  /** Returns undefined if the history since the position has a gap. */
  async listChanges({
    keyspace,
    since,
    slots,
    after,
  }: ChangesRequest): Promise<ChangesReply | undefined> {
    const { keyCounts, position } = this.#stateOf(keyspace);
    const changedSince = this.#context.rollback.sequenceOf(since);
    if (changedSince === undefined) return undefined;
    // A flush drops its keys without a record of each.
    if (!since.watermark.equals(position.watermark)) return undefined;
    const wanted = new Set(slots);
    const items: SlotItem[] = [];
    let next: ChangesReply['next'] = { slot: slots[0] as Slot, after };
    for (
      let scans = 0, bytes = 0;
      next && bytes < REPLY_BYTES && scans < SCANS_PER_REPLY;
      scans++
    ) {
      const range: ScanRange = {
        keyspace,
        fromSlot: next.slot,
        toSlot: slots.at(-1) as Slot,
        ...(next.after && { after: next.after }),
      };
      const limits = { entriesMax: ENTRIES_PER_SCAN, bytesMax: REPLY_BYTES - bytes, changedSince };
      await this.#context.budget.turn('backup');
      const portion = await this.#noteCorruption(range, async () =>
        this.#reader.scan(range, limits),
      );
      for (const { slot, key, value } of portion.entries) {
        if (wanted.has(slot)) items.push({ slot, key, object: value });
        bytes += key.length + value.length;
      }
      next = portion.next && findPosition(slots, portion.next);
    }
    const counts = slots.map((slot) => keyCounts?.[slot] ?? 0);
    return { kind: 'snapshot-changed', items: encodeItems(items), next, keyCounts: counts };
  }

  scan(request: ScanRequest): Promise<CopiesReply> {
    const { keyspace, from, toSlot } = request;
    return this.#noteCorruption({ keyspace, fromSlot: from.slot, toSlot }, () => {
      return listCopies(this.#context, request, this.#reader);
    });
  }

  read({ keyspace, slot, keys }: ReadRequest): Promise<ObjectsReply> {
    const absent = this.#stateOf(keyspace).absentObjects[slot];
    return this.#noteCorruption({ keyspace, fromSlot: slot, toSlot: slot }, async () => {
      const objects: (Buffer | undefined)[] = [];
      let bytes = 0;
      for (const key of keys) {
        const stored = await this.#reader.get({ keyspace, slot, key });
        objects.push(stored?.value ?? (absent && encodeObject(absent)));
        bytes += stored?.value.length ?? 0;
        if (bytes >= REPLY_BYTES) break;
      }
      return { kind: 'snapshot-objects', objects };
    });
  }

  /** A snapshot is never repaired, so the next survey leaves corrupt slots to other members. */
  async #noteCorruption<Result>(slots: SlotRange, read: () => Promise<Result>): Promise<Result> {
    const state = this.#stateOf(slots.keyspace);
    try {
      return await read();
    } catch (error) {
      if (isCorruption(error)) state.incomplete = state.incomplete.union(SlotSet.ofSpans([slots]));
      throw error;
    }
  }

  #stateOf(keyspace: KeyspaceNumber): KeyspaceState {
    const state = this.#keyspaces.get(keyspace);
    assert(state !== undefined, 'all members have the same keyspaces in a snapshot');
    return state;
  }

  #requireEngine(): Snapshot {
    if (this.#engine === undefined) throw lostSnapshotError();
    return this.#engine;
  }
}

export function lostSnapshotError(): KvorumError {
  const why = 'the snapshot has ended, because of a restart, a full disk or an expired lease';
  return new KvorumError('SNAPSHOT_LOST', why, 'Run the backup or the export again.');
}

/** Returns the first position of the range that is in one of the slots. */
function findPosition(
  slots: readonly Slot[],
  { fromSlot, after }: ScanRange,
): ChangesReply['next'] {
  const slot = slots.find((each) => each >= fromSlot);
  return slot === undefined ? undefined : { slot, after: slot === fromSlot ? after : undefined };
}

function countKeys({ engine }: ReplicationContext, keyspace: KeyspaceNumber): Uint32Array {
  const counts = new Uint32Array(SLOT_COUNT);
  for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++)
    counts[slot] = Math.max(0, engine.countOf(keyspace, slot));
  return counts;
}

function encodeWords(words: Int32Array): Buffer {
  const bytes = Buffer.allocUnsafe(words.byteLength);
  for (let index = 0; index < words.length; index++) {
    bytes.writeInt32BE(words[index] as number, index * words.BYTES_PER_ELEMENT);
  }
  return bytes;
}
