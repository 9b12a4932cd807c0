// DUMP and RESTORE for collections. transfer.ts has their rows, and handles strings.

import { badBytes } from '../../base/bytes.ts';
import { Collection } from '../../datatypes/collection.ts';
import { type CollectionPart, isLivePart, partBytes } from '../../datatypes/collection-part.ts';
import { CollectionBuilder, consistencyCheck, partsOf } from '../../datatypes/content.ts';
import type { CollectionType } from '../../datatypes/head.ts';
import { forEachRange, STEP_ELEMENTS, type Steps } from '../../datatypes/steps.ts';
import { dumpOf, dumpOfCollection, parseDumpedCollection } from '../../rdb/dump.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import type { Call } from '../call.ts';
import { error, OK, type Reply } from '../replies/reply.ts';

export const BAD_CHECKSUM = error('ERR DUMP payload version or checksum are wrong');
export const BAD_FORMAT = error('ERR Bad data format');
export const BUSY_KEY = error('BUSYKEY Target key name already exists.');

function tooLarge(bytesMax: number): Reply {
  const hint = 'kvorum export and kvorum import move collections of any size';
  return error(`ERR the collection is larger than ${bytesMax} bytes (${hint}) [VALUE_TOO_LARGE]`);
}

export const dumpOnLeader = onLeader(function* ({ args, environment }, keys): Steps<Reply> {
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

export interface Restoration {
  readonly type: CollectionType;
  readonly replaces: boolean;
  readonly expiresAt: number;
}

export function* restoreCollection(
  { args, environment }: Call,
  keys: CollectionKeys,
  { type, replaces, expiresAt }: Restoration,
): Steps<Reply> {
  const [, key, , dump] = args as readonly [Buffer, Buffer, Buffer, Buffer];
  if (!replaces && keys.peek(key) !== undefined) return BUSY_KEY;
  const { valueBytesMax } = environment.limits;
  const parts: CollectionPart[] = [];
  let bytes = 0;
  const isConsistent = consistencyCheck(type);
  const fault = yield* parseDumpedCollection(dump, valueBytesMax, (part) => {
    // A payload may be compressed, and the entries of a stream may share their field names.
    bytes += partBytes(part);
    if (bytes > valueBytesMax) throw badBytes('the collection is too large');
    if (!isConsistent(part)) throw badBytes('the collection is inconsistent');
    if (isLivePart(part, keys.nowMs)) parts.push(part);
  });
  if (bytes > valueBytesMax || fault === 'long element') return tooLarge(valueBytesMax);
  if (fault === 'seal') return BAD_CHECKSUM;
  if (fault !== undefined || bytes === 0) return BAD_FORMAT;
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
