// The encoding of requests and responses, as documented in docs/internals/wire-protocol.md: one
// byte for the kind, then the fields in the order in which they are written here. Decoded buffers
// are views of the input.

import { type ByteReader, type ByteWriter, badBytes } from '../base/bytes.ts';
import { ERROR_CODES } from '../base/errors.ts';
import { SLOT_COUNT } from '../base/ids.ts';
import { readVersion, writeVersion } from '../causality/object-format.ts';
import { readVector, type VersionVector, writeVector } from '../causality/version-vector.ts';
import { EDIT_NAMES } from '../datatypes/strings/edit.ts';
import type { KeyAt } from './addressing.ts';
import {
  readCompared,
  readComparison,
  readFlushPosition,
  readFlushRequest,
  readMoveReply,
  readMoveRequest,
  readPurgeReply,
  readPurgeRequest,
  writeCompared,
  writeComparison,
  writeFlushPosition,
  writeFlushRequest,
  writeMoveReply,
  writeMoveRequest,
  writePurgeReply,
  writePurgeRequest,
} from './comparison-codec.ts';
import {
  readConsensusReply,
  readConsensusRequest,
  writeConsensusReply,
  writeConsensusRequest,
} from './consensus-messages.ts';
import {
  oneOf,
  readKeyspace,
  readMany,
  readOthers,
  readSlot,
  writeOthers,
  writeSlotAt,
} from './field-codec.ts';
import { readCoordinatedMany, writeCoordinatedMany } from './forwarded-items.ts';
import { readLogReply, readLogRequest, writeLogReply, writeLogRequest } from './log-messages.ts';
import type { ItemsRequest, Listing, Reply, Request, Sent } from './messages.ts';
import {
  readGetOutcome,
  readLevel,
  readWriteOutcome,
  writeGetOutcome,
  writeLevel,
  writeWriteOutcome,
} from './outcome-codec.ts';
import type { Change, GetRequest, KeyPosition, PutExpiry, WriteRequest } from './request.ts';
import {
  readUsageReply,
  readUsageRequest,
  writeUsageReply,
  writeUsageRequest,
} from './usage-messages.ts';

const REQUEST_KINDS = [
  'store-copy',
  'read-version',
  'read-object',
  'coordinate-get',
  'coordinate-write',
  'list-slots',
  'count-keys',
  'store-hint',
  'compare-digests',
  'compare-buckets',
  ...([undefined, undefined] as const), // Kinds 10 and 11 are unused.
  'begin-flush',
  'flush',
  'compare-keys',
  'store-many',
  'compare-many',
  'prepare',
  'accept',
  undefined, // Message kind 19 is unused.
  'read-birth',
  'read-watermarks',
  'exchange-topology',
  'copy-slots',
  'ask-server',
  // Kinds 25 to 33 are unused.
  ...([undefined, undefined, undefined, undefined, undefined] as const),
  ...([undefined, undefined, undefined, undefined] as const),
  'read-clock',
  'reserve-stop',
  'exchange-usage',
  'open-purge',
  'raise-watermarks',
  'snapshot-digests',
  'list-changes',
  'digest-keys',
  'coordinate-many',
  'store-hints',
  'read-many',
  'log-vote',
  'log-append',
  'log-check',
  'log-execute',
  'log-results',
  'log-state',
  'log-fence',
] as const satisfies readonly (Request['kind'] | undefined)[];

const REPLY_KINDS = [
  'stored',
  'version',
  'object',
  'got',
  'wrote',
  'listing',
  'count',
  'refused',
  'digests',
  'buckets',
  undefined, // Message kind 10 is unused.
  'raised',
  'position',
  'flushed',
  'keys',
  'stored-many',
  'compared-many',
  'promised',
  'accepted',
  'outvoted',
  'decided',
  'birth',
  'watermarks',
  'topology',
  'copies',
  'server-says',
  // Kinds 26 to 29 are unused.
  ...([undefined, undefined, undefined, undefined] as const),
  'clock',
  'reserved',
  'usage',
  'purge-opened',
  'digest-list',
  'changed-keys',
  'coordinated-many',
  'read-copies',
  'log-voted',
  'log-appended',
  'log-checked',
  'log-executed',
  'log-states',
  'log-fenced',
] as const satisfies readonly (Reply['kind'] | undefined)[];

/** The numbers of the kinds that carry batches. */
export const BATCH_REQUESTS = (
  ['store-many', 'compare-many', 'coordinate-many', 'read-many'] as const
).map((kind) => REQUEST_KINDS.indexOf(kind));
export const BATCH_REPLIES = (['stored-many', 'compared-many'] as const).map((kind) =>
  REPLY_KINDS.indexOf(kind),
);

const CHANGES = ['put', 'delete', 'expire', 'edit'] as const;
const CONDITIONS = [undefined, 'absent', 'present', 'unchanged'] as const;
/**
 * Flags a response from a slot that is being rebuilt. Bit 0 indicates whether an optional field
 * follows.
 */
const REBUILDING_FLAG = 2;
const PUT_EXPIRIES = ['given', 'keep', 'default'] as const;

export function writeRequest(w: ByteWriter, request: Request): void {
  w.u8(REQUEST_KINDS.indexOf(request.kind));
  switch (request.kind) {
    case 'store-copy':
      writeKeyAt(w, request);
      w.bytes(request.object);
      return;
    case 'compare-digests':
    case 'compare-buckets':
    case 'compare-keys':
      writeComparison(w, request);
      return;
    case 'store-hint':
      writeKeyAt(w, request);
      w.u32(request.target);
      w.bytes(request.object);
      return;
    case 'begin-flush':
    case 'flush':
      writeFlushRequest(w, request);
      return;
    case 'open-purge':
    case 'raise-watermarks':
    case 'snapshot-digests':
    case 'list-changes':
    case 'digest-keys':
      writePurgeRequest(w, request);
      return;
    case 'read-version':
    case 'read-object':
      writeKeyAt(w, request);
      return;
    case 'coordinate-get':
      w.u8(request.keyspace);
      w.bytes(request.key);
      writeLevel(w, request.r);
      w.text(request.home ?? '');
      writeOptionalVector(w, request.after);
      return;
    case 'coordinate-write':
      w.varint(request.sentMs);
      writeWriteRequest(w, request);
      return;
    case 'list-slots':
      w.u8(request.keyspace);
      writePosition(w, request.from);
      w.u16(request.toSlot);
      w.varint(request.count);
      return;
    case 'count-keys':
    case 'read-watermarks':
      w.u8(request.keyspace);
      w.raw(request.slots);
      return;
    case 'copy-slots':
    case 'exchange-topology':
      writeMoveRequest(w, request);
      return;
    case 'store-many':
    case 'compare-many':
    case 'coordinate-many':
    case 'store-hints':
    case 'read-many':
      writeItemsRequest(w, request);
      return;
    case 'prepare':
    case 'accept':
    case 'read-birth':
      writeConsensusRequest(w, request);
      return;
    case 'ask-server':
      w.bytes(request.call);
      return;
    case 'read-clock':
      return;
    case 'log-vote':
    case 'log-append':
    case 'log-check':
    case 'log-execute':
    case 'log-results':
    case 'log-state':
    case 'log-fence':
      writeLogRequest(w, request);
      return;
    case 'exchange-usage':
      writeUsageRequest(w, request);
      return;
    case 'reserve-stop':
      writeReservation(w, request);
      return;
  }
}

function writeItemsRequest(
  w: ByteWriter,
  request: ItemsRequest & Partial<Sent> & { readonly target?: number },
): void {
  w.u8(request.keyspace);
  if (request.sentMs !== undefined) w.varint(request.sentMs);
  if (request.target !== undefined) w.u32(request.target);
  w.bytes(request.items);
}

function writeReservation(
  w: ByteWriter,
  request: Extract<Request, { kind: 'reserve-stop' }>,
): void {
  w.u32(request.node);
  w.varint(request.generation);
  w.u32(request.token);
  w.varint(request.forMs);
}

export function readRequest(r: ByteReader): Request {
  const kind = oneOf(REQUEST_KINDS, r.u8(), 'request');
  switch (kind) {
    case undefined:
      throw badBytes('unknown request kind');
    case 'store-copy':
      return { kind, ...readKeyAt(r), object: r.bytes() };
    case 'compare-digests':
    case 'compare-buckets':
    case 'compare-keys':
      return readComparison(r, kind);
    case 'store-hint':
      return { kind, ...readKeyAt(r), target: r.u32(), object: r.bytes() };
    case 'begin-flush':
    case 'flush':
      return readFlushRequest(r, kind);
    case 'open-purge':
    case 'raise-watermarks':
    case 'snapshot-digests':
    case 'list-changes':
    case 'digest-keys':
      return readPurgeRequest(r, kind);
    case 'read-version':
    case 'read-object':
      return { kind, ...readKeyAt(r) };
    case 'coordinate-get':
      return { kind, ...readGetRequest(r) };
    case 'coordinate-write':
      return { kind, sentMs: r.varint(), ...readWriteRequest(r) };
    case 'list-slots':
      return {
        kind,
        keyspace: readKeyspace(r),
        from: readPosition(r),
        toSlot: readSlot(r),
        count: r.varint(),
      };
    case 'count-keys':
    case 'read-watermarks':
      return { kind, keyspace: readKeyspace(r), slots: r.raw(SLOT_COUNT / 8) };
    case 'copy-slots':
    case 'exchange-topology':
      return readMoveRequest(r, kind);
    case 'store-many':
    case 'compare-many':
    case 'read-many':
      return { kind, keyspace: readKeyspace(r), items: r.bytes() };
    case 'coordinate-many':
      return { kind, keyspace: readKeyspace(r), sentMs: r.varint(), items: r.bytes() };
    case 'store-hints':
      return { kind, keyspace: readKeyspace(r), target: r.u32(), items: r.bytes() };
    case 'prepare':
    case 'accept':
    case 'read-birth':
      return readConsensusRequest(r, kind);
    case 'ask-server':
      return { kind, call: r.bytes() };
    case 'read-clock':
      return { kind };
    case 'log-vote':
    case 'log-append':
    case 'log-check':
    case 'log-execute':
    case 'log-results':
    case 'log-state':
    case 'log-fence':
      return readLogRequest(r, kind);
    case 'exchange-usage':
      return readUsageRequest(r);
    case 'reserve-stop':
      return { kind, node: r.u32(), generation: r.varint(), token: r.u32(), forMs: r.varint() };
  }
}

export function writeReply(w: ByteWriter, reply: Reply): void {
  w.u8(REPLY_KINDS.indexOf(reply.kind));
  switch (reply.kind) {
    case 'raised':
    case 'flushed':
      return;
    case 'position':
      writeFlushPosition(w, reply);
      return;
    case 'purge-opened':
    case 'digest-list':
    case 'changed-keys':
      writePurgeReply(w, reply);
      return;
    case 'stored':
      writeVector(w, reply.context);
      return;
    case 'stored-many':
      writeOthers(w, reply.others);
      return;
    case 'compared-many':
      w.varint(reply.differing.length);
      for (const index of reply.differing) w.varint(index);
      return;
    case 'version':
      w.u8((reply.version === undefined ? 0 : 1) + (reply.isRebuilding ? REBUILDING_FLAG : 0));
      if (reply.version !== undefined) writeVersion(w, reply.version);
      return;
    case 'object':
      w.u8(reply.object === undefined ? 0 : 1);
      if (reply.object !== undefined) w.bytes(reply.object);
      return;
    case 'got':
      writeGetOutcome(w, reply.outcome);
      return;
    case 'wrote':
      writeWriteOutcome(w, reply.outcome);
      return;
    case 'read-copies':
      w.bytes(reply.entries);
      return;
    case 'coordinated-many':
      writeCoordinatedMany(w, reply);
      return;
    case 'listing':
      writeListing(w, reply);
      return;
    case 'count':
      w.varint(reply.count);
      return;
    case 'digests':
    case 'buckets':
    case 'keys':
      writeCompared(w, reply);
      return;
    case 'promised':
    case 'accepted':
    case 'outvoted':
    case 'decided':
    case 'birth':
      writeConsensusReply(w, reply);
      return;
    case 'watermarks':
    case 'copies':
    case 'topology':
      writeMoveReply(w, reply);
      return;
    case 'server-says':
      w.bytes(reply.response);
      return;
    case 'clock':
      w.varint(reply.ms);
      return;
    case 'log-voted':
    case 'log-appended':
    case 'log-checked':
    case 'log-executed':
    case 'log-states':
    case 'log-fenced':
      writeLogReply(w, reply);
      return;
    case 'usage':
      writeUsageReply(w, reply);
      return;
    case 'reserved':
      w.varint(reply.nodes.length);
      for (const node of reply.nodes) w.u32(node);
      return;
    case 'refused':
      w.u8(ERROR_CODES.indexOf(reply.code));
      w.text(reply.why);
      w.text(reply.fix);
      return;
  }
}

export function readReply(r: ByteReader): Reply {
  const kind = oneOf(REPLY_KINDS, r.u8(), 'reply');
  switch (kind) {
    case undefined:
      throw badBytes('unknown reply kind');
    case 'raised':
    case 'flushed':
      return { kind };
    case 'position':
      return readFlushPosition(r);
    case 'purge-opened':
    case 'digest-list':
    case 'changed-keys':
      return readPurgeReply(r, kind);
    case 'stored':
      return { kind, context: readVector(r) };
    case 'stored-many':
      return { kind, others: readOthers(r) };
    case 'compared-many':
      return { kind, differing: readMany(r, (each) => each.varint()) };
    case 'version':
      return readVersionReply(r);
    case 'object':
      return { kind, object: r.u8() === 0 ? undefined : r.bytes() };
    case 'got':
      return { kind, outcome: readGetOutcome(r) };
    case 'wrote':
      return { kind, outcome: readWriteOutcome(r) };
    case 'read-copies':
      return { kind, entries: r.bytes() };
    case 'coordinated-many':
      return readCoordinatedMany(r);
    case 'listing':
      return readListing(r);
    case 'count':
      return { kind, count: r.varint() };
    case 'digests':
    case 'buckets':
    case 'keys':
      return readCompared(r, kind);
    case 'promised':
    case 'accepted':
    case 'outvoted':
    case 'decided':
    case 'birth':
      return readConsensusReply(r, kind);
    case 'watermarks':
    case 'copies':
    case 'topology':
      return readMoveReply(r, kind);
    case 'server-says':
      return { kind, response: r.bytes() };
    case 'clock':
      return { kind, ms: r.varint() };
    case 'log-voted':
    case 'log-appended':
    case 'log-checked':
    case 'log-executed':
    case 'log-states':
    case 'log-fenced':
      return readLogReply(r, kind);
    case 'usage':
      return readUsageReply(r);
    case 'reserved':
      return { kind, nodes: readMany(r, (each) => each.u32()) };
    case 'refused':
      return { kind, code: oneOf(ERROR_CODES, r.u8(), 'error'), why: r.text(), fix: r.text() };
  }
}

function readVersionReply(r: ByteReader): Reply {
  const flags = r.u8();
  const version = (flags & 1) === 0 ? undefined : readVersion(r);
  const reply = { kind: 'version', version } as const;
  return (flags & REBUILDING_FLAG) === 0 ? reply : { ...reply, isRebuilding: true };
}

function writeKeyAt(w: ByteWriter, at: KeyAt): void {
  writeSlotAt(w, at);
  w.bytes(at.key);
}

function readKeyAt(r: ByteReader): KeyAt {
  return { keyspace: readKeyspace(r), slot: readSlot(r), key: r.bytes() };
}

function readGetRequest(r: ByteReader): GetRequest {
  return {
    keyspace: readKeyspace(r),
    key: r.bytes(),
    r: readLevel(r),
    home: r.text() || undefined,
    after: readOptionalVector(r),
  };
}

export function writeWriteRequest(w: ByteWriter, request: WriteRequest): void {
  w.u8(request.keyspace);
  w.bytes(request.key);
  w.u8(CONDITIONS.indexOf(request.condition));
  w.u8(request.returnPrevious ? (request.replacesAnyType ? 2 : 1) : 0);
  writeLevel(w, request.w);
  w.text(request.home ?? '');
  w.varint(request.before ?? 0);
  writeOptionalVector(w, request.context);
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

export function readWriteRequest(r: ByteReader): WriteRequest {
  return {
    keyspace: readKeyspace(r),
    key: r.bytes(),
    condition: oneOf(CONDITIONS, r.u8(), 'condition'),
    ...readReturnPrevious(r),
    w: readLevel(r),
    home: r.text() || undefined,
    before: r.varint() || undefined,
    context: readOptionalVector(r),
    change: readChange(r),
  };
}

function readReturnPrevious(
  r: ByteReader,
): Pick<WriteRequest, 'returnPrevious' | 'replacesAnyType'> {
  const mode = r.u8();
  return mode === 2
    ? { returnPrevious: true, replacesAnyType: true }
    : { returnPrevious: mode === 1 };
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

function writeListing(w: ByteWriter, listing: Listing): void {
  w.u8((listing.next === undefined ? 0 : 1) + (listing.isRebuilding ? REBUILDING_FLAG : 0));
  if (listing.next !== undefined) writePosition(w, listing.next);
  w.varint(listing.entries.length);
  for (const entry of listing.entries) {
    w.u16(entry.slot);
    w.u32(entry.hash);
    w.bytes(entry.key);
    writeVersion(w, entry.version);
  }
}

function readListing(r: ByteReader): Listing {
  const flags = r.u8();
  const next = (flags & 1) === 0 ? undefined : readPosition(r);
  const entries = readMany(r, (each) => ({
    slot: readSlot(each),
    hash: each.u32(),
    key: each.bytes(),
    version: readVersion(each),
  }));
  const listing = { kind: 'listing', next, entries } as const;
  return (flags & REBUILDING_FLAG) === 0 ? listing : { ...listing, isRebuilding: true };
}

function writePosition(w: ByteWriter, position: KeyPosition): void {
  w.u16(position.slot);
  w.u32(position.hash);
}

function readPosition(r: ByteReader): KeyPosition {
  return { slot: readSlot(r), hash: r.u32() };
}

function writeOptionalVector(w: ByteWriter, vector: VersionVector | undefined): void {
  w.u8(vector === undefined ? 0 : 1);
  if (vector !== undefined) writeVector(w, vector);
}

function readOptionalVector(r: ByteReader): VersionVector | undefined {
  return r.u8() === 0 ? undefined : readVector(r);
}
