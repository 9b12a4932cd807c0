// Encodes the outcomes of reads and writes that one node coordinated for another, as well as
// consistency levels and request progress. message-codec.ts encodes everything else.
//
//   got       0 found      vector context │ receipt │ varint count │ value* │ merge
//             1 missing    vector context │ receipt
//             2 no-answer  progress │ u8 reason: 0 too few replicas, 1 all are behind the requested
//                          version, 2 some are being rebuilt
//   wrote     0 ok         u8 present + previous value │ dot │ vector context │ receipt
//             1 condition-failed  u8 present + value
//             2 not-applied, 3 indeterminate  progress
//             4 ranked     as 0 │ rank (field-codec.ts)
//   outcomes  varint count │ (u8: 0 not done, 1 got, 2 wrote │ outcome)*
//   progress  varint needed │ varint got │ text data center of the counted replicas, empty for all
//   value     varint expiry │ dot │ 00 01, for a collection; 00 02 and an excerpt, for a part of a
//             string (string-messages.ts) │ varint hybrid time │ bytes value
//   merge     0 none; 1 merged: varint number of siblings; 2 not merged: text reason
//   dot       varint actor: node number × 2^32 + incarnation │ varint counter
//   receipt   nodes │ nodes: the fallbacks among them │ u8 durability: 0 fsync, 1 interval,
//             2 fsync with a token │ varint epoch │ varint token, if there is one
//   nodes     varint count │ (node id, 20 bytes)*
//   level     0 the keyspace's default; 1 │ varint number; 2 one; 3 quorum; 4 local-quorum;
//             5 each-quorum; 6 all

import { type ByteReader, type ByteWriter, badBytes, readMany } from '../../../base/bytes.ts';
import type { NodeId } from '../../../base/ids.ts';
import { readVector, writeVector } from '../../causality/vector-format.ts';
import { type ConsistencyLevel, LEVEL_NAMES } from '../consistency-level.ts';
import { oneOf, RANK, readDot, writeDot } from '../field-codec.ts';
import type { Durability } from '../keyspace.ts';
import type { Progress } from '../quorum-requirement.ts';
import type { GetOutcome, LiveValue, MergeReport, Receipt } from '../request.ts';
import type { RemoteWriteOutcome } from './messages.ts';
import { EXCERPT } from './string-messages.ts';

const GET_OUTCOMES = ['found', 'missing', 'no-answer'] as const;
const WRITE_OUTCOMES = [
  'ok',
  'condition-failed',
  'not-applied',
  'indeterminate',
  'ranked',
] as const;
const NO_RESPONSE_REASONS = [undefined, 'isBehind', 'isRebuilding', 'isUndecided'] as const;
const MERGE_REPORTS = [undefined, 'merged', 'unmerged'] as const;
export const DURABILITIES = ['fsync', 'interval'] as const satisfies readonly Durability[];
/** A durability byte that means `fsync` followed by a token. Linearizable keyspaces use it. */
const FSYNC_WITH_TOKEN = 2;
const VALUE_KINDS = ['string', 'collection', 'excerpt'] as const;
export const NODE_ID_BYTES = 20;

export function writeGetOutcome(w: ByteWriter, outcome: GetOutcome): void {
  w.u8(GET_OUTCOMES.indexOf(outcome.kind));
  if (outcome.kind === 'no-answer') {
    writeProgress(w, outcome);
    w.u8(NO_RESPONSE_REASONS.findLastIndex((why) => why === undefined || outcome[why] === true));
    return;
  }
  writeVector(w, outcome.context);
  writeReceipt(w, outcome.receipt);
  if (outcome.kind === 'missing') return;
  w.varint(outcome.values.length);
  for (const value of outcome.values) writeValue(w, value);
  writeMergeReport(w, outcome.merge);
}

export function readGetOutcome(r: ByteReader): GetOutcome {
  const kind = oneOf(GET_OUTCOMES, r.u8(), 'get outcome');
  if (kind === 'no-answer') {
    const counts = readProgress(r);
    const why = oneOf(NO_RESPONSE_REASONS, r.u8(), 'reason');
    return why === undefined ? { kind, ...counts } : { kind, ...counts, [why]: true };
  }
  const context = readVector(r);
  const receipt = readReceipt(r);
  if (kind === 'missing') return { kind, context, receipt };
  const values = readMany(r, readValue);
  const merge = readMergeReport(r);
  return merge === undefined
    ? { kind, context, receipt, values }
    : { kind, context, receipt, values, merge };
}

export function writeWriteOutcome(w: ByteWriter, outcome: RemoteWriteOutcome): void {
  const rank = outcome.kind === 'ok' ? outcome.rank : undefined;
  w.u8(WRITE_OUTCOMES.indexOf(rank === undefined ? outcome.kind : 'ranked'));
  if (outcome.kind === 'not-applied' || outcome.kind === 'indeterminate') {
    writeProgress(w, outcome);
    return;
  }
  w.u8(outcome.previous === undefined ? 0 : 1);
  if (outcome.previous !== undefined) writeValue(w, outcome.previous);
  if (outcome.kind === 'condition-failed') return;
  writeDot(w, outcome.dot);
  writeVector(w, outcome.context);
  writeReceipt(w, outcome.receipt);
  if (rank !== undefined) RANK.write(w, rank);
}

export function readWriteOutcome(r: ByteReader): RemoteWriteOutcome {
  const kind = oneOf(WRITE_OUTCOMES, r.u8(), 'write outcome');
  if (kind === 'not-applied' || kind === 'indeterminate') return { kind, ...readProgress(r) };
  const previous = r.u8() === 0 ? undefined : readValue(r);
  if (kind === 'condition-failed') return { kind, previous };
  const written = { previous, dot: readDot(r), context: readVector(r), receipt: readReceipt(r) };
  return kind === 'ok' ? { kind, ...written } : { kind: 'ok', ...written, rank: RANK.read(r) };
}

type Outcomes = readonly (GetOutcome | RemoteWriteOutcome | undefined)[];

const NOT_DONE = 0;
const GOT = 1;
const WROTE = 2;

/** Writes a mixed list of read and write outcomes. */
export function writeOutcomes(w: ByteWriter, outcomes: Outcomes): void {
  w.varint(outcomes.length);
  for (const outcome of outcomes) {
    if (outcome === undefined) w.u8(NOT_DONE);
    else if (isReadOutcome(outcome)) {
      w.u8(GOT);
      writeGetOutcome(w, outcome);
    } else {
      w.u8(WROTE);
      writeWriteOutcome(w, outcome);
    }
  }
}

export function readOutcomes(r: ByteReader): Outcomes {
  return readMany(r, (each) => {
    const kind = each.u8();
    if (kind === GOT) return readGetOutcome(each);
    return kind === WROTE ? readWriteOutcome(each) : undefined;
  });
}

function isReadOutcome(outcome: GetOutcome | RemoteWriteOutcome): outcome is GetOutcome {
  return GET_OUTCOMES.some((kind) => kind === outcome.kind);
}

function writeMergeReport(w: ByteWriter, report: MergeReport | undefined): void {
  w.u8(MERGE_REPORTS.indexOf(report?.kind));
  if (report?.kind === 'merged') w.varint(report.siblingsCount);
  else if (report?.kind === 'unmerged') w.text(report.why);
}

function readMergeReport(r: ByteReader): MergeReport | undefined {
  const kind = oneOf(MERGE_REPORTS, r.u8(), 'merge report');
  if (kind === undefined) return undefined;
  return kind === 'merged' ? { kind, siblingsCount: r.varint() } : { kind, why: r.text() };
}

export function writeValue(w: ByteWriter, live: LiveValue): void {
  w.varint(live.expiresAt);
  writeDot(w, live.dot);
  // The time 0 announces a flag and the real time. Earlier releases write no value at time 0.
  const kind = live.isCollection ? 'collection' : live.excerpt ? 'excerpt' : 'string';
  if (kind !== 'string' || live.time === 0) w.u16(VALUE_KINDS.indexOf(kind));
  if (live.excerpt !== undefined) EXCERPT.write(w, live.excerpt);
  w.varint(live.time);
  w.bytes(live.value);
}

export function readValue(r: ByteReader): LiveValue {
  const expiresAt = r.varint();
  const dot = readDot(r);
  const time = r.varint();
  if (time !== 0) return { expiresAt, dot, time, value: r.bytes() };
  const kind = oneOf(VALUE_KINDS, r.u8(), 'kind of value');
  const excerpt = kind === 'excerpt' ? EXCERPT.read(r) : undefined;
  const live = { expiresAt, dot, time: r.varint(), value: r.bytes() };
  if (kind === 'collection') return { ...live, isCollection: true };
  return excerpt === undefined ? live : { ...live, excerpt };
}

export function writeReceipt(w: ByteWriter, receipt: Receipt): void {
  const { nodes, fallbacks, durability, epoch, token } = receipt;
  writeNodes(w, nodes);
  writeNodes(w, fallbacks);
  w.u8(token === undefined ? DURABILITIES.indexOf(durability) : FSYNC_WITH_TOKEN);
  w.varint(epoch);
  if (token !== undefined) w.varint(token);
}

export function readReceipt(r: ByteReader): Receipt {
  const nodes = readNodes(r);
  const fallbacks = readNodes(r);
  const kind = r.u8();
  const replicas = { nodes, fallbacks };
  if (kind === FSYNC_WITH_TOKEN) {
    return { ...replicas, durability: 'fsync', epoch: r.varint(), token: r.varint() };
  }
  return { ...replicas, durability: oneOf(DURABILITIES, kind, 'durability'), epoch: r.varint() };
}

function writeNodes(w: ByteWriter, nodes: readonly NodeId[]): void {
  w.varint(nodes.length);
  for (const node of nodes) w.raw(Buffer.from(node, 'hex'));
}

function readNodes(r: ByteReader): NodeId[] {
  return readMany(r, (each) => each.raw(NODE_ID_BYTES).toString('hex') as NodeId);
}

// Consistency levels, and the progress of requests.

const NONE = 0;
const NUMBER = 1;
const NAMED = 2;

/** Writes a consistency level. `undefined` means the keyspace's default level. */
export function writeLevel(w: ByteWriter, level: ConsistencyLevel | undefined): void {
  if (level === undefined) w.u8(NONE);
  else if (typeof level === 'string') w.u8(NAMED + LEVEL_NAMES.indexOf(level));
  else {
    w.u8(NUMBER);
    w.varint(level);
  }
}

/** Reads a consistency level. Throws BAD_BYTES if the level is unknown. */
export function readLevel(r: ByteReader): ConsistencyLevel | undefined {
  const kind = r.u8();
  if (kind === NONE) return undefined;
  if (kind === NUMBER) return r.varint();
  const name = LEVEL_NAMES[kind - NAMED];
  if (name === undefined) throw badBytes(`unknown consistency level ${kind}`);
  return name;
}

export function writeProgress(w: ByteWriter, { needed, got, dataCenter }: Progress): void {
  w.varint(needed);
  w.varint(got);
  w.text(dataCenter ?? '');
}

export function readProgress(r: ByteReader): Progress {
  const counts = { needed: r.varint(), got: r.varint() };
  const dataCenter = r.text();
  return dataCenter === '' ? counts : { ...counts, dataCenter };
}
