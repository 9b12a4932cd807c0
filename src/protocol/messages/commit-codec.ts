// Encodes the requests, answers and log records of commit-messages.ts. A request or record is the
// u8 index of its kind in the tables below, followed by its fields in the order of the table.

import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import {
  BYTES,
  type Codec,
  type Fields,
  indexIn,
  list,
  optional,
  record,
  SLOT,
  TEXT,
  VARINT,
} from '../field-codec.ts';
import { type GroupId, readGroupId, writeGroupId } from '../group-id.ts';
import { encodePayload, type Payload } from '../payload.ts';
import type {
  CommitRecord,
  CommitReply,
  CommitRequest,
  LockedKey,
  LockReply,
  SlotKey,
} from './commit-messages.ts';

const GROUP: Codec<GroupId> = { write: writeGroupId, read: readGroupId };
const KEYS = list(record<SlotKey>({ slot: SLOT, key: BYTES }));

export const COMMIT_REQUEST = byKind<CommitRequest>({
  lock: { id: TEXT, grant: optional(TEXT), sinceMs: VARINT, keys: KEYS, collectionCount: VARINT },
  prepare: { id: TEXT, grant: TEXT, writes: BYTES, home: GROUP },
  decide: { id: TEXT, grant: TEXT, writes: BYTES, participants: list(GROUP) },
  validate: { id: TEXT, grant: TEXT },
  commit: { id: TEXT },
  abort: { id: TEXT },
  inquire: { id: TEXT },
  forget: { id: TEXT },
});

export const COMMIT_RECORDS = list(
  byKind<CommitRecord>({
    intent: {
      id: TEXT,
      epoch: VARINT,
      loggedMs: VARINT,
      home: GROUP,
      term: VARINT,
      keys: KEYS,
      writes: BYTES,
    },
    decision: { id: TEXT, epoch: VARINT, loggedMs: VARINT, participants: list(GROUP) },
    end: { id: TEXT },
  }),
);

export const INTENT_SUMMARY = optional(record({ id: TEXT, loggedMs: VARINT, home: GROUP }));

const FLAG = indexIn([false, true], 'flag');

export const COMMIT_REPLY = record<CommitReply>({
  answer: indexIn(['yes', 'no', 'undecided'], 'answer'),
  needsResolution: FLAG,
  positions: list(record({ provisional: VARINT, final: VARINT })),
});

export const LOCK_REPLY = optional(
  record<LockReply>({
    grant: TEXT,
    nowMs: VARINT,
    flushedPosition: VARINT,
    firstCollectionId: VARINT,
    isDiskFull: FLAG,
    coverage: indexIn(['all', 'all-but-sloppy', 'some'], 'coverage'),
    keys: list(
      record<LockedKey>({
        obstacle: indexIn([undefined, 'locked', 'undecided', 'moved'], 'obstacle'),
        unreachableHome: optional(GROUP),
        object: BYTES,
        purgedTime: VARINT,
      }),
    ),
  }),
);

export function encodeWith<T>(codec: Codec<T>, value: T): Buffer {
  const w = new ByteWriter();
  codec.write(w, value);
  return w.view();
}

/** Throws BAD_BYTES. The result contains views of the payload. */
export function decodeWith<T>(codec: Codec<T>, payload: Payload): T {
  const r = new ByteReader(encodePayload(payload));
  const value = codec.read(r);
  r.end();
  return value;
}

type FieldsOfKind<T, Kind> = T extends { readonly kind: infer Kinds }
  ? Kind extends Kinds
    ? Fields<Omit<T, 'kind'>>
    : never
  : never;

function byKind<T extends { readonly kind: string }>(
  table: { readonly [Kind in T['kind']]: FieldsOfKind<T, Kind> },
): Codec<T> {
  const kinds = indexIn(Object.keys(table), 'kind');
  const entries = Object.entries<Fields<object>>(table);
  const codecs = new Map(entries.map(([kind, fields]) => [kind, record<object>(fields)]));
  return {
    write(w, value) {
      kinds.write(w, value.kind);
      codecs.get(value.kind)?.write(w, value);
    },
    read(r) {
      const kind = kinds.read(r);
      return { kind, ...codecs.get(kind)?.read(r) } as T;
    },
  };
}
