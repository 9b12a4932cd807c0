// Parses the bytes of a client into commands: RESP arrays of bulk strings, and inline commands.
//
//   *2\r\n            $3\r\n        GET\r\n   $5\r\n        hello\r\n
//   #argumentsLeft    #bulkLength   body      #bulkLength  body          state between two chunks
//
// Arguments are views of the chunks in which they arrived. Only an element that spans two chunks is
// copied, into a buffer that the parser owns. That buffer doubles up to the declared length of the
// element but never exceeds twice the received bytes, so a client cannot make us allocate memory by
// declaring a large length. The buffer is append-only, so views of it stay valid as well.
//
// A command that exceeds a limit is skipped without being stored. next() then returns a command
// without arguments, takeRefusal() returns the error for the client, and the connection stays open.
//
// Most requests are `GET key`, `SET key value` (optionally with a TTL), SETEX, or the corresponding
// KV.GET and KV.PUT. findPlain() recognizes these fast-path requests in place, without allocating
// an object for the command or its arguments.
//
// How the input is split into chunks affects neither commands nor errors. Protocol errors use the
// texts of Redis. We are stricter on one point: a length line and a body must end in CR LF. After a
// protocol error nothing more is parsed.

import { ByteSpan, NO_BYTES } from '../../../base/bytes.ts';
import { isBlank, splitInlineWords } from '../../../base/inline-words.ts';
import { PROPERTY_NAMES, type PropertyName } from '../../../redis/commands/keys/key-properties.ts';
import type { RespLimits } from '../../../redis/sessions/limits.ts';

const LF = 0x0a;
const CR = 0x0d;
const DOLLAR = 0x24;
const ASTERISK = 0x2a;
const ZERO = 0x30;

/** Special results of reading a length line. */
const NEGATIVE = -1;
const INVALID = -2;
const INCOMPLETE = -3;
/** A sentinel for every larger length: it exceeds all limits and is still a small integer. */
const HUGE_LENGTH = 2 ** 30 - 1;
/**
 * The default of Redis' proto-max-bulk-len. A client that announces a longer argument does not
 * speak this protocol.
 */
const SKIPPED_BYTES_MAX = 512 * 1024 ** 2;
/** Memory of an argument in addition to its bytes, measured with a million of them. */
const ARGUMENT_OVERHEAD_BYTES = 150;
/**
 * The size of one socket read. The last chunk of a large value may have further commands, and
 * without room for them the value would be copied once more.
 */
const CHUNK_BYTES = 64 * 1024;
const NO_ARGUMENTS: Buffer[] = [];
/** The array of a longer command grows as its arguments arrive, whatever count it declares. */
const PRESIZED_ARGUMENTS_MAX = 64;
/** Longer blank lines are parsed as inline commands without words. */
const BLANK_LINE_BYTES_MAX = 32;

/** The prefixes of fast-path requests. Clients may write the command name in upper case. */
const SET = prefixOf('set', 3);
const SETEX = prefixOf('setex', 4);
const KV_PUT = prefixOf('kv.put', 3);
const KEY_ONLY = (['get', 'kv.get', 'del', 'unlink', ...PROPERTY_NAMES] as const).map((name) =>
  prefixOf(name, 2),
);
const SET_WITH_TTL = prefixOf('set', 5);
const KV_PUT_WITH_TTL = prefixOf('kv.put', 5);
/** Offsets within a prefix of the word count and the name length. */
const WORD_COUNT_OFFSET = 1;
const NAME_LENGTH_OFFSET = 5;
/**
 * Maximum fast-path TTL: 31 years. A longer TTL may be a mistake and is left to the command
 * handler.
 */
const TTL_MS_MAX = 10 ** 12;
/** Maps each TTL option to the milliseconds per unit. */
const TTL_UNITS: Readonly<Record<string, number | undefined>> = { EX: 1_000, PX: 1 };
const KV_TTL_UNITS: typeof TTL_UNITS = { TTL: 1 };
/** Maximum number of digits that a double represents exactly. */
const MAX_SAFE_DIGITS = 15;
const CAPITAL_BIT = 0x20;
const LETTER_A = 0x61;

/** Size limits for clients that have not logged in; both are the same as in Redis. */
const LOGIN_ARGUMENTS_MAX = 10;
const LOGIN_BYTES_MAX = 16 * 1024;

type PlainName = 'get' | 'set' | 'setex' | 'kv.get' | 'kv.put' | 'del' | 'unlink' | PropertyName;

function prefixOf(name: PlainName, words: number) {
  return { name, head: Buffer.from(`*${words}\r\n$${name.length}\r\n${name}\r\n`) };
}

/** The result of findPlain(). `incomplete` means that more bytes are needed to decide. */
export type FoundPlain = PlainName | 'incomplete' | 'other';

/** The maximum sizes in a fast-path request. */
export type PlainLimits = Pick<RespLimits, 'keyBytesMax' | 'valueBytesMax'>;

export type ParserLimits = Pick<
  RespLimits,
  'argumentsMax' | 'bulkBytesMax' | 'inlineBytesMax' | 'commandBytesMax'
>;

export class RespParser {
  readonly #limits: ParserLimits;
  readonly #names: CommandNameCache;
  readonly #isAuthenticated: () => boolean;
  /** Unparsed bytes are `#bytes[#from … #end)`; after `#end` there may be room to append. */
  #bytes: Buffer = NO_BYTES;
  #from = 0;
  #end = 0;
  #isOwnBuffer = false;
  /**
   * Number of bytes after `#from` that contain no line end, so that they are searched only once.
   */
  #searchedBytes = 0;
  /** The arguments of the current command, of which `#argumentCount` have arrived. */
  #args = NO_ARGUMENTS;
  #argumentCount = 0;
  /** Number of arguments of the current command that are still missing; 0 between two commands. */
  #argumentsLeft = 0;
  /** Length of the argument whose body comes next; -1 if its length line comes first. */
  #bulkLength = -1;
  #commandBytes = 0;
  /** The error for the current command if it was rejected. Its arguments are then not stored. */
  #refusalText: string | undefined;
  #error: string | undefined;
  #wantsMore = false;
  /** The end offset of the request that findPlain() found. */
  #plainEnd = 0;
  /** The size of the incomplete request that findPlain() found, up to its last known argument. */
  #plainBytes = 0;
  /** The TTL in milliseconds of the request that findPlain() found; 0 for none. */
  #plainTtlMs = 0;
  readonly #word = new ByteSpan();

  /** While `isAuthenticated` returns false, only commands small enough for a login are accepted. */
  constructor(limits: ParserLimits, names = new CommandNameCache(), isAuthenticated = () => true) {
    this.#limits = limits;
    this.#names = names;
    this.#isAuthenticated = isAuthenticated;
  }

  /** The error reply after a protocol error, including its first word. */
  get error(): string | undefined {
    return this.#error;
  }

  /** Whether a command has arrived only in part. */
  get hasPartialCommand(): boolean {
    return this.#wantsMore && (this.#argumentsLeft > 0 || this.#from < this.#end);
  }

  /** Whether bytes have arrived after the last command. */
  get hasMore(): boolean {
    return this.#from < this.#end;
  }

  /** Memory used by the unfinished command. */
  get memoryBytes(): number {
    if (!this.hasPartialCommand) return 0;
    const unparsed = this.#isOwnBuffer ? this.#bytes.length : this.#end - this.#from;
    const parsed = this.#commandBytes - Math.max(0, this.#bulkLength);
    return parsed + ARGUMENT_OVERHEAD_BYTES * this.#argumentCount + unparsed;
  }

  /** Returns the memory used by the command that next() returned last. */
  bytesOf(args: readonly Buffer[]): number {
    return this.#commandBytes + ARGUMENT_OVERHEAD_BYTES * args.length;
  }

  /**
   * Rejects the unfinished command with the error `text`; the rest of the command is not stored.
   */
  refuse(text: string): void {
    this.#refusalText ??= text;
    this.#dropArguments();
  }

  /** Returns and clears the error for a command that next() returned without arguments. */
  takeRefusal(): string {
    const refusal = this.#refusalText ?? '';
    this.#refusalText = undefined;
    return refusal;
  }

  /**
   * Adds received bytes. They must not change as long as arguments of their commands are in use.
   */
  push(chunk: Buffer): void {
    if (this.#error !== undefined) return;
    this.#wantsMore = false;
    if (this.#from === this.#end) {
      this.#bytes = chunk;
      this.#from = 0;
      this.#end = chunk.length;
      this.#isOwnBuffer = false;
    } else {
      this.#append(chunk);
    }
  }

  /**
   * Checks whether the next request is a fast-path request, and points `key` and `value` at its
   * arguments. The request is not consumed, so next() returns it unless skipPlain() is called.
   */
  findPlain(key: ByteSpan, value: ByteSpan, limits: PlainLimits): FoundPlain {
    if (this.#argumentsLeft > 0 || this.#refusalText !== undefined) return 'other';
    const at = this.#from;
    if (at === this.#end) return this.#incomplete();
    // These bytes may not have arrived yet. Then only the prefix common to all commands is
    // compared.
    const words = this.#bytes[at + WORD_COUNT_OFFSET];
    const hasTtl = words === SET_WITH_TTL.head[WORD_COUNT_OFFSET];
    const isSetex = words === SETEX.head[WORD_COUNT_OFFSET];
    const isWrite = hasTtl || isSetex || words === SET.head[WORD_COUNT_OFFSET];
    const isLong = this.#bytes[at + NAME_LENGTH_OFFSET] === KV_PUT.head[NAME_LENGTH_OFFSET];
    const put = isLong ? KV_PUT : isSetex ? SETEX : SET;
    const plain = isWrite ? put : this.#commandWithoutValue();
    if (plain === undefined) return 'other';
    const head = hasTtl ? (isLong ? KV_PUT_WITH_TTL : SET_WITH_TTL).head : plain.head;
    if (isWrite && !this.#startsWith(head)) return 'other';
    let end = at + head.length;
    end = end < this.#end ? this.#findBulk(end, key, limits.keyBytesMax) : INCOMPLETE;
    this.#plainTtlMs = 0;
    if (isSetex && end >= 0) end = this.#findAmount(end, TTL_UNITS.EX as number);
    if (isWrite && end >= 0) end = this.#findBulk(end, value, limits.valueBytesMax);
    if (hasTtl && end >= 0) end = this.#findTtl(end, isLong);
    if (end === INVALID) return 'other';
    if (end === INCOMPLETE) return this.#incomplete();
    this.#plainEnd = end;
    return plain.name;
  }

  /** Returns the first two-word fast-path command that the unparsed bytes can begin with. */
  #commandWithoutValue() {
    const at = this.#from + NAME_LENGTH_OFFSET;
    const nameLength = at < this.#end ? this.#bytes[at] : undefined;
    for (const command of KEY_ONLY) {
      const mayMatch = nameLength === undefined || nameLength === command.head[NAME_LENGTH_OFFSET];
      if (mayMatch && this.#startsWith(command.head)) return command;
    }
    return undefined;
  }

  #incomplete(): 'incomplete' {
    this.#commandBytes = 0;
    this.#needMore();
    return 'incomplete';
  }

  /** The TTL in milliseconds of the value that findPlain() has just found; 0 for no expiry. */
  get plainTtlMs(): number {
    return this.#plainTtlMs;
  }

  /** Consumes the request that findPlain() has just found. */
  skipPlain(): void {
    this.#consume(this.#plainEnd - this.#from);
  }

  /**
   * Calls `visit` with the keys of up to `countMax` fast-path requests that follow the request that
   * findPlain() has just found, as far as they have arrived. Returns their number. Consumes
   * nothing, but findPlain() must be called again.
   */
  lookAhead(limits: PlainLimits, countMax: number, visit: (key: ByteSpan) => void): number {
    const from = this.#from;
    const key = new ByteSpan();
    const value = new ByteSpan();
    let count = 0;
    for (; count < countMax && this.#plainEnd < this.#end; count++) {
      this.#from = this.#plainEnd;
      const found = this.findPlain(key, value, limits);
      if (found === 'incomplete' || found === 'other') break;
      visit(key);
    }
    this.#from = from;
    this.#plainBytes = 0;
    this.#wantsMore = false;
    return count;
  }

  /** Parses `EX seconds`, `PX ms`, or the `TTL ms` of KV.PUT. Has the same results as #findBulk. */
  #findTtl(at: number, isKvPut: boolean): number {
    const word = this.#word;
    const unitEnd = this.#findBulk(at, word, MAX_SAFE_DIGITS);
    if (unitEnd < 0) return unitEnd;
    const unit = word.view().toString('latin1').toUpperCase();
    const msPerUnit = (isKvPut ? KV_TTL_UNITS : TTL_UNITS)[unit];
    return msPerUnit === undefined ? INVALID : this.#findAmount(unitEnd, msPerUnit);
  }

  #findAmount(at: number, msPerUnit: number): number {
    const end = this.#findBulk(at, this.#word, MAX_SAFE_DIGITS);
    if (end < 0) return end;
    const { bytes, from, length } = this.#word;
    let amount = 0;
    for (let i = from; i < from + length; i++) {
      const digit = (bytes[i] as number) - ZERO;
      if (digit < 0 || digit > 9 || (i === from && digit === 0)) return INVALID;
      amount = amount * 10 + digit;
    }
    this.#plainTtlMs = amount * msPerUnit;
    return amount > 0 && this.#plainTtlMs <= TTL_MS_MAX ? end : INVALID;
  }

  /** Whether the unparsed bytes begin with `head`, as far as they have arrived. */
  #startsWith(head: Buffer): boolean {
    const bytes = this.#bytes;
    const from = this.#from;
    const count = Math.min(head.length, this.#end - from);
    for (let i = 0; i < count; i++) {
      const wanted = head[i] as number;
      const difference = (bytes[from + i] as number) ^ wanted;
      if (difference === 0) continue;
      if (difference !== CAPITAL_BIT || wanted < LETTER_A) return false;
    }
    return true;
  }

  /**
   * Points `span` at the bulk string at `at`, and returns the position after it. Returns INVALID if
   * the string is longer than `bytesMax` or unusually encoded; next() handles those cases.
   */
  #findBulk(at: number, span: ByteSpan, bytesMax: number): number {
    const bytes = this.#bytes;
    const end = this.#end;
    if (at >= end) return INCOMPLETE;
    if (bytes[at] !== DOLLAR) return INVALID;
    const first = at + 1;
    let next = first;
    let length = 0;
    for (; next < end; next++) {
      const digit = (bytes[next] as number) - ZERO;
      if (digit < 0 || digit > 9) break;
      length = length * 10 + digit;
      if (length > bytesMax || (next > first && bytes[first] === ZERO)) return INVALID;
    }
    if (next + 1 >= end) return INCOMPLETE;
    if (next === first || bytes[next] !== CR || bytes[next + 1] !== LF) return INVALID;
    const start = next + 2;
    const stop = start + length;
    if (stop + 2 > end) {
      this.#plainBytes = stop + 2 - this.#from;
      return INCOMPLETE;
    }
    if (bytes[stop] !== CR || bytes[stop + 1] !== LF) return INVALID;
    span.pointAt(bytes, start, length);
    return stop + 2;
  }

  /**
   * Returns the next complete command. An empty array means that it was rejected: see
   * takeRefusal(). Returns undefined if more bytes are needed or there was an error.
   */
  next(): Buffer[] | undefined {
    while (this.#argumentsLeft === 0) {
      if (this.#from === this.#end || this.#error !== undefined) return this.#needMore();
      if (this.#bytes[this.#from] !== ASTERISK) {
        if (this.#skipBlankLine()) continue;
        const args = this.#readInline();
        if (args === undefined || args.length > 0) return args;
      } else if (!this.#readCount()) {
        return this.#needMore();
      }
    }
    while (this.#argumentsLeft > 0) {
      if (this.#bulkLength < 0 && !this.#readBulkLength()) return this.#needMore();
      const isRead = this.#refusalText === undefined ? this.#readBody() : this.#skipBody();
      if (!isRead) return this.#needMore();
    }
    if (this.#refusalText !== undefined) return NO_ARGUMENTS;
    const args = this.#args;
    this.#dropArguments();
    return args;
  }

  #dropArguments(): void {
    this.#args = NO_ARGUMENTS;
    this.#argumentCount = 0;
  }

  #needMore(): undefined {
    this.#wantsMore = true;
    // Drop the buffer, so that an idle connection does not retain its last command.
    if (this.#from === this.#end) {
      this.#bytes = NO_BYTES;
      this.#from = this.#end = 0;
      this.#isOwnBuffer = false;
    }
    return undefined;
  }

  #fail(why: string): false {
    this.#error = `ERR Protocol error: ${why}`;
    this.#bytes = NO_BYTES;
    this.#dropArguments();
    this.#from = this.#end = this.#argumentsLeft = 0;
    return false;
  }

  #readCount(): boolean {
    const count = this.#readLength('too big mbulk count string');
    if (count === INCOMPLETE) return false;
    if (count === INVALID || count === HUGE_LENGTH) return this.#fail('invalid multibulk length');
    if (count > LOGIN_ARGUMENTS_MAX && !this.#isAuthenticated()) {
      return this.#fail('unauthenticated multibulk length');
    }
    this.#argumentsLeft = Math.max(0, count);
    this.#commandBytes = 0;
    const max = this.#limits.argumentsMax;
    if (count > max) {
      this.refuse(tooLarge(`the command has ${count} words, but the maximum is ${max}`));
    }
    return true;
  }

  #readBulkLength(): boolean {
    if (this.#from === this.#end) return false;
    const first = this.#bytes[this.#from] as number;
    const length = this.#readLength('too big bulk count string');
    if (length === INCOMPLETE) return false;
    if (first !== DOLLAR) return this.#fail(`expected '$', got '${printable(first)}'`);
    if (length < 0 || length > SKIPPED_BYTES_MAX) return this.#fail('invalid bulk length');
    if (length > LOGIN_BYTES_MAX && !this.#isAuthenticated()) {
      return this.#fail('unauthenticated bulk length');
    }
    this.#bulkLength = length;
    if (this.#refusalText !== undefined) return true;
    const { bulkBytesMax, commandBytesMax } = this.#limits;
    this.#commandBytes += length;
    if (length > bulkBytesMax) {
      const hint = `it has ${length} bytes; compress it, or split it over several keys`;
      this.refuse(`ERR value is larger than ${bulkBytesMax} bytes (${hint}) [VALUE_TOO_LARGE]`);
    } else if (this.#commandBytes > commandBytesMax) {
      this.refuse(tooLarge(`the command is larger than ${commandBytesMax} bytes`));
    }
    return true;
  }

  #readBody(): boolean {
    const start = this.#from;
    const stop = start + this.#bulkLength;
    if (stop + 2 > this.#end) return false;
    if (this.#bytes[stop] !== CR || this.#bytes[stop + 1] !== LF) {
      return this.#fail('invalid bulk length');
    }
    const index = this.#argumentCount++;
    if (index === 0) {
      this.#args = new Array(Math.min(this.#argumentsLeft, PRESIZED_ARGUMENTS_MAX));
      this.#args[0] = this.#names.name(this.#bytes, start, stop);
    } else this.#args[index] = this.#bytes.subarray(start, stop);
    this.#from = stop + 2;
    this.#bulkLength = -1;
    this.#argumentsLeft--;
    return true;
  }

  /** Like readBody(), but the bytes are skipped as they arrive. */
  #skipBody(): boolean {
    const available = Math.min(this.#bulkLength, this.#end - this.#from);
    this.#from += available;
    this.#bulkLength -= available;
    if (this.#bulkLength > 0 || this.#from + 2 > this.#end) return false;
    if (this.#bytes[this.#from] !== CR || this.#bytes[this.#from + 1] !== LF) {
      return this.#fail('invalid bulk length');
    }
    this.#from += 2;
    this.#bulkLength = -1;
    this.#argumentsLeft--;
    return true;
  }

  /**
   * Parses the length after the type byte of the line at `#from`. Returns INCOMPLETE after an error
   * too.
   */
  #readLength(tooBig: string): number {
    const bytes = this.#bytes;
    const first = this.#from + 1;
    let at = first;
    let value = 0;
    for (; at < this.#end && value < HUGE_LENGTH / 16; at++) {
      const digit = (bytes[at] as number) - ZERO;
      if (digit < 0 || digit > 9) break;
      value = value * 10 + digit;
    }
    const isPlain = at > first && (bytes[first] !== ZERO || at === first + 1);
    if (isPlain && at + 1 < this.#end && bytes[at] === CR && bytes[at + 1] === LF) {
      this.#consume(at + 2 - this.#from);
      return value;
    }
    return this.#readLengthSlowly(tooBig);
  }

  #readLengthSlowly(tooBig: string): number {
    const length = this.#lineLength(CR, tooBig);
    if (length < 0) return INCOMPLETE;
    const start = this.#from;
    if (start + length + 1 === this.#end) return INCOMPLETE;
    const digits = this.#bytes.toString('latin1', start + 1, start + length);
    const isLine = this.#bytes[start + length + 1] === LF;
    this.#consume(length + 2);
    if (!isLine || !/^(0|-?[1-9][0-9]*)$/.test(digits)) return INVALID;
    return digits.startsWith('-') ? NEGATIVE : Math.min(HUGE_LENGTH, Number(digits));
  }

  /**
   * Skips a short blank line without allocating, because one chunk may contain 65,536 such lines.
   */
  #skipBlankLine(): boolean {
    const lengthMax = Math.min(BLANK_LINE_BYTES_MAX, this.#limits.inlineBytesMax);
    const end = Math.min(this.#end, this.#from + lengthMax);
    for (let at = this.#from; at < end && isBlank(this.#bytes[at]); at++) {
      if (this.#bytes[at] !== LF) continue;
      this.#consume(at + 1 - this.#from);
      this.#commandBytes = 0;
      return true;
    }
    return false;
  }

  /**
   * Returns the arguments of an inline command, possibly none; undefined if incomplete or invalid.
   */
  #readInline(): Buffer[] | undefined {
    const length = this.#lineLength(LF, 'too big inline request');
    if (length < 0) return this.#needMore();
    const start = this.#from;
    const hasReturn = length > 0 && this.#bytes[start + length - 1] === CR;
    const args = splitInlineWords(
      this.#bytes.subarray(start, start + length - (hasReturn ? 1 : 0)),
    );
    this.#consume(length + 1);
    const max = this.#limits.argumentsMax;
    if (args === undefined) this.#fail('unbalanced quotes in request');
    else if (args.length > max) this.#fail(`too big inline request (at most ${max} words)`);
    else if (isHttp(args)) this.#fail('this is HTTP, and this port speaks the Redis protocol');
    else return this.#withKnownName(args);
    return undefined;
  }

  #withKnownName(args: Buffer[]): Buffer[] {
    this.#commandBytes = 0;
    const [name] = args;
    if (name !== undefined) args[0] = this.#names.name(name, 0, name.length);
    return args;
  }

  /**
   * Returns the number of bytes before the next `end` byte, or -1 if there is none yet or the line
   * is too long (a protocol error).
   */
  #lineLength(end: number, tooBig: string): number {
    const start = this.#from;
    const found = this.#bytes.subarray(start + this.#searchedBytes, this.#end).indexOf(end);
    const length = found < 0 ? -1 : found + this.#searchedBytes;
    const seen = length < 0 ? this.#end - start : length;
    if (seen > this.#limits.inlineBytesMax) {
      this.#fail(tooBig);
      return -1;
    }
    this.#searchedBytes = length < 0 ? seen : 0;
    return length;
  }

  #consume(count: number): void {
    this.#from += count;
    this.#searchedBytes = 0;
    this.#plainBytes = 0;
  }

  /**
   * Appends `chunk` to the unparsed bytes. On average a byte is copied a constant number of times.
   */
  #append(chunk: Buffer): void {
    const left = this.#end - this.#from;
    const needed = left + chunk.length;
    if (!this.#isOwnBuffer || this.#end + chunk.length > this.#bytes.length) {
      const wanted = Math.min(2 * needed, this.#expectedBytes(left));
      const larger = Buffer.allocUnsafe(Math.max(needed, wanted));
      this.#bytes.copy(larger, 0, this.#from, this.#end);
      this.#bytes = larger;
      this.#from = 0;
      this.#end = left;
      this.#isOwnBuffer = true;
    }
    chunk.copy(this.#bytes, this.#end);
    this.#end += chunk.length;
  }

  /** Returns the room that the unfinished element needs, of which `left` bytes have arrived. */
  #expectedBytes(left: number): number {
    if (this.#bulkLength >= 0) return this.#bulkLength + 2;
    return this.#plainBytes > left ? this.#plainBytes + CHUNK_BYTES : Number.POSITIVE_INFINITY;
  }
}

function tooLarge(what: string): string {
  return `ERR ${what}; send it in parts [VALUE_TOO_LARGE]`;
}

/**
 * Whether an inline command is a line of an HTTP request. A web page can make a visitor's browser
 * send commands to a local port as the body of a POST, so, like Redis, we stop at the first such
 * line.
 */
function isHttp(args: readonly Buffer[]): boolean {
  const name = args[0]?.toString('latin1', 0, 'host:'.length + 1).toLowerCase();
  return name === 'post' || name === 'host:';
}

function printable(byte: number): string {
  if (byte >= 0x20 && byte < 0x7f) return String.fromCharCode(byte);
  return `\\x${byte.toString(16).padStart(2, '0')}`;
}

const SLOTS = 128;
const NAME_BYTES_MAX = 16;

/**
 * Interns command names: one shared Buffer for each spelling. A client that sends GET a million
 * times then causes neither a million views of "GET" nor a million lookups, because the lookup
 * result is cached by the identity of the Buffer.
 *
 * The cache is a small hash table in which a new name replaces an old one with the same hash, so it
 * never holds more than SLOTS names, whatever clients send. Each server has one.
 */
export class CommandNameCache {
  readonly #names: (Buffer | undefined)[] = new Array<Buffer | undefined>(SLOTS).fill(undefined);

  /**
   * Returns `bytes[start … stop)` as a Buffer, the same instance as before if it is still cached.
   */
  name(bytes: Buffer, start: number, stop: number): Buffer {
    const length = stop - start;
    if (length === 0 || length > NAME_BYTES_MAX) return bytes.subarray(start, stop);
    let slot = length;
    for (let i = start; i < stop; i++) slot = slot * 31 + (bytes[i] as number);
    slot %= SLOTS;
    const known = this.#names[slot];
    if (known !== undefined && isAt(known, bytes, start, length)) return known;
    const name = Buffer.from(bytes.subarray(start, stop));
    this.#names[slot] = name;
    return name;
  }
}

function isAt(name: Buffer, bytes: Buffer, start: number, length: number): boolean {
  if (name.length !== length) return false;
  for (let i = 0; i < length; i++) if (name[i] !== bytes[start + i]) return false;
  return true;
}
