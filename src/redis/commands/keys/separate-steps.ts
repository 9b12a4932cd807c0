// RENAME, COPY and BITOP where they cannot be a transaction: across slots where a transaction
// must stay in one slot, across keyspaces, and without a majority. They then consist of separate
// writes.
//
// RENAME first writes the target and then deletes the source, so for a moment both exist,
// and both remain if the delete fails. A write to the source in between is moved as well. If the
// source keeps changing, the command takes its write of the target back: to delete the source first
// would lose acknowledged writes in a crash. Within a keyspace a collection still needs a leader;
// between keyspaces it travels as the payload of DUMP.

import { assert } from '../../../base/assert.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Rank } from '../../../dynamo/causality/rank.ts';
import type { VersionVector } from '../../../dynamo/causality/version-vector.ts';
import { consistentReadLevel, findKeyspaceByNumber } from '../../../dynamo/protocol/keyspace.ts';
import {
  type Change,
  countValues,
  type LiveValue,
  type Receipt,
  usableValueCount,
} from '../../../dynamo/protocol/request.ts';
import { runAtomically } from '../access/collection-keys.ts';
import { KeyAccess } from '../access/key-access.ts';
import { stringOf, writtenCount } from '../access/outcome-replies.ts';
import type { Call } from '../call.ts';
import { describeFailedWrite, isFailedWrite, writeFailedReply } from '../replies/error-replies.ts';
import { error, isError, OK, type Refused, type Reply } from '../replies/reply.ts';
import type { FailedWrite } from '../replies/write-failure.ts';
import { callOf, dumpKey, readNewest } from './dump.ts';

export const NOT_UNDONE = error(
  'ERR indeterminate: another client changed the source meanwhile, and the target may have its ' +
    'value; read the target before writing again [INDETERMINATE]',
);
export const NO_SUCH_KEY = error('ERR no such key');
export const IN_TRANSACTION = error(
  'ERR a transaction or script cannot use a key of another database (Send this command ' +
    'separately.) [BAD_OPTION]',
);
export const TOO_BUSY = error('TRYAGAIN the key changes too often: it was not moved');
/** Maximum number of attempts to move a source key that keeps changing. */
export const ATTEMPTS_MAX = 100;

/** The write of the target of a RENAME, and the value that the target had before the command. */
interface TargetWrite {
  readonly context: VersionVector;
  readonly original: LiveValue | undefined;
}

export function renameInSteps(call: Call, onlyIfAbsent: boolean): Promise<Reply> {
  assert(call.keys.runWithLateEvent !== undefined, 'a transaction renames in one step');
  const target = { keyspace: call.keyspace, key: call.args[2] as Buffer };
  return call.keys.runWithLateEvent(target, () => writeAndDelete(call, onlyIfAbsent));
}

/**
 * The conditional delete of the source decides: if another client has changed the source, the
 * target is written again.
 */
async function writeAndDelete(call: Call, onlyIfAbsent: boolean): Promise<Reply> {
  const [, from, to] = call.args as readonly [Buffer, Buffer, Buffer];
  const keys = new KeyAccess(call, 'none');
  let written: TargetWrite | undefined;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const live = await readNewest(keys, from);
    if (live !== undefined && 'refused' in live) return live.refused;
    if (live !== undefined && from.equals(to)) return onlyIfAbsent ? 0 : OK;
    if (live === undefined || live.isCollection) {
      if (written !== undefined && !(await undo(keys, to, written))) return NOT_UNDONE;
      return live === undefined ? NO_SUCH_KEY : runAtomically(call);
    }
    const refusal = written ? undefined : await probeSource(keys, from, live.receipt);
    if (refusal !== undefined) return refusal;
    const { value, expiresAt, context } = live;
    const condition = written === undefined ? 'absent' : 'unchanged';
    const put = await keys.write(
      to,
      { kind: 'put', value, expiresAt },
      onlyIfAbsent || written ? { condition, context: written?.context } : { returnPrevious: true },
    );
    if (isFailedWrite(put)) return writeFailedReply(put);
    if (put.kind === 'condition-failed' && written && !onlyIfAbsent) {
      // Another client has written the target, so an undo must restore that value.
      written = undefined;
      continue;
    }
    if (put.kind === 'condition-failed') return onlyIfAbsent ? 0 : runAtomically(call);
    written = { context: put.context, original: written ? written.original : put.previous };
    const deletion = await keys.write(
      from,
      { kind: 'delete' },
      { condition: 'unchanged', context },
    );
    if (isFailedWrite(deletion)) return sourceRemainsReply(deletion);
    if (deletion.kind !== 'ok') continue;
    publishRename(keys, call, { source: deletion.rank, target: put.rank });
    return onlyIfAbsent ? 1 : OK;
  }
  return written === undefined || (await undo(keys, to, written)) ? TOO_BUSY : NOT_UNDONE;
}

/**
 * Returns the error that the conditional delete of the source would get on the minority side of a
 * split, so that the target stays untouched. A delete of a key that must be absent changes nothing.
 */
async function probeSource(
  keys: KeyAccess,
  key: Buffer,
  read: Receipt,
): Promise<Reply | undefined> {
  if (read.fallbacks.length === 0) return undefined;
  const probe = await keys.write(key, { kind: 'delete' }, { condition: 'absent' });
  return isFailedWrite(probe) ? writeFailedReply(probe) : undefined;
}

/** The error of the delete itself might claim that the command has written nothing. */
function sourceRemainsReply(deletion: FailedWrite): Reply {
  return error(
    'ERR indeterminate: the target was written, but the delete of the source failed with ' +
      `${describeFailedWrite(deletion).code}; read both keys before writing again [INDETERMINATE]`,
  );
}

/** A transaction needs no ranks, because it has those of all its keys. */
export function publishRename(
  keys: Pick<KeyAccess, 'publish'>,
  { args }: Call,
  ranks?: Record<'source' | 'target', Rank | undefined>,
): void {
  const [, from, to] = args as readonly [Buffer, Buffer, Buffer];
  keys.publish('new', to, ranks?.target);
  keys.publish('rename_from', from, ranks?.source);
  keys.publish('rename_to', to, ranks?.target);
}

/** Restores the target of a RENAME that gives up. Returns false on a failure. */
async function undo(keys: KeyAccess, to: Buffer, written: TargetWrite): Promise<boolean> {
  const { context, original } = written;
  const change = original
    ? ({ kind: 'put', value: original.value, expiresAt: original.expiresAt } as const)
    : ({ kind: 'delete' } as const);
  const undone = await keys.write(to, change, { condition: 'unchanged', context });
  return !isFailedWrite(undone);
}

export async function copyInSteps(call: Call, target: Target): Promise<Reply> {
  const { key, keyspace } = target;
  const live = await readNewest(new KeyAccess(call), call.args[1] as Buffer);
  if (live === undefined) return 0;
  if ('refused' in live) return live.refused;
  if (live.isCollection && keyspace === call.keyspace) return runAtomically(call);
  if (call.transaction !== undefined && keyspace !== call.keyspace) return IN_TRANSACTION;
  const value = await toTransferred(call, live);
  if ('refused' in value) return value.refused;
  const copy = await writeCopy(call, value, target);
  if ('refused' in copy) return copy.refused;
  call.effects.events.publish('copy_to', keyspace, key, copy.rank);
  return 1;
}

interface Target {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  readonly replaces: boolean;
}

export interface WrittenCopy {
  readonly expiresAt: number;
  /** Undefined if nothing was written, because the value had expired. */
  readonly context: VersionVector | undefined;
  /** Orders the events of the write among those of its key. */
  readonly rank: Rank | undefined;
}

/**
 * Returns the value of the command's first key in the form in which it travels to another keyspace.
 * The bytes of a collection are then the payload of DUMP.
 */
export async function toTransferred(call: Call, live: LiveValue): Promise<LiveValue | Refused> {
  if (!live.isCollection) return live;
  const payload = await dumpKey(call, call.args[1] as Buffer);
  return Buffer.isBuffer(payload) ? { ...live, value: payload } : { refused: payload ?? 0 };
}

/** Writes a value of toTransferred(). Otherwise the reply is 0 or an error. */
export async function writeCopy(
  call: Call,
  live: LiveValue,
  target: Target,
): Promise<WrittenCopy | Refused> {
  const { keyspace, key, replaces } = target;
  const { value, expiresAt } = live;
  if (!live.isCollection) {
    const keys = new KeyAccess({ ...call, keyspace }, 'none');
    const options = replaces ? {} : ({ condition: 'absent' } as const);
    const put = await keys.write(key, { kind: 'put', value, expiresAt }, options);
    if (put.kind !== 'ok') return { refused: writtenCount(put) };
    keys.publish('new', key, put.rank);
    return { expiresAt, context: put.context, rank: put.rank };
  }
  const unixMs = expiresAt === 0 ? 0 : expiresAt - call.environment.timeLeadMs;
  const words = [key, String(unixMs), value, 'ABSTTL', ...(replaces ? ['REPLACE'] : [])];
  assert(call.keys.runWrite !== undefined, 'a transaction uses only one keyspace');
  const restore = callOf({ ...call, keyspace }, 'restore', words);
  const { reply, dot, rank } = await call.keys.runWrite(restore);
  if (!isError(reply)) return { expiresAt, context: dot && [dot], rank };
  return { refused: reply.text.startsWith('BUSYKEY') ? 0 : reply };
}

/** Replaces the target of a BITOP that is also a source, and returns its new length. */
export async function combineInSteps(call: Call, combine: (old: Buffer) => Change): Promise<Reply> {
  const { clock, limits, node } = call.environment;
  const target = call.args[2] as Buffer;
  const keys = new KeyAccess(call);
  const r = consistentReadLevel(findKeyspaceByNumber(node.keyspaces, call.keyspace));
  const endMs = clock.monotonicMs() + limits.silentWaitMsMax;
  do {
    const read = await keys.read(target, { r });
    const old = stringOf(read);
    if (!Buffer.isBuffer(old) || read.kind === 'no-answer') return old;
    const change = combine(old);
    if (change.kind === 'delete' && read.kind === 'missing') return 0;
    const outcome = await keys.write(target, change, {
      condition: 'unchanged',
      context: read.context,
      valueCount: usableValueCount(node.servers, countValues(read)),
    });
    if (isFailedWrite(outcome)) return writeFailedReply(outcome);
    if (outcome.kind === 'ok') return change.kind === 'put' ? change.value.length : 0;
  } while (clock.monotonicMs() < endMs);
  return error('TRYAGAIN the key changes too often: nothing was written');
}
