// The three messages of an exchange between two members, after van Renesse, Dumitriu, Gough and
// Thomas: "Efficient Reconciliation and Flow Control for Anti-Entropy Protocols" (Scuttlebutt,
// LADIS 2008):
//
//   A ── digest: A's versions of some members' heartbeats ──────────────────────> B
//   A <── answer: B's newer heartbeats, and a list of those that B wants ──────── B
//   A ── closing: the heartbeats that B wanted ─────────────────────────────────> B
//
// The answer proves to A that B is alive and both directions work; the closing proves the same to
// B, and is left out if B asked for nothing. A node that stops sends a closing without a preceding
// exchange.
//
// Bytes:  u8 kind: 1 digest, 2 answer, 3 closing
//   digest   varint wall clock of the sender │ stamps
//   answer   heartbeats │ stamps
//   closing  heartbeats
//
//   stamps      varint count │ stamp*
//   heartbeats  varint count │ heartbeat*
//   stamp       varint member │ varint generation │ varint 2 · version + hasLeft
//   heartbeat   stamp │ varint epoch │ u8 flags: 1 disk full │ u8 free disk space in per cent
//               varint timer lateness in ms │ varint requests per second │ extension?
//   extension   varint 2^21 + member │ varint round trip in ms │ varint 2 · stalled groups
//               varint hints │ u8 flags: 1 rebuilding │ u8 busy in per cent
//               varint data in per cent │ varint rejections per second
//
// The load extension is encoded and counted as the heartbeat of a member that cannot exist, because
// node numbers have 21 bits.

import { type ByteReader, type ByteWriter, badBytes } from '../base/bytes.ts';

export type GossipMessage =
  | {
      readonly kind: 'digest';
      /** The sender's wall clock, which receivers use to estimate how late other messages are. */
      readonly sentMs: number;
      readonly stamps: readonly Stamp[];
    }
  | {
      readonly kind: 'answer';
      readonly heartbeats: readonly Heartbeat[];
      /** The members whose heartbeats the sender wants, each with the stamp that the sender has. */
      readonly wanted: readonly Stamp[];
    }
  | { readonly kind: 'closing'; readonly heartbeats: readonly Heartbeat[] };

/**
 * Identifies one version of a heartbeat. Generation 0 and version 0 mean that no heartbeat was
 * received.
 */
export interface Stamp {
  /** The 21-bit number of the node, as in its dots (topology/topology.ts). */
  readonly member: number;
  readonly generation: number;
  readonly version: number;
  /** Whether the process announced that it was stopping. */
  readonly hasLeft: boolean;
}

/**
 * What a member reports about itself. Only the member creates its heartbeats, so they are never
 * merged: the later heartbeat replaces the earlier. They are ordered by generation, then by
 * `hasLeft`, then by version.
 *
 * A generation is one run of a node's process, named after the wall clock at its start (SWIM calls
 * it incarnation). A version counts rounds of gossip. Nothing follows `hasLeft` within a
 * generation, so delayed messages cannot bring the member back; only its next start can.
 */
export interface Heartbeat extends Stamp {
  /** Epoch of the newest topology that the member knows. */
  readonly epoch: number;
  readonly load: Load;
}

export interface Load {
  /** Whether the member rejects writes because its disk is full. */
  readonly isDiskFull: boolean;
  /** Free disk space in per cent; 255 if unknown. */
  readonly freePercent: number;
  /**
   * How late the member's timers fire, in milliseconds: the delay that a busy event loop adds to
   * requests.
   */
  readonly lateMs: number;
  /** The median response time of the other nodes of its data center, as the member measures it. */
  readonly roundTripMs: number;
  /** Rate of reads and writes that the member has coordinated since its previous round. */
  readonly requestsPerSecond: number;
  /** Event-loop utilization in per cent. Undefined if no heartbeat was received yet. */
  readonly busyPercent: number | undefined;
  /**
   * Percentage of the member's disk that its data uses. The rest is free or used by other files.
   */
  readonly dataPercent: number;
  /** Rate of reads and writes that the member has rejected since its previous round. */
  readonly refusedPerSecond: number;
  /** Whether the member is rebuilding its replicas after data loss. */
  readonly isRebuilding: boolean;
  /** Number of hints that the member stores for nodes that missed writes. */
  readonly hints: number;
  /** Number of replica groups that the member leads without making progress. */
  readonly stalledGroups: number;
}

const NO_LOAD_EXTENSION = {
  busyPercent: undefined,
  dataPercent: 0,
  refusedPerSecond: 0,
  isRebuilding: false,
  hints: 0,
  stalledGroups: 0,
  roundTripMs: 0,
} as const;

export const IDLE: Load = {
  isDiskFull: false,
  freePercent: 255,
  lateMs: 0,
  requestsPerSecond: 0,
  ...NO_LOAD_EXTENSION,
};

const KINDS = ['digest', 'answer', 'closing'] as const;
const DISK_FULL = 1;
const REBUILDING = 1;
/** Offset added to a member's node number to mark its load extension. */
const EXTENSION_OFFSET = 2 ** 21;
/**
 * Maximum generation: milliseconds up to the year 10889. A refuted generation plus one can still be
 * encoded.
 */
const GENERATION_MAX = 2 ** 48;
/** Maximum size of a message's kind, clock and two counts. */
export const MESSAGE_OVERHEAD_BYTES = 20;

export function writeGossip(w: ByteWriter, message: GossipMessage): void {
  w.u8(KINDS.indexOf(message.kind) + 1);
  switch (message.kind) {
    case 'digest':
      w.varint(message.sentMs);
      writeStamps(w, message.stamps);
      return;
    case 'answer':
      writeHeartbeats(w, message.heartbeats);
      writeStamps(w, message.wanted);
      return;
    case 'closing':
      writeHeartbeats(w, message.heartbeats);
      return;
  }
}

/** Decodes a gossip message. Throws BAD_BYTES. */
export function readGossip(r: ByteReader): GossipMessage {
  const number = r.u8();
  const kind = KINDS[number - 1];
  switch (kind) {
    case 'digest':
      return { kind, sentMs: r.varint(), stamps: readAll(r, readStamp) };
    case 'answer':
      return { kind, heartbeats: readHeartbeats(r), wanted: readAll(r, readStamp) };
    case 'closing':
      return { kind, heartbeats: readHeartbeats(r) };
    default:
      throw badBytes(`unknown gossip message kind ${number}`);
  }
}

export function stampBytes({ member, generation, version }: Stamp): number {
  return varintBytes(member) + varintBytes(generation) + varintBytes(version * 2);
}

export function heartbeatBytes(heartbeat: Heartbeat): number {
  const { epoch, load } = heartbeat;
  const loadBytes = 2 + varintBytes(load.lateMs) + varintBytes(load.requestsPerSecond);
  return stampBytes(heartbeat) + varintBytes(epoch) + loadBytes + extensionBytes(heartbeat);
}

function extensionBytes({ member, load }: Heartbeat): number {
  if (load.busyPercent === undefined) return 0;
  const { dataPercent, refusedPerSecond, hints } = load;
  const figures = varintBytes(dataPercent) + varintBytes(refusedPerSecond) + varintBytes(hints);
  return stampBytes(extensionStampOf(member, load)) + 2 + figures;
}

function extensionStampOf(member: number, { roundTripMs, stalledGroups }: Load): Stamp {
  return {
    member: EXTENSION_OFFSET + member,
    generation: roundTripMs,
    version: stalledGroups,
    hasLeft: false,
  };
}

export function messageBytes(message: GossipMessage): number {
  let bytes = MESSAGE_OVERHEAD_BYTES;
  const stamps = message.kind === 'digest' ? message.stamps : [];
  const wanted = message.kind === 'answer' ? message.wanted : stamps;
  for (const stamp of wanted) bytes += stampBytes(stamp);
  if (message.kind === 'digest') return bytes;
  for (const heartbeat of message.heartbeats) bytes += heartbeatBytes(heartbeat);
  return bytes;
}

function varintBytes(value: number): number {
  let bytes = 1;
  for (let rest = value; rest >= 0x80; rest = Math.floor(rest / 0x80)) bytes += 1;
  return bytes;
}

function writeStamps(w: ByteWriter, stamps: readonly Stamp[]): void {
  w.varint(stamps.length);
  for (const stamp of stamps) writeStamp(w, stamp);
}

function writeStamp(w: ByteWriter, { member, generation, version, hasLeft }: Stamp): void {
  w.varint(member);
  w.varint(generation);
  w.varint(version * 2 + (hasLeft ? 1 : 0));
}

function writeHeartbeats(w: ByteWriter, heartbeats: readonly Heartbeat[]): void {
  const extended = heartbeats.filter(({ load }) => load.busyPercent !== undefined);
  w.varint(heartbeats.length + extended.length);
  for (const heartbeat of heartbeats) {
    const { epoch, load } = heartbeat;
    writeStamp(w, heartbeat);
    w.varint(epoch);
    w.u8(load.isDiskFull ? DISK_FULL : 0);
    w.u8(load.freePercent);
    w.varint(load.lateMs);
    w.varint(load.requestsPerSecond);
    if (load.busyPercent !== undefined) writeExtension(w, heartbeat);
  }
}

function writeExtension(w: ByteWriter, { member, load }: Heartbeat): void {
  writeStamp(w, extensionStampOf(member, load));
  w.varint(load.hints);
  w.u8(load.isRebuilding ? REBUILDING : 0);
  w.u8(load.busyPercent ?? 0);
  w.varint(load.dataPercent);
  w.varint(load.refusedPerSecond);
}

/** Reads entries one by one, so that a malformed count cannot cause a large allocation. */
function readAll<T>(r: ByteReader, readOne: (r: ByteReader) => T): T[] {
  const count = r.varint();
  const all: T[] = [];
  for (let i = 0; i < count; i++) all.push(readOne(r));
  return all;
}

function readStamp(r: ByteReader): Stamp {
  const member = r.varint();
  const generation = r.varint();
  const state = r.varint();
  if (generation > GENERATION_MAX) throw badBytes('a generation has more than 48 bits');
  return { member, generation, version: Math.floor(state / 2), hasLeft: state % 2 === 1 };
}

/** Reads heartbeats, merging each load extension into the preceding heartbeat. */
function readHeartbeats(r: ByteReader): Heartbeat[] {
  const heartbeats: Heartbeat[] = [];
  for (const each of readAll(r, readHeartbeat)) {
    const last = heartbeats.at(-1);
    if (each.member < EXTENSION_OFFSET) heartbeats.push(each);
    else if (last?.member === each.member - EXTENSION_OFFSET) {
      heartbeats[heartbeats.length - 1] = {
        ...last,
        load: { ...last.load, ...decodeExtension(each) },
      };
    }
  }
  return heartbeats;
}

function decodeExtension({ epoch, generation, load, version }: Heartbeat): Partial<Load> {
  return {
    busyPercent: load.freePercent,
    dataPercent: load.lateMs,
    refusedPerSecond: load.requestsPerSecond,
    isRebuilding: load.isDiskFull,
    hints: epoch,
    stalledGroups: version,
    roundTripMs: generation,
  };
}

function readHeartbeat(r: ByteReader): Heartbeat {
  const stamp = readStamp(r);
  const epoch = r.varint();
  const flags = r.u8();
  const freePercent = r.u8();
  if (flags > DISK_FULL) throw badBytes(`invalid heartbeat flags ${flags}`);
  const isDiskFull = flags === DISK_FULL;
  const lateMs = r.varint();
  const requestsPerSecond = r.varint();
  const load = { isDiskFull, freePercent, lateMs, requestsPerSecond, ...NO_LOAD_EXTENSION };
  return { ...stamp, epoch, load };
}

export function isLater(a: Stamp, b: Stamp): boolean {
  if (a.generation !== b.generation) return a.generation > b.generation;
  if (a.hasLeft !== b.hasLeft) return a.hasLeft;
  return a.version > b.version;
}

/**
 * Returns how outdated `known` is. If not all heartbeats fit into a message, those with the largest
 * gaps are sent first.
 */
export function gapBetween(newest: Stamp, known: Stamp): number {
  if (newest.generation !== known.generation || newest.hasLeft !== known.hasLeft) return Infinity;
  return newest.version - known.version;
}
