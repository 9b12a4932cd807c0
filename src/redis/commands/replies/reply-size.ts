// The limit on the size of a reply, which is the same for every command and transaction.
//
// The strings of a reply are views of stored values until the reply is encoded, so a reply that
// repeats a value a thousand times is measured, and refused, before it takes any memory. A command
// is measured before its writes are saved, so a refused reply loses no popped element.
//
// Only a streamed array on its way to a client has no limit, because it is never in memory at once.

import { KvorumError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { commandLimits } from '../../../parts/datatypes/command-memory.ts';
import { bytesOf, isArray, isNode, isStreamed, type Reply, type StreamedArray } from './reply.ts';

/** What RESP adds to a short string. */
const ENCODED_ITEM_BYTES = '$1\r\n\r\n'.length;

export class ReplyTooLarge extends KvorumError {
  constructor(limit: string) {
    const fix = 'Nothing was written. Ask for less at a time, use a scan, or raise --memory.';
    super('VALUE_TOO_LARGE', `the reply would exceed the limit of ${limit}`, fix);
  }
}

/** Throws ReplyTooLarge if a reply with these totals is not allowed. */
export function checkReplySize(bytes: number, items = 0): void {
  const { replyBytesMax, replyItemsMax } = commandLimits();
  if (bytes > replyBytesMax) throw new ReplyTooLarge(`${replyBytesMax} bytes`);
  if (items > replyItemsMax) throw new ReplyTooLarge(`${replyItemsMax} items`);
}

/** The running size of one reply. In a transaction, that includes the earlier commands. */
export class ReplySize {
  /** The average size of the elements that the current command may list. */
  elementBytes = 0;
  #bytes = 0;
  #items = 0;
  #keptBytes = 0;
  #keptItems = 0;

  /** The number of bytes that may still be added. */
  get bytesLeft(): number {
    return commandLimits().replyBytesMax - this.#bytes;
  }

  /** Whether `count` replies of this size would be within the limit together. */
  fitsTimes(count: number): boolean {
    const { replyBytesMax, replyItemsMax } = commandLimits();
    return count * this.#bytes <= replyBytesMax && count * this.#items <= replyItemsMax;
  }

  /** Forgets the parts that were added since the last keep(). */
  beginCommand(): void {
    this.elementBytes = 0;
    this.#bytes = this.#keptBytes;
    this.#items = this.#keptItems;
  }

  /** Counts a part of the current command's reply. Throws ReplyTooLarge. */
  add(part: Reply): void {
    this.#items += itemsOf(part);
    this.#addBytes(bytesOf(part));
  }

  /** Like add(), for a part that is encoded at once, so that its items are not objects. */
  addEncoded(part: Reply): void {
    this.#addBytes(bytesOf(part) + ENCODED_ITEM_BYTES * itemsOf(part));
  }

  #addBytes(bytes: number): void {
    this.#bytes += bytes;
    checkReplySize(this.#bytes, this.#items);
  }

  /** Counts the whole reply of the current command in place of its parts. Throws ReplyTooLarge. */
  check(reply: Reply): Reply {
    this.beginCommand();
    this.add(reply);
    return reply;
  }

  /** Like check(), for a reply that stays in memory while further commands run. */
  keep(reply: Reply): Reply {
    this.check(reply);
    this.#keptBytes = this.#bytes;
    this.#keptItems = this.#items;
    return reply;
  }

  /** Returns a reply with all items of a streamed array. Rejects with ReplyTooLarge. */
  collect(reply: MaybePromise<Reply>): MaybePromise<Reply> {
    if (reply instanceof Promise) return this.#collectLater(reply);
    return isStreamed(reply) ? this.#collectItems(reply) : reply;
  }

  async #collectLater(reply: Promise<Reply>): Promise<Reply> {
    return this.collect(await reply);
  }

  async #collectItems({ next }: StreamedArray): Promise<Reply> {
    const items: Reply[] = [];
    this.beginCommand();
    for (let piece = await next(); piece !== undefined; piece = await next()) {
      this.add(piece);
      items.push(...piece);
    }
    return items;
  }
}

/** Counts the values that a reply contains, at all depths. */
function itemsOf(reply: Reply): number {
  if (isArray(reply)) {
    let items = reply.length;
    for (let at = 0; at < reply.length; at++) items += itemsOf(reply[at] as Reply);
    return items;
  }
  if (!isNode(reply)) return 0;
  if (reply.kind === 'set') return itemsOf(reply.items);
  return reply.kind === 'map' ? itemsOf(reply.entries) - reply.entries.length : 0;
}
