// Replays the commands of an append-only file that write strings. A server logs a command only if
// it changed something, and logs the deletion of each expired key, so no key expires in a replay.

import { BIT_OPERATORS, BitOperation } from '../../datatypes/strings/bits.ts';
import { evaluateEdit } from '../../node/store.ts';
import { LONG_VALUE, VALUE_BYTES_MAX } from './entry.ts';
import type { Handler, LoggedCommand, TimeUnit } from './logged-command.ts';
import {
  GrowingBytes,
  type Replayed,
  type ReplayedCollection,
  type ReplayedKeys,
} from './replayed-keys.ts';

const EMPTY = Buffer.alloc(0);
const TIME_UNITS: readonly string[] = ['ex', 'px', 'exat', 'pxat'];
const COMPARISONS: readonly string[] = ['ifeq', 'ifne', 'ifdeq', 'ifdne'];

export const STRING_COMMANDS: Readonly<Record<string, Handler>> = {
  set: (command, keys) => setPairs(keys, [[command.key, command.bytes(2)]], setOptions(command, 3)),
  getset: (command, keys) => setPairs(keys, [[command.key, command.bytes(2)]], {}),
  setnx: (command, keys) => setPairs(keys, [[command.key, command.bytes(2)]], { condition: 'nx' }),
  setex: (command, keys) => setExpiring(command, keys, 'ex'),
  psetex: (command, keys) => setExpiring(command, keys, 'px'),
  mset: (command, keys) => setPairs(keys, pairsOf(command, 1), {}),
  msetnx: (command, keys) => setPairs(keys, pairsOf(command, 1), { condition: 'nx' }),
  msetex(command, keys) {
    const end = 2 + 2 * command.count(1);
    setPairs(keys, pairsOf(command, 2, end), setOptions(command, end));
  },
  incr: (command, keys) => add(command, keys, 'add', '1'),
  decr: (command, keys) => add(command, keys, 'add', '-1'),
  incrby: (command, keys) => add(command, keys, 'add', String(command.integer(2))),
  decrby: (command, keys) => add(command, keys, 'add', String(-command.integer(2))),
  incrbyfloat: (command, keys) => add(command, keys, 'add-float', command.bytes(2)),
  append(command, keys) {
    const tail = command.bytes(2);
    editInPlace(keys, command.key, {
      end: (length) => length + tail.length,
      change: (bytes) => tail.copy(bytes, bytes.length - tail.length),
    });
  },
  setrange(command, keys) {
    const offset = command.count(2);
    const part = command.bytes(3);
    if (part.length === 0) return;
    editInPlace(keys, command.key, {
      end: () => offset + part.length,
      change: (bytes) => part.copy(bytes, offset),
    });
  },
  setbit(command, keys) {
    const offset = command.count(2);
    const isSet = command.count(3) === 1;
    const index = Math.floor(offset / 8);
    const mask = 0x80 >> (offset % 8);
    editInPlace(keys, command.key, {
      end: () => index + 1,
      change: (bytes) =>
        bytes.writeUInt8(isSet ? bytes[index]! | mask : bytes[index]! & ~mask, index),
    });
  },
  bitfield,
  bitop,
};

type StringValue = Exclude<Replayed, ReplayedCollection>;

export function stringValue(value: Buffer, expiresAt: number): StringValue {
  if (value.length > VALUE_BYTES_MAX) return { misfit: LONG_VALUE, expiresAt };
  return { bytes: new GrowingBytes(value), expiresAt };
}

/**
 * Returns the string under a key. An unsupported collection counts as absent: the logged command
 * did not fail with WRONGTYPE, so the collection must have become empty.
 */
function getString(keys: ReplayedKeys, key: Buffer): StringValue | undefined {
  const value = keys.get(key);
  if (value === undefined || 'envelope' in value) return undefined;
  return 'bytes' in value || value.misfit === LONG_VALUE ? value : undefined;
}

/** Returns the value of a key, unless it is a collection that may have become empty. */
function currentValue(keys: ReplayedKeys, key: Buffer): Replayed | undefined {
  const value = keys.get(key);
  return value !== undefined && 'misfit' in value && value.mayBeEmpty ? undefined : value;
}

interface SetOptions {
  condition?: 'nx' | 'xx';
  expiry?: number | 'keep';
}

function setOptions(command: LoggedCommand, from: number): SetOptions {
  const options: SetOptions = {};
  for (let at = from; at < command.words.length; at++) {
    const word = command.keyword(at);
    if (word === 'nx' || word === 'xx') options.condition = word;
    else if (word === 'keepttl') options.expiry = 'keep';
    else if (TIME_UNITS.includes(word)) options.expiry = command.expiry(++at, word as TimeUnit);
    // The comparison held, or the command would not be in the log.
    else if (COMPARISONS.includes(word)) at++;
    else if (word !== 'get') throw command.malformed();
  }
  return options;
}

type Pair = readonly [key: Buffer, value: Buffer];

function pairsOf(command: LoggedCommand, from: number, end = command.words.length): Pair[] {
  const pairs: Pair[] = [];
  for (let at = from; at < end; at += 2) pairs.push([command.bytes(at), command.bytes(at + 1)]);
  return pairs;
}

function setPairs(keys: ReplayedKeys, pairs: readonly Pair[], options: SetOptions): void {
  const { condition, expiry = 0 } = options;
  if (condition === 'nx' && pairs.some(([key]) => currentValue(keys, key))) return;
  if (condition === 'xx' && !pairs.every(([key]) => keys.get(key))) return;
  for (const [key, value] of pairs) {
    const expiresAt = expiry === 'keep' ? (currentValue(keys, key)?.expiresAt ?? 0) : expiry;
    keys.set(key, stringValue(value, expiresAt));
  }
}

function setExpiring(command: LoggedCommand, keys: ReplayedKeys, unit: TimeUnit): void {
  keys.set(command.key, stringValue(command.bytes(3), command.expiry(2, unit)));
}

function add(
  { key }: LoggedCommand,
  keys: ReplayedKeys,
  name: 'add' | 'add-float',
  operand: string | Buffer,
): void {
  const old = getString(keys, key);
  if (old !== undefined && 'misfit' in old) return;
  const before = old && { value: old.bytes.view, expiresAt: old.expiresAt };
  const { next } = evaluateEdit({ kind: 'edit', name, words: [Buffer.from(operand)] }, before);
  if (typeof next === 'object') keys.set(key, stringValue(next.make(), old?.expiresAt ?? 0));
}

interface InPlaceEdit {
  /** Returns the minimum length of the string after the edit, given its previous length. */
  end(length: number): number;
  change(bytes: Buffer): void;
}

function editInPlace(keys: ReplayedKeys, key: Buffer, edit: InPlaceEdit): void {
  const value = getString(keys, key) ?? stringValue(EMPTY, 0);
  if ('misfit' in value) return;
  const end = edit.end(value.bytes.view.length);
  if (end > VALUE_BYTES_MAX) {
    // No edit shortens a string, so its bytes are not needed again.
    keys.set(key, { misfit: LONG_VALUE, expiresAt: value.expiresAt });
    return;
  }
  value.bytes.grow(end);
  edit.change(value.bytes.view);
  keys.putEdited(key, value);
}

/** Applies each operation to the few bytes that it covers, so that the rest is not copied. */
function bitfield(command: LoggedCommand, keys: ReplayedKeys): void {
  let overflow = 'wrap';
  for (let at = 2; at < command.words.length; ) {
    const operation = command.keyword(at);
    if (operation === 'overflow') overflow = command.keyword(at + 1);
    else if (operation === 'set' || operation === 'incrby') {
      const type = command.keyword(at + 1);
      const position = command.keyword(at + 2);
      if (!/^[iu]\d\d?$/.test(type) || !/^#?\d{1,10}$/.test(position)) throw command.malformed();
      const bits = Number(type.slice(1));
      const offset = position.startsWith('#') ? bits * Number(position.slice(1)) : Number(position);
      const first = Math.floor(offset / 8);
      const end = Math.ceil((offset + bits) / 8);
      const texts = ['overflow', overflow, operation, type, offset % 8, command.integer(at + 3)];
      const words = texts.map((text) => Buffer.from(String(text)));
      const change = (bytes: Buffer) => {
        const before = { value: bytes.subarray(first, end), expiresAt: 0 };
        const { next } = evaluateEdit({ kind: 'edit', name: 'bit-field', words }, before);
        if (typeof next !== 'object') throw command.malformed();
        next.make().copy(bytes, first);
      };
      editInPlace(keys, command.key, { end: () => end, change });
    } else if (operation !== 'get') throw command.malformed();
    at += { overflow: 2, get: 3, set: 4, incrby: 4 }[operation];
  }
}

/** Sources are folded in one by one, so that only one of them is in memory at a time. */
function bitop(command: LoggedCommand, keys: ReplayedKeys): void {
  const operator = BIT_OPERATORS.find((each) => each === command.keyword(1));
  if (operator === undefined || command.words.length < 4) throw command.malformed();
  const target = command.bytes(2);
  const operation = new BitOperation(operator);
  for (const [index, key] of command.words.slice(3).entries()) {
    const value = getString(keys, key) ?? stringValue(EMPTY, 0);
    if ('misfit' in value) {
      keys.set(target, { misfit: value.misfit, expiresAt: 0 });
      return;
    }
    operation.add(value.bytes.view, index === 0);
  }
  const result = operation.finish();
  if (result.length === 0) keys.delete(target);
  else keys.set(target, stringValue(result, 0));
}
