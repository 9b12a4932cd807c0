// Fills the temporary key of a large collection (collection-writer.ts) with the ordinary commands
// of its type, batch by batch.

import { assert } from '../../../../base/assert.ts';
import {
  type CollectionType,
  forSingleValues,
  SINGLE_VALUE_TRAITS,
} from '../../../../base/data-types.ts';
import {
  BATCH_LIMITS,
  batchesOf,
  type CollectionPart,
  expiryOf,
  type PartOf,
  stringsOf,
} from '../../../../parts/datatypes/collection-part.ts';
import { formatId } from '../../../../parts/datatypes/streams/stream-id.ts';
import { NAME_HASHES } from '../../../../parts/datatypes/tree/name-hash.ts';
import { scoreWord } from '../../../../server/export-format/json-items.ts';
import type { Send } from '../../entries/collection-reader.ts';
import { StreamPlaceholders, toStateCommand } from './stream-placeholders.ts';

const SORTED_WINDOW = { count: 50_000, bytes: 4 * 1024 * 1024 } as const;
const SORTED_BATCH = { ...BATCH_LIMITS, count: 4_000 } as const;
/** A temporary key expires, so that a failed import leaves nothing behind. */
const TEMPORARY_TTL_MS = 3_600_000;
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

type Words = Parameters<Send>;
type ReadParts = () => Iterable<CollectionPart>;

interface TemporaryKey {
  readonly key: string;
  readonly write: Send;
}

/** A command on the temporary key that replies with `count` unless the key has lost batches. */
interface CompletenessCheck {
  readonly command: string;
  readonly args?: Words;
  readonly count: number;
}

type Filler = (target: TemporaryKey, parts: ReadParts) => Promise<CompletenessCheck>;

export const FILLERS: Readonly<Record<CollectionType, Filler>> = {
  async hash(target, parts) {
    // Fields may expire meanwhile, so the check deletes an extra first field instead of counting.
    const { key, write } = target;
    await write('HSET', key, key, '');
    await writeBatches(target, batchesOf(parts(), BATCH_LIMITS), 'HSET');
    return { command: 'HDEL', args: [key], count: 1 };
  },
  async set(target, parts) {
    const count = await writeBatches(target, batchesOf(parts(), BATCH_LIMITS), 'SADD');
    return { command: 'SCARD', count };
  },
  async zset(target, parts) {
    const count = await writeBatches(target, batchMembers(parts()), 'ZADD');
    return { command: 'ZCARD', count };
  },
  async list(target, parts) {
    const count = await writeBatches(target, batchesOf(parts(), BATCH_LIMITS), 'RPUSH');
    return { command: 'LLEN', count };
  },
  async stream(target, parts) {
    const placeholders = await StreamPlaceholders.plan(parts());
    const batches = batchesOf(placeholders.insertInto(parts()), BATCH_LIMITS);
    const count = await writeBatches(target, batches);
    await placeholders.remove(target.write, target.key);
    return { command: 'XLEN', count: count - placeholders.count };
  },
  ...forSingleValues((type): Filler => {
    const [command, ...words] = SINGLE_VALUE_TRAITS[type].writeCommand;
    return async ({ key, write }, parts) => {
      for (const part of parts()) await write(command, key, ...words, ...stringsOf(part));
      await write('PEXPIRE', key, TEMPORARY_TTL_MS);
      return { command: 'EXISTS', count: 1 };
    };
  }),
};

/** Returns the number of elements. `bulkCommand` adds many elements, if none of them expires. */
async function writeBatches(
  { key, write }: TemporaryKey,
  batches: Iterable<CollectionPart[]>,
  bulkCommand?: string,
): Promise<number> {
  let count = 0;
  for (const batch of batches) {
    const hasExpiry = batch.some((part) => expiryOf(part) !== undefined);
    if (bulkCommand === undefined || hasExpiry) await writeSingleParts(write, key, batch);
    else await write(bulkCommand, key, ...batch.flatMap(elementWords));
    await write('PEXPIRE', key, TEMPORARY_TTL_MS);
    count += batch.filter(({ kind }) => ELEMENT_KINDS.includes(kind)).length;
  }
  return count;
}

/**
 * Parts come in the order of their tree, so a batch changes few pages. But a sorted set has a
 * second tree, by hash. Sorting a range of scores by hash keeps a batch within a part of each tree,
 * which writes about a third of the pages.
 */
function* batchMembers(parts: Iterable<CollectionPart>): Generator<CollectionPart[], void> {
  for (const members of batchesOf(parts, SORTED_WINDOW) as Iterable<PartOf<'member'>[]>) {
    const hashed = members.map((part) => ({ part, hash: NAME_HASHES[2](part.member) }));
    const sorted = hashed.sort((a, b) => a.hash - b.hash).map(({ part }) => part);
    yield* batchesOf(sorted, SORTED_BATCH);
  }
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
  assert(part.kind !== 'element' && part.kind !== 'member', 'these parts are added in bulk');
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
  }
}
