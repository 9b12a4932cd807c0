// The messages and fields with which large strings are read.
//
//   ranges   varint count │ (index start │ index end)*
//   index    varint: twice the index, or for a negative index twice its magnitude minus 1
//   excerpt  varint length │ varint count │ (varint from │ varint to)*

import type { CollectionId } from '../../../parts/datatypes/envelope.ts';
import type { ByteRange, Excerpt } from '../../../parts/datatypes/strings/excerpt.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import type { KeyAt } from '../addressing.ts';
import {
  BYTES,
  checked,
  converted,
  KEYSPACE,
  list,
  optional,
  record,
  SLOT,
  VARINT,
} from '../field-codec.ts';

/** A request names at most 1 MiB of pages. */
export const REQUESTED_PAGES_MAX = 256;

/** Reads pages of a string from the receiver's copies. Reply: `string-pages`. */
export interface StringPagesRequest extends KeyAt {
  readonly kind: 'read-string-pages';
  readonly id: CollectionId;
  /** The revision of the head that the sender has. */
  readonly revision: number;
  readonly pages: readonly PageNumber[];
}

export interface PageCopy {
  readonly page: PageNumber;
  readonly object: Buffer;
}

export interface StringPagesReply {
  readonly kind: 'string-pages';
  /** The receiver's copy of the key. */
  readonly object: Buffer | undefined;
  /** Its copies of the requested pages, and of the pages that have changed after the revision. */
  readonly copies: readonly PageCopy[];
}

export const STRING_PAGES_REQUEST = record<Omit<StringPagesRequest, 'kind'>>({
  keyspace: KEYSPACE,
  slot: SLOT,
  key: BYTES,
  id: VARINT,
  revision: VARINT,
  pages: checked(list(VARINT), ({ length }) => length <= REQUESTED_PAGES_MAX, 'too many pages'),
});

export const STRING_PAGES_REPLY = record<Omit<StringPagesReply, 'kind'>>({
  object: optional(BYTES),
  copies: list(record({ page: VARINT, object: BYTES })),
});

const INDEX = converted(VARINT, {
  encode: (index: number) => (index < 0 ? -2 * index - 1 : 2 * index),
  decode: (code) => (code % 2 === 1 ? -(code + 1) / 2 : code / 2),
});

export const RANGES = list(record<ByteRange>({ start: INDEX, end: INDEX }));

export const EXCERPT = record<Excerpt>({
  length: VARINT,
  extents: list(record({ from: VARINT, to: VARINT })),
});
