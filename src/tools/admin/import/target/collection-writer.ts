// Writes a collection of an import, so that it appears whole or not at all. A small collection
// takes one RESTORE. A large one is built under a temporary key of the same slot, and then renamed.
// That key expires by itself if the import is killed.

import { randomBytes } from 'node:crypto';
import { redisNameOf } from '../../../../base/data-types.ts';
import { hasCode, KvorumError } from '../../../../base/errors.ts';
import { slotOf } from '../../../../dynamo/ring/slot.ts';
import {
  type CollectionPart,
  isLivePart,
  partBytes,
} from '../../../../parts/datatypes/collection-part.ts';
import { finish } from '../../../../parts/datatypes/steps.ts';
import { dumpOfCollection } from '../../../../parts/rdb/dump.ts';
import { ContentDigest } from '../../../../server/export-format/content-digest.ts';
import {
  CollectionReader,
  DumpBudget,
  KVORUM_DUMP_BYTES_MAX,
  type Send,
} from '../../entries/collection-reader.ts';
import type { StagedCollection } from '../../entries/entry.ts';
import { excerpt } from '../../entries/omissions.ts';
import { stagedParts } from '../../entries/staged-collections.ts';
import type { StagingArea } from '../../entries/staging-area.ts';
import { FILLERS } from './collection-fillers.ts';
import type { ImportTarget } from './import-target.ts';

export interface ReadyCollection extends Omit<StagedCollection, 'envelope'> {
  /** The payload for RESTORE; undefined if the collection is too large for it. */
  readonly dump: Buffer | undefined;
  /** The memory that the write takes. */
  readonly bytes: number;
  parts(): Iterable<CollectionPart>;
}

/** A RESTORE is held in memory as a whole, so a larger collection goes in batches. */
const RESTORED_MAX = { count: 5_000, bytes: 1024 * 1024 } as const;
/** A large collection counts as this size, which limits how many are built at once. */
const LARGE_BYTES = 4 * 1024 * 1024;
const INCOMPLETE = -1;
/** Valkey has expiring fields too, but does not read the encoding that Redis has for them. */
const UNREADABLE_DUMP = /^(DUMP payload version|Bad data format)/;

/**
 * Renames KEYS[1] to KEYS[2] with the command in ARGV[1], and sets the expiry in ARGV[2]. Returns
 * INCOMPLETE unless the command in ARGV[3], with the further arguments, counts ARGV[4] elements: if
 * the temporary key has been evicted or flushed, the next batch has created it again without the
 * earlier ones. The key is deleted instead if all its fields have expired.
 */
const PUBLISH = `
if redis.call(ARGV[3], KEYS[1], unpack(ARGV, 5)) ~= tonumber(ARGV[4]) then return ${INCOMPLETE} end
if redis.call('EXISTS', KEYS[1]) == 0 then
  if ARGV[1] == 'RENAME' then redis.call('UNLINK', KEYS[2]) end
  return 1
end
if redis.call(ARGV[1], KEYS[1], KEYS[2]) == 0 then return 0 end
if ARGV[2] == '0' then redis.call('PERSIST', KEYS[2])
else redis.call('PEXPIREAT', KEYS[2], ARGV[2]) end
return 1`;

export function prepareCollection(staging: StagingArea, staged: StagedCollection): ReadyCollection {
  return prepareParts(staged, () => stagedParts(staging, staged));
}

export function prepareParts(
  { keyspace, key, type, expiresAt }: Omit<StagedCollection, 'envelope'>,
  parts: ReadyCollection['parts'],
): ReadyCollection {
  const small = listPartsIfSmall(parts());
  const dump = small && finish(dumpOfCollection(type, small));
  return { keyspace, key, type, expiresAt, dump, bytes: dump?.length ?? LARGE_BYTES, parts };
}

/** Returns undefined if the collection is too large to be written in one piece. */
export function listPartsIfSmall(parts: Iterable<CollectionPart>): CollectionPart[] | undefined {
  const listed: CollectionPart[] = [];
  let bytes = 0;
  for (const part of parts) {
    bytes += partBytes(part);
    if (listed.push(part) >= RESTORED_MAX.count || bytes >= RESTORED_MAX.bytes) return undefined;
  }
  return listed;
}

/** Returns `same` if the key has the same content already, whatever its expiry. */
export async function writeCollection(
  target: Pick<ImportTarget, 'send'>,
  collection: ReadyCollection,
  { overwrites }: { readonly overwrites: boolean },
): Promise<'written' | 'same' | 'kept'> {
  const { keyspace, key, dump, expiresAt } = collection;
  const read: Send = (...words) => target.send(keyspace, { key, words, isRead: true });
  const write: Send = (...words) => target.send(keyspace, { key, words, isRead: false });
  let isWritten: boolean | undefined;
  if (dump !== undefined) {
    const restoring = write(
      'RESTORE',
      key,
      expiresAt,
      dump,
      'ABSTTL',
      ...(overwrites ? ['REPLACE'] : []),
    );
    isWritten = await restoring.then(Boolean, (error: unknown) => {
      if (hasCode(error, 'BAD_OPTION') && error.message.startsWith('BUSYKEY')) return false;
      if (hasCode(error, 'BAD_OPTION') && UNREADABLE_DUMP.test(error.message)) return undefined;
      throw error;
    });
  }
  if (isWritten === undefined) {
    const isFree = overwrites || (await read('EXISTS', key)) === 0;
    isWritten =
      isFree && (await buildAndRename(write, collection, overwrites ? 'RENAME' : 'RENAMENX'));
  }
  if (isWritten) return 'written';
  return (await hasSameContent(read, collection)) ? 'same' : 'kept';
}

async function buildAndRename(
  write: Send,
  collection: ReadyCollection,
  rename: string,
): Promise<boolean> {
  const { key, type, expiresAt } = collection;
  const temporary = temporaryKeyFor(key);
  let isRenamed = false;
  try {
    const check = await FILLERS[type]({ key: temporary, write }, collection.parts);
    const options = [rename, expiresAt, check.command, check.count, ...(check.args ?? [])];
    const result = await write('EVAL', PUBLISH, 2, temporary, key, ...options);
    if (result === INCOMPLETE) {
      const message = `${excerpt(key)} was evicted or deleted while it was being written`;
      const fix = 'That key is unchanged. Raise maxmemory if it is set, and repeat the import.';
      throw new KvorumError('OUT_OF_MEMORY', message, fix);
    }
    isRenamed = result === 1;
    return isRenamed;
  } finally {
    // If this fails too, the key expires, and the first error is the one to report.
    if (!isRenamed) await Promise.allSettled([write('UNLINK', temporary)]);
  }
}

function temporaryKeyFor(key: Buffer): string {
  const slot = slotOf(key);
  let tag = 0;
  while (slotOf(Buffer.from(String(tag))) !== slot) tag++;
  return `kvorum-import:{${tag}}:${randomBytes(8).toString('hex')}`;
}

export async function hasSameContent(send: Send, collection: ReadyCollection): Promise<boolean> {
  const { key, type } = collection;
  if ((await send('TYPE', key)) !== redisNameOf(type)) return false;
  const existing = new ContentDigest(type);
  const budget = new DumpBudget(KVORUM_DUMP_BYTES_MAX);
  await new CollectionReader({ send, key, type, budget }).read(
    (parts) => void existing.addAll(parts),
  );
  const nowMs = Date.now();
  const live = Iterator.from(collection.parts()).filter((part) => isLivePart(part, nowMs));
  return String(existing) === String(new ContentDigest(type).addAll(live));
}
