// One member's share of a snapshot of the cluster: its storage engine at one moment, and all state
// that a quorum read needs besides the objects. That state is copied, because its later versions
// would be wrong for the snapshot. A later purge watermark, for example, would declare a write
// obsolete that this member had merely not received yet.

import { assert } from '../../base/assert.ts';
import { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import { encodeObject } from '../../causality/object-format.ts';
import { positionIn } from '../../causality/position.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { CopiesReply } from '../../protocol/messages.ts';
import type {
  ObjectsReply,
  ReadRequest,
  ScanRequest,
  SnapshotId,
  SurveyReply,
} from '../../protocol/snapshot-messages.ts';
import { isCorruption, type Reader, type SlotRange, type Snapshot } from '../../storage/engine.ts';
import { handleCopySlots } from '../repair/slot-copier.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Placement } from '../scan/slot-survey.ts';

/** A reply takes no further object once it has this size. */
const REPLY_BYTES = 512 * 1024;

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
  incomplete: SlotSet;
}

export class LocalSnapshot {
  readonly description: SnapshotDescription;
  readonly #context: ReplicationContext;
  readonly #keyspaces = new Map<KeyspaceNumber, KeyspaceState>();
  #engine: Snapshot | undefined;
  /** A request may be between two reads when the snapshot is released. */
  readonly #reader: Reader = {
    get: (at) => this.#requireEngine().get(at),
    scan: (range, limits) => this.#requireEngine().scan(range, limits),
  };

  constructor(context: ReplicationContext, description: SnapshotDescription) {
    const { engine, rebuild, watermarks } = context;
    this.description = description;
    this.#context = context;
    for (const keyspace of description.keyspaces) {
      this.#keyspaces.set(keyspace, {
        digestWords: engine.digests(keyspace)?.words.slice(),
        absentObjects: watermarks.copyObjects(keyspace),
        flushed: positionIn(watermarks.keyspaceWatermarkOf(keyspace)),
        incomplete: rebuild.slotsIn(keyspace).union(SlotSet.of(engine.damagedSlots(keyspace))),
      });
    }
    this.#engine = engine.snapshot();
  }

  release(): void {
    this.#engine?.release();
    this.#engine = undefined;
  }

  survey(keyspace: KeyspaceNumber): SurveyReply {
    const { digestWords, flushed, incomplete } = this.#stateOf(keyspace);
    const digests = digestWords && encodeWords(digestWords);
    return { kind: 'snapshot-surveyed', digests, incomplete: incomplete.toBits(), flushed };
  }

  scan(request: ScanRequest): Promise<CopiesReply> {
    const { keyspace, from, toSlot } = request;
    return this.#noteCorruption({ keyspace, fromSlot: from.slot, toSlot }, () => {
      return handleCopySlots(this.#context, request, this.#reader);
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

function encodeWords(words: Int32Array): Buffer {
  const bytes = Buffer.allocUnsafe(words.byteLength);
  for (let index = 0; index < words.length; index++) {
    bytes.writeInt32BE(words[index] as number, index * words.BYTES_PER_ELEMENT);
  }
  return bytes;
}
