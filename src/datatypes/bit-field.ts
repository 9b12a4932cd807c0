// Implements BITFIELD, which reads and writes integers of 1 to 64 bits at any bit offset in a
// string.

import { INT64_MAX, integer64 } from '../base/integer64.ts';
import type { EditAnswer, Edited, ValueBefore } from './edited.ts';
import { answered, EMPTY, malformed, NOT_AN_INTEGER, STRING_BYTES_MAX } from './edited.ts';

type Overflow = 'wrap' | 'sat' | 'fail';

interface Operation {
  readonly kind: 'get' | 'set' | 'incrby';
  readonly isSigned: boolean;
  readonly bits: number;
  /** Offset in bits. */
  readonly offset: number;
  /** The value to set or to add. */
  readonly operand: bigint;
  readonly overflow: Overflow;
}

const ERRORS = {
  syntax: 'ERR syntax error',
  overflow: 'ERR Invalid OVERFLOW type specified',
  type:
    'ERR Invalid bitfield type. Use something like i16 u8. ' +
    'Note that u64 is not supported but i64 is.',
  offset: 'ERR bit offset is not an integer or out of range',
  operand: NOT_AN_INTEGER,
} as const;

/**
 * Caches the result of applying a request to a missing key. That result is needed several times (to
 * check the syntax, to find out whether the request writes, and for admission), and a request may
 * have thousands of operations.
 */
const resultsWithoutValue = new WeakMap<readonly Buffer[], Edited>();

/** Applies BITFIELD. `words` are the arguments after the key. */
export function editBitField(words: readonly Buffer[], before: ValueBefore | undefined): Edited {
  if (before !== undefined) return applyOperations(words, before);
  const result = resultsWithoutValue.get(words) ?? applyOperations(words, undefined);
  resultsWithoutValue.set(words, result);
  return result;
}

function applyOperations(words: readonly Buffer[], before: ValueBefore | undefined): Edited {
  const operations = operationsIn(words);
  if (typeof operations === 'string') return malformed(ERRORS[operations]);
  const value = new ChangedBytes(before?.value ?? EMPTY);
  const answer = operations.map((operation) => run(operation, value));
  return operations.every(({ kind }) => kind === 'get')
    ? answered(answer)
    : { answer, next: { length: value.lengthFor(operations), make: () => value.make(operations) } };
}

/**
 * A value with an overlay of the bytes that operations have changed, so that the value is copied
 * only once.
 */
class ChangedBytes {
  readonly #old: Buffer;
  readonly #changed = new Map<number, number>();

  constructor(old: Buffer) {
    this.#old = old;
  }

  at(place: number): number {
    return this.#changed.get(place) ?? this.#old[place] ?? 0;
  }

  set(place: number, byte: number): void {
    this.#changed.set(place, byte);
  }

  /** Returns the new length. The value extends to cover all write operations, even failed ones. */
  lengthFor(operations: readonly Operation[]): number {
    const writes = operations.filter(({ kind }) => kind !== 'get');
    const ends = writes.map(({ offset, bits }) => Math.ceil((offset + bits) / 8));
    return ends.reduce((most, end) => Math.max(most, end), this.#old.length);
  }

  make(operations: readonly Operation[]): Buffer {
    const value = Buffer.alloc(this.lengthFor(operations));
    this.#old.copy(value);
    for (const [place, byte] of this.#changed) value[place] = byte;
    return value;
  }
}

function operationsIn(words: readonly Buffer[]): readonly Operation[] | keyof typeof ERRORS {
  const operations: Operation[] = [];
  let overflow: Overflow = 'wrap';
  for (let at = 0; at < words.length; ) {
    const name = wordAt(words, at);
    const left = words.length - at - 1;
    if (name === 'overflow' && left >= 1) {
      const given = wordAt(words, at + 1);
      if (given !== 'wrap' && given !== 'sat' && given !== 'fail') return 'overflow';
      overflow = given;
      at += 2;
      continue;
    }
    const isWrite = name === 'set' || name === 'incrby';
    if (!(name === 'get' && left >= 2) && !(isWrite && left >= 3)) return 'syntax';
    const type = typeOf(words[at + 1] as Buffer);
    if (type === undefined) return 'type';
    const offset = offsetOf(words[at + 2] as Buffer, type.bits);
    if (offset === undefined) return 'offset';
    const operand = isWrite ? integer64(words[at + 3]) : 0n;
    if (operand === undefined) return 'operand';
    operations.push({ kind: name, ...type, offset, operand, overflow });
    at += isWrite ? 4 : 3;
  }
  return operations;
}

function wordAt(words: readonly Buffer[], at: number): string {
  return (words[at] as Buffer).toString('latin1').toLowerCase();
}

function typeOf(word: Buffer): Pick<Operation, 'isSigned' | 'bits'> | undefined {
  const sign = String.fromCharCode(word[0] ?? 0);
  const bits = integer64(word.subarray(1));
  const isSigned = sign === 'i';
  if ((!isSigned && sign !== 'u') || bits === undefined) return undefined;
  return bits < 1n || bits > (isSigned ? 64n : 63n) ? undefined : { isSigned, bits: Number(bits) };
}

/** Parses a bit offset. `#3` means the fourth integer of this width. */
function offsetOf(word: Buffer, bits: number): number | undefined {
  const isPlace = word[0] === 0x23;
  const given = integer64(isPlace ? word.subarray(1) : word);
  if (given === undefined) return undefined;
  const offset = isPlace ? given * BigInt(bits) : given;
  const isIn = offset >= 0n && offset <= INT64_MAX && offset / 8n < STRING_BYTES_MAX;
  return isIn ? Number(offset) : undefined;
}

function run(operation: Operation, value: ChangedBytes): EditAnswer {
  const old = read(value, operation);
  if (operation.kind === 'get') return old;
  const next = nextOf(operation, old);
  if (next === undefined) return null;
  write(value, operation, next);
  return operation.kind === 'set' ? old : next;
}

/** Returns the new field value, or undefined if it overflows under OVERFLOW FAIL. */
function nextOf(
  { kind, isSigned, bits, operand, overflow }: Operation,
  old: bigint,
): bigint | undefined {
  const given = kind === 'incrby' ? old + operand : operand;
  const wanted = isSigned || kind === 'incrby' ? given : BigInt.asUintN(64, given);
  const width = BigInt(bits);
  const max = isSigned ? 2n ** (width - 1n) - 1n : 2n ** width - 1n;
  const min = isSigned ? -max - 1n : 0n;
  if (wanted >= min && wanted <= max) return wanted;
  if (overflow === 'fail') return undefined;
  if (overflow === 'sat') return wanted > max ? max : min;
  return isSigned ? BigInt.asIntN(bits, wanted) : BigInt.asUintN(bits, wanted);
}

function read(value: ChangedBytes, { isSigned, bits, offset }: Operation): bigint {
  const from = Math.floor(offset / 8);
  const to = Math.ceil((offset + bits) / 8);
  let all = 0n;
  for (let at = from; at < to; at++) all = (all << 8n) | BigInt(value.at(at));
  const unsigned = BigInt.asUintN(bits, all >> BigInt(8 * to - offset - bits));
  return isSigned ? BigInt.asIntN(bits, unsigned) : unsigned;
}

function write(value: ChangedBytes, { bits, offset }: Operation, next: bigint): void {
  const from = Math.floor(offset / 8);
  const to = Math.ceil((offset + bits) / 8);
  const shift = BigInt(8 * to - offset - bits);
  const mask = (2n ** BigInt(bits) - 1n) << shift;
  let all = BigInt.asUintN(bits, next) << shift;
  let kept = ~mask;
  for (let at = to - 1; at >= from; at--) {
    value.set(at, Number(all & 0xffn) | (value.at(at) & Number(kept & 0xffn)));
    all >>= 8n;
    kept >>= 8n;
  }
}
