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
// Bytes:  u8 kind: 1 digest, 2 answer, 3 closing, 4 answer with a clock
//   digest   varint wall clock of the sender │ stamps
//   answer   varint wall clock of the sender, only in kind 4 │ heartbeats │ stamps
//   closing  heartbeats
//
//   stamps      varint count │ stamp*
//   heartbeats  varint count │ heartbeat*
//   stamp       varint member │ varint generation │ varint 2 · version + hasLeft
//   heartbeat   stamp │ varint epoch │ u8 flags: 1 rejects writes │ u8 free disk space in per cent
//               varint timer lateness in ms │ varint requests per second
//               extension? │ report? │ lag*
//   extension   varint 2^21 + member │ varint round trip in ms
//               varint 2 · stalled groups + whether the member reports its conditions
//               varint hints │ u8 flags: 1 rebuilding │ u8 busy in per cent
//               varint data in per cent │ varint rejections per second
//   report      varint 2^22 + member │ varint conditions │ varint 2 · checksum of an index, or 0
//               link │ u8 0 │ u8 0 │ link │ link
//   link        varint 1 + the node number at the other end of a broken link, or 0
//   lag         varint 3 · 2^21 + member │ varint seconds │ u8 0
//               varint the number of a node in the data center that lags │ 4 · u8 0
//
// The load extension, the report and the lags are encoded and counted as the heartbeats of members
// that cannot exist, because node numbers have 21 bits. So earlier releases skip them. An empty
// report is left out.

import {
  type ByteReader,
  type ByteWriter,
  badBytes,
  readMany,
  varintBytes,
} from '../../base/bytes.ts';
import { sumOf } from '../../base/lists/sums.ts';

export type GossipMessage =
  | {
      readonly kind: 'digest';
      /** The sender's wall clock, which steers cluster time (node/time/clock-readings.ts). */
      readonly sentMs: number;
      readonly stamps: readonly Stamp[];
    }
  | {
      readonly kind: 'answer';
      /** The sender's wall clock, which is added when the answer leaves. */
      readonly sentMs?: number;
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
  /** Whether the member rejects writes, because its disk is full or unusable. */
  readonly rejectsWrites: boolean;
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
  /**
   * Event-loop utilization in per cent, including the wait for a processor. Undefined if no
   * heartbeat was received yet.
   */
  readonly busyPercent: number | undefined;
  /**
   * Percentage of the member's disk that its data uses. The rest is free or used by other files.
   */
  readonly dataPercent: number;
  /** Rate of reads and writes that the member has rejected for load in the last seconds. */
  readonly refusedPerSecond: number;
  /** Whether the member is rebuilding its replicas after data loss. */
  readonly isRebuilding: boolean;
  /** Number of hints that the member stores for nodes that missed writes. */
  readonly hints: number;
  /** Number of replica groups that the member leads without making progress. */
  readonly stalledGroups: number;
  /** Absent if no heartbeat was received yet. */
  readonly report?: SelfReport;
}

/** What is wrong with a member, as only that member can tell. */
export interface SelfReport {
  /** One bit for each kind of condition (node/conditions/reported-conditions.ts). */
  readonly conditions: number;
  /** The node numbers of up to BROKEN_LINKS_MAX running members with which it exchanges no data. */
  readonly brokenLinks: readonly number[];
  /** Names the search index of a condition. */
  readonly indexChecksum?: number;
  /** The data centers that are behind the member's writes; absent if none is. */
  readonly lags?: readonly ReportedLag[];
}

export interface ReportedLag {
  /** The number of any node in the data center. */
  readonly node: number;
  readonly seconds: number;
}

export const BROKEN_LINKS_MAX = 3;

const EMPTY_REPORT: SelfReport = { conditions: 0, brokenLinks: [] };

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
  rejectsWrites: false,
  freePercent: 255,
  lateMs: 0,
  requestsPerSecond: 0,
  ...NO_LOAD_EXTENSION,
};

const KINDS = ['digest', 'answer', 'closing', 'answer with a clock'] as const;
const REJECTS_WRITES = 1;
/** Offsets that are added to a member's node number to mark the entries that follow it. */
const EXTENSION_OFFSET = 2 ** 21;
const REPORT_OFFSET = 2 ** 22;
const LAG_OFFSET = 3 * 2 ** 21;
/**
 * Maximum generation: milliseconds up to the year 10889. A refuted generation plus one can still be
 * encoded.
 */
const GENERATION_MAX = 2 ** 48;
/** Maximum size of a message's kind, clock and two counts. */
export const MESSAGE_OVERHEAD_BYTES = 20;

export function writeGossip(w: ByteWriter, message: GossipMessage): void {
  const hasClock = message.kind === 'answer' && message.sentMs !== undefined;
  w.u8(KINDS.indexOf(hasClock ? 'answer with a clock' : message.kind) + 1);
  switch (message.kind) {
    case 'digest':
      w.varint(message.sentMs);
      writeStamps(w, message.stamps);
      return;
    case 'answer':
      if (message.sentMs !== undefined) w.varint(message.sentMs);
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
      return { kind, sentMs: r.varint(), stamps: readMany(r, readStamp) };
    case 'answer':
      return { kind, heartbeats: readHeartbeats(r), wanted: readMany(r, readStamp) };
    case 'answer with a clock': {
      const sentMs = r.varint();
      const heartbeats = readHeartbeats(r);
      return { kind: 'answer', sentMs, heartbeats, wanted: readMany(r, readStamp) };
    }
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
  return sumOf(entriesOf(heartbeat), (entry) => entryBytes(entry));
}

function entryBytes(entry: Heartbeat): number {
  const { epoch, load } = entry;
  const loadBytes = 2 + varintBytes(load.lateMs) + varintBytes(load.requestsPerSecond);
  return stampBytes(entry) + varintBytes(epoch) + loadBytes;
}

/**
 * Returns a heartbeat, followed by the entries that carry its extension, its report and its lags.
 */
function entriesOf(heartbeat: Heartbeat): Heartbeat[] {
  const { member, load } = heartbeat;
  if (load.busyPercent === undefined) return [heartbeat];
  const entries = [heartbeat, encodeExtension(member, load)];
  const { report = EMPTY_REPORT } = load;
  const isEmpty = report.conditions === 0 && report.brokenLinks.length === 0;
  if (!isEmpty) entries.push(encodeReport(member, report));
  for (const lag of report.lags ?? []) entries.push(encodeLag(member, lag));
  return entries;
}

function encodeExtension(member: number, load: Load): Heartbeat {
  return {
    member: EXTENSION_OFFSET + member,
    generation: load.roundTripMs,
    version: load.stalledGroups,
    hasLeft: load.report !== undefined,
    epoch: load.hints,
    load: {
      ...IDLE,
      rejectsWrites: load.isRebuilding,
      freePercent: load.busyPercent ?? 0,
      lateMs: load.dataPercent,
      requestsPerSecond: load.refusedPerSecond,
    },
  };
}

function encodeReport(member: number, report: SelfReport): Heartbeat {
  const { conditions, brokenLinks, indexChecksum = 0 } = report;
  const [first = 0, second = 0, third = 0] = brokenLinks.map((number) => number + 1);
  return {
    member: REPORT_OFFSET + member,
    generation: conditions,
    version: indexChecksum,
    hasLeft: false,
    epoch: first,
    load: { ...IDLE, freePercent: 0, lateMs: second, requestsPerSecond: third },
  };
}

function encodeLag(member: number, { node, seconds }: ReportedLag): Heartbeat {
  return {
    member: LAG_OFFSET + member,
    generation: seconds,
    version: 0,
    hasLeft: false,
    epoch: node,
    load: { ...IDLE, freePercent: 0 },
  };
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
  const entries = heartbeats.flatMap(entriesOf);
  w.varint(entries.length);
  for (const entry of entries) {
    const { epoch, load } = entry;
    writeStamp(w, entry);
    w.varint(epoch);
    w.u8(load.rejectsWrites ? REJECTS_WRITES : 0);
    w.u8(load.freePercent);
    w.varint(load.lateMs);
    w.varint(load.requestsPerSecond);
  }
}

function readStamp(r: ByteReader): Stamp {
  const member = r.varint();
  const generation = r.varint();
  const state = r.varint();
  if (generation > GENERATION_MAX) throw badBytes('a generation has more than 48 bits');
  return { member, generation, version: Math.floor(state / 2), hasLeft: state % 2 === 1 };
}

/** Reads heartbeats, merging each extension, report and lag into the preceding heartbeat. */
function readHeartbeats(r: ByteReader): Heartbeat[] {
  const heartbeats: Heartbeat[] = [];
  for (const entry of readMany(r, readHeartbeat)) {
    const last = heartbeats.at(-1);
    if (entry.member < EXTENSION_OFFSET) heartbeats.push(entry);
    else if (last !== undefined) {
      const added = decodeAddition(entry, last);
      heartbeats[heartbeats.length - 1] = { ...last, load: { ...last.load, ...added } };
    }
  }
  return heartbeats;
}

function decodeAddition(entry: Heartbeat, { load, member }: Heartbeat): Partial<Load> {
  const offset = entry.member - member;
  if (offset === EXTENSION_OFFSET) return decodeExtension(entry);
  if (offset === REPORT_OFFSET) return { report: decodeReport(entry) };
  if (offset !== LAG_OFFSET) return {};
  const { report = EMPTY_REPORT } = load;
  const lags = [...(report.lags ?? []), { node: entry.epoch, seconds: entry.generation }];
  return { report: { ...report, lags } };
}

function decodeExtension({ epoch, generation, hasLeft, load, version }: Heartbeat): Partial<Load> {
  const extension = {
    busyPercent: load.freePercent,
    dataPercent: load.lateMs,
    refusedPerSecond: load.requestsPerSecond,
    isRebuilding: load.rejectsWrites,
    hints: epoch,
    stalledGroups: version,
    roundTripMs: generation,
  };
  return hasLeft ? { ...extension, report: EMPTY_REPORT } : extension;
}

function decodeReport({ epoch, generation, load, version }: Heartbeat): SelfReport {
  const links = [epoch, load.lateMs, load.requestsPerSecond];
  const brokenLinks = links.filter(Boolean).map((link) => link - 1);
  return { conditions: generation, brokenLinks, ...(version > 0 && { indexChecksum: version }) };
}

function readHeartbeat(r: ByteReader): Heartbeat {
  const stamp = readStamp(r);
  const epoch = r.varint();
  const flags = r.u8();
  const freePercent = r.u8();
  if (flags > REJECTS_WRITES) throw badBytes(`invalid heartbeat flags ${flags}`);
  const rejectsWrites = flags === REJECTS_WRITES;
  const lateMs = r.varint();
  const requestsPerSecond = r.varint();
  const load = { rejectsWrites, freePercent, lateMs, requestsPerSecond, ...NO_LOAD_EXTENSION };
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
