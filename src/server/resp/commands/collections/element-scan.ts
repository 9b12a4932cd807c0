// The arguments and the reply of HSCAN, SSCAN and ZSCAN. The cursor is a position in the order of
// hashes (collections/hashed-tree.ts), so a scan returns each element that stays exactly once.

import { type Glob, parseClientGlob } from '../../../../base/glob.ts';
import type { ScanStep } from '../../../../collections/hashed-tree.ts';
import type { Reply } from '../../protocol/reply.ts';
import { fail, failSyntax, optionOf, parseInteger } from './arguments.ts';

const DEFAULT_COUNT = 10;
/** COUNT is only a hint, and a step of this size already takes tens of milliseconds. */
const COUNT_MAX = 100_000;

export interface Scanned<Element> {
  /** Returns undefined for a missing key. */
  open(): { scan(cursor: number, count: number): ScanStep<Element> } | undefined;
  /** Returns what MATCH is compared with. */
  nameOf(element: Element): Buffer;
  itemsOf(element: Element): Reply[];
}

/** Runs `key cursor [MATCH pattern] [COUNT count]`. */
export function scanElements<Element>(args: readonly Buffer[], scanned: Scanned<Element>): Reply {
  const cursor = parseCursor(args[2] as Buffer) ?? fail('invalid cursor');
  const collection = scanned.open();
  if (collection === undefined) return ['0', []];
  let count = DEFAULT_COUNT;
  let pattern: Glob | undefined;
  for (let at = 3; at < args.length; at += 2) {
    const [option, value] = [optionOf(args[at]), args[at + 1]];
    if (value === undefined || (option !== 'match' && option !== 'count')) failSyntax();
    if (option === 'match') pattern = parseClientGlob(value);
    else count = Math.min(parseInteger(value), COUNT_MAX);
    if (count < 1) failSyntax();
  }
  const step = collection.scan(cursor, count);
  const matching = step.elements.filter((each) => pattern?.matches(scanned.nameOf(each)) ?? true);
  return [String(step.cursor), matching.flatMap(scanned.itemsOf)];
}

/** Parses an unsigned 64-bit number as `strtoul` of C does, so a negative number wraps around. */
function parseCursor(word: Buffer): number | undefined {
  const text = word.toString('latin1');
  if (!/^([+-]?\d{1,40})?$/.test(text)) return undefined;
  const value = BigInt(text);
  return value >= 2n ** 64n || value <= -(2n ** 64n)
    ? undefined
    : Number(BigInt.asUintN(64, value));
}
