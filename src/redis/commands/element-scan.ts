// The arguments and the reply of HSCAN, SSCAN and ZSCAN. The cursor is a position in the order of
// hashes (datatypes/tree/hashed-tree.ts), so a scan returns each element that stays exactly once.
// SCAN parses its cursor in the same way.

import { type Glob, parseClientGlob } from '../../base/glob.ts';
import { integer64 } from '../../base/integer64.ts';
import type { ScanStep } from '../../parts/datatypes/tree/hashed-tree.ts';
import { fail, failSyntax, optionOf, parseInteger } from './arguments.ts';
import type { Reply } from './replies/reply.ts';

const DEFAULT_COUNT = 10;
/** COUNT is only a hint, and a step of this size already takes tens of milliseconds. */
const COUNT_MAX = 100_000;
const OMITTING_OPTIONS = new Map([
  ['novalues', 'HSCAN'],
  ['noscores', 'ZSCAN'],
]);
/** A longer cursor is rejected, even if it is mostly leading zeros. */
const CURSOR_BYTES_MAX = 64;
/** The syntax of `strtoull` in C, whose text ends at a zero byte. */
const C_INTEGER = /^[\t-\r ]*([+-]?)(\d+)(?:\0|$)/;

export interface Scanned<Element> {
  /** Returns undefined for a missing key. */
  open(): { scan(cursor: number, count: number): ScanStep<Element> } | undefined;
  /** Returns what MATCH is compared with. */
  nameOf(element: Element): Buffer;
  /** The option that leaves out each element's value, and the function that returns the value. */
  readonly values?: { readonly omittedBy: 'novalues' | 'noscores'; of(element: Element): Reply };
}

/** Runs `key cursor [MATCH pattern] [COUNT count] [NOVALUES | NOSCORES]`. */
export function scanElements<Element>(args: readonly Buffer[], scanned: Scanned<Element>): Reply {
  const cursor = parseCursor(args[2] as Buffer) ?? fail('invalid cursor');
  const collection = scanned.open();
  if (collection === undefined) return ['0', []];
  let count = DEFAULT_COUNT;
  let pattern: Glob | undefined;
  let { values } = scanned;
  for (let at = 3; at < args.length; at++) {
    const option = optionOf(args[at]);
    const owner = OMITTING_OPTIONS.get(option);
    if (owner !== undefined) {
      const isOwn = option === scanned.values?.omittedBy;
      values = isOwn
        ? undefined
        : fail(`${option.toUpperCase()} option can only be used in ${owner}`);
      continue;
    }
    const value = args[++at];
    if (value === undefined || (option !== 'match' && option !== 'count')) failSyntax();
    if (option === 'match') pattern = parseClientGlob(value);
    else count = Math.min(parseInteger(value), COUNT_MAX);
    if (count < 1) failSyntax();
  }
  const step = collection.scan(cursor, count);
  const matching = step.elements.filter((each) => pattern?.matches(scanned.nameOf(each)) ?? true);
  const items = matching.flatMap((each) => {
    return values === undefined ? [scanned.nameOf(each)] : [scanned.nameOf(each), values.of(each)];
  });
  return [String(step.cursor), items];
}

/**
 * Returns undefined if the word is not a cursor. Redis rejects a negative 64-bit integer, and
 * passes every other spelling to `strtoull`, in which a negative number wraps around. A cursor
 * beyond 2^53 is rounded; it lies after the last element anyway.
 */
export function parseCursor(word: Buffer): number | undefined {
  const plain = integer64(word);
  if (plain !== undefined) return plain < 0n ? undefined : Number(plain);
  if (word.length > CURSOR_BYTES_MAX) return undefined;
  const [, sign, digits] = C_INTEGER.exec(word.toString('latin1')) ?? [];
  if (digits === undefined || BigInt(digits) >= 2n ** 64n) return undefined;
  return Number(BigInt.asUintN(64, BigInt(sign + digits)));
}
