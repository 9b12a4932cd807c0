// The form of a key in the staging area. Its header has all that planning an import needs, so the
// value is read only to be written.
//
//   header   u8 kind │ varint line │ varint size │ varint expiry │ rest
//   rest     of a string: nothing │ of a collection: its type │ of an unsupported key: the reason
//   value    the string, the envelope of the collection, or all siblings one after another
//
// With siblings, the rest has the length and the expiry of each.

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { COLLECTION_TYPES, type CollectionType } from '../../../base/data-types.ts';
import { sizeOfValue } from '../../../parts/datatypes/envelope.ts';
import { isEntry, isUnsupportedKey, type MovedValue, type SourceItem } from './entry.ts';

export type StagedItem = SourceItem & {
  /** The line in a text file, or 0. */
  readonly line: number;
  /** The size of the key and its values. */
  readonly sizeBytes: number;
};

export interface EncodedItem {
  readonly key: Buffer;
  readonly header: Buffer;
  readonly value: Buffer;
}

const KIND = { string: 0, siblings: 1, collection: 2, unsupported: 3, possiblyEmpty: 4 } as const;
const EMPTY = Buffer.alloc(0);
const header = new ByteWriter();

/** The next call overwrites the returned header. */
export function encodeItem(found: SourceItem, line: number): EncodedItem {
  const { key } = found;
  const begin = (kind: number, valueBytes: number, expiresAt: number) => {
    header.clear();
    header.u8(kind);
    header.varint(line);
    header.varint(key.length + valueBytes);
    header.varint(expiresAt);
  };
  if (isUnsupportedKey(found)) {
    begin(found.mayBeEmpty ? KIND.possiblyEmpty : KIND.unsupported, 0, found.expiresAt);
    header.text(found.misfit);
    return { key, header: header.view(), value: EMPTY };
  }
  if (!isEntry(found)) {
    const value = found.envelope;
    begin(KIND.collection, sizeOfValue({ value, isCollection: true }), found.expiresAt);
    header.u8(COLLECTION_TYPES.indexOf(found.type));
    return { key, header: header.view(), value };
  }
  const newest = found.values[0] as MovedValue;
  if (found.values.length === 1) {
    begin(KIND.string, newest.value.length, newest.expiresAt);
    return { key, header: header.view(), value: newest.value };
  }
  const value = Buffer.concat(found.values.map((each) => each.value));
  begin(KIND.siblings, value.length, 0);
  for (const sibling of found.values) {
    header.varint(sibling.value.length);
    header.varint(sibling.expiresAt);
  }
  return { key, header: header.view(), value };
}

/** If the encoded value is empty, so are the values or the envelope of the result. */
export function decodeItem(keyspace: string, { key, header, value }: EncodedItem): StagedItem {
  const r = new ByteReader(header);
  const kind = r.u8();
  const line = r.varint();
  const sizeBytes = r.varint();
  const expiresAt = r.varint();
  if (kind === KIND.string)
    return { keyspace, key, values: [{ value, expiresAt }], line, sizeBytes };
  if (kind === KIND.collection) {
    const type = COLLECTION_TYPES[r.u8()] as CollectionType;
    return { keyspace, key, type, envelope: value, expiresAt, line, sizeBytes };
  }
  if (kind !== KIND.siblings) {
    const mayBeEmpty = kind === KIND.possiblyEmpty;
    return { keyspace, key, misfit: r.text(), expiresAt, mayBeEmpty, line, sizeBytes };
  }
  const values: MovedValue[] = [];
  for (let at = 0; r.left > 0;) {
    const end = at + r.varint();
    values.push({ value: value.subarray(at, end), expiresAt: r.varint() });
    at = end;
  }
  return { keyspace, key, values, line, sizeBytes };
}
