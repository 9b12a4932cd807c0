// Encodes the requests, answers and log records of commit-messages.ts. A request or record is the
// u8 index of its kind in the tables below, followed by its fields in the order of the table.
// A value with an optional field has its own index after all kinds, and that field comes last.

import { ByteReader, ByteWriter, badBytes } from '../../../base/bytes.ts';
import type { SlotKey } from '../addressing.ts';
import {
  BYTES,
  type Codec,
  enumCodec,
  type Fields,
  FLAG,
  list,
  optional,
  record,
  SLOT,
  TEXT,
  VARINT,
} from '../field-codec.ts';
import { GROUP, type GroupId } from '../group-id.ts';
import { encodePayload, type Payload } from '../payload.ts';
import type {
  CommitRecord,
  CommitReply,
  CommitRequest,
  LockedKey,
  LockReply,
} from './commit-messages.ts';

/** Codecs that run for each key name their fields in code, which is faster than record(). */
const KEYS = list<SlotKey>({
  write(w, { key, slot }) {
    SLOT.write(w, slot);
    w.bytes(key);
  },
  read: (r) => ({ slot: SLOT.read(r), key: r.bytes() }),
});
const GROUPS = list(GROUP);
/** The index alone tells that the flag is set. */
const SET_FLAG = implied(true);

export const COMMIT_REQUEST = byKind<CommitRequest>(
  {
    lock: { id: TEXT, grant: optional(TEXT), sinceMs: VARINT, keys: KEYS, collectionCount: VARINT },
    prepare: { id: TEXT, grant: TEXT, writes: BYTES, home: GROUP },
    decide: { id: TEXT, grant: TEXT, writes: BYTES, participants: GROUPS },
    validate: { id: TEXT, grant: TEXT },
    commit: { id: TEXT },
    abort: { id: TEXT },
    inquire: { id: TEXT },
    forget: { id: TEXT },
  },
  [
    { kind: 'lock', field: 'neverWaits', codec: SET_FLAG },
    { kind: 'prepare', field: 'peers', codec: GROUPS },
    { kind: 'validate', field: 'skipsTermCheck', codec: SET_FLAG },
    { kind: 'commit', field: 'furtherIds', codec: list(TEXT) },
    { kind: 'forget', field: 'furtherIds', codec: list(TEXT) },
  ],
);

export const COMMIT_RECORDS = list(
  byKind<CommitRecord>(
    {
      intent: {
        id: TEXT,
        epoch: VARINT,
        loggedMs: VARINT,
        home: GROUP,
        term: VARINT,
        keys: KEYS,
        writes: BYTES,
      },
      decision: { id: TEXT, epoch: VARINT, loggedMs: VARINT, participants: GROUPS },
      end: { id: TEXT },
    },
    [{ kind: 'intent', field: 'peers', codec: GROUPS }],
  ),
);

export const INTENT_SUMMARY = optional(record({ id: TEXT, loggedMs: VARINT, home: GROUP }));

export const COMMIT_REPLY = record<CommitReply>({
  answer: enumCodec(['yes', 'no', 'undecided', 'prepared'], 'answer'),
  needsResolution: FLAG,
  positions: list(record({ provisional: VARINT, final: VARINT })),
});

const KEY_STATES = [
  undefined,
  'locked',
  'undecided',
  'moved',
  'idle',
  'unserved',
  'congested',
] as const;
const HAS_ERASED_TIME = 0x80;
const OPTIONAL_GROUP = optional(GROUP);

/** A key has an obstacle or waiters, so both fields share the first byte with the flag. */
const LOCKED_KEY: Codec<LockedKey> = {
  write(w, key) {
    const flag = key.erasedTime === undefined ? 0 : HAS_ERASED_TIME;
    w.u8(KEY_STATES.indexOf(key.obstacle ?? key.waiters) | flag);
    OPTIONAL_GROUP.write(w, key.unreachableHome);
    w.bytes(key.object);
    w.varint(key.purgedTime);
    if (key.erasedTime !== undefined) w.varint(key.erasedTime);
  },
  read(r) {
    const first = r.u8();
    const index = first & ~HAS_ERASED_TIME;
    if (index >= KEY_STATES.length) throw badBytes(`unknown obstacle ${index}`);
    const state = KEY_STATES[index];
    const unreachableHome = OPTIONAL_GROUP.read(r);
    const object = r.bytes();
    const purgedTime = r.varint();
    const erased = first === index ? undefined : { erasedTime: r.varint() };
    if (state !== 'idle' && state !== 'unserved' && state !== 'congested') {
      return { obstacle: state, unreachableHome, object, purgedTime, ...erased };
    }
    return { obstacle: undefined, waiters: state, unreachableHome, object, purgedTime, ...erased };
  },
};

export const LOCK_REPLY = optional(
  record<LockReply>({
    grant: TEXT,
    nowMs: VARINT,
    flushedPosition: VARINT,
    firstCollectionId: VARINT,
    isDiskFull: FLAG,
    coverage: enumCodec(['all', 'all-but-sloppy', 'some'], 'coverage'),
    keys: list(LOCKED_KEY),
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

/** A field that takes no bytes, because its format has only this value. */
function implied<const T>(value: T): Codec<T> {
  return { write: () => undefined, read: () => value };
}

type OptionalField = 'furtherIds' | 'neverWaits' | 'peers' | 'skipsTermCheck';

type FieldsOfKind<T, Kind> = T extends { readonly kind: infer Kinds }
  ? Kind extends Kinds
    ? Fields<Omit<T, 'kind' | OptionalField>>
    : never
  : never;

interface Variant<Kind> {
  readonly kind: Kind;
  readonly field: OptionalField;
  readonly codec: Codec<true> | Codec<readonly GroupId[]> | Codec<readonly string[]>;
}

function byKind<T extends { readonly kind: string }>(
  table: { readonly [Kind in T['kind']]: FieldsOfKind<T, Kind> },
  variants: readonly Variant<T['kind']>[],
): Codec<T> {
  const formats = [
    ...Object.entries<Fields<object>>(table).map(([kind, fields]) => {
      return { kind, field: undefined, codec: record<object>({ kind: implied(kind), ...fields }) };
    }),
    ...variants.map(({ codec, field, kind }) => {
      const fields = { kind: implied(kind), ...table[kind], [field]: codec };
      return { kind, field, codec: record<object>(fields) };
    }),
  ];
  const indexes = enumCodec(formats, 'kind');
  const formatsByKind = Map.groupBy(formats, ({ kind }) => kind);
  return {
    write(w, value) {
      const format = formatsByKind
        .get(value.kind)!
        .findLast(({ field }) => field === undefined || field in value)!;
      indexes.write(w, format);
      format.codec.write(w, value);
    },
    read: (r) => indexes.read(r).codec.read(r) as T,
  };
}
