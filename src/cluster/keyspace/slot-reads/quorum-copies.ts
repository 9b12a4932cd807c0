// Reads whole slots with the same result that quorum reads of all their keys would give. It is used
// for backups, and to compare a backup with the contents of a cluster. The result contains every
// write that was acknowledged before the read, or before the snapshot that is its source.
//
//   digests of the slot from its live primaries → all equal: the copy of one of them
//                                               → else: the copies of all, merged key by key
//
// Usually only slots that are being written differ. A copy may safely be read after its digest was
// reported, because a copy only gains writes and never loses an acknowledged write. A slot is
// dropped only after it has migrated away, and in that case the topology has changed.

import { hasCode, KvorumError } from '../../../base/errors.ts';
import { hasExpired } from '../../../base/expiry.ts';
import { fanOut } from '../../../base/fan-out.ts';
import { ALL_SLOTS, type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { decodeObject, encodeObject } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { EMPTY_OBJECT, hasLiveSibling } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { KeyAt, MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { DIGEST_BYTES } from '../../../dynamo/protocol/hash-tree.ts';
import { DigestSum } from '../../../dynamo/protocol/key-digest.ts';
import { mergeCopies } from '../../../dynamo/protocol/keyspace.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { CopiesReply, CopyPosition } from '../../../dynamo/protocol/messages/messages.ts';
import { isPageSpan } from '../../../dynamo/protocol/page-keys.ts';
import { type CopySource, noResponseError } from './copy-source.ts';
import { type KeyReports, mergeChanges } from './merged-changes.ts';
import { decodeItems, encodeItems, type SlotItem } from './slot-items.ts';
import { encodedBytesMax, encodeParts, type SlotPart } from './slot-part.ts';
import type { SlotSurvey, SlotVerdict } from './slot-survey.ts';

export interface CopiesPortion {
  /** The backup parts, encoded by writePart(). */
  readonly parts: Buffer;
  /** Where the next portion begins; undefined if all slots are complete. */
  readonly next: CopyPosition | undefined;
}

export interface PartsPortion extends Pick<CopiesPortion, 'next'> {
  readonly parts: readonly SlotPart[];
}

export interface CopiesRequest {
  readonly keyspace: KeyspaceNumber;
  /** The slots to read, in ascending order. */
  readonly slots: readonly Slot[];
  /** The position at which to continue: the `next` field of the previous portion. */
  readonly from?: CopyPosition | undefined;
  /** Whether the parts are whole instead of chunked (slot-part.ts). */
  readonly includesPages?: boolean | undefined;
  /** Replaces the copies that were read, before their digests and keys are counted. */
  readonly convert?: ((copies: Copies) => Promise<Copies>) | undefined;
}

/** Consecutive slots that are read from the same members. */
interface SourceRange extends SlotVerdict {
  readonly keyspace: KeyspaceNumber;
  readonly includesPages: boolean;
  readonly start: CopyPosition;
  /** Last slot of the range (inclusive). */
  readonly toSlot: Slot;
}

export type Copies = Pick<CopiesReply, 'items' | 'next'>;

/** Maximum size of a portion, excluding its last object. */
export const PORTION_BYTES = 1024 * 1024;
/** Number of slots that are surveyed and read at a time; see areInSameWindow(). */
const WINDOW_SLOTS = 256;
/** Number of keys that are merged concurrently. */
const MERGE_CONCURRENCY = 64;
/** Digest value that marks a slot whose replicas differ. */
const DIFFERING_DIGEST = 2n ** 64n - 1n;
const NO_COPIES: Copies = { items: Buffer.alloc(0), next: undefined };

/**
 * Whether one request may read both slots. The windows are fixed, so that the portions of a window
 * ask for the same last slot, and a replica's scan can continue where it has paused.
 */
export function areInSameWindow(one: Slot, other: Slot): boolean {
  return Math.floor(one / WINDOW_SLOTS) === Math.floor(other / WINDOW_SLOTS);
}

class PartList {
  readonly parts: SlotPart[] = [];
  /** Not less than the length of their encoding. */
  bytes = 0;

  get isFull(): boolean {
    return this.bytes >= PORTION_BYTES;
  }

  add(part: SlotPart): void {
    this.parts.push(part);
    this.bytes += encodedBytesMax(part);
  }
}

export class QuorumCopies {
  readonly #source: CopySource;
  readonly #digestSeed: number;
  readonly #sum = new DigestSum();
  readonly #plain = new PlainObject();

  constructor(source: CopySource, digestSeed: number) {
    this.#source = source;
    this.#digestSeed = digestSeed;
  }

  /**
   * Returns the digests of all slots, 8 bytes each: 0 if a slot is empty, and all ones if its
   * replicas differ or too few of them respond.
   */
  async digests(keyspace: KeyspaceNumber): Promise<Buffer> {
    const survey = await this.#source.survey({ keyspace, ...ALL_SLOTS });
    const digests = Buffer.alloc(SLOT_COUNT * DIGEST_BYTES);
    for (let slot = ALL_SLOTS.fromSlot; slot < SLOT_COUNT; slot++) {
      const verdict = survey.verdictOn(slot);
      const digest = verdict instanceof KvorumError ? undefined : verdict.digest;
      digests.writeBigUInt64BE(digest ?? DIFFERING_DIGEST, slot * DIGEST_BYTES);
    }
    return digests;
  }

  /** Reads one portion of slots. Rejects with NO_ANSWER, or with the error of a replica. */
  async readPortion(request: CopiesRequest): Promise<CopiesPortion> {
    const { parts, next } = await this.readParts(request);
    return { parts: encodeParts(parts), next };
  }

  /** Like readPortion(), without encoding the parts. */
  async readParts(request: CopiesRequest): Promise<PartsPortion> {
    const { slots, from } = request;
    const list = new PartList();
    const wanted = from === undefined ? slots : slots.filter((slot) => slot >= from.slot);
    let next = from !== undefined && from.slot === wanted[0] ? from : startOf(wanted[0]);
    let index = 0;
    while (next !== undefined && !list.isFull) {
      const first = next.slot;
      const end = wanted.findIndex((slot) => slot > first && !areInSameWindow(slot, first));
      const near = wanted.slice(index, end === -1 ? undefined : end);
      next = await this.#addSlots(list, { ...request, slots: near }, next);
      if (next !== undefined) break;
      index += near.length;
      next = startOf(wanted[index]);
    }
    return { parts: list.parts, next };
  }

  /** Reads the object of a single key. Rejects like readPortion(). */
  async readObject(at: KeyAt): Promise<StoredObject> {
    const { keyspace, slot } = at;
    const { placement } = this.#source;
    const { epoch } = placement;
    const survey = await this.#source.survey({ keyspace, fromSlot: slot, toSlot: slot });
    const object = await this.#merged(at, survey.requireVerdictOn(slot).members);
    if (placement.epoch !== epoch) throw migratingError();
    return object;
  }

  /**
   * Adds slots until all are complete or the portion is full. Returns the position at which to
   * continue if the portion filled up first.
   */
  async #addSlots(
    list: PartList,
    { keyspace, slots, convert, includesPages = false }: CopiesRequest,
    from: CopyPosition,
  ): Promise<CopyPosition | undefined> {
    const { placement } = this.#source;
    const { epoch } = placement;
    const fromSlot = slots[0] as Slot;
    const toSlot = slots.at(-1) as Slot;
    const survey = await this.#source.survey({ keyspace, fromSlot, toSlot });
    let index = 0;
    let start: CopyPosition | undefined = from;
    while (start !== undefined && !list.isFull) {
      const end = lastWithSameSource(survey, slots, index);
      const verdict = survey.requireVerdictOn(start.slot);
      const range = { ...verdict, keyspace, includesPages, start, toSlot: slots[end] as Slot };
      const copies = await this.#read(range);
      if (placement.epoch !== epoch) throw migratingError();
      const stopped = this.#addParts(list, range, convert ? await convert(copies) : copies);
      if (stopped === undefined) index = end + 1;
      else index = slots.indexOf(stopped.slot);
      start = stopped ?? startOf(slots[index]);
    }
    return start;
  }

  #read(range: SourceRange): Promise<Copies> | Copies {
    if (range.digest === undefined) return this.#mergedCopies(range);
    return range.digest === 0n ? NO_COPIES : this.#readFromOneMember(range);
  }

  /** Reads the slots from the first member that can serve them. */
  async #readFromOneMember(range: SourceRange): Promise<Copies> {
    let failure = noResponseError();
    for (const member of range.members) {
      try {
        return await this.#copyOf(member, range);
      } catch (error) {
        if (!(error instanceof KvorumError)) throw error;
        failure = error;
        if (hasCode(error, 'OVERLOADED')) break;
      }
    }
    throw failure;
  }

  #copyOf(member: MemberIndex, { keyspace, start, toSlot }: SourceRange): Promise<CopiesReply> {
    return this.#source.scan(member, { keyspace, from: start, toSlot });
  }

  /**
   * Returns the next keys of one slot, merged from all members. The result has at least one key
   * unless the slot ends first, because a portion continues after its last key, so an empty portion
   * would be requested forever.
   */
  async #mergedCopies(range: SourceRange): Promise<Copies> {
    for (let { start } = range; ;) {
      const copies = await this.#mergedPortion({ ...range, start });
      if (copies.items.length > 0 || copies.next === undefined) return copies;
      start = copies.next;
    }
  }

  async #mergedPortion(range: SourceRange): Promise<Copies> {
    const { keyspace, members } = range;
    const replies = await Promise.all(members.map((member) => this.#copyOf(member, range)));
    const listings = replies.map(({ items, next }) => ({ items: decodeItems(items), next }));
    const { keys, next } = mergeChanges(listings);
    const items = await fanOut(keys, MERGE_CONCURRENCY, async (copies) => {
      const [first] = copies;
      if (isUnanimous(copies, members.length)) return first;
      const at = { keyspace, slot: first.slot, key: first.key };
      const object = await this.#merged(at, members);
      return object.siblings.length === 0 ? [] : { ...at, object: encodeObject(object) };
    });
    return { items: encodeItems(items.flat()), next };
  }

  /**
   * Returns the merge of these members' copies of a key. A member that is missing the key responds
   * with the versions that it has purged, so that a stale copy does not resurrect a deleted value.
   */
  async #merged(at: KeyAt, members: readonly MemberIndex[]): Promise<StoredObject> {
    const copies = await Promise.all(members.map((member) => this.#source.read(member, at)));
    const keyspace = this.#source.placement.keyspace(at.keyspace, at.slot);
    return copies.reduce((merged, copy) => mergeCopies(keyspace, merged, copy), EMPTY_OBJECT);
  }

  /**
   * Adds a part for each slot that was read. Returns the position at which to continue if the range
   * is not complete.
   */
  #addParts(list: PartList, range: SourceRange, { items, next }: Copies) {
    const { includesPages, keyspace, start, toSlot } = range;
    const reader = new ItemReader(keyspace, items);
    let hasItem = reader.next();
    let after = start.after;
    let end = 0;
    for (let { slot } = start; slot <= toSlot; slot++) {
      const isLast = next === undefined || slot < next.slot;
      const from = end;
      let keys = 0;
      let high = 0;
      let low = 0;
      let lastKeyFrom = 0;
      let lastKeyEnd = 0;
      const kept: Buffer[] = [];
      let keptFrom = from;
      for (; hasItem && reader.key.slot === slot; hasItem = reader.next()) {
        this.#sum.begin(this.#digestSeed, keyspace, reader.key);
        this.#sum.add(items, reader.value.from);
        high ^= this.#sum.high;
        low ^= this.#sum.low;
        const itemFrom = end;
        const isPage = isPageSpan(reader.key);
        keys += !isPage && this.#isLive(reader) ? 1 : 0;
        end = reader.value.from + reader.value.length;
        if (isPage && !includesPages && (isLast || end < items.length)) {
          if (itemFrom > keptFrom) kept.push(items.subarray(keptFrom, itemFrom));
          keptFrom = end;
        }
        lastKeyFrom = reader.key.from;
        lastKeyEnd = reader.value.from;
      }
      if (isLast || end > from) {
        const digest = { high, low };
        const rest = items.subarray(keptFrom, end);
        list.add({
          slot,
          after,
          isLast,
          keys,
          digest,
          items: kept.length === 0 ? rest : Buffer.concat([...kept, rest]),
        });
      }
      if (!isLast) {
        return { slot, after: end > from ? items.subarray(lastKeyFrom, lastKeyEnd) : after };
      }
      after = undefined;
    }
    return undefined;
  }

  #isLive({ value }: ItemReader): boolean {
    const nowMs = this.#source.wallMs();
    const plain = this.#plain;
    if (plain.read(value.bytes, value.from, value.length)) {
      return !plain.isTombstone && !hasExpired(plain.expiresAt, nowMs);
    }
    return hasLiveSibling(decodeObject(value.view()), nowMs);
  }
}

function startOf(slot: Slot | undefined): CopyPosition | undefined {
  return slot === undefined ? undefined : { slot, after: undefined };
}

/**
 * Returns the index of the last slot in the consecutive run from `slots[from]` that can be read
 * together, because all come from one member or all are empty.
 */
function lastWithSameSource(survey: SlotSurvey, slots: readonly Slot[], from: number): number {
  const sourceOf = (index: number) => {
    const verdict = survey.verdictOn(slots[index] as Slot);
    if (verdict instanceof KvorumError || verdict.digest === undefined) return undefined;
    return verdict.digest === 0n ? 'nobody' : verdict.members[0];
  };
  const source = sourceOf(from);
  let end = from;
  if (source === undefined) return end;
  while (slots[end + 1] === (slots[end] as Slot) + 1 && sourceOf(end + 1) === source) end += 1;
  return end;
}

/** Whether each of `memberCount` members has listed the same copy of the key. */
export function isUnanimous(
  [first, ...others]: KeyReports<SlotItem>,
  memberCount: number,
): boolean {
  return (
    1 + others.length === memberCount && others.every(({ object }) => object.equals(first.object))
  );
}

function migratingError(): KvorumError {
  const fix = 'Try again. This is temporary and not a failure.';
  return new KvorumError('NO_ANSWER', 'the slots were migrating to other nodes', fix);
}
