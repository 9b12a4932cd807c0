// EXPIRE, TTL and their variants, and PERSIST. A value stores its expiry as an absolute time, so
// that all replicas agree on it. An expiry that is already past deletes the key.

import { INT64_MAX, INT64_MIN, integer64, parseShortInteger } from '../../base/integer64.ts';
import type { Change } from '../../dynamo/protocol/request.ts';
import { EXPIRY_CONDITIONS } from '../../parts/datatypes/expiry.ts';
import { KeyAccess } from './access/key-access.ts';
import { writtenCount } from './access/outcome-replies.ts';
import type { Call } from './call.ts';
import { commandGroup, type Row } from './command.ts';
import { oneKey } from './key-specs.ts';
import { type PropertyName, readProperty } from './keys/key-properties.ts';
import { NOT_AN_INTEGER } from './replies/error-replies.ts';
import { error, errorWithBytes, type Refused, type Reply } from './replies/reply.ts';
import { EXPIRY_CHANGE, KEY_INSPECTION } from './trait-families.ts';

export interface ExpiryUnit {
  readonly isSeconds: boolean;
  /** Whether the time is a Unix time instead of relative to now. */
  readonly isAbsolute: boolean;
}

/** The units by the names of their options. */
export const UNITS = {
  ex: { isSeconds: true, isAbsolute: false },
  px: { isSeconds: false, isAbsolute: false },
  exat: { isSeconds: true, isAbsolute: true },
  pxat: { isSeconds: false, isAbsolute: true },
} as const satisfies Record<string, ExpiryUnit>;
export const UNIT_OF_OPTION: ReadonlyMap<string, ExpiryUnit> = new Map(Object.entries(UNITS));
export const EXPIRIES = 'EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds';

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
      const expiresAt = expiryTime(args[2] as Buffer, unit, call, name);
      if (typeof expiresAt !== 'number') return expiresAt.refused;
      const key = args[1] as Buffer;
      const isPast = expiresAt <= call.keys.nowMs();
      if (args.length > 3) {
        const words = [String(expiresAt), ...conditions, ...(isPast ? ['past'] : [])];
        return keys.edit(key, 'expiry', words.map(Buffer.from));
      }
      const change: Change = isPast ? { kind: 'delete' } : { kind: 'expire', expiresAt };
      return keys.writeThen(key, change, writtenCount);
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
  expireRow('expire', 'seconds', UNITS.ex, '1.0.0'),
  expireRow('pexpire', 'milliseconds', UNITS.px, '2.6.0'),
  expireRow('expireat', 'unix-seconds', UNITS.exat, '1.2.0'),
  expireRow('pexpireat', 'unix-milliseconds', UNITS.pxat, '2.6.0'),
  timeToLiveRow('ttl', 'the remaining seconds of a key', UNITS.ex, '1.0.0'),
  timeToLiveRow('pttl', 'the remaining milliseconds of a key', UNITS.px, '2.6.0'),
  timeToLiveRow('expiretime', 'the expiry of a key in Unix seconds', UNITS.exat, '7.0.0'),
  timeToLiveRow('pexpiretime', 'the expiry of a key in Unix milliseconds', UNITS.pxat, '7.0.0'),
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

function expireConditions(words: readonly Buffer[]): string[] | Refused {
  const given = new Set<string>();
  for (const word of words) {
    const option = word.toString('latin1').toLowerCase();
    if (!EXPIRY_CONDITIONS.has(option)) {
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
  return [...given];
}

/**
 * Converts an expiry time from a client (seconds or milliseconds, relative or absolute) into
 * cluster time, and rejects what Redis rejects. The result may be in the past, and even negative.
 * `command` is the name for the error text.
 *
 * The store keeps times in 53 bits and Redis in 64, so times after the year 287,396 are stored as
 * the last moment that fits.
 */
export function expiryTime(
  word: Buffer,
  unit: ExpiryUnit,
  { environment, keys }: Call,
  command: string,
): number | Refused {
  const originMs = unit.isAbsolute ? environment.timeLeadMs : keys.nowMs();
  const short = parseShortInteger(word);
  // Such a time cannot overflow, so it needs no arithmetic on bigints, which is slow.
  if (short !== undefined) {
    const wallMs = (unit.isSeconds ? short * 1_000 : short) + originMs;
    return Math.min(wallMs, Number.MAX_SAFE_INTEGER);
  }
  const given = integer64(word);
  if (given === undefined) return { refused: NOT_AN_INTEGER };
  const ms = unit.isSeconds ? given * 1000n : given;
  const at = ms + BigInt(originMs);
  if (ms > INT64_MAX || ms < INT64_MIN || at > INT64_MAX) {
    return { refused: invalidExpireTime(command) };
  }
  return Math.min(Number(at), Number.MAX_SAFE_INTEGER);
}

export function invalidExpireTime(command: string): Reply {
  return error(`ERR invalid expire time in '${command}' command`);
}
