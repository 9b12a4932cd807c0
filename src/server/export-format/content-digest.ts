// A digest of the content of a collection, whatever its encoding and the order of its parts. Only
// a list is ordered. The times in a stream's groups and its producers are left out, because a copy
// may not keep them.

import { hash } from 'node:crypto';
import { COLLECTION_TRAITS, type ValueType } from '../../base/data-types.ts';
import {
  type CollectionPart,
  isProducerPart,
  stringsOf,
} from '../../parts/datatypes/collection-part.ts';

const DIGEST_BITS = 160;

export class ContentDigest {
  readonly #type: ValueType;
  readonly #isOrdered: boolean;
  #count = 0;
  #sum = 0n;

  /** A string counts as a single element. */
  constructor(type: ValueType) {
    this.#type = type;
    this.#isOrdered = type !== 'string' && COLLECTION_TRAITS[type].identity === 'position';
  }

  addAll(parts: Iterable<CollectionPart>): this {
    for (const part of parts) {
      if (isProducerPart(part)) continue;
      const strings = stringsOf(part);
      const index = this.#isOrdered ? this.#count++ : 0;
      const facts = [
        this.#type,
        part.kind,
        index,
        numbersOf(part),
        strings.map(({ length }) => length),
      ];
      const bytes = Buffer.concat([Buffer.from(`${facts.join(' ')}\n`), ...strings]);
      this.#sum = BigInt.asUintN(DIGEST_BITS, this.#sum + BigInt(`0x${hash('sha1', bytes)}`));
    }
    return this;
  }

  toString(): string {
    return this.#sum.toString(16).padStart(DIGEST_BITS / 4, '0');
  }
}

function numbersOf(part: CollectionPart): readonly (number | bigint)[] {
  switch (part.kind) {
    case 'member':
      return [part.score];
    case 'entry':
      return [part.id];
    case 'state':
      return [part.lastId, part.maxDeletedId, part.entriesAdded];
    case 'group':
      return [part.lastId, part.entriesRead];
    case 'pending':
      return [part.id, part.deliveries];
    case 'element':
    case 'field':
    case 'consumer':
    case 'producers':
    case 'message':
      return [];
  }
}
