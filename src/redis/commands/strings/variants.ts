// Variants of SET and GET with a different reply or a shorter syntax: SETEX, PSETEX, SETNX, GETSET,
// GETDEL and GETEX.

import type { Edit } from '../../../parts/datatypes/strings/edit.ts';
import { KeyAccess } from '../access/key-access.ts';
import { writtenCount } from '../access/outcome-replies.ts';
import type { Call } from '../call.ts';
import { commandGroup, type Row } from '../command.ts';
import { EXPIRIES, type ExpiryUnit, UNITS } from '../expiry.ts';
import { oneKey } from '../key-specs.ts';
import { SYNTAX_ERROR } from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';
import { KEY_EDIT, STRING_OVERWRITE } from '../trait-families.ts';
import {
  parseSetExpiry,
  parseSetOptions,
  previousReply,
  valueReply,
  writtenReply,
} from './strings.ts';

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
      const expiresAt = parseSetExpiry(time, unit, call, name);
      if (typeof expiresAt !== 'number') return expiresAt.refused;
      const change = { kind: 'put', value, expiresAt } as const;
      return new KeyAccess(call).writeThen(key, change, writtenReply);
    },
  };
}

export const VALUE_COMMANDS = commandGroup('string', [
  setExpiringRow('setex', 'seconds', UNITS.ex, '2.0.0'),
  setExpiringRow('psetex', 'milliseconds', UNITS.px, '2.6.0'),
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
    syntax: `key [${EXPIRIES} | PERSIST]`,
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
  const options = parseSetOptions(call, { command: 'getex', from: 2 });
  if ('refused' in options) {
    if (options.refused === SYNTAX_ERROR) return SYNTAX_ERROR;
    // Redis checks for the key before it validates the expiry.
    return keys.readThen(key, (outcome) => {
      const value = valueReply(outcome);
      return Buffer.isBuffer(value) ? options.refused : value;
    });
  }
  const words = ['0'];
  if (typeof options.expiresAt === 'number') {
    words[0] = String(options.expiresAt);
    if (options.expiresAt <= call.keys.nowMs()) words.push('past');
  }
  const edit: Edit = {
    kind: 'edit',
    name: 'expiry',
    words: words.map((word) => Buffer.from(word)),
  };
  return keys.writeThen(key, edit, previousReply, { returnPrevious: true });
}
