// A hash or a JSON document as it is stored, and access to the values at its locations.

import { crc32 } from '../../base/checksum.ts';
import { parseJsonInSteps } from '../datatypes/json/parser.ts';
import { selectInSteps } from '../datatypes/json/path-select.ts';
import type { Json } from '../datatypes/json/value.ts';
import type { Steps } from '../datatypes/steps.ts';
import type { IndexDefinition } from './definition.ts';
import type { Location } from './schema-field.ts';

export type Source =
  | { readonly type: 'hash'; readonly fields: ReadonlyMap<string, Buffer> }
  | { readonly type: 'json'; readonly text: Uint8Array };

/** The value of a hash field, or the matches of a path. It is undefined if there is none. */
export type Selection = Buffer | readonly Json[] | undefined;

export class SourceReader {
  readonly source: Source;
  #root: Json | undefined;

  constructor(source: Source) {
    this.source = source;
  }

  /** Throws a JsonError if the path is too costly for this document. */
  *select({ identifier, path }: Location): Steps<Selection> {
    if (this.source.type === 'hash') return this.source.fields.get(identifier);
    if (path === undefined) return undefined;
    this.#root ??= yield* parseJsonInSteps(this.source.text);
    const matches = yield* selectInSteps(path.segments, this.#root);
    return matches.length === 0 ? undefined : matches.map(({ value }) => value);
  }
}

/** Returns a checksum that covers all that the index reads of a document. */
export function computeDigest(definition: IndexDefinition, source: Source): number {
  if (source.type === 'json') return crc32(source.text) | 0;
  let digest = 0;
  for (const { identifier } of definition.locations) {
    const value = source.fields.get(identifier);
    // Rotating and multiplying makes the digest depend on which field has which value.
    digest = Math.imul((digest << 5) | (digest >>> 27), 0x9e37_79b1);
    digest ^= value === undefined ? 1 : crc32(value);
  }
  return digest;
}
