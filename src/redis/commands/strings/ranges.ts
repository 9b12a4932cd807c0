// Commands on parts of values: APPEND, GETRANGE, SUBSTR, SETRANGE and LCS.

import { NO_BYTES } from '../../../base/bytes.ts';
import { integer64 } from '../../../base/integer64.ts';
import { STRING_BYTES_MAX } from '../../../parts/datatypes/strings/edited.ts';
import { type ByteRange, viewString } from '../../../parts/datatypes/strings/excerpt.ts';
import { holdsCollection, KeyAccess } from '../access/key-access.ts';
import { stringOf } from '../access/outcome-replies.ts';
import { type Call, declineUnlessMayWait } from '../call.ts';
import { commandGroup, type Row } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import { NOT_AN_INTEGER } from '../replies/error-replies.ts';
import { error, type Reply } from '../replies/reply.ts';
import { ADDING_EDIT, KEY_EDIT, SEPARABLE, STRING_READ } from '../trait-families.ts';
import { longestCommonSubsequence } from './lcs.ts';

const NOT_STRINGS = error('ERR The specified keys must contain string values');

function rangeRow(name: string, summary: string, since: string): Row {
  return {
    name,
    arity: 4,
    flags: 'readonly',
    keys: oneKey('RO access'),
    traits: STRING_READ,
    syntax: 'key start end',
    summary,
    since,
    complexity: 'O(N) for a reply of N bytes',
    run(call) {
      const { args } = call;
      const start = integer64(args[2]);
      const end = integer64(args[3]);
      if (start === undefined || end === undefined) return NOT_AN_INTEGER;
      return new KeyAccess(call).readRanges(
        args[1] as Buffer,
        [toByteRange(start, end)],
        (found) => {
          const value = viewString(found);
          const range = isReversed(start, end) ? undefined : rangeOf(start, end, value.length);
          return range === undefined ? NO_BYTES : value.subarray(range.from, range.to + 1);
        },
      );
    },
  };
}

export const RANGE_COMMANDS = commandGroup('string', [
  {
    name: 'append',
    arity: 3,
    flags: 'write denyoom fast',
    keys: oneKey('RW insert'),
    traits: { ...ADDING_EDIT, growsValue: true },
    syntax: 'key value',
    summary: 'Appends to the value of a key and returns the new length.',
    since: '2.0.0',
    complexity: 'O(N) for an argument of N bytes',
    run(call) {
      return new KeyAccess(call).edit(call.args[1] as Buffer, 'append', call.args.slice(2));
    },
  },
  rangeRow('getrange', 'Returns a range of the value; -1 is its last byte.', '2.4.0'),
  rangeRow('substr', 'The old name of GETRANGE.', '1.0.0'),
  {
    name: 'setrange',
    arity: 4,
    flags: 'write denyoom',
    keys: oneKey('RW update'),
    traits: { ...KEY_EDIT, growsValue: true },
    syntax: 'key offset value',
    summary: 'Overwrites a range of the value, extending it if needed.',
    since: '2.2.0',
    complexity: 'O(N) for an argument of N bytes',
    run(call) {
      return new KeyAccess(call).edit(call.args[1] as Buffer, 'set-range', call.args.slice(2));
    },
  },
  {
    name: 'lcs',
    arity: -3,
    flags: 'readonly',
    keys: { ...oneKey('RO access'), last: 2 },
    traits: SEPARABLE,
    syntax: 'key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]',
    summary: 'Returns the longest common subsequence of two values.',
    since: '7.0.0',
    complexity: 'O(N*M) for values of N and M bytes',
    run: compareValues,
  },
]);

async function compareValues(call: Call): Promise<Reply> {
  const { args } = call;
  declineUnlessMayWait(call);
  const keys = new KeyAccess(call);
  const reads = args.slice(1, 3).map(async (key) => keys.read(key));
  // No read outlasts the command, which a transaction may undo and repeat.
  await Promise.allSettled(reads);
  const outcomes = await Promise.all(reads);
  if (outcomes.some(holdsCollection)) return NOT_STRINGS;
  const [a, b] = outcomes.map(stringOf) as [Buffer | Reply, Buffer | Reply];
  if (!Buffer.isBuffer(a)) return a;
  if (!Buffer.isBuffer(b)) return b;
  return longestCommonSubsequence(call, a, b);
}

/**
 * Whether a negative range is reversed. Redis checks this before clamping both ends to the value.
 */
export function isReversed(start: bigint, end: bigint): boolean {
  return start < 0n && end < 0n && start > end;
}

/**
 * Resolves a range as Redis does: both ends are inclusive, and negative indexes count from the end.
 * Returns undefined if the range is empty.
 */
export function rangeOf(
  start: bigint,
  end: bigint,
  length: number,
): { readonly from: number; readonly to: number } | undefined {
  const size = BigInt(length);
  const resolve = (index: bigint) => (index >= 0n ? index : index + size < 0n ? 0n : index + size);
  const from = resolve(start);
  const to = resolve(end) >= size ? size - 1n : resolve(end);
  return from > to ? undefined : { from: Number(from), to: Number(to) };
}

/** Returns the range of a read. An index beyond the longest string is moved to its edge. */
export function toByteRange(start: bigint, end: bigint): ByteRange {
  const limit = (index: bigint) =>
    Math.max(-STRING_BYTES_MAX, Math.min(Number(index), STRING_BYTES_MAX));
  return { start: limit(start), end: limit(end) };
}
