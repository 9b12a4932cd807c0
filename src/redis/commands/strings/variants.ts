// Variants of SET and GET with a different reply or a shorter syntax: SETEX, PSETEX, SETNX, GETSET,
// GETDEL and GETEX.

import type { Edit } from '../../../parts/datatypes/strings/edit.ts';
import { KeyAccess } from '../access/key-access.ts';
import { writtenCount } from '../access/outcome-replies.ts';
import type { Call } from '../call.ts';
import { commandGroup, type Row } from '../command.ts';
import type { ExpiryUnit } from '../expiry.ts';
import { oneKey } from '../key-specs.ts';
import { SYNTAX_ERROR } from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';
import { KEY_EDIT, STRING_OVERWRITE } from '../trait-families.ts';
import { parseSetExpiry, previousReply, UNITS, valueReply, writtenReply } from './strings.ts';

const UPDATE_KEY_FLAGS = 'RW access update';
const GETEX_NOTES = 'The key is written too, since its expiry time may change';

function setExpiringRow(name: string, time: string, unit: ExpiryUnit, since: string): Row {
  return {
    name,
    arity: 4,
    flags: 'write denyoom',
    keys: oneKey('OW update'),
    traits: { ...STRING_OVERWRITE, fastPath: time === 'seconds' ? 'write' : undefined },
    syntax: `key ${time} value`,
    summary: `Sets a key with a time to live in ${time}.`,
    since,
    run(call) {
      const [, key, time, value] = call.args as readonly [Buffer, Buffer, Buffer, Buffer];
      const expiry = parseSetExpiry(time, unit, call, name);
      if (expiry.kind === 'refused') return expiry.reply;
      const change = { kind: 'put', value, expiresAt: expiry.wallMs } as const;
      return new KeyAccess(call).writeThen(key, change, writtenReply);
    },
  };
}

export const VALUE_COMMANDS = commandGroup('string', [
  setExpiringRow('setex', 'seconds', { isSeconds: true, isAbsolute: false }, '2.0.0'),
  setExpiringRow('psetex', 'milliseconds', { isSeconds: false, isAbsolute: false }, '2.6.0'),
  {
    name: 'setnx',
    arity: 3,
    flags: 'write denyoom fast',
    keys: oneKey('OW insert'),
    traits: KEY_EDIT,
    syntax: 'key value',
    summary: 'Sets a key unless it exists; returns 1 if it was set.',
    since: '1.0.0',
    run(call) {
      const [, key, value] = call.args as readonly [Buffer, Buffer, Buffer];
      const change = { kind: 'put', value, expiresAt: 'default' } as const;
      const options = { condition: 'absent' } as const;
      return new KeyAccess(call).writeThen(key, change, writtenCount, options);
    },
  },
  {
    name: 'getset',
    arity: 3,
    flags: 'write denyoom fast',
    keys: oneKey(UPDATE_KEY_FLAGS),
    traits: KEY_EDIT,
    syntax: 'key value',
    summary: 'Sets a key and returns its previous value.',
    since: '1.0.0',
    run(call) {
      const [, key, value] = call.args as readonly [Buffer, Buffer, Buffer];
      const change = { kind: 'put', value, expiresAt: 'default' } as const;
      const options = { returnPrevious: true };
      return new KeyAccess(call).writeThen(key, change, previousReply, options);
    },
  },
  {
    name: 'getdel',
    arity: 2,
    flags: 'write fast',
    keys: oneKey('RW access delete'),
    traits: KEY_EDIT,
    syntax: 'key',
    summary: 'Deletes a key and returns its previous value.',
    since: '6.2.0',
    run(call) {
      const key = call.args[1] as Buffer;
      const options = { returnPrevious: true };
      return new KeyAccess(call).writeThen(key, { kind: 'delete' }, previousReply, options);
    },
  },
  {
    name: 'getex',
    arity: -2,
    flags: 'write fast',
    keys: oneKey(UPDATE_KEY_FLAGS, GETEX_NOTES),
    traits: {
      ...KEY_EDIT,
      isMergeable: true,
      order: (args) => (args.length === 2 ? 'plain' : 'leader'),
    },
    syntax:
      'key [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST]',
    summary: 'Returns the value of a key and changes its expiry.',
    since: '6.2.0',
    run: getAndExpire,
  },
]);

function getAndExpire(call: Call): Reply | Promise<Reply> {
  const { args } = call;
  const key = args[1] as Buffer;
  const keys = new KeyAccess(call);
  if (args.length === 2) return keys.readThen(key, valueReply);
  const option = parseExpiryOption(args);
  if (option === undefined) return SYNTAX_ERROR;
  const words = ['0'];
  if (option.unit !== undefined) {
    const expiry = parseSetExpiry(option.time, option.unit, call, 'getex');
    if (expiry.kind === 'refused') {
      // Redis checks for the key before it validates the expiry.
      return keys.readThen(key, (outcome) => {
        const value = valueReply(outcome);
        return Buffer.isBuffer(value) ? expiry.reply : value;
      });
    }
    words[0] = String(expiry.wallMs);
    if (expiry.wallMs <= call.keys.nowMs()) words.push('past');
  }
  const edit: Edit = {
    kind: 'edit',
    name: 'expiry',
    words: words.map((word) => Buffer.from(word)),
  };
  return keys.writeThen(key, edit, previousReply, { returnPrevious: true });
}

interface ExpiryOption {
  readonly time: Buffer;
  /** The unit of `time`; undefined for PERSIST. */
  readonly unit: ExpiryUnit | undefined;
}

/**
 * Parses the expiry option of GETEX. As for SET, an option may be repeated and the last occurrence
 * counts, but two different options conflict.
 */
function parseExpiryOption(args: readonly Buffer[]): ExpiryOption | undefined {
  let name: string | undefined;
  let option: ExpiryOption | undefined;
  for (let at = 2; at < args.length; at++) {
    const word = (args[at] as Buffer).toString('latin1').toLowerCase();
    if (name !== undefined && name !== word) return undefined;
    name = word;
    const unit = UNITS.get(word);
    if (unit === undefined && word !== 'persist') return undefined;
    const time = unit === undefined ? args[at] : args[++at];
    if (time === undefined) return undefined;
    option = { time, unit };
  }
  return option;
}
