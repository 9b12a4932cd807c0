// Replies that list the elements of a collection. As objects, ten million elements would take
// gigabytes on the leader, and again on the client's node. So a long reply is encoded step by step,
// and travels as bytes. Only scripts and HTTP need its elements as values.

import { checkReplyBytes } from '../../../../collections/command-memory.ts';
import {
  collectRanges,
  forEachRange,
  STEP_ELEMENTS,
  type Steps,
} from '../../../../collections/steps.ts';
import { bytesOf, map, type Reply } from '../../protocol/reply.ts';
import { RespWriter } from '../../protocol/resp-writer.ts';
import type { Call } from '../../session/command.ts';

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

export function* elementsReply(call: Call, { shape, count, slice }: Elements): Steps<Reply> {
  const protocol = call.protocol ?? call.session.protocol;
  let bytes = 0;
  const checkedSlice = (start: number, end: number) => {
    const elements = slice(start, end);
    bytes += bytesOf(elements);
    checkReplyBytes(bytes);
    return elements;
  };
  if (count <= STEP_ELEMENTS)
    return shaped(shape, count > 0 ? checkedSlice(0, count) : [], protocol);
  const isInScript = call.protocol !== undefined;
  if (isInScript || call.session.isHttp) {
    return shaped(shape, yield* collectRanges(count, checkedSlice), protocol);
  }
  const itemCount = shape === 'map' || shape === 'pairs' ? 2 * count : count;
  const header = protocol === 3 ? `${RESP3_TYPES[shape]}${count}` : `*${itemCount}`;
  const parts: Uint8Array[] = [Buffer.from(`${header}\r\n`)];
  yield* forEachRange(count, (start, end) => {
    const part = RespWriter.encode(shaped(shape, checkedSlice(start, end), protocol), protocol);
    parts.push(part.subarray(part.indexOf(LINE_FEED) + 1));
  });
  return { kind: 'encoded', resp2: Buffer.concat(parts), resp3: new Uint8Array() };
}

/** Describes elements that are in memory already. */
export function elementsOf(shape: Shape, items: readonly Reply[]): Elements {
  return { shape, count: items.length, slice: (start, end) => items.slice(start, end) };
}

function shaped(shape: Shape, elements: readonly Reply[], protocol: 2 | 3): Reply {
  if (shape === 'set') return { kind: 'set', items: elements };
  if (shape === 'map') return map(elements as readonly (readonly [Reply, Reply])[]);
  return shape === 'pairs' && protocol === 2 ? elements.flat() : elements;
}
