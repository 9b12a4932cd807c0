// How the commands of key-history.ts are sent for each type of value. Each type holds one number.

import type { Reply, Words } from '../histories/history.ts';
import type { KeyCommand, KeyReply } from './key-history.ts';

/** Returns a command, or the commands of a transaction whose first reply is the result. */
type ValueType = (key: string, command: KeyCommand) => Words[];

/** A string of this size is too large for a batch, and an edit divides it into pages. */
const LARGE_BYTES = 70_000;

export const VALUE_TYPES = {
  string: (key, command) => [spellForString(key, command)],
  'large string': (key, command) => [spellForString(key, command, LARGE_BYTES)],
  'string in a transaction': (key, command) => [
    spellForString(key, command),
    ['INCR', `${key}:other:${command.value % 7}`],
  ],
  'string among other keys': (key, { name, value }) => {
    if (name === 'SET') return [['MSET', key, `${value}`, `${key}:other:${value % 7}`, '1']];
    return [[name === 'GET' ? 'MGET' : name, key, `${key}:missing:${value % 7}`]];
  },
  'paged string': (key, command) => {
    const words = spellForString(key, command);
    if (command.name === 'SET') return [words, ['SETRANGE', key, `${LARGE_BYTES}`, '.']];
    const isPartial = command.name === 'GET' && command.value % 3 !== 0;
    return [isPartial ? ['GETRANGE', key, '0', '15'] : words];
  },
  hash: (key, command) => {
    if (command.name === 'GET') return [['HGET', key, 'field']];
    if (command.name !== 'SET') return [spellForString(key, command)];
    return [
      ['HMSET', key, 'field', `${command.value}`],
      ['PEXPIRE', key, `${command.ttlMs}`],
    ];
  },
  'hash field': (key, { name, ttlMs, value }) => {
    if (name === 'GET') return [['HGET', key, 'field']];
    const expiry = ['HPEXPIRE', key, `${ttlMs}`, 'FIELDS', '1', 'field'];
    return name === 'SET' ? [['HMSET', key, 'field', `${value}`, 'other', '1'], expiry] : [expiry];
  },
} satisfies Record<string, ValueType>;

export type ValueTypeName = keyof typeof VALUE_TYPES;

function spellForString(key: string, { name, ttlMs, value }: KeyCommand, bytes = 0): Words {
  const text = `${value}`.padEnd(bytes, '.');
  if (name === 'PEXPIRE') return [name, key, `${ttlMs}`];
  if (name === 'SETNX') return ['SET', key, text, 'NX'];
  if (ttlMs !== undefined) return [name, key, text, 'PX', `${ttlMs}`];
  return name.includes('SET') ? [name, key, text] : [name, key];
}

/** Translates the reply for any type. An error remains a text, which no order explains. */
export function decodeKeyReply(reply: Reply): KeyReply {
  // GETRANGE returns an empty string for a missing key, and HPEXPIRE -2 for a missing field.
  if (reply === null || reply === '') return null;
  if (typeof reply === 'number') return reply === -2 ? 0 : reply;
  if (typeof reply !== 'string') return decodeKeyReply(reply[0]!);
  return /^\d/.test(reply) ? Number.parseInt(reply, 10) : reply;
}
