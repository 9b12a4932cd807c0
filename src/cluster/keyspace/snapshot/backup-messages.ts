// The binary bodies of the HTTP requests with which `kvorum backup` reads a snapshot
// (backup-portions.ts). The manifest of a backup keeps the cursor for the next backup.

import { asBuffer, ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import {
  BYTES,
  type Codec,
  FLAG,
  list,
  optional,
  raw,
  record,
  SLOT,
  VARINT,
} from '../../../dynamo/protocol/field-codec.ts';
import { DIGEST_BYTES } from '../../../dynamo/protocol/hash-tree.ts';
import type { CopyPosition } from '../../../dynamo/protocol/messages/messages.ts';
import {
  CHANGE_POSITION,
  type ChangePosition,
} from '../../../dynamo/protocol/messages/snapshot-messages.ts';
import { readPart, type SlotPart, writePart } from '../slot-reads/slot-part.ts';

/** The copies from which a backup has the state of a slot. */
export interface SlotSource {
  /** In ascending order. */
  readonly members: readonly MemberIndex[];
  /** Whether the state is the merge of differing copies. Otherwise it equals each copy. */
  readonly isMerged: boolean;
}

export interface MemberPosition {
  readonly member: MemberIndex;
  readonly position: ChangePosition;
}

/** Describes a saved keyspace, so that a later snapshot can supply the difference. */
export interface BackupCursor {
  readonly positions: readonly MemberPosition[];
  /** By slot. A slot without a source must be read whole. */
  readonly sources: readonly (SlotSource | undefined)[];
}

export interface KeyspaceOutline {
  /** See QuorumCopies.digests(). */
  readonly digests: Buffer;
  /** See SurveyReply.flushed. */
  readonly flushed: number;
  readonly cursor: BackupCursor;
}

export interface BackupPortionRequest {
  readonly base: BackupCursor;
  /** The slots that remain to be read. */
  readonly slots: SlotSet;
  /** Where the previous portion has ended in the first slot, if it has begun that slot. */
  readonly resume: { readonly after: Buffer; readonly isDelta: boolean } | undefined;
}

export interface BackupPart {
  readonly part: SlotPart;
  /** Whether the part has only the objects that have changed since the base (slot-part.ts). */
  readonly isDelta: boolean;
  readonly source: SlotSource;
}

export interface BackupPortion {
  readonly parts: readonly BackupPart[];
  /** Undefined if all slots are complete. */
  readonly next: CopyPosition | undefined;
}

export const NO_CURSOR: BackupCursor = { positions: [], sources: [] };

export function nameSource({ members, isMerged }: SlotSource): string {
  return `${members.join()} ${isMerged}`;
}

const SOURCE = record<SlotSource>({ members: list(VARINT), isMerged: FLAG });

/** The distinct sources, and for each slot the number of its source, from 1, or 0 for none. */
const SOURCES: Codec<BackupCursor['sources']> = {
  write(w, sources) {
    const numbersByName = new Map<string, number>();
    const numbers = new Map<SlotSource | undefined, number>();
    const distinct: SlotSource[] = [];
    for (const source of new Set(sources)) {
      if (source === undefined) continue;
      const name = nameSource(source);
      if (!numbersByName.has(name)) numbersByName.set(name, distinct.push(source));
      numbers.set(source, numbersByName.get(name) as number);
    }
    list(SOURCE).write(w, distinct);
    w.varint(sources.length);
    for (const source of sources) w.varint(numbers.get(source) ?? 0);
  },
  read(r) {
    const distinct = [undefined, ...list(SOURCE).read(r)];
    return list(VARINT)
      .read(r)
      .map((number) => distinct[number]);
  },
};

const CURSOR = record<BackupCursor>({
  positions: list(record<MemberPosition>({ member: VARINT, position: CHANGE_POSITION })),
  sources: SOURCES,
});

export const BACKUP_CURSOR = defineBody(CURSOR);

export const KEYSPACE_OUTLINE = defineBody(
  record<KeyspaceOutline>({
    digests: raw(SLOT_COUNT * DIGEST_BYTES),
    flushed: VARINT,
    cursor: CURSOR,
  }),
);

export const BACKUP_PORTION_REQUEST = defineBody(
  record<BackupPortionRequest>({
    base: CURSOR,
    slots: {
      write: (w, slots) => w.raw(slots.toBits()),
      read: (r) => SlotSet.ofBits(r.raw(SLOT_COUNT / 8)),
    },
    resume: optional(record({ after: BYTES, isDelta: FLAG })),
  }),
);

export const BACKUP_PORTION = defineBody(
  record<BackupPortion>({
    parts: list(
      record<BackupPart>({
        part: { write: writePart, read: readPart },
        isDelta: FLAG,
        source: SOURCE,
      }),
    ),
    next: optional(
      record<{ slot: Slot; after: Buffer | undefined }>({ slot: SLOT, after: optional(BYTES) }),
    ),
  }),
);

/** Bytes of this length or more cost less as a chunk of their own than as a copy. */
const OWN_CHUNK_BYTES_MIN = 8 * 1024;

/** A writer that keeps long runs of raw bytes where they are. */
class ChunkWriter extends ByteWriter {
  readonly #chunks: Buffer[] = [];

  override raw(bytes: Uint8Array): void {
    if (bytes.length < OWN_CHUNK_BYTES_MIN) {
      super.raw(bytes);
      return;
    }
    this.#chunks.push(this.copy(), asBuffer(bytes));
    this.clear();
  }

  finish(): Buffer[] {
    return [...this.#chunks, this.view()];
  }
}

function defineBody<Body>(codec: Codec<Body>) {
  return {
    encode(body: Body): Buffer {
      const w = new ByteWriter();
      codec.write(w, body);
      return w.view();
    },
    /** Returns the result of encode() in chunks, which may be views of the body's buffers. */
    encodeChunks(body: Body): Buffer[] {
      const w = new ChunkWriter();
      codec.write(w, body);
      return w.finish();
    },
    /** Throws BAD_BYTES. */
    decode(bytes: Buffer): Body {
      const r = new ByteReader(bytes);
      const body = codec.read(r);
      r.end();
      return body;
    },
  };
}
