// Restores the contents of a backup into the cluster, key by key, as new writes.
//
// The backup's version vectors are not reused. They record what the backed-up nodes had seen, by
// node number and incarnation. In another cluster the same numbers denote different writes; in the
// same cluster, an overwritten value would stay overwritten. A new write supersedes everything the
// cluster knows, on all replicas, and no context that a client kept from before the restore covers
// it:
//
// - A write with such a context replaces only what that client has read. The restored value stays
//   as a sibling or, in a last-write-wins keyspace, the later of the two values wins.
// - A write conditional on the key being unchanged is rejected, and the client reads again.
//
// Client writes made during a restore are preserved. To identify them, a restore has a start time
// and never overwrites a sibling with a later time. Siblings written by an interrupted attempt are
// later too, and are recognized by their values. The writes that record an expiry are not later
// (BatchKeys.expire()).
//
// A linearizable keyspace is the exception, because its timestamps are not clock times. Its
// versions do not identify client writes either: a version also changes when a tombstone is purged,
// a value expires, or the leader logs a value from before the log. There the extent `all`
// overwrites a key, and the extent `missing` writes it if it is absent.

import { printable } from '../../../base/byte-text.ts';
import { ByteReader } from '../../../base/bytes.ts';
import { badOption } from '../../../base/errors.ts';
import { hasExpired } from '../../../base/expiry.ts';
import { fanOut } from '../../../base/fan-out.ts';
import type { Glob } from '../../../base/glob.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { EMPTY_OBJECT } from '../../../dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { EMPTY_VECTOR } from '../../../dynamo/causality/version-vector.ts';
import { visibleSiblings } from '../../../dynamo/objects/expiring-head.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import { type Chunk, readChunk } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import type { CopyPosition } from '../../../dynamo/protocol/messages/messages.ts';
import type { Load } from '../../../dynamo/protocol/messages/page-commands.ts';
import { isPage } from '../../../dynamo/protocol/page-keys.ts';
import type { WriteRequest } from '../../../dynamo/protocol/request.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import {
  findInliningObstacle,
  inlineCollection,
  needsInlining,
} from '../../../parts/datatypes/inlining.ts';
import { compareKeys } from '../slot-reads/merged-changes.ts';
import type { QuorumCopies } from '../slot-reads/quorum-copies.ts';
import { decodeItems } from '../slot-reads/slot-items.ts';
import { decodeParts, type SlotPart } from '../slot-reads/slot-part.ts';
import type { SavedKey } from './restore-batches.ts';
import {
  classifyLastChunk,
  classifyObject,
  countOutcome,
  hasPagedHead,
  type KeyOutcome,
  type RestoreCounts,
  type SavedState,
  selectRestoredValues,
} from './restore-counts.ts';
import type { RestoreWrites } from './restore-writes.ts';

/**
 * `missing`: keys that have a live value keep it. `all`: every key is reset to its state in the
 * backup, and keys that are not in the backup are deleted.
 */
export const RESTORE_EXTENTS = ['missing', 'all'] as const;

export type RestoreExtent = (typeof RESTORE_EXTENTS)[number];

export interface RestoreRequest {
  readonly keyspace: KeyspaceNumber;
  readonly extent: RestoreExtent;
  /** The time at which the restore started. */
  readonly time: HybridTime;
  /** The backup's slot parts, encoded by writePart(). */
  readonly parts: Buffer;
  /** Keys that do not match are ignored, both in the backup and in the cluster. */
  readonly match?: Glob | undefined;
}

/** Maximum number of concurrent writes. */
const WRITE_CONCURRENCY = 128;

const LINEARIZABLE_WRITE_OPTIONS = { missing: { condition: 'absent' }, all: {} } as const;

/** The encoded objects of one key in the backup and in the cluster. */
interface KeyPair {
  readonly at: KeyAt;
  readonly saved: Buffer | undefined;
  readonly present: Buffer | undefined;
}

/** A KeyPair whose objects are decoded. */
interface DecodedPair {
  readonly at: KeyAt;
  readonly saved: StoredObject;
  readonly present: StoredObject;
}

export class Restorer {
  readonly #view: ClusterView;
  readonly #copies: QuorumCopies;
  readonly #writes: RestoreWrites;
  readonly #plain = new PlainObject();

  constructor(view: ClusterView, copies: QuorumCopies, writes: RestoreWrites) {
    this.#view = view;
    this.#copies = copies;
    this.#writes = writes;
  }

  /**
   * Restores parts of a backup, idempotently. Rejects with BAD_BYTES if the parts are malformed. If
   * a key could not be written, rejects with NO_ANSWER, NOT_ENOUGH_REPLICAS, or the error of
   * Coordinator.write.
   */
  async restore(request: RestoreRequest): Promise<RestoreCounts> {
    const restored: RestoreCounts = { written: 0, deleted: 0, left: 0 };
    const all = decodeParts(request.parts);
    await this.#restoreChunks(
      request,
      all.filter(({ isChunk }) => isChunk),
      restored,
    );
    for (const parts of groupIntoRanges(all.filter(({ isChunk }) => !isChunk)))
      await this.#restoreParts(request, parts, restored);
    return restored;
  }

  /** The chunks of one collection are restored in order. */
  async #restoreChunks(
    request: RestoreRequest,
    parts: readonly SlotPart[],
    restored: RestoreCounts,
  ) {
    const chunks = parts.map(({ items }) => readChunk(new ByteReader(items)));
    const selected = chunks.filter(({ key }) => isSelected(request, key));
    const collections = Map.groupBy(selected, ({ token }) => token);
    await fanOut([...collections.values()], WRITE_CONCURRENCY, async (own) => {
      for (const chunk of own) {
        const outcome = await this.#restoreChunk(request, chunk);
        if (chunk.isLast) countOutcome(restored, outcome);
      }
    });
  }

  async #restoreChunk(request: RestoreRequest, chunk: Chunk): Promise<KeyOutcome> {
    const at = { keyspace: request.keyspace, slot: slotOf(chunk.key), key: chunk.key };
    const state = chunk.isLast ? classifyLastChunk(chunk, this.#view.wallMs()) : 'live';
    if (state === 'live') {
      return (await this.#writes.load(at, this.#toLoadTask(request, chunk))) ? 'written' : 'left';
    }
    const present = await this.#copies.readObject(at);
    return await this.#restoreAbsence(request, { at, present }, state);
  }

  /** Iterates over the backup's keys and the cluster's keys in the same key range. */
  async #restoreParts(
    request: RestoreRequest,
    parts: readonly SlotPart[],
    restored: RestoreCounts,
  ): Promise<void> {
    const { keyspace } = request;
    const saved = parts.flatMap((part) => decodeKeys(keyspace, part));
    let savedIndex = 0;
    const slots = parts.map(({ slot }) => slot);
    const end = endOf(keyspace, parts);
    let from: CopyPosition | undefined = startOf(parts);
    while (from !== undefined && !isReached(end, from)) {
      const portion = await this.#copies.readParts({ keyspace, slots, from });
      const present = portion.parts.flatMap((part) => decodeKeys(keyspace, part));
      const within = present.filter(({ at }) => !isBeyond(end, at));
      const pairs: KeyPair[] = [];
      for (const { at, object } of within) {
        while (savedIndex < saved.length && compareKeys(saved[savedIndex]!.at, at) < 0) {
          pairs.push(asAbsent(saved[savedIndex++]!));
        }
        const isSaved = savedIndex < saved.length && compareKeys(saved[savedIndex]!.at, at) === 0;
        pairs.push({
          at,
          saved: isSaved ? saved[savedIndex++]!.object : undefined,
          present: object,
        });
      }
      await this.#restoreKeys(request, pairs, restored);
      from = portion.next;
    }
    await this.#restoreKeys(request, saved.slice(savedIndex).map(asAbsent), restored);
  }

  async #restoreKeys(request: RestoreRequest, pairs: readonly KeyPair[], restored: RestoreCounts) {
    const batched: (KeyPair & SavedKey)[] = [];
    const others: KeyPair[] = [];
    const nowMs = this.#view.wallMs();
    for (const pair of pairs) {
      if (isPage(pair.at) || !isSelected(request, pair.at.key)) continue;
      if (this.#needsPlainPut(request, pair, nowMs)) batched.push(pair);
      else others.push(pair);
    }
    const declined = await this.#writes.putMany(batched, request.time);
    restored.written += batched.length - declined.length;
    await fanOut(others.concat(declined), WRITE_CONCURRENCY, async (pair) => {
      const saved = pair.saved === undefined ? EMPTY_OBJECT : decodeObject(pair.saved);
      if (hasPagedHead(saved)) return;
      const present = pair.present === undefined ? EMPTY_OBJECT : decodeObject(pair.present);
      countOutcome(restored, await this.#restoreKey(request, { at: pair.at, saved, present }));
    });
  }

  /** Whether the backup has one live string, which must replace an older state of the key. */
  #needsPlainPut(
    { extent, time }: RestoreRequest,
    pair: KeyPair,
    nowMs: number,
  ): pair is KeyPair & SavedKey {
    const { at, present, saved } = pair;
    const plain = this.#plain;
    if (saved === undefined || !plain.read(saved, 0, saved.length)) return false;
    if (plain.isTombstone || hasExpired(plain.expiresAt, nowMs)) return false;
    if (this.#view.keyspace(at.keyspace).isLinearizable) return false;
    if (present === undefined) return true;
    const object = decodeObject(present);
    if (object.siblings.some((sibling) => sibling.time > time)) return false;
    const [live] = visibleSiblings(object, nowMs);
    if (live === undefined) return true;
    return extent === 'all' && !isSame(live, decodeObject(saved).siblings[0] as Sibling);
  }

  /** Restores a key for which the backup has no live value. */
  async #restoreAbsence(
    request: RestoreRequest,
    { at, present }: Omit<DecodedPair, 'saved'>,
    state: Exclude<SavedState, 'live'>,
  ): Promise<KeyOutcome> {
    if (visibleSiblings(present, this.#view.wallMs()).length === 0) return state;
    const kept = state === 'expired' ? 'expired' : 'left';
    if (request.extent === 'missing' || this.#isWrittenSinceStart(request, present)) return kept;
    const deletion = { keyspace: at.keyspace, key: at.key, change: { kind: 'delete' } } as const;
    const isDeleted = await this.#writes.write({ ...deletion, ...this.#chooseCondition(request) });
    return isDeleted ? 'deleted' : kept;
  }

  async #restoreKey(request: RestoreRequest, pair: DecodedPair): Promise<KeyOutcome> {
    const { at, present, saved } = pair;
    const nowMs = this.#view.wallMs();
    const state = classifyObject(saved, nowMs);
    if (state !== 'live') return await this.#restoreAbsence(request, pair, state);
    const liveValues = visibleSiblings(present, nowMs);
    const wanted = selectRestoredValues(this.#view.keyspace(at.keyspace, at.slot), saved, nowMs);
    const missingValues = wanted.filter((value) => !liveValues.some((each) => isSame(each, value)));
    const isIdentical = missingValues.length === 0 && liveValues.length === wanted.length;
    const [value] = wanted;
    if (value?.isCollection) {
      const chunk = { key: at.key, token: 0, isFirst: true, isLast: true, pages: [], value };
      if (isIdentical) return 'left';
      const isWritten = await this.#writes.load(at, this.#toLoadTask(request, chunk), present);
      return isWritten ? 'written' : 'left';
    }
    const { context } = present;
    if (this.#isWrittenSinceStart(request, present)) {
      const isOurs =
        liveValues.length > 0 && liveValues.every((each) => wanted.some((v) => isSame(v, each)));
      if (!isOurs) return 'left';
      // An earlier attempt stopped before enough replicas had the value, or before all siblings
      // were written.
      const unchanged = { context, condition: 'unchanged' } as const;
      if (wanted.length === 1) await this.#put(at, wanted[0] as Sibling, unchanged);
      for (const value of missingValues) await this.#put(at, value, { context: EMPTY_VECTOR });
      return 'written';
    }
    if (isIdentical || (request.extent === 'missing' && liveValues.length > 0)) return 'left';
    if (wanted.length === 1) {
      const isWritten = await this.#put(at, wanted[0] as Sibling, this.#chooseCondition(request));
      return isWritten ? 'written' : 'left';
    }
    // Each sibling uses the same context, so it replaces the previous values but not the other
    // restored siblings.
    for (const value of wanted) await this.#put(at, value, { context });
    return 'written';
  }

  /** Throws BAD_OPTION if an active-active keyspace cannot store the collection. */
  #toLoadTask({ extent, keyspace, time }: RestoreRequest, chunk: Chunk): Load {
    const stored = this.#view.keyspace(keyspace).isActiveActive ? inlineChunk(chunk) : chunk;
    return { kind: 'load', chunk: stored, time, keepsValue: extent === 'missing' };
  }

  #isWrittenSinceStart({ keyspace, time }: RestoreRequest, present: StoredObject): boolean {
    if (this.#view.keyspace(keyspace).isLinearizable) return false;
    return present.siblings.some((sibling) => sibling.time > time);
  }

  /** Returns the options with which a write yields to a client that has written the key first. */
  #chooseCondition({ extent, keyspace, time }: RestoreRequest): Partial<WriteRequest> {
    const { isLinearizable } = this.#view.keyspace(keyspace);
    return isLinearizable ? LINEARIZABLE_WRITE_OPTIONS[extent] : { before: time };
  }

  /** Returns whether the value was written; a client may have written the key first. */
  #put(at: KeyAt, { value, expiresAt }: Sibling, writeOptions: Partial<WriteRequest>) {
    const change = { kind: 'put', value, expiresAt } as const;
    return this.#writes.write({ keyspace: at.keyspace, key: at.key, change, ...writeOptions });
  }
}

/** A collection within the limit has a single chunk. Throws BAD_OPTION. */
function inlineChunk(chunk: Chunk): Chunk {
  const { key, pages, value } = chunk;
  if (!value?.isCollection || !needsInlining(value.value)) return chunk;
  const obstacle = findInliningObstacle(value.value);
  if (obstacle !== undefined) {
    const fix = 'Restore it into a keyspace without this preset.';
    throw badOption(`the key ${printable(key)} is a ${obstacle}`, fix);
  }
  return { ...chunk, pages: [], value: { ...value, value: inlineCollection(value.value, pages) } };
}

function isSelected({ match }: RestoreRequest, key: Buffer): boolean {
  return match?.matches(key) ?? true;
}

/**
 * Groups the parts into ranges in which only the first part may continue a slot and only the last
 * part may leave a slot incomplete.
 */
function groupIntoRanges(parts: readonly SlotPart[]): SlotPart[][] {
  const ranges: SlotPart[][] = [];
  for (const part of parts) {
    const range = ranges.at(-1);
    const before = range?.at(-1);
    const isNext = before?.isLast && part.after === undefined && part.slot > before.slot;
    if (range !== undefined && isNext) range.push(part);
    else ranges.push([part]);
  }
  return ranges;
}

interface FoundKey {
  readonly at: KeyAt;
  readonly object: Buffer;
}

function decodeKeys(keyspace: KeyspaceNumber, { items }: SlotPart): FoundKey[] {
  return decodeItems(items).map(({ slot, key, object }) => ({
    at: { keyspace, slot, key },
    object,
  }));
}

function startOf([first]: readonly SlotPart[]): CopyPosition | undefined {
  return first && { slot: first.slot, after: first.after };
}

/**
 * Returns the last key that the parts cover, or undefined if they cover their last slot completely.
 */
function endOf(keyspace: KeyspaceNumber, parts: readonly SlotPart[]): KeyAt | undefined {
  const last = parts.at(-1);
  return last === undefined || last.isLast ? undefined : decodeKeys(keyspace, last).at(-1)?.at;
}

function isBeyond(end: KeyAt | undefined, { slot, key }: KeyAt): boolean {
  return end !== undefined && slot === end.slot && Buffer.compare(key, end.key) > 0;
}

function isReached(end: KeyAt | undefined, { slot, after }: CopyPosition): boolean {
  if (end === undefined || after === undefined || slot !== end.slot) return false;
  return Buffer.compare(after, end.key) >= 0;
}

function isSame(a: Sibling, b: Sibling): boolean {
  return (
    a.expiresAt === b.expiresAt && a.isCollection === b.isCollection && a.value.equals(b.value)
  );
}

function asAbsent({ at, object }: FoundKey): KeyPair {
  return { at, saved: object, present: undefined };
}
