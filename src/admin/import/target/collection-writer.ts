// Writes a collection of an import, so that it appears whole or not at all. A small collection
// takes one RESTORE. A large one is built under a temporary key of the same slot, and then renamed.
// That key expires by itself if the import is killed.

import { randomBytes } from 'node:crypto';
import { hasCode, KvorumError } from '../../../base/errors.ts';
import {
  batchesOf,
  type CollectionPart,
  expiryOf,
  isLivePart,
  type PartOf,
  partBytes,
  stringsOf,
} from '../../../datatypes/collection-part.ts';
import { finish } from '../../../datatypes/steps.ts';
import { formatId } from '../../../datatypes/streams/stream-id.ts';
import { NAME_HASHES } from '../../../datatypes/tree/name-hash.ts';
import { dumpOfCollection } from '../../../rdb/dump.ts';
import { slotOf } from '../../../ring/slot.ts';
import { ContentDigest } from '../../../server/content-digest.ts';
import { scoreWord } from '../../../server/export-format/json-items.ts';
import {
  BATCH_LIMITS,
  CollectionReader,
  DumpBudget,
  KVORUM_DUMP_BYTES_MAX,
  type Send,
} from '../../entries/collection-reader.ts';
import type { StagedCollection } from '../../entries/entry.ts';
import { excerpt } from '../../entries/omissions.ts';
import { stagedParts } from '../../entries/staged-collections.ts';
import type { StagingArea } from '../../entries/staging-area.ts';
import type { ImportTarget } from './import-target.ts';
import { StreamPlaceholders, toStateCommand } from './stream-placeholders.ts';

export interface ReadyCollection extends Omit<StagedCollection, 'envelope'> {
  /** The payload for RESTORE; undefined if the collection is too large for it. */
  readonly dump: Buffer | undefined;
  /** The memory that the write takes. */
  readonly bytes: number;
  parts(): Iterable<CollectionPart>;
}

type Words = Parameters<Send>;

/** A RESTORE is held in memory as a whole, so a larger collection goes in batches. */
const RESTORED_MAX = { count: 5_000, bytes: 1024 * 1024 } as const;
/** A large collection counts as this size, which limits how many are built at once. */
const LARGE_BYTES = 4 * 1024 * 1024;
const SORTED_WINDOW = { count: 50_000, bytes: 4 * 1024 * 1024 } as const;
const SORTED_BATCH = { ...BATCH_LIMITS, count: 4_000 } as const;
const TEMPORARY_TTL_MS = 3_600_000;
const INCOMPLETE = -1;
/** Valkey has expiring fields too, but does not read the encoding that Redis has for them. */
const UNREADABLE_DUMP = /^(DUMP payload version|Bad data format)/;
const ADDING = { list: 'RPUSH', set: 'SADD', hash: 'HSET', zset: 'ZADD' } as const;
/** The fields of a hash may expire meanwhile, so it has a first field that HDEL counts instead. */
const COUNTING = {
  list: 'LLEN',
  set: 'SCARD',
  hash: 'HDEL',
  zset: 'ZCARD',
  stream: 'XLEN',
} as const;
const ELEMENT_KINDS: readonly CollectionPart['kind'][] = ['element', 'field', 'member', 'entry'];

/**
 * ARGV holds commands, each after the number of its words. Most commands of streams take one id.
 */
const RUN_ALL = `
local at = 1
while at <= #ARGV do
  local last = at + ARGV[at]
  redis.call(unpack(ARGV, at + 1, last))
  at = last + 1
end`;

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
  const [first = []] = batchesOf(parts(), RESTORED_MAX);
  const bytes = first.reduce((sum, part) => sum + partBytes(part), 0);
  const isSmall = first.length < RESTORED_MAX.count && bytes < RESTORED_MAX.bytes;
  const dump = isSmall ? finish(dumpOfCollection(type, first)) : undefined;
  return { keyspace, key, type, expiresAt, dump, bytes: dump?.length ?? LARGE_BYTES, parts };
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
  const placeholders =
    type === 'stream' ? await StreamPlaceholders.plan(collection.parts()) : undefined;
  const parts = placeholders?.insertInto(collection.parts()) ?? collection.parts();
  let isRenamed = false;
  let count = 0;
  try {
    if (type === 'hash') await write('HSET', temporary, temporary, '');
    for (const batch of batchesToWrite(type, parts)) {
      const needsScript = type === 'stream' || batch.some((part) => expiryOf(part) !== undefined);
      if (needsScript) await writeSingleParts(write, temporary, batch);
      else await write(ADDING[type], temporary, ...batch.flatMap(elementWords));
      await write('PEXPIRE', temporary, TEMPORARY_TTL_MS);
      count += batch.filter(({ kind }) => ELEMENT_KINDS.includes(kind)).length;
    }
    await placeholders?.remove(write, temporary);
    count -= placeholders?.count ?? 0;
    const counted = type === 'hash' ? [1, temporary] : [count];
    const options = [rename, expiresAt, COUNTING[type], ...counted];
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

/**
 * Parts come in the order of their tree, so a batch changes few pages. But a sorted set has a
 * second tree, by hash. Sorting a range of scores by hash keeps a batch within a part of each tree,
 * which writes about a third of the pages.
 */
function* batchesToWrite(
  type: ReadyCollection['type'],
  parts: Iterable<CollectionPart>,
): Generator<CollectionPart[], void> {
  if (type !== 'zset') return yield* batchesOf(parts, BATCH_LIMITS);
  for (const members of batchesOf(parts, SORTED_WINDOW) as Iterable<PartOf<'member'>[]>) {
    const hashed = members.map((part) => ({ part, hash: NAME_HASHES[2](part.member) }));
    const sorted = hashed.sort((a, b) => a.hash - b.hash).map(({ part }) => part);
    yield* batchesOf(sorted, SORTED_BATCH);
  }
}

function temporaryKeyFor(key: Buffer): string {
  const slot = slotOf(key);
  let tag = 0;
  while (slotOf(Buffer.from(String(tag))) !== slot) tag++;
  return `kvorum-import:{${tag}}:${randomBytes(8).toString('hex')}`;
}

function elementWords(part: CollectionPart): Words {
  return part.kind === 'member'
    ? [String(scoreWord(part.score)), part.member]
    : [...stringsOf(part)];
}

/** Lua can unpack this many words. A longer command is sent by itself. */
const SCRIPT_COMMAND_WORDS_MAX = 4_000;
/** The leader stops a script that takes too long. */
const SCRIPT_LIMITS = { count: 100, bytes: 256 * 1024 } as const;

async function writeSingleParts(write: Send, key: string, parts: readonly CollectionPart[]) {
  for (const batch of batchesOf(parts, SCRIPT_LIMITS)) {
    const commands = batch.flatMap((part) => commandsOf(key, part));
    if (commands.every(({ length }) => length <= SCRIPT_COMMAND_WORDS_MAX)) {
      const args = commands.flatMap((words) => [words.length, ...words]);
      await write('EVAL', RUN_ALL, 1, key, ...args);
    } else for (const words of commands) await write(...words);
  }
}

/**
 * Returns the commands that add a part to a hash or a stream. No command sets the time at which a
 * consumer was seen.
 */
function commandsOf(key: string, part: CollectionPart): Words[] {
  switch (part.kind) {
    case 'field': {
      // Redis 7.4 has expiring fields, but no HSETEX.
      const setting = ['HSET', key, part.field, part.value];
      if (part.expiresAt === undefined) return [setting];
      return [setting, ['HPEXPIREAT', key, part.expiresAt, 'FIELDS', 1, part.field]];
    }
    case 'entry':
      return [['XADD', key, formatId(part.id), ...part.fields]];
    case 'state':
      // Only a group can create a stream without entries.
      return [
        ['XGROUP', 'CREATE', key, key, '0', 'MKSTREAM'],
        ['XGROUP', 'DESTROY', key, key],
        toStateCommand(key, part),
      ];
    case 'group':
      return [
        [
          'XGROUP',
          'CREATE',
          key,
          part.group,
          formatId(part.lastId),
          'ENTRIESREAD',
          String(part.entriesRead),
        ],
      ];
    case 'consumer':
      return [['XGROUP', 'CREATECONSUMER', key, part.group, part.consumer]];
    case 'pending': {
      const delivery = ['TIME', part.deliveredAt, 'RETRYCOUNT', part.deliveries, 'FORCE', 'JUSTID'];
      return [['XCLAIM', key, part.group, part.consumer, 0, formatId(part.id), ...delivery]];
    }
    case 'producers':
      return [['XCFGSET', key, 'IDMP-DURATION', part.durationSeconds, 'IDMP-MAXSIZE', part.size]];
    case 'message':
      return [['XIDMPRECORD', key, part.producer, part.name, formatId(part.id)]];
    default:
      return [];
  }
}

async function hasSameContent(send: Send, collection: ReadyCollection): Promise<boolean> {
  const { key, type } = collection;
  if ((await send('TYPE', key)) !== type) return false;
  const existing = new ContentDigest(type);
  const budget = new DumpBudget(KVORUM_DUMP_BYTES_MAX);
  await new CollectionReader({ send, key, type, budget }).read(
    (parts) => void existing.addAll(parts),
  );
  const nowMs = Date.now();
  const live = Iterator.from(collection.parts()).filter((part) => isLivePart(part, nowMs));
  return String(existing) === String(new ContentDigest(type).addAll(live));
}
