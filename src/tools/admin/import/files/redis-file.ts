// Incrementally reads one file of a Redis server: an RDB file, an append-only file, or an RDB
// preamble followed by commands.
//
//   [ RDB file ] │ { "#" annotation CRLF  or  "*" count CRLF { "$" length CRLF bytes CRLF }+ }*
//
// `redis-cli --rdb -` also copies the 40 hexadecimal digits that end a diskless transfer.

import { badBytes } from '../../../../base/bytes.ts';
import { badOption, hasCode } from '../../../../base/errors.ts';
import { ByteInput, type Reading } from '../../../../parts/rdb/byte-input.ts';
import { excerpt } from '../../entries/omissions.ts';
import type { SourceContent } from '../../entries/source-content.ts';
import { type AofReplay, ARGUMENT_OVERHEAD_BYTES } from './aof-replay.ts';
import { readRdb } from './rdb-reader.ts';

const END_MARK_BYTES = 40;
const LINE_BYTES_MAX = 1_024;
/** Redis' defaults for client-query-buffer-limit and proto-max-bulk-len. */
const COMMAND_BYTES_MAX = 1024 * 1024 * 1024;
const ARGUMENT_BYTES_MAX = 512 * 1024 * 1024;

/** Whether a file with these first bytes is an RDB file or an append-only file. */
export function isRedisFile(head: string): boolean {
  return /^(REDIS|VALKEY|\*\d|#TS:)/.test(head);
}

export interface RedisFileEnd {
  /**
   * Number of trailing bytes that were not replayed because they are an incomplete command or
   * transaction.
   */
  readonly truncatedBytes: number;
  /** Whether the file is the base of an append-only directory, and no command follows it. */
  readonly isBareBase: boolean;
  readonly hasCommands: boolean;
}

export class RedisFileReader {
  readonly #name: string;
  readonly #content: SourceContent;
  readonly #replay: AofReplay;
  readonly #input = new ByteInput();
  readonly #parser: Reading<void> = this.#parse();
  #isInRdb = false;
  #isAofBase = false;
  #hasCommands = false;
  /** The position after the last command that took effect. */
  #appliedTo = 0;

  constructor(name: string, content: SourceContent, replay: AofReplay) {
    this.#name = name;
    this.#content = content;
    this.#replay = replay;
  }

  /** Parses the next chunk. Throws BAD_OPTION, NEWER_FORMAT or IO_ERROR. */
  push(piece: Buffer): void {
    this.#input.add(piece);
    try {
      this.#parser.next();
    } catch (error) {
      if (!hasCode(error, 'BAD_BYTES')) throw error;
      const where = `${this.#name} is corrupt before byte ${this.#input.position}`;
      const fix = 'Copy it again, or import from the running server: kvorum import redis://…';
      throw badOption(`${where}: ${error.message}`, fix, error);
    }
  }

  /** Ends the input. Throws BAD_OPTION if the RDB part is incomplete. */
  end(): RedisFileEnd {
    if (this.#isInRdb) {
      throw badOption(`${this.#name} is truncated`, 'Copy the complete file again.');
    }
    this.#replay.endFile(this.#name);
    const truncatedBytes = this.#input.position + this.#input.left - this.#appliedTo;
    const hasCommands = this.#hasCommands;
    return { truncatedBytes, isBareBase: this.#isAofBase && !hasCommands, hasCommands };
  }

  *#parse(): Reading<void> {
    const input = this.#input;
    if (/[RV]/.test(yield* peek(input))) {
      this.#isInRdb = true;
      const { isAofBase, redisVersion } = yield* readRdb(input, this.#content);
      this.#isAofBase = isAofBase;
      this.#replay.redisVersion = redisVersion;
      this.#isInRdb = false;
      this.#appliedTo = input.position;
      if (/[\da-f]/.test(yield* peek(input))) return yield* this.#readEndMark();
    }
    while (true) {
      const words = yield* readCommand(input);
      if (words !== undefined) this.#replay.push(words);
      this.#hasCommands = true;
      if (!this.#replay.isInTransaction) this.#appliedTo = input.position;
    }
  }

  *#readEndMark(): Reading<void> {
    const mark = (yield* this.#input.take(END_MARK_BYTES)).toString('latin1');
    this.#appliedTo = this.#input.position;
    if (/^[\da-f]+$/.test(mark)) yield* peek(this.#input);
    throw badBytes('there are unknown bytes after the end of the RDB file');
  }
}

function* peek(input: ByteInput): Reading<string> {
  return String.fromCharCode(yield* input.peek());
}

/** Reads one command. Returns undefined for an annotation, such as a timestamp. */
export function* readCommand(input: ByteInput): Reading<Buffer[] | undefined> {
  if ((yield* peek(input)) === '#') {
    yield* input.line(LINE_BYTES_MAX);
    return undefined;
  }
  const count = yield* readHeader(input, '*');
  if (count === 0) throw badBytes('a command has no name');
  const words: Buffer[] = [];
  for (let bytes = 0; words.length < count;) {
    const length = yield* readHeader(input, '$');
    bytes += length + ARGUMENT_OVERHEAD_BYTES;
    if (length > ARGUMENT_BYTES_MAX || bytes > COMMAND_BYTES_MAX) {
      throw badBytes('a command is larger than Redis accepts');
    }
    const word = yield* input.take(length + 2);
    if (word[length] !== 0x0d || word[length + 1] !== 0x0a) {
      throw badBytes(`an argument does not end after its ${length} bytes`);
    }
    words.push(word.subarray(0, length));
  }
  return words;
}

function* readHeader(input: ByteInput, type: '*' | '$'): Reading<number> {
  const first = yield* peek(input);
  const line = first === type ? yield* input.line(LINE_BYTES_MAX) : first;
  if (/^.\d{1,10}\r\n$/.test(line)) return Number.parseInt(line.slice(1), 10);
  const found = excerpt(Buffer.from(line, 'latin1'));
  throw badBytes(`expected "${type}", a number and CR LF, but found ${found}`);
}
