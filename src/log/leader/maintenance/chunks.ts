// The leader's part of restoring a collection chunk by chunk, and of copying it for a backup that
// has no snapshot (freezes.ts).

import { ByteWriter } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import { EMPTY_OBJECT, liveSiblings } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { visibleSiblings } from '../../../dynamo/objects/expiring-head.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import {
  type Chunk,
  encodeCursor,
  TOKEN_COUNT,
  writeChunk,
} from '../../../dynamo/protocol/messages/collection-chunks.ts';
import type { Copy, Load } from '../../../dynamo/protocol/messages/page-commands.ts';
import { ANCHOR } from '../../../dynamo/protocol/page-keys.ts';
import {
  type CollectionId,
  decodeEnvelope,
  encodeEnvelope,
  NO_PAGES,
} from '../../../parts/datatypes/envelope.ts';
import { decodeAnchor, encodeAnchor, idOf } from '../pages/anchor.ts';
import type { Freeze } from '../pages/freezes.ts';
import type { BatchKeys } from '../write-set/batch-keys.ts';
import { ChunkWalk } from './chunk-walk.ts';

/** Time for which a leader waits for the next chunk of a backup or restore. */
const PATIENCE_MS = 120_000;
/** A finished freeze lasts this long, because its batch may run again. */
const LINGER_MS = 3_000;

/**
 * Reads a chunk from the state before the write set. A cursor whose freeze has ended yields
 * nothing.
 */
export function copyChunk(keys: BatchKeys, slot: Slot, { cursor }: Copy): Buffer {
  const { key, token } = cursor;
  const isFirst = cursor.unread.length === 0;
  const object = isFirst ? keys.objectBefore(slot, key) : EMPTY_OBJECT;
  const [live] = keys.pages.isFlushed(slot, object)
    ? []
    : liveSiblings(object, keys.writeSet.nowMs);
  const known = keys.pages.freezes.withToken(token);
  const begun = live && { token, slot, id: idOf(live), position: keys.writeSet.start, value: live };
  const freeze = isFirst ? begun : known;
  if (!isFirst && freeze === undefined) return Buffer.alloc(0);
  const walk = new ChunkWalk(cursor, freeze?.value);
  if (freeze !== undefined) addFrozenPages(keys, freeze, walk);
  const { chunk, next } = walk.finish();
  const { isLast } = chunk;
  if (freeze !== undefined && !(isFirst && isLast)) {
    keys.pages.freezes.keep(freeze, isLast ? LINGER_MS : PATIENCE_MS);
    // The earlier commands of the batch must keep the pages that they overwrite, too.
    const isNew = known?.id !== freeze.id || known.position !== freeze.position;
    if (isNew && !keys.writeSet.isEmpty) keys.writeSet.isIncomplete = true;
  }
  const w = new ByteWriter();
  w.bytes(next === undefined ? Buffer.alloc(0) : encodeCursor(next));
  writeChunk(w, chunk);
  return w.view();
}

function addFrozenPages({ pages }: BatchKeys, freeze: Freeze, walk: ChunkWalk): void {
  const { id, position, slot, token } = freeze;
  for (let page = walk.nextPage; page !== undefined; page = walk.nextPage) {
    const current = pages.objectBefore({ slot, id, page });
    const isUnchanged = current.siblings.some(({ dot }) => dot.counter <= position);
    const frozen = isUnchanged ? current : pages.objectBefore({ slot, id: token, page });
    for (const child of walk.add(frozen)) pages.prefetch({ slot, id, page: child });
  }
}

/**
 * Writes the pages of a chunk under a new id, and after the last chunk the head. Returns whether it
 * has written the key. A repeated chunk changes nothing.
 */
export function loadChunk(keys: BatchKeys, slot: Slot, task: Load): boolean {
  const { chunk, time } = task;
  const { isFirst, isLast, key, pages, value } = chunk;
  const keyspace = keys.writeSet.keyspace.number;
  const present = keys.objectOf(slot, key);
  if (!mayLoadOver(present, task, keys.writeSet) || isDeletedDuringLoad(present, task, keys))
    return false;
  const id = isFirst && pages.length === 0 ? NO_PAGES : idOfLoadedChunk(chunk, time);
  if (id !== NO_PAGES) {
    const anchor = keys.pages.read({ slot, id, page: ANCHOR });
    if (anchor === undefined && !isFirst) throw interrupted();
    if (anchor !== undefined && decodeAnchor(anchor).keptUntilMs === 0) return false;
    keys.writeSet.checkSpace(slot);
    const keptUntilMs = isLast ? 0 : Math.ceil(keys.writeSet.nowMs) + PATIENCE_MS;
    keys.pages.write({ slot, id, page: ANCHOR }, encodeAnchor({ key, keptUntilMs, detached: [] }));
    for (const [page, bytes] of pages) keys.pages.write({ slot, id, page }, bytes);
  }
  if (value === undefined) return false;
  const { expiresAt, isCollection } = value;
  const bytes = isCollection ? encodeEnvelope({ ...decodeEnvelope(value.value), id }) : value.value;
  const change = { kind: 'put', value: bytes, expiresAt, isCollection } as const;
  keys.write(slot, { keyspace, key, change }, 'command');
  return true;
}

/** Returns the id of a collection's pages in the restore or load that began at `time`. */
export function idOfLoadedChunk({ token }: Chunk, time: HybridTime): CollectionId {
  return ((token + time) % TOKEN_COUNT) + 1;
}

/** Whether a restore may replace the present object of a key. */
export function mayLoadOver(
  present: StoredObject,
  { keepsValue, time }: Load,
  { keyspace, nowMs }: { readonly keyspace: Keyspace; readonly nowMs: number },
): boolean {
  if (keepsValue && visibleSiblings(present, nowMs).length > 0) return false;
  return keyspace.isLinearizable || present.siblings.every((sibling) => sibling.time <= time);
}

/**
 * A linearizable keyspace has no deleted keys when a load begins
 * (keyspace/bulk-load/load-stamp.ts).
 */
function isDeletedDuringLoad(present: StoredObject, { time }: Load, { writeSet }: BatchKeys) {
  const { context, keyspace } = writeSet;
  if (!keyspace.isLinearizable || present.siblings.length === 0) return false;
  return context.replica.loads.isRunning(keyspace.number, time);
}

function interrupted(): KvorumError {
  const why = 'a key changed, or the restore paused, while its collection was being restored';
  return new KvorumError('BAD_OPTION', why, 'Run the restore again.');
}
