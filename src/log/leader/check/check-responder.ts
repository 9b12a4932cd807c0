// The follower's side of a check (check.ts). It compares the leader's contexts with its own copies
// as bytes, and returns the copies that have writes which the leader has not seen. It also marks
// the keys whose lives the leader may extend (objects/expiry-rules.ts).

import { ByteReader, type ByteSpan, ByteWriter } from '../../../base/bytes.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { encodeObject, readContext } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { readVector } from '../../../dynamo/causality/vector-format.ts';
import { descends, type VersionVector } from '../../../dynamo/causality/version-vector.ts';
import { serveItems } from '../../../dynamo/local-data/key-loads.ts';
import { mayConfirmRun, needsExpiryMark } from '../../../dynamo/objects/expiry-rules.ts';
import type { KeyAt, MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type {
  CheckReply,
  CheckRequest,
  EntryCheck,
} from '../../../dynamo/protocol/messages/log-messages.ts';
import { isPageSpan } from '../../../dynamo/protocol/page-keys.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { type KeySpan, StoredSpan } from '../../../parts/storage/engine.ts';
import type { Stored } from '../../../parts/storage/engine-key.ts';
import type { Group } from '../log/group.ts';
import { writeItem } from '../log/items.ts';
import { NO_TERM } from '../proposals/term-check.ts';
import type { CheckDependencies } from './check.ts';
import { readCopy } from './local-copies.ts';

/** A reply takes no further object once it has this size. */
const REPLY_BYTES = 1024 * 1024;
const NOTHING = Buffer.alloc(0);
const found = new StoredSpan();
const plain = new PlainObject();

/** A key whose local copy may have writes that the leader's context does not cover. */
interface Difference {
  readonly index: number;
  readonly at: KeyAt;
  readonly context: Buffer;
  readonly stored: MaybePromise<Stored | undefined | 'unreadable'>;
  /** See TentativePuts.whenSettled(). */
  readonly settling: Promise<readonly Buffer[]> | undefined;
}

/** Rejects with the errors of Engine.write. */
export function respondToCheck(
  { context, driver }: CheckDependencies,
  group: Group,
  { keyspace, items, term }: CheckRequest,
  leader: MemberIndex,
): MaybePromise<CheckReply> {
  const { rebuild, replica, view } = context;
  const nowMs = view.wallMs();
  let { isTrusted } = group;
  const differences: Difference[] = [];
  if (term !== NO_TERM) driver.step(group, { kind: 'leader-heard', from: leader, term });
  let count = 0;
  const addDifference = ({ index, key, value }: ItemReader) => {
    const at = { keyspace, slot: key.slot, key: key.view() };
    const settling = replica.tentative.whenSettled(at);
    differences.push({ index, at, context: value.view(), stored: readCopy(context, at), settling });
    markExpiry(context, key, undefined, nowMs);
  };
  const isCurrent = term === NO_TERM || term >= group.log.term;
  const request = { keyspace, items: isCurrent ? items : NOTHING };
  const loading = serveItems(context, request, {
    serve: (item) => {
      const { index, key } = item;
      count = Math.max(count, index + 1);
      isTrusted &&= !rebuild.isRebuilding(key);
      const state = checkItem(context, item, nowMs);
      if (state === 'differs') addDifference(item);
      return state !== 'on-disk';
    },
    giveUp: addDifference,
  });
  return thenOrNow(loading, () => {
    const reply = {
      kind: 'log-checked',
      term: group.log.term,
      isTrusted,
      count,
      newer: NOTHING,
    } as const;
    if (differences.length === 0) return reply;
    differences.sort((one, other) => one.index - other.index);
    // The term is read last, because a copy may have been read after a later promise.
    return addNewer(context, reply, differences).then((each) => ({
      ...each,
      term: group.log.term,
    }));
  });
}

/**
 * Returns whether this member may log an offered entry (raft/offer.ts). It waits neither for its
 * disk nor for a put, because the next entry would then overtake the offer. Throws BAD_BYTES.
 */
export function passesCheck(
  context: ReplicationContext,
  { id }: Group,
  check: EntryCheck,
): boolean {
  const nowMs = context.view.wallMs();
  for (const item = new ItemReader(id.keyspace, check.items); item.next();) {
    if (context.rebuild.isRebuilding(item.key)) return false;
    if (checkItem(context, item, nowMs) !== 'seen') return false;
  }
  return mayConfirmRun(check.expiresAt, nowMs);
}

/** Compares the leader's context of a key with the local copy. A `seen` key has got its mark. */
function checkItem(
  context: ReplicationContext,
  { key, value }: ItemReader,
  nowMs: number,
): 'seen' | 'differs' | 'on-disk' {
  const { engine, watermarks } = context;
  const peeked = engine.peekPrefix(key, found);
  if (peeked === 'on-disk') return peeked;
  const isSeen =
    peeked === 'found' ? isSeenBy(value, found) : coversOwn(value, watermarks.watermarkOf(key));
  if (!isSeen) return 'differs';
  if (peeked === 'found') markExpiry(context, key, expiryOfSameVersion(value, found), nowMs);
  else if (!isAbsentToo(value, watermarks.watermarkOf(key)))
    markExpiry(context, key, undefined, nowMs);
  return 'seen';
}

function markExpiry(
  { replica }: ReplicationContext,
  key: KeySpan,
  expiresAt: number | undefined,
  nowMs: number,
): void {
  if (!isPageSpan(key) && needsExpiryMark(expiresAt, nowMs)) replica.expiryMarks.add(key);
}

/** Returns the expiry time of a local copy, if the leader has the same version. */
function expiryOfSameVersion(context: ByteSpan, copy: StoredSpan): number | undefined {
  if (!hasContext(copy, context)) return undefined;
  const isPlain = plain.readAnyType(copy.bytes, copy.from, copy.length + copy.omittedBytes);
  return isPlain ? plain.expiresAt : undefined;
}

/** Whether the leader's context certainly covers a local copy. */
function isSeenBy(context: ByteSpan, copy: StoredSpan): boolean {
  if (hasContext(copy, context)) return true;
  // A key that is written often is usually behind here, because the last entry is not applied yet.
  // The prefix of a large value is empty, or has its whole context.
  if (copy.length === 0) return false;
  return coversOwn(context, readContext(new ByteReader(copy.bytes, copy.from)));
}

/** Whether the leader's context has no write beyond the watermark of a key that is absent here. */
function isAbsentToo({ bytes, from }: ByteSpan, watermark: VersionVector): boolean {
  return descends(watermark, readVector(new ByteReader(bytes, from)));
}

function coversOwn({ bytes, from }: ByteSpan, own: VersionVector): boolean {
  return own.length === 0 || descends(readVector(new ByteReader(bytes, from)), own);
}

/** An object begins with its format and its context, and no context is a prefix of another. */
function hasContext(object: ByteSpan, { bytes, from, length }: ByteSpan): boolean {
  const start = object.from + 1;
  if (length >= object.length) return false;
  for (let at = 0; at < length; at++)
    if (bytes[from + at] !== object.bytes[start + at]) return false;
  return true;
}

async function addNewer(
  { engine, replica, view }: ReplicationContext,
  reply: CheckReply,
  differences: readonly Difference[],
): Promise<CheckReply> {
  const w = new ByteWriter();
  let { count, isTrusted } = reply;
  let sequence = 0;
  for (const { at, context, index, settling, stored: reading } of differences) {
    const stored = reading instanceof Promise ? await reading : reading;
    isTrusted &&= stored !== 'unreadable';
    if (stored === 'unreadable') continue;
    const absent = replica.objectOf(at, undefined);
    const own = stored === undefined ? absent.context : readContext(new ByteReader(stored.value));
    if (descends(readVector(new ByteReader(context)), own)) continue;
    const copy = stored?.value ?? encodeObject(absent);
    const settled = settling ? replica.tentative.merge(at, copy, await settling) : copy;
    writeItem(w, at.slot, at.key, settled);
    if (view.keyspace(at.keyspace).durability === 'fsync') {
      sequence = Math.max(sequence, stored?.sequence ?? 0);
    }
    if (w.length < REPLY_BYTES) continue;
    count = index + 1;
    break;
  }
  if (sequence > engine.durableSequence()) await engine.whenDurable(sequence);
  return { ...reply, count, isTrusted, newer: w.view() };
}
