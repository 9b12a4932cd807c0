// Converts JSON values to replies: to text, or to the types of RESP.

import { isInteger64 } from '../../../base/integer64.ts';
import { COMPACT, type Layout, printInSteps } from '../../../parts/datatypes/json/printer.ts';
import {
  isContainer,
  isNumber,
  type Json,
  STEP_VALUES,
} from '../../../parts/datatypes/json/value.ts';
import { formatScore } from '../../../parts/datatypes/sorted-sets/score-text.ts';
import type { Steps } from '../../../parts/datatypes/steps.ts';
import { fail } from '../arguments.ts';
import { map, type Reply, simple } from '../replies/reply.ts';
import { checkReplySize } from '../replies/reply-size.ts';

/** The operand of FORMAT. `EXPAND1` converts only numbers, booleans and null to RESP3. */
export type ReplyFormat = 'STRING' | 'STRINGS' | 'EXPAND1' | 'EXPAND';

const ARRAY_MARK = simple('[');
const OBJECT_MARK = simple('{');

export function parseFormat(word: Buffer, allowed: readonly ReplyFormat[]): ReplyFormat {
  const name = word.toString('latin1', 0, 16).toUpperCase();
  return allowed.find((format) => format === name) ?? fail('wrong reply format');
}

export function failFormatInResp2(): never {
  return fail('FORMAT argument is not supported on RESP2');
}

/** The integers of RESP are signed, and a double would round a larger integer. */
export function numberReply(value: bigint | number): Reply {
  if (typeof value === 'number') return { kind: 'double', text: formatScore(value) };
  return isInteger64(value) ? value : { kind: 'big-number', text: String(value) };
}

/**
 * Builds the parts of one reply. A path may select a large value many times, so the size is checked
 * while the reply grows.
 */
export class ValueReplies {
  readonly #layout: Layout;
  #bytes = 0;
  #items = 0;

  constructor(layout = COMPACT) {
    this.#layout = layout;
  }

  *toText(value: Json): Steps<Buffer> {
    const checkBytes = (bytes: number) => checkReplySize(this.#bytes + bytes);
    const text = yield* printInSteps(value, { layout: this.#layout, checkBytes });
    this.#bytes += text.length;
    return text;
  }

  *toNames(object: ReadonlyMap<string, Json>): Steps<string[]> {
    for (const name of object.keys()) if (this.#count(name)) yield;
    return [...object.keys()];
  }

  /** Returns the form of JSON.RESP, in which a container is an array that begins with a mark. */
  *toMarked(value: Json): Steps<Reply> {
    if (this.#count(value)) yield;
    if (typeof value === 'boolean') return simple(String(value));
    if (!isContainer(value)) return isNumber(value) ? numberReply(value) : value;
    const items = [Array.isArray(value) ? ARRAY_MARK : OBJECT_MARK];
    for (const [key, child] of value.entries()) {
      if (typeof key === 'string') items.push(yield* this.toMarked(key));
      items.push(yield* this.toMarked(child));
    }
    return items;
  }

  *toFormat(value: Json, format: ReplyFormat): Steps<Reply> {
    if (this.#count(value)) yield;
    const isWord = typeof value !== 'string' && !isContainer(value);
    if (format !== 'EXPAND' && !(format === 'EXPAND1' && isWord)) return yield* this.toText(value);
    if (typeof value === 'boolean') return { kind: 'boolean', value };
    if (!isContainer(value)) return isNumber(value) ? numberReply(value) : value;
    const entries: [Reply, Reply][] = [];
    for (const [key, child] of value.entries()) {
      entries.push([key, yield* this.toFormat(child, format)]);
    }
    return Array.isArray(value) ? entries.map(([, item]) => item) : map(entries);
  }

  /** Counts the value, and returns whether to yield. */
  #count(item: Json): boolean {
    if (typeof item === 'string') this.#bytes += item.length;
    checkReplySize(this.#bytes, ++this.#items);
    return this.#items % STEP_VALUES === 0;
  }
}
