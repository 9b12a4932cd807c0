// What HRANDFIELD, SRANDMEMBER, SPOP and ZRANDMEMBER share. Each element is equally likely.

import { KvorumError } from '../../../../base/errors.ts';
import { INT64_MAX, INT64_MIN, integer64 } from '../../../../base/integer64.ts';
import { RandomIndexes } from '../../../../collections/random-indexes.ts';
import { bytesOf, error, type Reply } from '../../protocol/reply.ts';
import type { Call } from '../../session/command.ts';
import { type ProgramContext, takeSeed } from '../../session/program-context.ts';
import { NOT_AN_INTEGER, SYNTAX_ERROR } from '../key-access.ts';
import { optionOf, type Refused } from './element-arguments.ts';

/** A negative count repeats elements, so the collection's size does not bound such a reply. */
const REPEATS_MAX = 1_000_000;
const REPEATED_BYTES_MAX = 256 * 1024 * 1024;
const OUT_OF_RANGE = error('ERR value is out of range');
const OUT_OF_SIGNED_RANGE = error(
  `ERR value is out of range, value must between ${-INT64_MAX} and ${INT64_MAX}`,
);

export interface Sampled<Element> {
  /** Returns undefined for a missing key. */
  open(): { readonly size: number; pick(indexes: readonly number[]): Element[] } | undefined;
  nameOf(element: Element): Buffer;
  /** The option that adds each element's value to the reply, and the function that returns it. */
  readonly values?: { readonly option: string; of(element: Element): Reply };
}

export function randomIndexesOf({ program }: Call): RandomIndexes {
  return new RandomIndexes(takeSeed(program as ProgramContext));
}

/** Runs `key [count [option]]`. */
export function sampleElements<Element>(call: Call, protocol: 2 | 3, sampled: Sampled<Element>) {
  const { args } = call;
  const { nameOf, values } = sampled;
  const parsed = args.length === 2 ? { count: 1 } : parseCount(args, values?.option);
  if ('refused' in parsed) return parsed.refused;
  const { count } = parsed;
  const collection = sampled.open();
  if (collection === undefined) return args.length === 2 ? null : [];
  if (-count > REPEATS_MAX) throw tooManyRepeats(`more than ${REPEATS_MAX} elements`);
  const random = randomIndexesOf(call);
  const { size } = collection;
  const indexes = count < 0 ? random.withRepeats(size, -count) : random.distinct(size, count);
  const elements = collection.pick(indexes);
  if (args.length === 2) return nameOf(elements[0] as Element);
  const items: Reply[] = elements.map((element) => {
    return args.length === 4 && values ? [nameOf(element), values.of(element)] : nameOf(element);
  });
  if (count < 0 && bytesOf(items) > REPEATED_BYTES_MAX) {
    throw tooManyRepeats(`more than ${REPEATED_BYTES_MAX} bytes`);
  }
  return protocol === 3 ? items : items.flat();
}

function parseCount(args: readonly Buffer[], option?: string): { count: number } | Refused {
  if (option === undefined && args.length > 3) return { refused: SYNTAX_ERROR };
  const count = integer64(args[2]);
  if (count === undefined) return { refused: NOT_AN_INTEGER };
  if (count === INT64_MIN) return { refused: OUT_OF_SIGNED_RANGE };
  if (args.length === 3) return { count: Number(count) };
  if (args.length > 4 || optionOf(args[3]) !== option) return { refused: SYNTAX_ERROR };
  const isOutOfRange = count > INT64_MAX / 2n || count < -INT64_MAX / 2n;
  return isOutOfRange ? { refused: OUT_OF_RANGE } : { count: Number(count) };
}

function tooManyRepeats(what: string): KvorumError {
  const message = `the negative count is out of range: it asks for ${what}`;
  return new KvorumError('VALUE_TOO_LARGE', message, 'Ask for fewer elements at a time.');
}
