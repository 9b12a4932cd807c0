// Encodes the fields of the messages that replicas exchange in the background: anti-entropy
// comparisons, purge rounds, flushes and slot migrations. message-codec.ts encodes the message
// kinds.

import { type ByteReader, type ByteWriter, badBytes } from '../base/bytes.ts';
import { SLOT_COUNT, type Slot } from '../base/ids.ts';
import { readVersion, writeVersion } from '../causality/object-format.ts';
import { readVector, writeVector } from '../causality/version-vector.ts';
import { readDot, readKeyspace, readMany, readSlot, writeDot, writeSlotAt } from './field-codec.ts';
import {
  BUCKETS_BYTES,
  DIGEST_BYTES,
  digestCountOf,
  FINGERPRINT_BYTES,
  NODE_COUNT,
  type NodeDigests,
} from './hash-tree.ts';
import type {
  BeginFlushRequest,
  BucketsRequest,
  ComparedPart,
  CompareRequest,
  CopyPosition,
  CopyRequest,
  FingerprintedPart,
  FlushPosition,
  FlushRequest,
  KeysRequest,
  KeyVersion,
  Reply,
  TopologyRequest,
  Watermarks,
} from './messages.ts';
import type { PurgeReply, PurgeRequest, SlotKey, SlotWatermark } from './purge-messages.ts';

export type ComparisonRequest = CompareRequest | BucketsRequest | KeysRequest;
export type ComparedReply = Extract<Reply, { kind: 'digests' | 'buckets' | 'keys' }>;

export function writeComparison(w: ByteWriter, request: ComparisonRequest): void {
  if (request.kind === 'compare-digests') {
    w.u8(request.keyspace);
    w.u32(request.from);
    writeNodes(w, request.nodes);
    return;
  }
  if (request.kind === 'compare-buckets') {
    writeSlotAt(w, request);
    w.raw(request.buckets);
    return;
  }
  w.u8(request.keyspace);
  w.u32(request.salt);
  w.varint(request.parts.length);
  for (const part of request.parts) writeFingerprintedPart(w, part);
}

export function readComparison(r: ByteReader, kind: ComparisonRequest['kind']): ComparisonRequest {
  const keyspace = readKeyspace(r);
  if (kind === 'compare-digests') {
    return { kind, keyspace, from: r.u32(), nodes: readMany(r, readNode) };
  }
  if (kind === 'compare-buckets') {
    return { kind, keyspace, slot: readSlot(r), buckets: r.raw(BUCKETS_BYTES) };
  }
  return { kind, keyspace, salt: r.u32(), parts: readMany(r, readFingerprintedPart) };
}

export function writeCompared(w: ByteWriter, reply: ComparedReply): void {
  if (reply.kind === 'digests') writeNodes(w, reply.nodes);
  else if (reply.kind === 'buckets') w.u32(reply.differing);
  else {
    w.varint(reply.parts.length);
    for (const part of reply.parts) writeComparedPart(w, part);
  }
}

export function readCompared(r: ByteReader, kind: ComparedReply['kind']): ComparedReply {
  if (kind === 'digests') return { kind, nodes: readMany(r, readNode) };
  return kind === 'buckets'
    ? { kind, differing: r.u32() }
    : { kind, parts: readMany(r, readComparedPart) };
}

function writeNodes(w: ByteWriter, nodes: readonly NodeDigests[]): void {
  w.varint(nodes.length);
  for (const { node, digests } of nodes) {
    w.u16(node);
    w.raw(digests);
  }
}

function readNode(r: ByteReader): NodeDigests {
  const node = r.u16();
  if (node >= NODE_COUNT) throw badBytes(`hash tree node ${node} is out of range`);
  return { node, digests: r.raw(digestCountOf(node) * DIGEST_BYTES) };
}

function writeFingerprintedPart(
  w: ByteWriter,
  { slot, fromHash, toHash, fingerprints }: FingerprintedPart,
): void {
  w.u16(slot);
  w.u32(fromHash);
  w.u32(toHash);
  w.varint(fingerprints.length / FINGERPRINT_BYTES);
  w.raw(fingerprints);
}

function readFingerprintedPart(r: ByteReader): FingerprintedPart {
  const [slot, fromHash, toHash] = [readSlot(r), r.u32(), r.u32()];
  return { slot, fromHash, toHash, fingerprints: r.raw(r.varint() * FINGERPRINT_BYTES) };
}

function writeComparedPart(w: ByteWriter, { toHash, digest, unmatched, keys }: ComparedPart): void {
  w.u32(toHash);
  w.u32(digest.high >>> 0);
  w.u32(digest.low >>> 0);
  w.varint(unmatched.length);
  let next = 0;
  for (const index of unmatched) {
    w.varint(index - next);
    next = index + 1;
  }
  w.varint(keys.length);
  for (const { key, version } of keys) {
    w.bytes(key);
    writeVersion(w, version);
  }
}

function readComparedPart(r: ByteReader): ComparedPart {
  const toHash = r.u32();
  const digest = { high: r.u32() | 0, low: r.u32() | 0 };
  let next = 0;
  const unmatched = readMany(r, (each) => {
    const index = next + each.varint();
    next = index + 1;
    return index;
  });
  return { toHash, digest, unmatched, keys: readMany(r, readKeyVersion) };
}

function readKeyVersion(r: ByteReader): KeyVersion {
  return { key: r.bytes(), version: readVersion(r) };
}

// Codecs for purge rounds and digest snapshots.

export function writePurgeRequest(w: ByteWriter, request: PurgeRequest): void {
  w.u8(request.keyspace);
  if (request.kind === 'open-purge') {
    w.u32(request.leader);
    w.varint(request.epoch);
    writeVector(w, request.watermark);
    writeSlots(w, request.slots);
    return;
  }
  w.u32(request.token);
  if (request.kind === 'raise-watermarks') {
    w.varint(request.nowMs);
    writeSlotVectors(w, request.slots);
    writeSlots(w, request.swept);
  } else if (request.kind === 'digest-keys') writeKeys(w, request.keys);
  else writeSlots(w, request.slots);
}

export function readPurgeRequest(r: ByteReader, kind: PurgeRequest['kind']): PurgeRequest {
  const keyspace = readKeyspace(r);
  if (kind === 'open-purge') {
    const [leader, epoch, watermark] = [r.u32(), r.varint(), readVector(r)];
    return { kind, keyspace, leader, epoch, watermark, slots: readMany(r, readSlot) };
  }
  const token = r.u32();
  if (kind === 'raise-watermarks') {
    const [nowMs, slots] = [r.varint(), readSlotVectors(r)];
    return { kind, keyspace, token, nowMs, slots, swept: readMany(r, readSlot) };
  }
  if (kind === 'digest-keys') return { kind, keyspace, token, keys: readMany(r, readKey) };
  return { kind, keyspace, token, slots: readMany(r, readSlot) };
}

export function writePurgeReply(w: ByteWriter, reply: PurgeReply): void {
  if (reply.kind === 'digest-list') w.bytes(reply.digests);
  else if (reply.kind === 'changed-keys') writeKeys(w, reply.keys);
  else {
    w.u32(reply.token);
    writeDot(w, reply.last);
    w.varint(reply.position);
    w.varint(reply.erasableMs);
    writeSlotVectors(w, reply.slots);
    writeSlots(w, reply.unindexed);
    writeSlotVectors(w, reply.outsiders);
  }
}

export function readPurgeReply(r: ByteReader, kind: PurgeReply['kind']): PurgeReply {
  if (kind === 'digest-list') return { kind, digests: r.bytes() };
  if (kind === 'changed-keys') return { kind, keys: readMany(r, readKey) };
  const [token, last, position, erasableMs] = [r.u32(), readDot(r), r.varint(), r.varint()];
  const [slots, unindexed] = [readSlotVectors(r), readMany(r, readSlot)];
  return {
    kind,
    token,
    last,
    position,
    erasableMs,
    slots,
    unindexed,
    outsiders: readSlotVectors(r),
  };
}

function writeSlots(w: ByteWriter, slots: readonly Slot[]): void {
  w.varint(slots.length);
  for (const slot of slots) w.u16(slot);
}

function writeKeys(w: ByteWriter, keys: readonly SlotKey[]): void {
  w.varint(keys.length);
  for (const { slot, key } of keys) {
    w.u16(slot);
    w.bytes(key);
  }
}

function readKey(r: ByteReader): SlotKey {
  return { slot: readSlot(r), key: r.bytes() };
}

/**
 * The slots of a round share few vectors, so each vector is written once, and slots refer to it.
 */
function writeSlotVectors(w: ByteWriter, slots: readonly SlotWatermark[]): void {
  const vectors = [...new Set(slots.map(({ watermark }) => watermark))];
  const indexes = new Map(vectors.map((vector, index) => [vector, index]));
  w.varint(vectors.length);
  for (const vector of vectors) writeVector(w, vector);
  w.varint(slots.length);
  for (const { slot, watermark } of slots) {
    w.u16(slot);
    w.varint(indexes.get(watermark) as number);
  }
}

function readSlotVectors(r: ByteReader): SlotWatermark[] {
  const vectors = readMany(r, readVector);
  return readMany(r, (each) => {
    const [slot, watermark] = [readSlot(each), vectors[each.varint()]];
    if (watermark === undefined) throw badBytes('a slot refers to an unknown version vector');
    return { slot, watermark };
  });
}

// Codecs for flushes.

type FlushStep = BeginFlushRequest | FlushRequest;

export function writeFlushRequest(w: ByteWriter, request: FlushStep): void {
  w.u8(request.keyspace);
  w.u32(request.token);
  if (request.kind === 'flush') writeVector(w, request.watermark);
}

export function readFlushRequest(r: ByteReader, kind: FlushStep['kind']): FlushStep {
  const [keyspace, token] = [readKeyspace(r), r.u32()];
  if (kind === 'begin-flush') return { kind, keyspace, token };
  return { kind, keyspace, token, watermark: readVector(r) };
}

export function writeFlushPosition(w: ByteWriter, reply: FlushPosition): void {
  w.u32(reply.token);
  writeDot(w, reply.last);
}

export function readFlushPosition(r: ByteReader): FlushPosition {
  return { kind: 'position', token: r.u32(), last: readDot(r) };
}

// Requests for slot migration.

type MoveRequest = CopyRequest | TopologyRequest;
type MoveReply = Extract<Reply, { kind: 'watermarks' | 'copies' | 'topology' }>;

const NO_BYTES = Buffer.alloc(0);

export function writeMoveRequest(w: ByteWriter, request: MoveRequest): void {
  if (request.kind === 'copy-slots') {
    w.u8(request.keyspace);
    writeCopyPosition(w, request.from);
    w.u16(request.toSlot);
    return;
  }
  w.varint(request.epoch);
  w.bytes(request.topology ?? NO_BYTES);
}

export function readMoveRequest(r: ByteReader, kind: MoveRequest['kind']): MoveRequest {
  if (kind === 'copy-slots') {
    return { kind, keyspace: readKeyspace(r), from: readCopyPosition(r), toSlot: readSlot(r) };
  }
  return { kind, epoch: r.varint(), topology: readOptionalBytes(r) };
}

export function writeMoveReply(w: ByteWriter, reply: MoveReply): void {
  switch (reply.kind) {
    case 'watermarks':
      writeWatermarks(w, reply);
      return;
    case 'copies':
      w.bytes(reply.items);
      w.u8(reply.next === undefined ? 0 : 1);
      if (reply.next !== undefined) writeCopyPosition(w, reply.next);
      return;
    case 'topology':
      w.varint(reply.epoch);
      w.varint(reply.taken);
      w.bytes(reply.topology ?? NO_BYTES);
      w.bytes(reply.handedOver);
      w.u8(reply.keepsForOthers ? 1 : 0);
      w.varint(reply.incarnation);
      return;
  }
}

export function readMoveReply(r: ByteReader, kind: MoveReply['kind']): MoveReply {
  switch (kind) {
    case 'watermarks':
      return {
        kind,
        watermarks: readMany(r, (each) => ({ slot: readSlot(each), watermark: readVector(each) })),
        whole: readVector(r),
        rebuilding: readMany(r, readSlot),
      };
    case 'copies':
      return { kind, items: r.bytes(), next: r.u8() === 0 ? undefined : readCopyPosition(r) };
    case 'topology': {
      const [epoch, taken, topology] = [r.varint(), r.varint(), readOptionalBytes(r)];
      const handedOver = r.bytes();
      if (![0, SLOT_COUNT / 8].includes(handedOver.length))
        throw badBytes('the slot bitmap has an invalid length');
      const keepsForOthers = r.u8() === 1;
      const incarnation = r.varint();
      return { kind, epoch, taken, topology, handedOver, keepsForOthers, incarnation };
    }
  }
}

function writeWatermarks(w: ByteWriter, reply: Watermarks): void {
  w.varint(reply.watermarks.length);
  for (const { slot, watermark } of reply.watermarks) {
    w.u16(slot);
    writeVector(w, watermark);
  }
  writeVector(w, reply.whole);
  w.varint(reply.rebuilding.length);
  for (const slot of reply.rebuilding) w.u16(slot);
}

function writeCopyPosition(w: ByteWriter, { slot, after }: CopyPosition): void {
  w.u16(slot);
  w.u8(after === undefined ? 0 : 1);
  if (after !== undefined) w.bytes(after);
}

function readCopyPosition(r: ByteReader): CopyPosition {
  return { slot: readSlot(r), after: r.u8() === 0 ? undefined : r.bytes() };
}

function readOptionalBytes(r: ByteReader): Buffer | undefined {
  const bytes = r.bytes();
  return bytes.length === 0 ? undefined : bytes;
}
