// The encoding of requests and responses: one byte for the kind, then the fields in the order in
// which the tables here list them. messages.ts says what the fields mean, and
// wire.test.ts has examples. Decoded buffers are views of the input.

import { type ByteReader, type ByteWriter, badBytes, readMany } from '../../../base/bytes.ts';
import { ERROR_CODES } from '../../../base/errors.ts';
import { SLOT_COUNT } from '../../../base/ids.ts';
import { EDIT_NAMES } from '../../../parts/datatypes/strings/edit.ts';
import { readVersion, writeVersion } from '../../causality/object-format.ts';
import { readVector, writeVector } from '../../causality/vector-format.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import { BOOLEAN } from '../calls/call-codecs.ts';
import {
  BYTES,
  type Codec,
  checked,
  converted,
  emptyIfAbsent,
  enumCodec,
  type Fields,
  FLAG,
  KEYSPACE,
  list,
  oneOf,
  optional,
  raw,
  readDot,
  readKeyspace,
  record,
  SLOT,
  TEXT,
  U16,
  U32,
  VARINT,
  writeDot,
} from '../field-codec.ts';
import { GROUP, GROUP_FIELDS } from '../group-id.ts';
import {
  BUCKETS_BYTES,
  DIGEST_BYTES,
  digestCountOf,
  FINGERPRINT_BYTES,
  NODE_COUNT,
  type NodeDigests,
} from '../hash-tree.ts';
import type { Change, GetRequest, KeyPosition, PutExpiry, WriteRequest } from '../request.ts';
import type { Issuer } from '../write-guard.ts';
import {
  HINT_OFFER,
  HINT_VERDICTS,
  LINK_USE,
  OBJECTS,
  OBJECTS_REQUEST,
  TURN_REQUEST,
} from './catch-up-messages.ts';
import { INTENT_SUMMARY } from './commit-codec.ts';
import { ACCEPTED, BALLOT } from './consensus-messages.ts';
import {
  FEED_LIST,
  FEED_LIST_LOGS,
  FEED_LIST_PREFIXES,
  FEED_LIST_REMOVALS,
  FEED_LISTED,
  FEED_LISTED_LOGS,
  FEED_READ,
  FEED_READ_AT_CUT,
  FEED_READ_VERSIONS,
  FEED_REMOVALS,
  FEED_SHARE,
  FEED_SHARED,
  FEED_STATES,
  FEED_STATES_AT_CUT,
  FEED_STORE,
} from './feed-messages.ts';
import { readCoordinatedMany, writeCoordinatedMany } from './forwarded-items.ts';
import {
  GRANT_REQUEST,
  LEASE_DECISION,
  RELEASE_REQUEST,
  REVOKE_REQUEST,
} from './lease-messages.ts';
import type { ScannedKeys } from './listing-messages.ts';
import {
  APPEND_REPLY,
  APPEND_REQUEST,
  CHECK_REPLY,
  CHECK_REQUEST,
  EXECUTE_REPLY,
  EXECUTE_REQUEST,
  LEADER,
} from './log-messages.ts';
import type {
  CopyPosition,
  OtherCopy,
  Reply,
  Request,
  StoreReport,
  VersionReply,
} from './messages.ts';
import {
  readGetOutcome,
  readLevel,
  readWriteOutcome,
  writeGetOutcome,
  writeLevel,
  writeWriteOutcome,
} from './outcome-codec.ts';
import type { SlotWatermark } from './purge-messages.ts';
import {
  CHANGES_REPLY,
  CHANGES_REQUEST,
  LEASE_REQUEST,
  LOGS_REPLY,
  OBJECTS_REPLY,
  PAUSE_REQUEST,
  READ_REQUEST,
  RESUME_REQUEST,
  SCAN_REQUEST,
  SETTLE_REQUEST,
  SURVEY_REPLY,
  SURVEY_REQUEST,
  TAKE_REQUEST,
} from './snapshot-messages.ts';
import { RANGES, STRING_PAGES_REPLY, STRING_PAGES_REQUEST } from './string-messages.ts';
import {
  TABLE_ORDER,
  TRANSFER_RANGE,
  TRANSFER_READ,
  TRANSFER_SURVEYED,
  TRANSFER_WRITTEN,
} from './transfer-messages.ts';
import { USAGE_REPLY, USAGE_REQUEST } from './usage-messages.ts';

/** Maps each kind of message to its number and to the codec of its other fields. */
type Formats<Message extends { readonly kind: string }> = {
  readonly [Kind in Message['kind']]: readonly [number, Codec<Body<Message, Kind>>];
};

/** The fields of the messages of one kind. */
type Body<Message, Kind> = Message extends { readonly kind: infer Kinds }
  ? Kind extends Kinds
    ? Omit<Message, 'kind'>
    : never
  : never;

// Fields of several messages.

const VECTOR = { write: writeVector, read: readVector };
const OPTIONAL_VECTOR = optional<VersionVector>(VECTOR);
const VERSION = { write: writeVersion, read: readVersion };
const DOT = { write: writeDot, read: readDot };
const SLOTS = list(SLOT);
const SLOT_BITS = raw(SLOT_COUNT / 8);
const SLOT_KEYS = list(record({ slot: SLOT, key: BYTES }));
const KEY_POSITION = converted(record({ slot: SLOT, reserved: U32, after: optional(BYTES) }), {
  encode: ({ slot, after }: KeyPosition) => ({ slot, reserved: 0, after }),
  decode: ({ slot, after }): KeyPosition => ({ slot, after }),
});
const COPY_POSITION = record<CopyPosition>({ slot: SLOT, after: optional(BYTES) });
const TOPOLOGY = emptyIfAbsent(BYTES, Buffer.alloc(0));
const KEY_AT = { keyspace: KEYSPACE, slot: SLOT, key: BYTES };
const WITH_TOKEN = { keyspace: KEYSPACE, token: U32 };
const ATTEMPT = { epoch: VARINT, ballot: BALLOT, birth: VARINT };
const ITEMS = record({ keyspace: KEYSPACE, items: BYTES });
const NOTHING = record<object>({});

/** The slots of a purge share few vectors, so each is written once, and slots refer to it. */
const SLOT_WATERMARKS = converted(
  record({ vectors: list(VECTOR), slots: list(record({ slot: SLOT, index: VARINT })) }),
  {
    encode(slots: readonly SlotWatermark[]) {
      const vectors = [...new Set(slots.map(({ watermark }) => watermark))];
      const indexes = new Map(vectors.map((vector, index) => [vector, index]));
      const indexOf = (vector: VersionVector) => indexes.get(vector) as number;
      return {
        vectors,
        slots: slots.map(({ slot, watermark }) => ({ slot, index: indexOf(watermark) })),
      };
    },
    decode: ({ vectors, slots }) =>
      slots.map(({ slot, index }) => ({ slot, watermark: oneOf(vectors, index, 'vector') })),
  },
);

// Fields of anti-entropy.

const TREE_NODE = checked(U16, (node) => node < NODE_COUNT, 'a hash tree node is out of range');
const TREE_NODES = list<NodeDigests>({
  write(w, { node, digests }) {
    TREE_NODE.write(w, node);
    w.raw(digests);
  },
  read(r) {
    const node = TREE_NODE.read(r);
    return { node, digests: r.raw(digestCountOf(node) * DIGEST_BYTES) };
  },
});

const FINGERPRINTS: Codec<Buffer> = {
  write(w, fingerprints) {
    w.varint(fingerprints.length / FINGERPRINT_BYTES);
    w.raw(fingerprints);
  },
  read: (r) => r.raw(r.varint() * FINGERPRINT_BYTES),
};

const INT32 = converted(U32, { encode: (n: number) => n >>> 0, decode: (n) => n | 0 });

/** Ascending indexes. Each is written as the number of indexes that were skipped before it. */
const ASCENDING = converted(list(VARINT), {
  encode: (indexes: readonly number[]) =>
    indexes.map((index, at) => index - (indexes[at - 1] ?? -1) - 1),
  decode(gaps) {
    let index = -1;
    return gaps.map((gap) => (index += gap + 1));
  },
});

const FINGERPRINT_MATCH = {
  digest: record({ high: INT32, low: INT32 }),
  unmatched: ASCENDING,
  keys: list(record({ key: BYTES, version: VERSION })),
};
const KEY_RANGE = { slot: SLOT, after: optional(BYTES), last: optional(BYTES) };

// Replies that may come from a slot that is being rebuilt.

const REBUILDING_FLAG = 2;
const EXPIRY_MARK_FLAG = 4;

type Flags = Pick<VersionReply, 'isRebuilding' | 'hasExpiryMark'>;

/**
 * A reply that begins with a byte of flags. Bit 0 says whether the optional field `name` follows,
 * and a reader ignores the flags that it does not know. The `others` come last.
 */
function flagged<T extends Flags, Name extends keyof T>(
  name: Name,
  field: Codec<NonNullable<T[Name]>>,
  others: Fields<Omit<T, Name | keyof Flags>>,
): Codec<T> {
  const rest = record(others);
  return {
    write(w, reply) {
      const value = reply[name];
      const rebuilding = reply.isRebuilding ? REBUILDING_FLAG : 0;
      w.u8((value ? 1 : 0) + rebuilding + (reply.hasExpiryMark ? EXPIRY_MARK_FLAG : 0));
      if (value) field.write(w, value);
      rest.write(w, reply);
    },
    read(r) {
      const flags = r.u8();
      let reply: object = { [name]: flags & 1 ? field.read(r) : undefined, ...rest.read(r) };
      if (flags & EXPIRY_MARK_FLAG) reply = { ...reply, hasExpiryMark: true };
      return (flags & REBUILDING_FLAG ? { ...reply, isRebuilding: true } : reply) as T;
    },
  };
}

/** No vector begins with these bytes, because a varint has no leading zeros. */
const VERDICT_MARK = Buffer.of(0x80, 0);

/** A report: VERDICT_MARK │ varint verdict, both optional │ vector context */
const STORE_REPORT: Codec<StoreReport> = {
  write(w, { context, verdict }) {
    if (verdict !== undefined) {
      w.raw(VERDICT_MARK);
      w.varint(verdict);
    }
    writeVector(w, context);
  },
  read(r) {
    if (!r.skipIfNext(VERDICT_MARK)) return { context: readVector(r) };
    return { verdict: r.varint(), context: readVector(r) };
  },
};
const OTHER_COPY: Codec<OtherCopy> = {
  write(w, other) {
    w.varint(other.index);
    STORE_REPORT.write(w, other);
  },
  read: (r) => ({ index: r.varint(), ...STORE_REPORT.read(r) }),
};

const VERSION_REPLY = flagged<Omit<VersionReply, 'kind'>, 'version'>('version', VERSION, {});
const SCANNED_KEYS = flagged<Omit<ScannedKeys, 'kind'>, 'next'>('next', KEY_POSITION, {
  examined: VARINT,
  entries: list(
    record({
      slot: SLOT,
      key: BYTES,
      version: VERSION,
      hasType: FLAG,
    }),
  ),
});

const HANDED_OVER = checked(
  BYTES,
  ({ length }) => length === 0 || length === SLOT_COUNT / 8,
  'the slot bitmap has an invalid length',
);

const GET_FIELDS: Fields<Omit<GetRequest, 'stream' | 'ranges'>> = {
  keyspace: KEYSPACE,
  key: BYTES,
  r: { write: writeLevel, read: readLevel },
  home: emptyIfAbsent(TEXT, ''),
  after: OPTIONAL_VECTOR,
};

/** The numbers 5, 10, 11, 19 and 25 to 33 are unused. */
const REQUESTS: Formats<Request> = {
  'store-copy': [0, record({ ...KEY_AT, object: BYTES })],
  'read-version': [1, record(KEY_AT)],
  'read-object': [2, record(KEY_AT)],
  'read-tentative': [80, record(KEY_AT)],
  'coordinate-get': [3, record(GET_FIELDS)],
  'coordinate-ranges': [
    126,
    record<Omit<Body<Request, 'coordinate-ranges'>, 'stream'>>({ ...GET_FIELDS, ranges: RANGES }),
  ],
  'read-string-pages': [125, STRING_PAGES_REQUEST],
  'coordinate-write': [
    4,
    {
      write(w, request) {
        w.varint(request.sentMs);
        writeWriteRequest(w, request);
      },
      read: (r) => ({ sentMs: r.varint(), ...readWriteRequest(r) }),
    },
  ],
  'count-keys': [6, record({ keyspace: KEYSPACE, slots: SLOT_BITS })],
  'store-hint': [7, record({ ...KEY_AT, target: U32, object: BYTES })],
  'compare-digests': [8, record({ keyspace: KEYSPACE, from: U32, nodes: TREE_NODES })],
  'begin-flush': [12, record(WITH_TOKEN)],
  flush: [13, record({ ...WITH_TOKEN, watermark: VECTOR })],
  'store-many': [15, ITEMS],
  'compare-many': [16, ITEMS],
  prepare: [17, record(ATTEMPT)],
  accept: [18, record({ ...ATTEMPT, value: BYTES })],
  'read-birth': [20, NOTHING],
  'read-watermarks': [21, record({ keyspace: KEYSPACE, slots: SLOT_BITS })],
  'exchange-topology': [
    22,
    record<Body<Request, 'exchange-topology'>>({ epoch: VARINT, topology: TOPOLOGY }),
  ],
  'finish-writes': [
    170,
    record<Body<Request, 'finish-writes'>>({ epoch: VARINT, topology: TOPOLOGY }),
  ],
  'copy-slots': [23, record({ keyspace: KEYSPACE, from: COPY_POSITION, toSlot: SLOT })],
  'ask-server': [24, record({ call: BYTES })],
  'read-clock': [34, NOTHING],
  'reserve-stop': [35, record({ node: U32, generation: VARINT, token: U32, forMs: VARINT })],
  'exchange-usage': [36, USAGE_REQUEST],
  'open-purge': [
    37,
    record({ keyspace: KEYSPACE, leader: U32, epoch: VARINT, watermark: VECTOR, slots: SLOTS }),
  ],
  'raise-watermarks': [
    38,
    record({ ...WITH_TOKEN, nowMs: VARINT, slots: SLOT_WATERMARKS, swept: SLOTS }),
  ],
  'take-baseline': [39, record({ ...WITH_TOKEN, slots: SLOTS })],
  'list-changes': [40, record({ ...WITH_TOKEN, slots: SLOTS })],
  'digest-keys': [41, record({ ...WITH_TOKEN, keys: SLOT_KEYS })],
  'coordinate-many': [42, record({ keyspace: KEYSPACE, sentMs: VARINT, items: BYTES })],
  'store-hints': [43, record({ keyspace: KEYSPACE, target: U32, items: BYTES })],
  'read-many': [44, ITEMS],
  'log-vote': [45, record({ ...GROUP_FIELDS, term: VARINT, last: VARINT })],
  'log-nominate': [99, record({ ...GROUP_FIELDS, term: VARINT, waiterCount: VARINT })],
  'log-append': [46, APPEND_REQUEST],
  'log-check': [47, CHECK_REQUEST],
  'log-execute': [48, EXECUTE_REQUEST],
  'log-results': [49, record({ token: U32 })],
  'log-state': [50, NOTHING],
  'log-fence': [51, record({ keyspace: KEYSPACE, term: VARINT })],
  'log-renew': [56, record({ sentMs: VARINT, sender: VARINT, numbers: list(VARINT) })],
  'read-backlog': [57, NOTHING],
  'log-inspect': [120, record({ ...GROUP_FIELDS, key: BYTES })],
  'log-progress': [58, GROUP],
  'request-lease': [190, GRANT_REQUEST],
  'release-lease': [191, RELEASE_REQUEST],
  'revoke-lease': [192, REVOKE_REQUEST],
  'feed-list': [110, FEED_LIST],
  'feed-read': [111, FEED_READ],
  'feed-store': [112, FEED_STORE],
  'feed-share': [113, FEED_SHARE],
  'feed-list-removals': [114, FEED_LIST_REMOVALS],
  'feed-list-prefixes': [115, FEED_LIST_PREFIXES],
  'feed-read-versions': [116, FEED_READ_VERSIONS],
  'feed-list-logs': [117, FEED_LIST_LOGS],
  'feed-read-at-cut': [118, FEED_READ_AT_CUT],
  'transfer-survey': [130, record({ keyspace: KEYSPACE, slots: SLOT_BITS })],
  'transfer-plan': [131, record({ range: TRANSFER_RANGE, sequence: VARINT })],
  'transfer-write': [
    132,
    record({ id: VARINT, range: TRANSFER_RANGE, order: TABLE_ORDER, watermarks: SLOT_WATERMARKS }),
  ],
  'transfer-read': [133, TRANSFER_READ],
  'transfer-end': [134, record({ id: VARINT })],
  'snapshot-pause': [70, PAUSE_REQUEST],
  'snapshot-take': [71, TAKE_REQUEST],
  'snapshot-resume': [72, RESUME_REQUEST],
  'snapshot-lease': [73, LEASE_REQUEST],
  'snapshot-survey': [74, SURVEY_REQUEST],
  'snapshot-scan': [75, SCAN_REQUEST],
  'snapshot-read': [76, READ_REQUEST],
  'snapshot-settle': [77, SETTLE_REQUEST],
  'snapshot-changes': [78, CHANGES_REQUEST],
  'restore-many': [79, record({ keyspace: KEYSPACE, before: VARINT, items: BYTES })],
  'compare-range-buckets': [
    90,
    record({ keyspace: KEYSPACE, ...KEY_RANGE, digests: raw(BUCKETS_BYTES) }),
  ],
  'compare-ranges': [
    91,
    record({
      keyspace: KEYSPACE,
      salt: U32,
      ranges: list(record({ ...KEY_RANGE, buckets: U32, fingerprints: FINGERPRINTS })),
    }),
  ],
  'compare-changes': [
    92,
    record({
      keyspace: KEYSPACE,
      salt: U32,
      ranges: list(
        record({ ...KEY_RANGE, buckets: U32, fingerprints: FINGERPRINTS, changedSince: VARINT }),
      ),
    }),
  ],
  'read-sync-points': [93, record({ keyspace: KEYSPACE, from: U32, slots: SLOTS })],
  'offer-hints': [94, HINT_OFFER],
  'read-objects': [95, OBJECTS_REQUEST],
  'request-turn': [96, TURN_REQUEST],
  'scan-keys': [
    65,
    record<Body<Request, 'scan-keys'>>({
      keyspace: KEYSPACE,
      from: KEY_POSITION,
      toSlot: SLOT,
      count: VARINT,
      pattern: optional(BYTES),
      type: optional(TEXT),
    }),
  ],
  'pick-key': [66, record({ keyspace: KEYSPACE, slots: SLOT_BITS })],
  'save-cursor': [67, record({ cursor: VARINT, position: KEY_POSITION, previous: VARINT })],
  'read-cursor': [68, record({ cursor: VARINT })],
};

/** The numbers 5, 10 and 26 to 29 are unused. */
const REPLIES: Formats<Reply> = {
  stored: [0, STORE_REPORT],
  version: [1, VERSION_REPLY],
  'string-pages': [125, STRING_PAGES_REPLY],
  object: [2, record({ object: optional(BYTES) })],
  got: [3, record({ outcome: { write: writeGetOutcome, read: readGetOutcome } })],
  wrote: [4, record({ outcome: { write: writeWriteOutcome, read: readWriteOutcome } })],
  count: [6, record({ count: VARINT })],
  refused: [7, record({ code: enumCodec(ERROR_CODES, 'error'), why: TEXT, fix: TEXT })],
  digests: [8, record({ nodes: TREE_NODES })],
  buckets: [9, record({ differing: U32 })],
  raised: [11, NOTHING],
  position: [12, record({ token: U32, last: DOT })],
  flushed: [13, NOTHING],
  'stored-many': [15, record({ others: list(OTHER_COPY) })],
  'compared-many': [16, record({ differing: list(VARINT) })],
  promised: [17, record({ accepted: ACCEPTED })],
  accepted: [18, NOTHING],
  outvoted: [19, record({ ballot: BALLOT })],
  decided: [20, record({ epoch: VARINT, value: BYTES })],
  birth: [21, record({ birth: VARINT })],
  watermarks: [
    22,
    record({
      watermarks: list(record({ slot: SLOT, watermark: VECTOR })),
      whole: VECTOR,
      rebuilding: SLOTS,
    }),
  ],
  topology: [
    23,
    record({
      epoch: VARINT,
      taken: VARINT,
      topology: TOPOLOGY,
      handedOver: HANDED_OVER,
      keepsForOthers: FLAG,
      incarnation: VARINT,
    }),
  ],
  copies: [24, record({ items: BYTES, next: optional(COPY_POSITION) })],
  'server-says': [25, record({ response: BYTES })],
  clock: [30, record({ ms: VARINT })],
  reserved: [31, record({ nodes: list(U32) })],
  usage: [32, USAGE_REPLY],
  'purge-opened': [
    33,
    record({
      token: U32,
      last: DOT,
      position: VARINT,
      erasableMs: VARINT,
      slots: SLOT_WATERMARKS,
      unindexed: SLOTS,
      outsiders: SLOT_WATERMARKS,
    }),
  ],
  'digest-list': [34, record({ digests: BYTES })],
  'changed-keys': [35, record({ keys: SLOT_KEYS })],
  'coordinated-many': [36, { write: writeCoordinatedMany, read: readCoordinatedMany }],
  'read-copies': [37, record({ entries: BYTES })],
  'log-voted': [
    38,
    record({ term: VARINT, isTrusted: BOOLEAN, isGranted: BOOLEAN, leader: LEADER }),
  ],
  'log-nominated': [99, NOTHING],
  'log-appended': [39, APPEND_REPLY],
  'log-checked': [40, CHECK_REPLY],
  'log-executed': [41, EXECUTE_REPLY],
  'log-states': [
    42,
    record({ groups: list(record({ ...GROUP_FIELDS, term: VARINT, last: VARINT })) }),
  ],
  'log-fenced': [43, record({ term: VARINT })],
  'log-renewed': [48, record({ isRenewed: BOOLEAN, missing: list(VARINT) })],
  backlog: [49, record({ hints: VARINT, isRebuilding: FLAG })],
  'log-inspected': [120, record({ intent: INTENT_SUMMARY })],
  'log-applied': [50, record({ applied: VARINT, skipped: VARINT })],
  'lease-decided': [190, LEASE_DECISION],
  'lease-ended': [191, NOTHING],
  'feed-listed': [110, FEED_LISTED],
  'feed-states': [111, FEED_STATES],
  'feed-stored': [112, NOTHING],
  'feed-shared': [113, FEED_SHARED],
  'feed-removals': [114, FEED_REMOVALS],
  'feed-listed-logs': [117, FEED_LISTED_LOGS],
  'feed-states-at-cut': [118, FEED_STATES_AT_CUT],
  'feed-cut-expired': [119, NOTHING],
  'transfer-surveyed': [130, TRANSFER_SURVEYED],
  'transfer-planned': [131, record({ range: TRANSFER_RANGE, entries: VARINT, bytes: VARINT })],
  'transfer-written': [132, TRANSFER_WRITTEN],
  'transfer-bytes': [133, record({ bytes: BYTES })],
  'transfer-ended': [134, NOTHING],
  'transfer-pending': [135, NOTHING],
  'snapshot-logs': [70, LOGS_REPLY],
  'snapshot-confirmed': [71, NOTHING],
  'snapshot-surveyed': [72, SURVEY_REPLY],
  'snapshot-objects': [73, OBJECTS_REPLY],
  'snapshot-changed': [74, CHANGES_REPLY],
  'snapshot-position-invalid': [75, NOTHING],
  'restored-many': [79, record({ declined: list(VARINT) })],
  ranges: [
    91,
    record({
      ranges: list(record({ stoppedAt: optional(BYTES), ...FINGERPRINT_MATCH })),
      isRebuilding: FLAG,
    }),
  ],
  'sync-points': [93, record({ points: list(optional(record({ own: VARINT, peer: VARINT }))) })],
  'hint-verdicts': [94, HINT_VERDICTS],
  objects: [95, OBJECTS],
  'link-use': [96, LINK_USE],
  'scanned-keys': [65, SCANNED_KEYS],
  'picked-key': [66, record({ key: optional(BYTES) })],
  cursor: [67, record({ position: optional(KEY_POSITION) })],
};

/** The numbers of the kinds that carry batches. */
export const BATCH_REQUESTS = (
  ['store-many', 'compare-many', 'coordinate-many', 'read-many'] as const
).map((kind) => REQUESTS[kind][0]);
export const BATCH_REPLIES = [REPLIES['stored-many'][0], REPLIES['compared-many'][0]];

export const { write: writeRequest, read: readRequest } = messageCodec(REQUESTS, 'request');
export const { write: writeReply, read: readReply } = messageCodec(REPLIES, 'reply');

function messageCodec<Message extends { readonly kind: string }>(
  formats: Formats<Message>,
  what: string,
): Codec<Message> {
  const entries = Object.entries(formats) as [string, readonly [number, Codec<object>]][];
  const all = entries.map(([kind, [number, fields]]) => ({ kind, number, fields }));
  const byKind = new Map(all.map((format) => [format.kind, format]));
  const byNumber = new Map(all.map((format) => [format.number, format]));
  return {
    write(w, message) {
      const { number, fields } = byKind.get(message.kind) as (typeof all)[number];
      w.u8(number);
      fields.write(w, message);
    },
    read(r) {
      const number = r.u8();
      const format = byNumber.get(number);
      if (format === undefined) throw badBytes(`unknown ${what} kind ${number}`);
      const message: { kind?: string } = format.fields.read(r);
      message.kind = format.kind;
      return message as Message;
    },
  };
}

// Writes, which the commands of the log contain too.

const CHANGES = ['put', 'delete', 'expire', 'edit'] as const;
const CONDITIONS = [undefined, 'absent', 'present', 'unchanged'] as const;
const PUT_EXPIRIES = ['given', 'keep', 'default'] as const;

/**
 *   write   u8 keyspace │ bytes key │ u8 condition │ u8 options │ their varints
 *           │ level W │ text home │ varint `before`, or 0 │ u8 present + vector context │ change
 *   change  0 put: expiry │ bytes value;  1 delete;  2 expire: varint expiry;
 *           3 edit: u8 name │ varint count │ bytes word*
 *   expiry  0 │ varint milliseconds since 1970, or 0 for never;  1 unchanged;  2 the default
 */
/** The log sends the cutoff with its command instead (log-commands.ts). */
type EncodedWrite = WriteRequest & Partial<Pick<Issuer, 'cutoff'>>;

/** The lowest bits of the options say which old value is returned. */
const RETURN_MODE_BITS = 3;
/** Each of these bits announces a varint, which follows the options in this order. */
const HAS_CUTOFF = 4;
const HAS_VALUE_COUNT = 8;

export function writeWriteRequest(w: ByteWriter, request: EncodedWrite): void {
  w.u8(request.keyspace);
  w.bytes(request.key);
  w.u8(CONDITIONS.indexOf(request.condition));
  const mode = request.returnPrevious ? (request.replacesAnyType ? 2 : 1) : 0;
  const { cutoff, valueCount } = request;
  const cutoffBit = cutoff === undefined ? 0 : HAS_CUTOFF;
  w.u8(mode | cutoffBit | (valueCount === undefined ? 0 : HAS_VALUE_COUNT));
  if (cutoff !== undefined) w.varint(cutoff);
  if (valueCount !== undefined) w.varint(valueCount);
  writeLevel(w, request.w);
  w.text(request.home ?? '');
  w.varint(request.before ?? 0);
  OPTIONAL_VECTOR.write(w, request.context);
  w.u8(CHANGES.indexOf(request.change.kind));
  const { change } = request;
  if (change.kind === 'put') {
    writePutExpiry(w, change.expiresAt);
    w.bytes(change.value);
  } else if (change.kind === 'expire') {
    w.varint(change.expiresAt);
  } else if (change.kind === 'edit') {
    w.u8(EDIT_NAMES.indexOf(change.name));
    w.varint(change.words.length);
    for (const word of change.words) w.bytes(word);
  }
}

export function readWriteRequest(r: ByteReader): EncodedWrite {
  return {
    keyspace: readKeyspace(r),
    key: r.bytes(),
    condition: oneOf(CONDITIONS, r.u8(), 'condition'),
    ...readWriteOptions(r),
    w: readLevel(r),
    home: r.text() || undefined,
    before: r.varint() || undefined,
    context: OPTIONAL_VECTOR.read(r),
    change: readChange(r),
  };
}

function readWriteOptions(
  r: ByteReader,
): Pick<EncodedWrite, 'returnPrevious' | 'replacesAnyType' | 'cutoff' | 'valueCount'> {
  const byte = r.u8();
  const mode = byte & RETURN_MODE_BITS;
  return {
    returnPrevious: mode === 1 || mode === 2,
    ...(mode === 2 && { replacesAnyType: true }),
    ...((byte & HAS_CUTOFF) !== 0 && { cutoff: r.varint() }),
    ...((byte & HAS_VALUE_COUNT) !== 0 && { valueCount: r.varint() }),
  };
}

function readChange(r: ByteReader): Change {
  const kind = oneOf(CHANGES, r.u8(), 'change');
  if (kind === 'delete') return { kind };
  if (kind === 'expire') return { kind, expiresAt: r.varint() };
  if (kind === 'edit') {
    return {
      kind,
      name: oneOf(EDIT_NAMES, r.u8(), 'edit'),
      words: readMany(r, (each) => each.bytes()),
    };
  }
  return { kind, expiresAt: readPutExpiry(r), value: r.bytes() };
}

function writePutExpiry(w: ByteWriter, expiry: PutExpiry): void {
  if (typeof expiry === 'number') {
    w.u8(PUT_EXPIRIES.indexOf('given'));
    w.varint(expiry);
  } else w.u8(PUT_EXPIRIES.indexOf(expiry));
}

function readPutExpiry(r: ByteReader): PutExpiry {
  const expiry = oneOf(PUT_EXPIRIES, r.u8(), 'expiry');
  return expiry === 'given' ? r.varint() : expiry;
}
