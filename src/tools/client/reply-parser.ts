// A strict RESP2 and RESP3 reply parser. Any protocol violation throws BAD_BYTES, after which the
// connection must be closed.
//
// Incomplete arrays wait on a stack, so no byte is parsed twice. A declared length alone never
// causes an allocation.
//
// Most of a KV.GET or KV.PUT reply is its receipt, and there are few distinct receipts. The parser
// therefore recognizes recent receipts by their bytes, and replies share the parsed parts.

import { badBytes } from '../../base/bytes.ts';

export type RespValue =
  | Buffer // A bulk string, or a verbatim string without its format prefix.
  | string // A RESP simple string.
  | number // A RESP integer within 2^53, or a double.
  | bigint // A RESP integer beyond 2^53, or a big number.
  | boolean
  | null
  | ReplyError
  | readonly RespValue[]
  // A RESP map. A key that is a bulk string is decoded to a string.
  | ReadonlyMap<RespValue, RespValue>
  | ReadonlySet<RespValue>;

/**
 * An error reply. It is a value rather than an exception, because in a pipeline or an array it
 * concerns only one reply.
 */
export class ReplyError {
  /** The error text. Its first word is the error code: `ERR`, `MOVED`, `NOREPLICAS` … */
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }

  get word(): string {
    return this.text.split(' ', 1)[0] as string;
  }
}

interface Aggregate {
  readonly type: string;
  readonly items: RespValue[];
  left: number;
}

const DEPTH_MAX = 32;
const LINE_BYTES_MAX = 64 * 1024;
/** The Redis limit for a string. */
const BULK_BYTES_MAX = 512 * 1024 * 1024;
const CR = 0x0d;
const LF = 0x0a;
const ZERO = 0x30;
/** Maximum number of digits on the fast path. A longer number is parsed as text. */
const DIGITS_MAX = 9;
/** Size of the cache of map keys. A server uses only a few distinct keys. */
const NAMES_MAX = 256;
const NAME_BYTES_MAX = 16;
/** The map field that precedes a receipt, which consists of five key-value pairs. */
const BEFORE_RECEIPT = 'context';
const RECEIPT_ITEMS = 10;
const RECEIPT_BYTES_MAX = 512;
const RECEIPTS_MAX = 8;

interface KnownReceipt {
  readonly bytes: Buffer;
  readonly items: readonly RespValue[];
}

export class ReplyParser {
  readonly #onReply: (reply: RespValue) => void;
  readonly #onPush: (push: RespValue) => void;
  #bytes: Buffer = Buffer.alloc(0);
  #from = 0;
  #end = 0;
  /** Number of bytes after `#from` that contain no line end. */
  #searchedBytes = 0;
  readonly #stack: Aggregate[] = [];
  /** The length and type of the bulk string whose body comes next; -1 if none does. */
  #bulkLength = -1;
  #bulkType = '';
  /** Recently seen receipts, newest first. */
  readonly #receipts: KnownReceipt[] = [];
  /** The byte offset and item index at which the unknown receipt that is being parsed began. */
  #receipt: { readonly from: number; readonly item: number } | undefined;

  constructor(onReply: (reply: RespValue) => void, onPush: (push: RespValue) => void = () => {}) {
    this.#onReply = onReply;
    this.#onPush = onPush;
  }

  /** Adds received bytes; throws BAD_BYTES. Values are copies and do not refer to `chunk`. */
  push(chunk: Buffer): void {
    this.#append(chunk);
    // A partly parsed receipt is not cached, because its bytes may have moved in the buffer.
    this.#receipt = undefined;
    while (this.#bulkLength < 0 ? this.#readNumber() || this.#readLine() : this.#readBody());
  }

  /** Fast path for the most common lines: a type byte followed by a short number. */
  #readNumber(): boolean {
    const bytes = this.#bytes;
    const first = this.#from + 1;
    const last = Math.min(this.#end - 1, first + DIGITS_MAX);
    let at = first;
    let value = 0;
    for (; at < last; at++) {
      const digit = (bytes[at] as number) - ZERO;
      if (digit < 0 || digit > 9) break;
      value = value * 10 + digit;
    }
    if (at === first || at >= this.#end - 1 || bytes[at] !== CR || bytes[at + 1] !== LF)
      return false;
    const type = String.fromCharCode(bytes[this.#from] as number);
    if (type !== ':' && !hasLength(type)) return false;
    this.#from = at + 2;
    this.#searchedBytes = 0;
    if (type === ':') this.#addValue(value);
    else this.#handleLength(type, value);
    return true;
  }

  #readLine(): boolean {
    const found = this.#bytes.indexOf(LF, this.#from + this.#searchedBytes);
    const isThere = found >= 0 && found < this.#end;
    if ((isThere ? found : this.#end) - this.#from > LINE_BYTES_MAX) {
      throw badBytes(`a reply line is longer than ${LINE_BYTES_MAX} bytes`);
    }
    if (!isThere) {
      this.#searchedBytes = this.#end - this.#from;
      return false;
    }
    if (found === this.#from || this.#bytes[found - 1] !== CR)
      throw badBytes('a reply line does not end with CRLF');
    const line = this.#bytes.toString('utf8', this.#from, found - 1);
    this.#from = found + 1;
    this.#searchedBytes = 0;
    this.#handleLine(line[0] ?? '', line.slice(1));
    return true;
  }

  #handleLine(type: string, text: string): void {
    if (hasLength(type)) this.#handleLength(type, parseLength(text));
    else this.#addValue(parseScalar(type, text));
  }

  #handleLength(type: string, length: number): void {
    if (isBulk(type)) this.#beginBulk(type, length);
    else this.#beginAggregate(type, length);
  }

  #beginBulk(type: string, length: number): void {
    if (length > BULK_BYTES_MAX) throw badBytes(`a string of ${length} bytes is too long`);
    if (length >= 0) {
      this.#bulkLength = length;
      this.#bulkType = type;
    } else if (type === '$') this.#addValue(null);
    else throw badBytes(`invalid length ${length}`);
  }

  #readBody(): boolean {
    const length = this.#bulkLength;
    const type = this.#bulkType;
    if (this.#end - this.#from < length + 2) return false;
    const stop = this.#from + length;
    if (this.#bytes[stop] !== CR || this.#bytes[stop + 1] !== LF) {
      throw badBytes(`a string does not end after its ${length} bytes`);
    }
    const start = this.#from;
    this.#from = stop + 2;
    this.#bulkLength = -1;
    const top = this.#stack.at(-1);
    if (type === '$' && top?.type === '%' && top.left % 2 === 0) {
      this.#addValue(this.#nameAt(start, length));
      return true;
    }
    const body = Buffer.allocUnsafe(length);
    this.#bytes.copy(body, 0, start, stop);
    if (type === '!') this.#addValue(new ReplyError(body.toString('utf8')));
    else if (type === '$') this.#addValue(body);
    else if (body[3] === 0x3a) this.#addValue(body.subarray(4));
    else throw badBytes('a verbatim string has no format prefix');
    return true;
  }

  /** Decodes a map key, using a cache because keys repeat. */
  #nameAt(start: number, length: number): string {
    const bytes = this.#bytes;
    if (length > NAME_BYTES_MAX) return bytes.toString('utf8', start, start + length);
    let hash = length;
    for (let i = start; i < start + length; i++) hash = (hash * 31 + bytes[i]!) % NAMES_MAX;
    const known = names[hash];
    if (known !== undefined && isAt(known.bytes, bytes, start, length)) return known.text;
    const text = bytes.toString('utf8', start, start + length);
    names[hash] = { bytes: Buffer.from(bytes.subarray(start, start + length)), text };
    return text;
  }

  #beginAggregate(type: string, count: number): void {
    if (count < 0) {
      if (type !== '*') throw badBytes(`invalid element count ${count}`);
      this.#addValue(null);
      return;
    }
    if (this.#stack.length === DEPTH_MAX)
      throw badBytes(`arrays are nested more than ${DEPTH_MAX} levels deep`);
    if (type === '>' && this.#stack.length > 0)
      throw badBytes('a push message is nested in a reply');
    const isPairs = type === '%' || type === '|';
    this.#stack.push({ type, items: [], left: isPairs ? 2 * count : count });
    if (count === 0) this.#closeFull();
  }

  #addValue(value: RespValue): void {
    const top = this.#stack.at(-1);
    if (top === undefined) {
      this.#onReply(value);
      return;
    }
    top.items.push(value);
    top.left -= 1;
    if (top.type === '%' && top.left % 2 === 0 && this.#stack.length === 1) this.#afterField(top);
    if (top.left === 0) this.#closeFull();
  }

  /** Skips a known receipt that comes next, or caches the receipt that ends here. */
  #afterField(reply: Aggregate): void {
    const { items } = reply;
    if (this.#receipt !== undefined) {
      const { from, item } = this.#receipt;
      if (items.length < item + RECEIPT_ITEMS) return;
      this.#receipt = undefined;
      if (this.#from - from > RECEIPT_BYTES_MAX) return;
      const bytes = Buffer.from(this.#bytes.subarray(from, this.#from));
      const count = this.#receipts.unshift({ bytes, items: items.slice(item) });
      if (count > RECEIPTS_MAX) this.#receipts.pop();
    } else if (reply.left >= RECEIPT_ITEMS && items.at(-2) === BEFORE_RECEIPT) {
      const known = this.#receipts.find(({ bytes }) => this.#comesNext(bytes));
      if (known === undefined) {
        this.#receipt = { from: this.#from, item: items.length };
        return;
      }
      items.push(...known.items);
      reply.left -= RECEIPT_ITEMS;
      this.#from += known.bytes.length;
    }
  }

  #comesNext(bytes: Buffer): boolean {
    const { length } = bytes;
    return this.#from + length <= this.#end && isAt(bytes, this.#bytes, this.#from, length);
  }

  /** Finishes the innermost aggregate if it has all of its items. */
  #closeFull(): void {
    const top = this.#stack.at(-1);
    if (top === undefined || top.left > 0) return;
    this.#stack.pop();
    // RESP3 attributes are dropped, because they only annotate the next reply.
    if (top.type === '|') return;
    if (top.type === '>') this.#onPush(top.items);
    else if (top.type === '%') this.#addValue(mapOf(top.items));
    else this.#addValue(top.type === '~' ? new Set(top.items) : top.items);
  }

  /**
   * Adds `chunk` to the unparsed bytes. The buffer doubles when it must grow, so that a long string
   * is copied only a few times.
   */
  #append(chunk: Buffer): void {
    const left = this.#end - this.#from;
    if (this.#end + chunk.length > this.#bytes.length) {
      const needed = left + chunk.length;
      const larger = needed > this.#bytes.length / 2 ? Buffer.allocUnsafe(2 * needed) : this.#bytes;
      this.#bytes.copy(larger, 0, this.#from, this.#end);
      this.#bytes = larger;
      this.#from = 0;
      this.#end = left;
    }
    chunk.copy(this.#bytes, this.#end);
    this.#end += chunk.length;
  }
}

function isBulk(type: string): boolean {
  return type === '$' || type === '=' || type === '!';
}

/** Returns whether a type has a length: strings and aggregates. */
function hasLength(type: string): boolean {
  return (
    isBulk(type) || type === '*' || type === '%' || type === '~' || type === '>' || type === '|'
  );
}

interface Name {
  readonly bytes: Buffer;
  readonly text: string;
}

/** Cache of decoded map keys, indexed by hash. A colliding key replaces the earlier one. */
const names: (Name | undefined)[] = new Array<Name | undefined>(NAMES_MAX).fill(undefined);

function isAt(name: Buffer, bytes: Buffer, start: number, length: number): boolean {
  if (name.length !== length) return false;
  for (let i = 0; i < length; i++) if (name[i] !== bytes[start + i]) return false;
  return true;
}

function mapOf(items: readonly RespValue[]): ReadonlyMap<RespValue, RespValue> {
  const map = new Map<RespValue, RespValue>();
  for (let i = 0; i < items.length; i += 2) {
    const key = items[i] as RespValue;
    map.set(
      typeof key !== 'string' && Buffer.isBuffer(key) ? key.toString('utf8') : key,
      items[i + 1] as RespValue,
    );
  }
  return map;
}

/** Parses a reply of one line. */
function parseScalar(type: string, text: string): RespValue {
  switch (type) {
    case '+':
      return text;
    case '-':
      return new ReplyError(text);
    case ':':
    case '(':
      return parseInteger(text);
    case ',':
      return parseDouble(text);
    case '_':
      if (text === '') return null;
      throw badBytes(`unexpected text "${text}" in a null reply`);
    case '#':
      if (text === 't' || text === 'f') return text === 't';
      throw badBytes(`"${text}" is not a valid boolean`);
    default:
      throw badBytes(`unknown reply type ${JSON.stringify(type)}`);
  }
}

function parseInteger(text: string): number | bigint {
  if (!/^[+-]?\d+$/.test(text)) throw badBytes(`"${text}" is not a valid integer`);
  const value = Number(text);
  return Number.isSafeInteger(value) ? value : BigInt(text);
}

function parseDouble(text: string): number {
  if (text === 'inf') return Number.POSITIVE_INFINITY;
  if (text === '-inf') return Number.NEGATIVE_INFINITY;
  if (text === 'nan') return Number.NaN;
  if (!/^[+-]?\d+(\.\d*)?([eE][+-]?\d+)?$/.test(text))
    throw badBytes(`"${text}" is not a valid double`);
  return Number(text);
}

function parseLength(text: string): number {
  if (!/^(-1|\d{1,10})$/.test(text)) throw badBytes(`"${text}" is not a valid length`);
  return Number(text);
}
