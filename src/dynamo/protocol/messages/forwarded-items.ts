// The encoding of fast-path requests that a node forwards in a batch (`coordinate-many`), and of
// their results (`coordinated-many`).
//
//   item     as in batch-items.ts; its bytes are   u8 0                            a get
//                                                  u8 1 | f64 expiry | value       a put
//   result   u8 0                                                      the request was not executed
//            u8 1 | varint receipt | context                           the key is missing
//            u8 2 | varint receipt | context | live value              the key was found
//            u8 3 | varint receipt | context | dot                     the put was written
//            u8 4 | varint receipt | context | dot | varint time       the same, with its time
//   reply    varint count | receipt* | bytes results | corrections: outcomes (outcome-codec.ts)
//            | varint item index of each correction
//   receipt  nodes | fallbacks | u8 durability | varint epoch
//   nodes    varint count | varint index*; the 20 bytes of a node id follow its first index
//
// The coordinator encodes each expected result immediately, in the order of the items. The few
// results that turn out differently are listed as corrections. Results refer to receipts by index,
// and receipts to node ids by index, because the requests of one batch share only a few receipts
// and ids.

import {
  ByteReader,
  type ByteSpan,
  type ByteWriter,
  badBytes,
  readMany,
} from '../../../base/bytes.ts';
import type { NodeId } from '../../../base/ids.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import { rankOfBlindWrite } from '../../causality/rank.ts';
import { readVector } from '../../causality/vector-format.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import { oneOf, readDot } from '../field-codec.ts';
import type { FastPathValue, GetOutcome, Receipt, WriteOutcome, WriteReceipt } from '../request.ts';
import type { BatchItems } from './batch-items.ts';
import type { CoordinatedMany } from './messages.ts';
import {
  DURABILITIES,
  NODE_ID_BYTES,
  readOutcomes,
  readValue,
  writeOutcomes,
} from './outcome-codec.ts';

export const OPERATIONS = { get: 0, put: 1 } as const;
export type Operation = keyof typeof OPERATIONS;
export const RESULTS = { notExecuted: 0, missing: 1, found: 2, written: 3, writtenAt: 4 } as const;

/** Size of a put item's header: the operation and the expiry. */
const PUT_HEAD_BYTES = 9;
const SETTLED = Promise.resolve();

export function addGetItem(items: BatchItems, key: KeySpan): void {
  const at = items.begin(key, 1);
  items.buffer[at] = OPERATIONS.get;
  items.end(at, at + 1);
}

export function addPutItem(items: BatchItems, key: KeySpan, value: FastPathValue): void {
  const at = items.begin(key, PUT_HEAD_BYTES + value.length);
  const { buffer } = items;
  buffer[at] = OPERATIONS.put;
  items.end(at, value.copyTo(buffer, buffer.writeDoubleBE(value.expiresAt, at + 1)));
}

/** Returns the operation of an item, or undefined if its bytes are malformed. */
export function readOperation({ bytes, from, length }: ByteSpan): Operation | undefined {
  if (length === 1 && bytes[from] === OPERATIONS.get) return 'get';
  if (length < PUT_HEAD_BYTES || bytes[from] !== OPERATIONS.put) return undefined;
  const expiresAt = bytes.readDoubleBE(from + 1);
  return Number.isSafeInteger(expiresAt) && expiresAt >= 0 ? 'put' : undefined;
}

/** Decodes a put item by pointing `value` at the value inside it. */
export function readPutItem(
  { bytes, from, length }: ByteSpan,
  value: FastPathValue,
): FastPathValue {
  value.expiresAt = bytes.readDoubleBE(from + 1);
  value.pointAt(bytes, from + PUT_HEAD_BYTES, length - PUT_HEAD_BYTES);
  return value;
}

/**
 * Returns the outcomes in the order of the items, with undefined for a request that was not
 * executed. Values are views of the response buffer. Throws BAD_BYTES.
 */
export function decodeOutcomes(reply: CoordinatedMany): (GetOutcome | WriteOutcome | undefined)[] {
  const receipts = reply.receipts.map(toSettledReceipt);
  const r = new ByteReader(reply.results);
  const outcomes: (GetOutcome | WriteOutcome | undefined)[] = [];
  while (r.left > 0) {
    const result = r.u8();
    if (result === RESULTS.notExecuted) outcomes.push(undefined);
    else
      outcomes.push(readResult(r, result, oneOf(receipts, r.varint(), 'receipt'), readVector(r)));
  }
  for (const [at, index] of reply.corrected.entries()) {
    if (index >= outcomes.length) throw badBytes(`a correction refers to unknown result ${index}`);
    const outcome = reply.corrections[at];
    const isWritten = outcome?.kind === 'ok';
    outcomes[index] = isWritten
      ? { ...outcome, receipt: toSettledReceipt(outcome.receipt) }
      : outcome;
  }
  return outcomes;
}

function readResult(
  r: ByteReader,
  result: number,
  receipt: WriteReceipt,
  context: VersionVector,
): GetOutcome | WriteOutcome {
  switch (result) {
    case RESULTS.missing:
      return { kind: 'missing', context, receipt };
    case RESULTS.found:
      return { kind: 'found', values: [readValue(r)], context, receipt };
    case RESULTS.written:
      return { kind: 'ok', dot: readDot(r), context, previous: undefined, receipt };
    case RESULTS.writtenAt: {
      const dot = readDot(r);
      const rank = rankOfBlindWrite(dot, r.varint());
      return { kind: 'ok', dot, context, previous: undefined, receipt, rank };
    }
    default:
      throw badBytes(`unknown result kind ${result}`);
  }
}

/**
 * Marks a receipt as settled, because the forwarding node never learns of replicas that acknowledge
 * after the response was sent.
 */
function toSettledReceipt({ nodes, fallbacks, durability, epoch }: Receipt): WriteReceipt {
  return { nodes, fallbacks, durability, epoch, settled: SETTLED };
}

export function writeCoordinatedMany(w: ByteWriter, reply: Omit<CoordinatedMany, 'kind'>): void {
  const ids: NodeId[] = [];
  const writeNodes = (nodes: readonly NodeId[]) => {
    w.varint(nodes.length);
    for (const id of nodes) {
      const index = ids.indexOf(id);
      w.varint(index < 0 ? ids.length : index);
      if (index >= 0) continue;
      ids.push(id);
      w.advanceTo(w.length + w.reserve(NODE_ID_BYTES).write(id, w.length, NODE_ID_BYTES, 'hex'));
    }
  };
  w.varint(reply.receipts.length);
  for (const { nodes, fallbacks, durability, epoch } of reply.receipts) {
    writeNodes(nodes);
    writeNodes(fallbacks);
    w.u8(DURABILITIES.indexOf(durability));
    w.varint(epoch);
  }
  w.bytes(reply.results);
  writeOutcomes(w, reply.corrections);
  for (const index of reply.corrected) w.varint(index);
}

export function readCoordinatedMany(r: ByteReader): CoordinatedMany {
  const ids: NodeId[] = [];
  const readNode = () => {
    const index = r.varint();
    if (index === ids.length) ids.push(r.raw(NODE_ID_BYTES).toString('hex') as NodeId);
    return oneOf(ids, index, 'node');
  };
  const receipts = readMany(r, () => ({
    nodes: readMany(r, readNode),
    fallbacks: readMany(r, readNode),
    durability: oneOf(DURABILITIES, r.u8(), 'durability'),
    epoch: r.varint(),
  }));
  const results = r.bytes();
  const corrections = readOutcomes(r);
  const corrected = corrections.map(() => r.varint());
  return { kind: 'coordinated-many', receipts, results, corrected, corrections };
}
