// The arguments and the reply of HSCAN, SSCAN and ZSCAN. The cursor is a position in the order of
// hashes (datatypes/tree/hashed-tree.ts), so a scan returns each element that stays exactly once.

import { type Glob, parseClientGlob } from '../base/glob.ts';
import type { ScanStep } from '../datatypes/tree/hashed-tree.ts';
import { parseCursor } from '../server/resp/commands/scan-cursor.ts';
import { fail, failSyntax, optionOf, parseInteger } from './arguments.ts';
import type { Reply } from './replies/reply.ts';

const DEFAULT_COUNT = 10;
/** COUNT is only a hint, and a step of this size already takes tens of milliseconds. */
const COUNT_MAX = 100_000;
const OMITTING_OPTIONS = new Map([
  ['novalues', 'HSCAN'],
  ['noscores', 'ZSCAN'],
]);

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
