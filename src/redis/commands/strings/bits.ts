// Bit commands: SETBIT, GETBIT, BITCOUNT, BITPOS, BITOP, BITFIELD and BITFIELD_RO.

import { hasCode } from '../../../base/errors.ts';
import { integer64 } from '../../../base/integer64.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type { Change } from '../../../dynamo/protocol/request.ts';
import { listFieldRanges } from '../../../parts/datatypes/strings/bit-fields.ts';
import {
  BIT_OPERATORS,
  BitOperation,
  countOnesInRange,
  firstBit,
  singlesOutFirst,
} from '../../../parts/datatypes/strings/bits.ts';
import { evaluateEdit, validateEdit } from '../../../parts/datatypes/strings/edit.ts';
import { type StringBytes, viewString } from '../../../parts/datatypes/strings/excerpt.ts';
import { bitOffset } from '../../../parts/datatypes/strings/ranges.ts';
import { runAtomically } from '../access/collection-keys.ts';
import { KeyAccess } from '../access/key-access.ts';
import { ManyKeys } from '../access/many-keys.ts';
import { stringOf } from '../access/outcome-replies.ts';
import { hasWord, optionOf } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import { MANY_ARGUMENTS_MAX } from '../command-size.ts';
import { oneKey } from '../key-specs.ts';
import { combineInSteps } from '../keys/separate-steps.ts';
import {
  isFailedWrite,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
  writeFailedReply,
} from '../replies/error-replies.ts';
import { error, type Refused, type Reply } from '../replies/reply.ts';
import { KEY_EDIT, SEPARABLE, STRING_READ } from '../trait-families.ts';
import { isReversed, rangeOf, toByteRange } from './ranges.ts';

/** Allows 10,000 reads of a field, which have three words each. */
const FIELD_ARGUMENTS_MAX = 30_000;

const FIELD_NOTES = 'The operations decide whether the key is read, written or both';
const RANGE = '[start [end [BYTE | BIT]]]';
const GET = 'GET encoding offset';
const WRITES = 'SET encoding offset value | INCRBY encoding offset increment';
const BIT_OFFSET_REFUSED = error('ERR bit offset is not an integer or out of range');

export const BIT_COMMANDS = commandGroup('bitmap', [
  {
    name: 'setbit',
    arity: 4,
    flags: 'write denyoom',
    keys: oneKey('RW access update'),
    traits: { ...KEY_EDIT, growsValue: true },
    syntax: 'key offset value',
    summary: 'Sets one bit of a value, extending it if needed; returns the previous bit.',
    since: '2.2.0',
    run(call) {
      return new KeyAccess(call).edit(call.args[1] as Buffer, 'set-bit', call.args.slice(2));
    },
  },
  {
    name: 'getbit',
    arity: 3,
    flags: 'readonly fast',
    keys: oneKey('RO access'),
    traits: STRING_READ,
    syntax: 'key offset',
    summary: 'Returns one bit of a value; 0 beyond its end.',
    since: '2.2.0',
    run(call) {
      const offset = bitOffset(call.args[2]);
      if (offset === undefined) return BIT_OFFSET_REFUSED;
      const position = Math.floor(offset / 8);
      const bit = offset % 8;
      const ranges = [{ start: position, end: position }];
      return new KeyAccess(call).readRanges(call.args[1] as Buffer, ranges, (found) => {
        return (((viewString(found).at(position) ?? 0) << bit) & 0x80) >> 7;
      });
    },
  },
  {
    name: 'bitcount',
    arity: -2,
    flags: 'readonly',
    keys: oneKey('RO access'),
    traits: STRING_READ,
    syntax: `key ${RANGE}`,
    summary: 'Counts the bits that are 1.',
    since: '2.6.0',
    complexity: 'O(N)',
    run: countBits,
  },
  {
    name: 'bitpos',
    arity: -3,
    flags: 'readonly',
    keys: oneKey('RO access'),
    traits: STRING_READ,
    syntax: `key bit ${RANGE}`,
    summary: 'Finds the first bit that is 0 or 1.',
    since: '2.8.7',
    complexity: 'O(N)',
    run: findBit,
  },
  {
    name: 'bitop',
    arity: -4,
    flags: 'write denyoom',
    keys: {
      first: 2,
      last: -1,
      step: 1,
      access: [],
      parts: [
        { ...oneKey('OW update'), first: 2, last: 2 },
        { ...oneKey('RO access'), first: 3, last: -1 },
      ],
    },
    traits: {
      ...SEPARABLE,
      argumentsMax: MANY_ARGUMENTS_MAX,
      readsDestination: (args) => args.some((word, at) => at > 2 && word.equals(args[2] as Buffer)),
    },
    syntax: '<AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destkey key [key ...]',
    summary: 'Combines the bits of values and stores the result in another key.',
    since: '2.6.0',
    complexity: 'O(N)',
    run: combineValues,
  },
  {
    name: 'bitfield',
    arity: -2,
    flags: 'write denyoom',
    keys: { ...oneKey('RW access update variable_flags', FIELD_NOTES), accessOf: accessOfFields },
    traits: { ...KEY_EDIT, growsValue: true, argumentsMax: FIELD_ARGUMENTS_MAX },
    syntax: `key [${GET} | OVERFLOW <WRAP | SAT | FAIL> | ${WRITES} ...]`,
    summary: 'Reads and writes integers of any width inside a value.',
    since: '3.2.0',
    complexity: 'O(N) for N operations',
    run(call) {
      const words = call.args.slice(2);
      if (onlyReads(words)) return readFields(call);
      return new KeyAccess(call).edit(call.args[1] as Buffer, 'bit-field', words);
    },
  },
  {
    name: 'bitfield_ro',
    arity: -2,
    flags: 'readonly fast',
    keys: oneKey('RO access'),
    traits: { ...STRING_READ, argumentsMax: FIELD_ARGUMENTS_MAX },
    syntax: `key [${GET} ...]`,
    summary: 'Reads integers of any width inside a value.',
    since: '6.0.0',
    complexity: 'O(N) for N operations',
    run(call) {
      const edit = { kind: 'edit', name: 'bit-field', words: call.args.slice(2) } as const;
      const refusal = validateEdit(edit);
      if (refusal !== undefined) return refusal;
      if (onlyReads(edit.words)) return readFields(call);
      return error('ERR BITFIELD_RO only supports the GET subcommand');
    },
  },
]);

/** Whether a BITFIELD with these (valid) arguments only reads. */
function onlyReads(words: readonly Buffer[]): boolean {
  const { next } = evaluateEdit({ kind: 'edit', name: 'bit-field', words }, undefined);
  return next === undefined;
}

function readFields(call: Call): Reply | Promise<Reply> {
  const edit = { kind: 'edit', name: 'bit-field', words: call.args.slice(2) } as const;
  const ranges = listFieldRanges(edit.words);
  return new KeyAccess(call).readRanges(call.args[1] as Buffer, ranges, (found) => {
    return evaluateEdit(edit, found).answer;
  });
}

/** Reads the bytes of a range. `toReply` gets undefined if the key does not exist. */
function readRange(
  call: Call,
  { start, end, unit }: RangeArguments,
  toReply: (value: StringBytes | undefined) => Reply,
): Reply | Promise<Reply> {
  const range = unit === 'bit' ? toByteRange(start >> 3n, end >> 3n) : toByteRange(start, end);
  return new KeyAccess(call).readRanges(call.args[1] as Buffer, [range], (found) => {
    return toReply(found && viewString(found));
  });
}

/** Returns the bytes that have the bits of a range, and the number of bits before these bytes. */
function cutRange(value: StringBytes, { from, to }: BitRange) {
  const first = Math.floor(from / 8);
  return { bytes: value.subarray(first, Math.floor(to / 8) + 1), skipped: 8 * first };
}

interface BitRange {
  /** The start of the range. Both bounds are bit offsets and inclusive. */
  readonly from: number;
  readonly to: number;
}

interface RangeArguments {
  readonly start: bigint;
  readonly end: bigint;
  readonly unit: 'byte' | 'bit';
}

/** Parses the range in the arguments from `at` on. By default it covers the whole value. */
function parseRange(args: readonly Buffer[], at: number): RangeArguments | Refused {
  if (args.length > at + 3) return { refused: SYNTAX_ERROR };
  const start = args[at] === undefined ? 0n : integer64(args[at]);
  if (start === undefined) return { refused: NOT_AN_INTEGER };
  const unit = args[at + 2] === undefined ? 'byte' : optionOf(args[at + 2]);
  if (unit !== 'byte' && unit !== 'bit') return { refused: SYNTAX_ERROR };
  const end = args[at + 1] === undefined ? -1n : integer64(args[at + 1]);
  return end === undefined ? { refused: NOT_AN_INTEGER } : { start, end, unit };
}

/** Returns the bits that a range selects in a value, or undefined if it selects no bits. */
function resolveRange(
  { start, end, unit }: RangeArguments,
  { length }: StringBytes,
): BitRange | undefined {
  const range = rangeOf(start, end, unit === 'bit' ? 8 * length : length);
  if (range === undefined || unit === 'bit') return range;
  return { from: 8 * range.from, to: 8 * range.to + 7 };
}

function countBits(call: Call): Reply | Promise<Reply> {
  const { args } = call;
  // Unlike BITPOS, BITCOUNT checks the end before the unit.
  if (args.length === 5 && integer64(args[3]) === undefined) return NOT_AN_INTEGER;
  const parsed = parseRange(args, 2);
  if ('refused' in parsed) return parsed.refused;
  return readRange(call, parsed, (value) => {
    if (value === undefined) return 0;
    const range = isReversed(parsed.start, parsed.end) ? undefined : resolveRange(parsed, value);
    if (range === undefined) return 0;
    const { bytes, skipped } = cutRange(value, range);
    return countOnesInRange(bytes, range.from - skipped, range.to - skipped);
  });
}

function findBit(call: Call): Reply | Promise<Reply> {
  const { args } = call;
  const bit = integer64(args[2]);
  if (bit === undefined) return NOT_AN_INTEGER;
  if (bit !== 0n && bit !== 1n) return error('ERR The bit argument must be 1 or 0.');
  const parsed = parseRange(args, 3);
  if ('refused' in parsed) return parsed.refused;
  return readRange(call, parsed, (value) => {
    if (value === undefined) return bit === 1n ? -1 : 0;
    const range = resolveRange(parsed, value);
    if (range === undefined) return -1;
    const { from, to } = range;
    const { bytes, skipped } = cutRange(value, range);
    const position = firstBit(bytes, from - skipped, to - skipped, bit === 1n ? 1 : 0);
    if (position !== undefined) return skipped + position;
    // Unless the client gives an end, the value counts as padded with zeros.
    return bit === 0n && args.length < 5 ? to + 1 : -1;
  });
}

function combineValues(call: Call): MaybePromise<Reply> {
  const { args } = call;
  const operator = BIT_OPERATORS.find((each) => each === optionOf(args[1]));
  if (operator === undefined) return SYNTAX_ERROR;
  if (operator === 'not' && args.length !== 4) {
    return error('ERR BITOP NOT must be called with a single source key.');
  }
  if (singlesOutFirst(operator) && args.length === 4) {
    const name = operator.toUpperCase();
    return error(`ERR BITOP ${name} must be called with at least two source keys.`);
  }
  const target = args[2] as Buffer;
  const sources = args.slice(3);
  if (call.transaction === undefined && sources.some((key) => key.equals(target))) {
    const inSteps = () => combineIntoSource(call, new BitOperation(operator));
    return runAtomically(call, inSteps).catch((thrown) => {
      // The sources may be larger than what a transaction can read.
      if (!hasCode(thrown, 'VALUE_TOO_LARGE')) throw thrown;
      return inSteps();
    });
  }
  const operation = new BitOperation(operator);
  return thenOrNow(addOperands(call, operation, sources), (failure) => {
    if (failure !== undefined) return failure;
    const value = operation.finish();
    return new KeyAccess(call).writeThen(target, changeTo(value), (outcome) => {
      return isFailedWrite(outcome) ? writeFailedReply(outcome) : value.length;
    });
  });
}

/** Adds the values of the keys to the operation. Returns the error reply if a read fails. */
function addOperands(
  call: Call,
  operation: BitOperation,
  keys: readonly Buffer[],
): MaybePromise<Reply | undefined> {
  let failure: Reply | undefined;
  // A script may pass the same buffer for several arguments.
  let first = call.args[3];
  const reading = new ManyKeys(call).read(keys, (outcome, key) => {
    const value = stringOf(outcome);
    if (Buffer.isBuffer(value)) operation.add(value, key === first);
    else failure ??= value;
    if (key === first) first = undefined;
    return failure === undefined;
  });
  return thenOrNow(reading, () => failure);
}

/** Runs a BITOP whose target is also a source, without a leader. `others` has no operands yet. */
async function combineIntoSource(call: Call, others: BitOperation): Promise<Reply> {
  const [, , target, ...sources] = call.args as readonly [Buffer, Buffer, Buffer, ...Buffer[]];
  const otherSources = sources.filter((key) => !key.equals(target));
  const failure = await addOperands(call, others, otherSources);
  if (failure !== undefined) return failure;
  const count = sources.length - otherSources.length;
  return combineInSteps(call, (old) => {
    const operation = others.copy();
    // After two occurrences, two more change nothing under any operator.
    for (let added = 0; added < Math.min(count, 2 + (count % 2)); added++) {
      operation.add(old, added === 0 && target.equals(sources[0] as Buffer));
    }
    return changeTo(operation.finish());
  });
}

function changeTo(value: Buffer): Change {
  return value.length === 0 ? { kind: 'delete' } : { kind: 'put', value, expiresAt: 'default' };
}

function accessOfFields(args: readonly Buffer[]): readonly string[] {
  const writes = hasWord(args, 'set', 2) || hasWord(args, 'incrby', 2);
  return writes ? ['RW', 'access', 'update'] : ['RO', 'access'];
}
