// The replies of FT.AGGREGATE, FT.CURSOR READ and FT.TAGVALS.

import { STEP_ELEMENTS, type Steps } from '../../../parts/datatypes/steps.ts';
import type { Printed } from '../../../parts/search/aggregate/row-printer.ts';
import { map, mapOfItems, type Reply, simple } from '../replies/reply.ts';
import { encodeItems, type Recipient, wrapResults } from './search-replies.ts';

/** Converting this many bytes counts as much as one value. */
const BYTES_PER_VALUE = 1_024;
const ATTRIBUTES = simple('extra_attributes');
const VALUES = simple('values');

export interface AggregateResult {
  readonly total: number;
  readonly rows: readonly (readonly Printed[])[];
  /** Undefined without WITHCURSOR, and 0 after the last rows. */
  readonly cursorId: number | undefined;
}

export function* aggregateReply(result: AggregateResult, recipient: Recipient): Steps<Reply> {
  const { total, rows, cursorId } = result;
  const builder = new ReplyBuilder(recipient);
  const results = yield* builder.convertList(rows, {
    convert: (row) => builder.convertRow(row),
    head: recipient.protocol === 2 ? [total] : [],
  });
  const reply = recipient.protocol === 2 ? results : wrapResults(results, total);
  return cursorId === undefined ? reply : [reply, cursorId];
}

export function tagsReply(tags: readonly string[], recipient: Recipient): Steps<Reply> {
  const builder = new ReplyBuilder(recipient);
  return builder.convertList(tags, { kind: 'set', convert: (tag) => builder.convertValue(tag) });
}

interface ListForm<Item> {
  readonly kind?: 'map' | 'set';
  /** The replies before those of the items. */
  readonly head?: readonly Reply[];
  convert(item: Item): Steps<Reply>;
}

/** A long list is encoded step by step, unless the HTTP API needs its values. */
class ReplyBuilder {
  readonly #recipient: Recipient;
  /** The values that have been converted since the last pause. */
  #work = 0;

  constructor(recipient: Recipient) {
    this.#recipient = recipient;
  }

  *convertRow(row: readonly Printed[]): Steps<Reply> {
    const convert = (value: Printed) => this.convertValue(value);
    const attributes = yield* this.convertList(row, { kind: 'map', convert });
    if (this.#recipient.protocol === 2) return attributes;
    return map([
      [ATTRIBUTES, attributes],
      [VALUES, []],
    ]);
  }

  *convertValue(value: Printed): Steps<Reply> {
    if (value === null) return null;
    if (typeof value !== 'string') {
      return yield* this.convertList(value, { convert: (each) => this.convertValue(each) });
    }
    this.#work += value.length / BYTES_PER_VALUE;
    return Buffer.from(value, 'latin1');
  }

  *convertList<Item>(items: readonly Item[], form: ListForm<Item>): Steps<Reply> {
    const { protocol, isHttp } = this.#recipient;
    const { kind, head = [], convert } = form;
    const replies = [...head];
    const parts: Buffer[] = [];
    for (const item of items) {
      replies.push(yield* convert(item));
      if (++this.#work < STEP_ELEMENTS) continue;
      if (!isHttp) parts.push(...encodeItems(replies.splice(0), protocol));
      this.#work = 0;
      yield;
    }
    if (parts.length === 0) return toPlainReply(replies, kind);
    const count = head.length + items.length;
    const isTyped = protocol === 3 && kind !== undefined;
    const header = isTyped ? (kind === 'map' ? `%${count / 2}` : `~${count}`) : `*${count}`;
    const resp2 = [Buffer.from(`${header}\r\n`), ...parts, ...encodeItems(replies, protocol)];
    // The enclosing list encodes its items too, so that none of them wait for the end.
    this.#work = STEP_ELEMENTS;
    return { kind: 'encoded', resp2, resp3: [] };
  }
}

function toPlainReply(replies: readonly Reply[], kind: 'map' | 'set' | undefined): Reply {
  if (kind === 'map') return mapOfItems(replies);
  return kind === 'set' ? { kind, items: replies } : replies;
}
