// A sample collection of each type, for the tests that every type must pass.

import type { CollectionType } from '../../../src/base/data-types.ts';
import {
  type CollectionPart,
  elementPart,
  fieldPart,
} from '../../../src/parts/datatypes/collection-part.ts';

const TEXT = Buffer.from('text');
const BINARY = Buffer.of(0xff, 0);
const FUTURE_MS = 4e12;

export const SAMPLE_PARTS: Readonly<Record<CollectionType, readonly CollectionPart[]>> = {
  hash: [fieldPart(BINARY, TEXT, FUTURE_MS), fieldPart(TEXT, BINARY)],
  set: [TEXT, BINARY].map(elementPart),
  zset: [
    { kind: 'member', member: BINARY, score: -1.5 },
    { kind: 'member', member: TEXT, score: Number.POSITIVE_INFINITY },
  ],
  list: [BINARY, TEXT, TEXT].map(elementPart),
  stream: [
    { kind: 'entry', id: 2n, fields: [TEXT, BINARY] },
    { kind: 'state', lastId: 3n, maxDeletedId: 3n, entriesAdded: 3n },
    { kind: 'group', group: TEXT, lastId: 2n, entriesRead: 2n },
    { kind: 'consumer', group: TEXT, consumer: BINARY, seenAt: 1_000 },
    { kind: 'pending', group: TEXT, consumer: BINARY, id: 1n, deliveredAt: 1_000, deliveries: 4 },
  ],
  json: [elementPart(Buffer.from('{"2":9007199254740993,"1":[1.0,"é\\n",null]}'))],
};
