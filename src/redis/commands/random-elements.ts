// What HRANDFIELD, SRANDMEMBER, SPOP and ZRANDMEMBER share. Each element is equally likely.

import { INT64_MAX, INT64_MIN } from '../../base/integer64.ts';
import { RandomIndexes } from '../../parts/datatypes/random-indexes.ts';
import { fail, failSyntax, optionOf, parseBigInteger } from './arguments.ts';
import { type Call, type Transaction, takeSeed } from './call.ts';
import { elementsReply } from './replies/elements-reply.ts';
import type { Reply } from './replies/reply.ts';

export interface Sampled<Element> {
  /** Returns undefined for a missing key. */
  open(): { readonly size: number; pick(indexes: readonly number[]): Element[] } | undefined;
  nameOf(element: Element): Buffer;
  /** The option that adds each element's value to the reply, and the function that returns it. */
  readonly values?: { readonly option: string; of(element: Element): Reply };
}

export function randomIndexesOf({ transaction }: Call): RandomIndexes {
  return new RandomIndexes(takeSeed(transaction as Transaction));
}

/** Runs `key [count [option]]`. */
export function sampleElements<Element>(call: Call, sampled: Sampled<Element>) {
  const { args } = call;
  const { nameOf, values } = sampled;
  const count = args.length === 2 ? 1 : parseSignedCount(args, values?.option);
  const collection = sampled.open();
  if (collection === undefined) return args.length === 2 ? null : [];
  const random = randomIndexesOf(call);
  const { size } = collection;
  const indexes = count < 0 ? random.withRepeats(size, -count) : random.distinct(size, count);
  if (args.length === 2) return nameOf(collection.pick(indexes)[0] as Element);
  const hasValues = args.length === 4 && values !== undefined;
  const replyOf = (each: Element) => (hasValues ? [nameOf(each), values.of(each)] : nameOf(each));
  return elementsReply(call, {
    shape: hasValues ? 'pairs' : 'array',
    count: indexes.length,
    slice: (start, end) => collection.pick(indexes.slice(start, end)).map(replyOf),
  });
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
