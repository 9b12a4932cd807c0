// Replies that list the elements of a collection. As objects, ten million elements would take
// gigabytes on the leader, and again on the client's node. So a long reply is encoded step by step,
// and travels as bytes. Only scripts and HTTP need its elements as values.

import { type MaybeSteps, STEP_ELEMENTS, type Steps } from '../../../parts/datatypes/steps.ts';
import { type Call, protocolOf, type Transaction } from '../call.ts';
import { flatten, map, type Reply } from './reply.ts';
import { RespWriter } from './resp-writer.ts';

/** In `map` and `pairs` each element is an array of two items. RESP2 flattens both shapes. */
type Shape = 'array' | 'set' | 'map' | 'pairs';

export interface Elements {
  readonly shape: Shape;
  readonly count: number;
  /** Returns the elements from index `start` to before `end`. */
  slice(start: number, end: number): readonly Reply[];
}

const RESP3_TYPES = { array: '*', set: '~', map: '%', pairs: '*' };
const LINE_FEED = 0x0a;
/** Large elements are read in shorter steps, so that a refused reply has loaded few more pages. */
const STEP_BYTES = 4 * 1024 * 1024;

/** Throws ReplyTooLarge. */
export function elementsReply(call: Call, elements: Elements): MaybeSteps<Reply> {
  const { shape, count } = elements;
  const { replySize } = call.transaction as Transaction;
  const step = Math.min(STEP_ELEMENTS, Math.ceil(STEP_BYTES / (replySize.elementBytes + 1)));
  if (count > step) {
    const mayEncode = count > STEP_ELEMENTS && call.script === undefined && !call.caller.isHttp;
    return (mayEncode ? encodeElements : collectElements)(call, elements, step);
  }
  const reply = shaped(shape, count > 0 ? elements.slice(0, count) : [], protocolOf(call));
  replySize.add(reply);
  return reply;
}

function* collectElements(call: Call, elements: Elements, step: number): Steps<Reply> {
  const { shape, count } = elements;
  const { replySize } = call.transaction as Transaction;
  const protocol = protocolOf(call);
  const all: Reply[] = [];
  for (let start = 0; start < count; start += step) {
    if (start > 0) yield;
    const part = elements.slice(start, Math.min(count, start + step));
    replySize.add(shaped(shape, part, protocol));
    all.push(...part);
  }
  return shaped(shape, all, protocol);
}

function* encodeElements(call: Call, elements: Elements, step: number): Steps<Reply> {
  const { shape, count } = elements;
  const { replySize } = call.transaction as Transaction;
  const { protocol } = call.caller;
  const itemCount = shape === 'map' || shape === 'pairs' ? 2 * count : count;
  const header = protocol === 3 ? `${RESP3_TYPES[shape]}${count}` : `*${itemCount}`;
  const parts: Uint8Array[] = [Buffer.from(`${header}\r\n`)];
  const partAt = (start: number) => {
    return shaped(shape, elements.slice(start, Math.min(count, start + step)), protocol);
  };
  const encode = (part: Reply) => {
    const bytes = RespWriter.encode(part, protocol);
    parts.push(bytes.subarray(bytes.indexOf(LINE_FEED) + 1));
  };
  const { bytesLeft } = replySize;
  let encodedEnd = 0;
  for (let start = 0; start < count; start += step) {
    if (start > 0) yield;
    const part = partAt(start);
    replySize.addEncoded(part);
    // A reply that is growing too fast for the limit is measured to its end before it is encoded.
    const expectedBytes = ((bytesLeft - replySize.bytesLeft) * count) / (start + step);
    if (encodedEnd < start || expectedBytes > bytesLeft) continue;
    encode(part);
    encodedEnd += step;
  }
  for (let start = encodedEnd; start < count; start += step) {
    yield;
    encode(partAt(start));
  }
  return { kind: 'encoded', resp2: parts, resp3: [] };
}

/** Describes elements that are in memory already. */
export function elementsOf(shape: Shape, items: readonly Reply[]): Elements {
  return { shape, count: items.length, slice: (start, end) => items.slice(start, end) };
}

function shaped(shape: Shape, elements: readonly Reply[], protocol: 2 | 3): Reply {
  if (shape === 'set') return { kind: 'set', items: elements };
  if (shape === 'map') return map(elements as readonly (readonly [Reply, Reply])[]);
  return shape === 'pairs' && protocol === 2 ? flatten(elements) : elements;
}
