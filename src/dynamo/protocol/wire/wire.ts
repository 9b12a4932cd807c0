// The frame format between nodes. A header names the sender, its cluster, its epoch and its hybrid
// time; it is followed by all messages for the receiver from one event-loop tick. They share one
// header, one checksum and one system call. Since every frame names its cluster, a node of another
// cluster that reaches the wrong port is rejected immediately.
//
//   frame    u8 format = 14 │ u64 hybrid time │ u32 cluster tag │ u32 sender's node number
//            varint epoch │ the sender's release (release-field.ts)
//            u8 6 │ 16 bytes cluster UUID, both only if the sender has one
//            disk states (disk-state.ts), optional
//            u8 8 │ u48 cluster time, both optional │ message*
//   message  u8 direction: 1 request, 2 reply │ u32 request id │ message-codec.ts
//            u8 direction: 3 gossip │ u32 exchange │ membership/gossip-message.ts
//            u8 direction: 4 relay │ u32 request id │ varint count │ u32 node number* │ request
//            u8 direction: 5 relayed │ u32 request id │ u32 requester's node number │ request
//
// The receiver of a `relay` executes the request and forwards it, as `relayed`, to the members that
// the relay lists. Each of them replies to the requester directly. relayable.ts lists the requests
// that may be relayed.

import {
  type ByteReader,
  type ByteWriter,
  badBytes,
  copyUnpooled,
  readMany,
} from '../../../base/bytes.ts';
import { type ClusterId, UUID_BYTES } from '../../../base/ids.ts';
import { explainOldRelease, OWN_RELEASE, UNNUMBERED_RELEASE } from '../../../base/release.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { type GossipMessage, readGossip, writeGossip } from '../../membership/gossip-message.ts';
import { DISK_STATES_BYTES, type DiskStates, readDiskStates } from '../disk-state.ts';
import {
  BATCH_REPLIES,
  BATCH_REQUESTS,
  readReply,
  readRequest,
  writeReply,
  writeRequest,
} from '../messages/message-codec.ts';
import type { Reply, Request } from '../messages/messages.ts';
import { isRelayable, type RelayableRequest } from './relayable.ts';
import {
  decodeRelease,
  isUpgradeHeld,
  RELEASE_BYTES,
  readReleaseByte,
  writeRelease,
} from './release-field.ts';

const WIRE_FORMAT = 14;
const TIME_OFFSET = 1;
const REQUEST = 1;
const REPLY = 2;
const GOSSIP = 3;
const RELAY = 4;
const RELAYED = 5;
/** The byte that precedes the cluster UUID. No message begins with this byte. */
const UUID_MARK = Buffer.of(6);
/** The byte that precedes the cluster time. No message begins with this byte. */
const CLUSTER_TIME_MARK = Buffer.of(8);
const CLUSTER_TIME_BYTES = 6;
const DIRECTIONS = {
  request: REQUEST,
  reply: REPLY,
  gossip: GOSSIP,
  relay: RELAY,
  relayed: RELAYED,
} as const;

export const FRAME_HEADER_BYTES_MAX =
  27 + RELEASE_BYTES + UUID_BYTES + DISK_STATES_BYTES + 1 + CLUSTER_TIME_BYTES;

/** The part of a header that stays the same for all frames of a sender within an epoch. */
export interface SenderIdentity {
  /** First 32 bits of the cluster id. */
  readonly clusterTag: number;
  readonly sender: number;
  readonly epoch: number;
  /** The cluster UUID (identity/cluster-identity.ts). */
  readonly clusterUuid?: Buffer | undefined;
  /** The sender's release; defaults to this release. */
  readonly release?: number;
  readonly holdsUpgrade?: boolean;
  /** The suffix of the release field. A frame with disk states has none. */
  readonly suffix?: Buffer;
}

export interface FrameHeader extends SenderIdentity {
  readonly time: HybridTime;
  readonly release: number;
  readonly holdsUpgrade: boolean;
  readonly diskStates?: DiskStates;
  /** The sender's cluster time when the frame left (node/time/cluster-time.ts). */
  readonly clusterMs?: number;
}

export type Message =
  | { readonly kind: 'request'; readonly requestId: number; readonly request: Request }
  | { readonly kind: 'reply'; readonly requestId: number; readonly reply: Reply }
  | { readonly kind: 'gossip'; readonly requestId: number; readonly gossip: GossipMessage }
  | Relay
  | Relayed;

/** A request to execute and to forward to the members with these node numbers. */
export interface Relay {
  readonly kind: 'relay';
  readonly requestId: number;
  readonly targets: readonly number[];
  readonly request: RelayableRequest;
}

/** A forwarded request whose reply goes to the node with the number `requester`. */
export interface Relayed {
  readonly kind: 'relayed';
  readonly requestId: number;
  readonly requester: number;
  readonly request: RelayableRequest;
}

export function clusterTagOf(id: ClusterId): number {
  return Number.parseInt(id.slice(0, 8), 16);
}

/** Starts a frame. Disk states may follow. They and the time are set when the frame is sent. */
export function writeHeader(w: ByteWriter, senderIdentity: SenderIdentity): void {
  w.u8(WIRE_FORMAT);
  w.u32(0);
  w.u32(0);
  w.u32(senderIdentity.clusterTag);
  w.u32(senderIdentity.sender);
  const { clusterUuid, epoch, holdsUpgrade, release = OWN_RELEASE, suffix } = senderIdentity;
  w.varint(epoch);
  writeRelease(w, { release, holdsUpgrade, suffix });
  if (clusterUuid !== undefined) {
    w.raw(UUID_MARK);
    w.raw(clusterUuid);
  }
}

/** Sets the time of the frame that begins at the start of `w`. */
export function setTime(w: ByteWriter, time: HybridTime): void {
  w.patchU32(TIME_OFFSET, Math.floor(time / 2 ** 32));
  w.patchU32(TIME_OFFSET + 4, time >>> 0);
}

/** Writes room for the cluster time, and returns its offset. */
export function reserveClusterTime(w: ByteWriter): number {
  w.raw(CLUSTER_TIME_MARK);
  w.u16(0);
  w.u32(0);
  return w.length - CLUSTER_TIME_BYTES;
}

export function setClusterTime(frame: Buffer, at: number, clusterMs: number): void {
  frame.writeUIntBE(clusterMs, at, CLUSTER_TIME_BYTES);
}

export function writeMessage(w: ByteWriter, message: Message): void {
  w.u8(DIRECTIONS[message.kind]);
  w.u32(message.requestId);
  switch (message.kind) {
    case 'reply':
      writeReply(w, message.reply);
      return;
    case 'gossip':
      writeGossip(w, message.gossip);
      return;
    case 'relay':
      w.varint(message.targets.length);
      for (const target of message.targets) w.u32(target);
      break;
    case 'relayed':
      w.u32(message.requester);
      break;
    case 'request':
  }
  writeRequest(w, message.request);
}

/** Reads a frame header. Throws BAD_BYTES. */
export function readHeader(r: ByteReader): FrameHeader {
  const format = r.u8();
  if (format !== WIRE_FORMAT) {
    const why = `unsupported wire format ${format}; this node supports ${WIRE_FORMAT}`;
    const old = explainOldRelease('the sender', UNNUMBERED_RELEASE);
    throw badBytes(format < WIRE_FORMAT ? `${why}; ${old.why}. ${old.fix}` : why);
  }
  const time = r.u32() * 2 ** 32 + r.u32();
  if (time > Number.MAX_SAFE_INTEGER) throw badBytes('a hybrid time has more than 53 bits');
  const clusterTag = r.u32();
  const sender = r.u32();
  const epoch = r.varint();
  const length = r.varint();
  const leftAfterField = r.left - length;
  const releaseByte = readReleaseByte(r, length);
  const release = decodeRelease(releaseByte);
  const holdsUpgrade = isUpgradeHeld(releaseByte);
  const suffix = r.left > leftAfterField ? r.raw(r.left - leftAfterField) : undefined;
  const clusterUuid = r.skipIfNext(UUID_MARK) ? readUuid(r) : undefined;
  const diskStates = readDiskStates(r);
  if (diskStates === undefined) {
    return {
      time,
      clusterTag,
      sender,
      epoch,
      release,
      holdsUpgrade,
      clusterUuid,
      ...(suffix && { suffix }),
    };
  }
  if (!r.skipIfNext(CLUSTER_TIME_MARK)) {
    return { time, clusterTag, sender, epoch, release, holdsUpgrade, clusterUuid, diskStates };
  }
  const clusterMs = r.u48();
  return {
    time,
    clusterTag,
    sender,
    epoch,
    release,
    holdsUpgrade,
    clusterUuid,
    diskStates,
    clusterMs,
  };
}

/** Nearly all frames have the same UUID, so their headers share one buffer. */
let lastUuid: Buffer = Buffer.alloc(UUID_BYTES);

function readUuid(r: ByteReader): Buffer {
  if (!r.skipIfNext(lastUuid)) lastUuid = copyUnpooled(r.raw(UUID_BYTES));
  return lastUuid;
}

/**
 * Whether the message at this offset belongs to a batch. Its receiver copies what it keeps, so the
 * frame need not be copied for it.
 */
export function isBatchAt(frame: Buffer, at: number): boolean {
  const direction = frame[at];
  const kind = frame[at + 5] as number;
  if (direction === REQUEST) return BATCH_REQUESTS.includes(kind);
  return direction === REPLY && BATCH_REPLIES.includes(kind);
}

/** Reads the next message. Its buffers are views of the frame. Throws BAD_BYTES. */
export function readMessage(r: ByteReader): Message {
  const direction = r.u8();
  const requestId = r.u32();
  if (direction === REPLY) return { kind: 'reply', requestId, reply: readReply(r) };
  if (direction === REQUEST) return { kind: 'request', requestId, request: readRequest(r) };
  if (direction === GOSSIP) return { kind: 'gossip', requestId, gossip: readGossip(r) };
  if (direction === RELAY) {
    const targets = readMany(r, (each) => each.u32());
    return { kind: 'relay', requestId, targets, request: readRelayable(r) };
  }
  if (direction === RELAYED) {
    return { kind: 'relayed', requestId, requester: r.u32(), request: readRelayable(r) };
  }
  throw badBytes(`unknown message direction ${direction}`);
}

function readRelayable(r: ByteReader): RelayableRequest {
  const request = readRequest(r);
  if (isRelayable(request)) return request;
  throw badBytes(`a ${request.kind} request cannot be relayed`);
}
