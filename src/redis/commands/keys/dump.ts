// DUMP and RESTORE, which need the leader only for collections. transfer.ts has their rows.

import type { CollectionType } from '../../../base/data-types.ts';
import { integer64 } from '../../../base/integer64.ts';
import type { VersionVector } from '../../../dynamo/causality/version-vector.ts';
import type { LiveValue, Receipt } from '../../../dynamo/protocol/request.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import { type CollectionPart, partBytes } from '../../../parts/datatypes/collection-part.ts';
import { CollectionBuilder, partsOf } from '../../../parts/datatypes/content.ts';
import { forEachRange, STEP_ELEMENTS, type Steps } from '../../../parts/datatypes/steps.ts';
import {
  collectionTypeOfDump,
  dumpOf,
  dumpOfCollection,
  parseDumpedValue,
  unsealDump,
} from '../../../parts/rdb/dump.ts';
import { readRestoredParts } from '../../../parts/rdb/restored-parts.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import { holdsCollection, KeyAccess, readErrorReply } from '../access/key-access.ts';
import { type Call, withCommand } from '../call.ts';
import {
  isFailedWrite,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
  writeFailedReply,
} from '../replies/error-replies.ts';
import { error, OK, type Refused, type Reply } from '../replies/reply.ts';
import { commandOf } from '../run-commands.ts';

const BAD_CHECKSUM = error('ERR DUMP payload version or checksum are wrong');
const BAD_FORMAT = error('ERR Bad data format');
const BUSY_KEY = error('BUSYKEY Target key name already exists.');

function tooLarge(bytesMax: number): Reply {
  const hint = 'kvorum export and kvorum import move collections of any size';
  return error(`ERR the collection is larger than ${bytesMax} bytes (${hint}) [VALUE_TOO_LARGE]`);
}

const dumpOnLeader = onLeader(function* ({ args, environment }, keys): Steps<Reply> {
  const value = keys.readAny(args[1] as Buffer);
  if (!(value instanceof Collection)) return value === undefined ? null : dumpOf(value);
  const { valueBytesMax } = environment.limits;
  // Refusing by the estimate saves loading the pages of a collection that is far too large.
  if (value.count * value.averageElementBytes > 2 * valueBytesMax) return tooLarge(valueBytesMax);
  const parts: CollectionPart[] = [];
  let bytes = 0;
  for (const part of partsOf(value)) {
    bytes += partBytes(part);
    if (bytes > valueBytesMax) return tooLarge(valueBytesMax);
    if (parts.push(part) % STEP_ELEMENTS === 0) yield;
  }
  return yield* dumpOfCollection(value.type, parts);
});

interface Restoration {
  readonly type: CollectionType;
  readonly replaces: boolean;
  readonly expiresAt: number;
}

function* restoreCollection(
  { args, environment }: Call,
  keys: CollectionKeys,
  { type, replaces, expiresAt }: Restoration,
): Steps<Reply> {
  const [, key, , payload] = args as readonly [Buffer, Buffer, Buffer, Buffer];
  if (!replaces && keys.peek(key) !== undefined) return BUSY_KEY;
  const { valueBytesMax } = environment.limits;
  const source = unsealDump(payload);
  if (source === undefined) return BAD_CHECKSUM;
  const read = yield* readRestoredParts(source, { bytesMax: valueBytesMax, nowMs: keys.nowMs });
  if (typeof read === 'string') return read === 'size' ? tooLarge(valueBytesMax) : BAD_FORMAT;
  const { parts } = read;
  if (parts.length === 0 || (expiresAt !== 0 && expiresAt <= keys.nowMs)) {
    if (keys.delete(key)) keys.publish('del', key);
    return OK;
  }
  keys.delete(key);
  const builder = new CollectionBuilder(keys.replace(key, type), {
    limits: environment.settings.encodingLimits,
  });
  yield* forEachRange(parts.length, (start, end) => {
    for (const part of parts.slice(start, end)) builder.add(part);
    builder.finish();
  });
  keys.save(key);
  if (keys.peek(key)?.expiresAt !== expiresAt) keys.setExpiry(key, expiresAt);
  keys.publish('restore', key);
  return OK;
}

interface Read extends LiveValue {
  readonly context: VersionVector;
  readonly receipt: Receipt;
}

/**
 * Reads the newest value of a key with its context. Returns undefined if the key does not exist.
 */
export async function readNewest(
  keys: KeyAccess,
  key: Buffer,
): Promise<Read | Refused | undefined> {
  const outcome = await keys.read(key);
  const reply = holdsCollection(outcome) ? undefined : readErrorReply(outcome);
  if (reply !== undefined) return { refused: reply };
  if (outcome.kind !== 'found') return undefined;
  return {
    ...(outcome.values[0] as LiveValue),
    context: outcome.context,
    receipt: outcome.receipt,
  };
}

/** Returns a call of another command, on behalf of the same client. */
export function callOf(call: Call, name: string, words: readonly (string | Buffer)[]): Call {
  const args = [name, ...words].map((word) => (Buffer.isBuffer(word) ? word : Buffer.from(word)));
  return withCommand(call, commandOf(call.environment, args), args);
}

/** Returns the reply of DUMP for a key. */
export function dumpKey(call: Call, key: Buffer): Promise<Reply> {
  return dump(callOf(call, 'dump', [key]));
}

export async function dump(call: Call): Promise<Reply> {
  const live = await readNewest(new KeyAccess(call), call.args[1] as Buffer);
  if (live === undefined || 'refused' in live) return live?.refused ?? null;
  return live.isCollection ? dumpOnLeader(call) : dumpOf(live.value);
}

export async function restore(call: Call): Promise<Reply> {
  const { args, environment } = call;
  const [, key, ttl, payload] = args as readonly [Buffer, Buffer, Buffer, Buffer];
  const options = parseRestoreOptions(args.slice(4));
  if ('refused' in options) return options.refused;
  const { replaces } = options;
  const keys = new KeyAccess(call, 'restore');
  // Redis checks for the key before it validates the other arguments.
  const refuse = async (reply: Reply) => {
    const live = replaces ? undefined : await readNewest(keys, key);
    return live === undefined ? reply : 'value' in live ? BUSY_KEY : live.refused;
  };
  const ms = Number(integer64(ttl));
  if (Number.isNaN(ms)) return refuse(NOT_AN_INTEGER);
  if (ms < 0) return refuse(error('ERR Invalid TTL value, must be >= 0'));
  const originMs = options.isAbsolute ? environment.timeLeadMs : call.keys.nowMs();
  const expiresAt = ms === 0 ? 0 : Math.min(originMs + ms, Number.MAX_SAFE_INTEGER);
  const type = collectionTypeOfDump(payload);
  if (type !== undefined) {
    return onLeader((_, leaderKeys) =>
      restoreCollection(call, leaderKeys, { type, replaces, expiresAt }),
    )(call);
  }
  const { valueBytesMax } = environment.limits;
  const value = parseDumpedValue(payload, valueBytesMax);
  if (value === 'size') {
    const hint = 'split it over several keys';
    return refuse(
      error(`ERR value is larger than ${valueBytesMax} bytes (${hint}) [VALUE_TOO_LARGE]`),
    );
  }
  if (typeof value === 'string') return refuse(value === 'seal' ? BAD_CHECKSUM : BAD_FORMAT);
  const writeOptions = replaces ? {} : ({ condition: 'absent' } as const);
  const outcome = await keys.write(key, { kind: 'put', value, expiresAt }, writeOptions);
  if (isFailedWrite(outcome)) return writeFailedReply(outcome);
  return outcome.kind === 'ok' ? OK : BUSY_KEY;
}

/** Parses the options of RESTORE. IDLETIME and FREQ are validated as in Redis, and then ignored. */
function parseRestoreOptions(
  words: readonly Buffer[],
): { readonly replaces: boolean; readonly isAbsolute: boolean } | Refused {
  const seenOptions = new Set<string>();
  for (let at = 0; at < words.length; at++) {
    const word = (words[at] as Buffer).toString('latin1').toLowerCase();
    seenOptions.add(word);
    if (word === 'replace' || word === 'absttl') continue;
    const isAccessOption = word === 'idletime' || word === 'freq';
    if (
      !isAccessOption ||
      at + 1 === words.length ||
      (seenOptions.has('idletime') && seenOptions.has('freq'))
    ) {
      return { refused: SYNTAX_ERROR };
    }
    const number = integer64(words[++at]);
    if (number === undefined) return { refused: NOT_AN_INTEGER };
    if (word === 'idletime' && number < 0n) {
      return { refused: error('ERR Invalid IDLETIME value, must be >= 0') };
    }
    if (word === 'freq' && (number < 0n || number > 255n)) {
      return { refused: error('ERR Invalid FREQ value, must be >= 0 and <= 255') };
    }
  }
  return { replaces: seenOptions.has('replace'), isAbsolute: seenOptions.has('absttl') };
}
