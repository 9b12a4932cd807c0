// What HRANDFIELD, SRANDMEMBER, SPOP and ZRANDMEMBER share. Each element is equally likely.

import { KvorumError } from '../../../../base/errors.ts';
import { INT64_MAX, INT64_MIN } from '../../../../base/integer64.ts';
import { RandomIndexes } from '../../../../collections/random-indexes.ts';
import { bytesOf, type Reply } from '../../protocol/reply.ts';
import type { Call } from '../../session/command.ts';
import { type ProgramContext, takeSeed } from '../../session/program-context.ts';
import { fail, failSyntax, optionOf, parseBigInteger } from './arguments.ts';

/** A negative count repeats elements, so the collection's size does not bound such a reply. */
const REPEATS_MAX = 1_000_000;
const REPEATED_BYTES_MAX = 256 * 1024 * 1024;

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
  const count = args.length === 2 ? 1 : parseSignedCount(args, values?.option);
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

function parseSignedCount(args: readonly Buffer[], option: string | undefined): number {
  if (option === undefined && args.length > 3) failSyntax();
  const count = parseBigInteger(args[2]);
  if (count === INT64_MIN) {
    fail(`value is out of range, value must between ${-INT64_MAX} and ${INT64_MAX}`);
  }
  if (args.length === 3) return Number(count);
  if (args.length > 4 || optionOf(args[3]) !== option) failSyntax();
  if (count > INT64_MAX / 2n || count < -INT64_MAX / 2n) fail('value is out of range');
  return Number(count);
}

function tooManyRepeats(what: string): KvorumError {
  const message = `the negative count is out of range: it asks for ${what}`;
  return new KvorumError('VALUE_TOO_LARGE', message, 'Ask for fewer elements at a time.');
}
