// Implements BITFIELD, which reads and writes integers of 1 to 64 bits at any bit offset in a
// string.

import { INT64_MAX, integer64 } from '../../../base/integer64.ts';
import type { EditReply, EditResult, PatchTarget, ValueBefore } from './edited.ts';
import {
  malformedResult,
  NOT_AN_INTEGER,
  patchedResult,
  replyOnlyResult,
  STRING_BYTES_MAX,
} from './edited.ts';
import { type ByteRange, type StringBytes, viewString } from './excerpt.ts';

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
const resultsWithoutValue = new WeakMap<readonly Buffer[], EditResult>();

/** Applies BITFIELD. `words` are the arguments after the key. */
export function editBitField(
  words: readonly Buffer[],
  before: ValueBefore | undefined,
): EditResult {
  if (before !== undefined) return applyOperations(words, before);
  return resultsWithoutValue.getOrInsertComputed(words, () => applyOperations(words, undefined));
}

/** Returns the bytes that BITFIELD reads. */
export function listFieldRanges(words: readonly Buffer[]): ByteRange[] {
  const operations = parseOperations(words);
  if (typeof operations === 'string') return [];
  return operations.map(({ bits, offset }) => {
    return { start: Math.floor(offset / 8), end: Math.floor((offset + bits - 1) / 8) };
  });
}

function applyOperations(words: readonly Buffer[], before: ValueBefore | undefined): EditResult {
  const operations = parseOperations(words);
  if (typeof operations === 'string') return malformedResult(ERRORS[operations]);
  const old = viewString(before);
  const value = new ChangedBytes(old);
  const answer = operations.map((operation) => run(operation, value));
  return operations.every(({ kind }) => kind === 'get')
    ? replyOnlyResult(answer)
    : patchedResult(old, value.lengthFor(operations), answer, (bytes) => value.patch(bytes));
}

/**
 * A value with an overlay of the bytes that operations have changed, so that the value is copied
 * only once.
 */
class ChangedBytes {
  readonly #old: StringBytes;
  readonly #changed = new Map<number, number>();

  constructor(old: StringBytes) {
    this.#old = old;
  }

  at(index: number): number {
    return this.#changed.get(index) ?? this.#old.at(index) ?? 0;
  }

  set(index: number, byte: number): void {
    this.#changed.set(index, byte);
  }

  /** Returns the new length. The value extends to cover all write operations, even failed ones. */
  lengthFor(operations: readonly Operation[]): number {
    const writes = operations.filter(({ kind }) => kind !== 'get');
    const ends = writes.map(({ offset, bits }) => Math.ceil((offset + bits) / 8));
    return ends.reduce((longest, end) => Math.max(longest, end), this.#old.length);
  }

  patch(value: PatchTarget): void {
    for (const [index, byte] of this.#changed) value.set([byte], index);
  }
}

function parseOperations(words: readonly Buffer[]): readonly Operation[] | keyof typeof ERRORS {
  const operations: Operation[] = [];
  let overflow: Overflow = 'wrap';
  for (let at = 0; at < words.length;) {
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
    const type = parseType(words[at + 1] as Buffer);
    if (type === undefined) return 'type';
    const offset = parseOffset(words[at + 2] as Buffer, type.bits);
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

function parseType(word: Buffer): Pick<Operation, 'isSigned' | 'bits'> | undefined {
  const sign = String.fromCharCode(word[0] ?? 0);
  const bits = integer64(word.subarray(1));
  const isSigned = sign === 'i';
  if ((!isSigned && sign !== 'u') || bits === undefined) return undefined;
  return bits < 1n || bits > (isSigned ? 64n : 63n) ? undefined : { isSigned, bits: Number(bits) };
}

/** Parses a bit offset. `#3` means the fourth integer of this width. */
function parseOffset(word: Buffer, bits: number): number | undefined {
  const isIndexed = word[0] === 0x23;
  const given = integer64(isIndexed ? word.subarray(1) : word);
  if (given === undefined) return undefined;
  const offset = isIndexed ? given * BigInt(bits) : given;
  const isInRange = offset >= 0n && offset <= INT64_MAX && offset / 8n < STRING_BYTES_MAX;
  return isInRange ? Number(offset) : undefined;
}

function run(operation: Operation, value: ChangedBytes): EditReply {
  const old = read(value, operation);
  if (operation.kind === 'get') return old;
  const next = computeNext(operation, old);
  if (next === undefined) return null;
  write(value, operation, next);
  return operation.kind === 'set' ? old : next;
}

/** Returns the new field value, or undefined if it overflows under OVERFLOW FAIL. */
function computeNext(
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
