// EXPIRE, TTL and their variants, and PERSIST. A value stores its expiry as an absolute time, so
// that all replicas agree on it. An expiry that is already past deletes the key.

import { INT64_MAX, INT64_MIN, integer64, parseShortInteger } from '../../base/integer64.ts';
import type { Change, WriteOutcome } from '../../dynamo/protocol/request.ts';
import { KeyAccess } from './access/key-access.ts';
import type { Call } from './call.ts';
import { commandGroup, type Row } from './command.ts';
import { oneKey } from './key-specs.ts';
import { type PropertyName, readProperty } from './keys/key-properties.ts';
import { isFailedWrite, NOT_AN_INTEGER, writeFailedReply } from './replies/error-replies.ts';
import { error, errorWithBytes, type Reply } from './replies/reply.ts';
import { EXPIRY_CHANGE, KEY_INSPECTION } from './trait-families.ts';

const SECONDS: ExpiryUnit = { isSeconds: true, isAbsolute: false };
const MILLISECONDS: ExpiryUnit = { isSeconds: false, isAbsolute: false };
const UNIX_SECONDS: ExpiryUnit = { isSeconds: true, isAbsolute: true };
const UNIX_MILLISECONDS: ExpiryUnit = { isSeconds: false, isAbsolute: true };

function expireRow(name: string, time: string, unit: ExpiryUnit, since: string): Row {
  return {
    name,
    arity: -3,
    flags: 'write fast',
    keys: oneKey('RW update'),
    traits: EXPIRY_CHANGE,
    syntax: `key ${time} [NX | XX | GT | LT]`,
    summary: `Sets the expiry of a key in ${time}; a time in the past deletes the key.`,
    since,
    run(call) {
      const { args } = call;
      const keys = new KeyAccess(call);
      const conditions = expireConditions(args.slice(3));
      if ('refused' in conditions) return conditions.refused;
      const expiry = expiryTime(args[2] as Buffer, unit, call, name);
      if (expiry.kind === 'refused') return expiry.reply;
      const key = args[1] as Buffer;
      const expiresAt = expiry.wallMs;
      const isPast = expiresAt <= call.keys.nowMs();
      if (args.length > 3) {
        const words = [String(expiresAt), ...conditions.words, ...(isPast ? ['past'] : [])];
        return keys.edit(key, 'expiry', words.map(Buffer.from));
      }
      const change: Change = isPast ? { kind: 'delete' } : { kind: 'expire', expiresAt };
      return keys.writeThen(key, change, changedReply);
    },
  };
}

function timeToLiveRow(
  name: PropertyName,
  resultText: string,
  unit: ExpiryUnit,
  since: string,
): Row {
  return {
    name,
    arity: 2,
    flags: 'readonly fast',
    keys: oneKey('RO access'),
    traits: { ...KEY_INSPECTION, fastPath: 'read' },
    tips: unit.isAbsolute ? '' : 'nondeterministic_output',
    syntax: 'key',
    summary: `Returns ${resultText}; -1 if it never expires, -2 if it does not exist.`,
    since,
    run: (call) => readProperty(call, name),
  };
}

export const EXPIRY_COMMANDS = commandGroup('generic', [
  expireRow('expire', 'seconds', SECONDS, '1.0.0'),
  expireRow('pexpire', 'milliseconds', MILLISECONDS, '2.6.0'),
  expireRow('expireat', 'unix-seconds', UNIX_SECONDS, '1.2.0'),
  expireRow('pexpireat', 'unix-milliseconds', UNIX_MILLISECONDS, '2.6.0'),
  timeToLiveRow('ttl', 'the remaining seconds of a key', SECONDS, '1.0.0'),
  timeToLiveRow('pttl', 'the remaining milliseconds of a key', MILLISECONDS, '2.6.0'),
  timeToLiveRow('expiretime', 'the expiry of a key in Unix seconds', UNIX_SECONDS, '7.0.0'),
  timeToLiveRow(
    'pexpiretime',
    'the expiry of a key in Unix milliseconds',
    UNIX_MILLISECONDS,
    '7.0.0',
  ),
  {
    name: 'persist',
    arity: 2,
    flags: 'write fast',
    keys: oneKey('RW update'),
    traits: EXPIRY_CHANGE,
    syntax: 'key',
    summary: 'Removes the expiry of a key; returns 0 if it had none.',
    since: '2.2.0',
    run(call) {
      return new KeyAccess(call).edit(call.args[1] as Buffer, 'expiry', [Buffer.from('0')]);
    },
  },
]);

/** Returns 1 if the expiry was changed, or 0 if there is no such key. */
function changedReply(outcome: WriteOutcome): Reply {
  if (isFailedWrite(outcome)) return writeFailedReply(outcome);
  return outcome.kind === 'ok' ? 1 : 0;
}

function expireConditions(
  words: readonly Buffer[],
): { readonly words: readonly string[] } | { readonly refused: Reply } {
  const given = new Set<string>();
  for (const word of words) {
    const option = word.toString('latin1').toLowerCase();
    if (!['nx', 'xx', 'gt', 'lt'].includes(option)) {
      return { refused: errorWithBytes(`ERR Unsupported option ${word.toString('latin1')}`) };
    }
    given.add(option);
  }
  const nx = given.has('nx');
  const xx = given.has('xx');
  const gt = given.has('gt');
  const lt = given.has('lt');
  if (nx && (xx || gt || lt)) {
    const text = 'ERR NX and XX, GT or LT options at the same time are not compatible';
    return { refused: error(text) };
  }
  if (gt && lt) {
    return { refused: error('ERR GT and LT options at the same time are not compatible') };
  }
  return { words: [...given] };
}

export interface ExpiryUnit {
  readonly isSeconds: boolean;
  /** Whether the time is a Unix time instead of relative to now. */
  readonly isAbsolute: boolean;
}

export type ExpiryTime =
  /** An absolute expiry time, which may be in the past and even negative. */
  | { readonly kind: 'at'; readonly wallMs: number }
  | { readonly kind: 'refused'; readonly reply: Reply };

/**
 * Converts an expiry time from a client (seconds or milliseconds, relative or absolute) into
 * cluster time, and rejects what Redis rejects. The caller decides whether a negative time is
 * allowed. `command` is the name for the error text.
 *
 * The store keeps times in 53 bits and Redis in 64, so times after the year 287,396 are stored as
 * the last moment that fits.
 */
export function expiryTime(
  word: Buffer,
  unit: ExpiryUnit,
  { environment, keys }: Call,
  command: string,
): ExpiryTime {
  const originMs = unit.isAbsolute ? environment.timeLeadMs : keys.nowMs();
  const short = parseShortInteger(word);
  // Such a time cannot overflow, so it needs no arithmetic on bigints, which is slow.
  if (short !== undefined) {
    const wallMs = (unit.isSeconds ? short * 1_000 : short) + originMs;
    return { kind: 'at', wallMs: Math.min(wallMs, Number.MAX_SAFE_INTEGER) };
  }
  const given = integer64(word);
  if (given === undefined) return { kind: 'refused', reply: NOT_AN_INTEGER };
  const ms = unit.isSeconds ? given * 1000n : given;
  const at = ms + BigInt(originMs);
  if (ms > INT64_MAX || ms < INT64_MIN || at > INT64_MAX) {
    return { kind: 'refused', reply: invalidExpireTime(command) };
  }
  return { kind: 'at', wallMs: Math.min(Number(at), Number.MAX_SAFE_INTEGER) };
}

export function invalidExpireTime(command: string): Reply {
  return error(`ERR invalid expire time in '${command}' command`);
}
