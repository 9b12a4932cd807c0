// Splits a JSON stream into its top-level objects. Line endings of any kind, commas and array
// brackets are allowed between them, so JSON lines, a single array and multi-line objects are all
// read alike.
//
// The splitter limits the size, depth and number of values of an object before JSON.parse sees it.

import { badOption } from '../../../base/errors.ts';

export interface RawJsonObject {
  readonly json: Buffer;
  /** The 1-based line in which the object begins. */
  readonly line: number;
  /** The number of fields at all depths, including duplicates, which JSON.parse would drop. */
  readonly fields: number;
}

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COLON = 0x3a;
const COMMA = 0x2c;
const LF = 0x0a;
const CR = 0x0d;
const OPENING = 0x7b;
const CLOSING = 0x7d;
const ARRAY = 0x5b;
const ARRAY_END = 0x5d;
const BETWEEN = new Set(Buffer.from(' \t\r\n,'));
/**
 * Maximum size of an object. The largest entry has 20 MiB of siblings, and JSON may escape each
 * byte as six.
 */
const OBJECT_BYTES_MAX = 128 * 1024 * 1024;
/**
 * Maximum nesting depth. An entry is only four levels deep, but the margin lets the error message
 * name the wrong field.
 */
const DEPTH_MAX = 32;
/**
 * Maximum number of commas in an object. A piece of an export has at most a million strings, and
 * then one more stream entry, which a command of up to 600,000 arguments has added.
 */
const COMMAS_MAX = 2_000_000;

export class JsonSplitter {
  readonly #name: string;
  /** The bytes of the current object from earlier chunks. */
  #parts: Buffer[] = [];
  #partsBytes = 0;
  #startLine = 1;
  /** The current nesting depth; 0 between objects. */
  #depth = 0;
  #fields = 0;
  #commas = 0;
  #isInString = false;
  #isEscaped = false;
  #isInArray = false;
  #line = 1;
  #isAfterCr = false;

  /** `name` is the file name for error messages. */
  constructor(name: string) {
    this.#name = name;
  }

  /** Returns the objects that end in `piece`. Throws BAD_OPTION. */
  split(piece: Buffer): RawJsonObject[] {
    const found: RawJsonObject[] = [];
    let start = 0;
    for (let at = 0; at < piece.length; at++) {
      const byte = piece[at] as number;
      if (byte === LF || byte === CR) this.#endLine(byte);
      else this.#isAfterCr = false;
      if (this.#isInString) {
        this.#isInString = this.#isEscaped || byte !== QUOTE;
        this.#isEscaped = !this.#isEscaped && byte === BACKSLASH;
      } else if (this.#depth === 0) {
        this.#readBetweenObjects(piece, at);
        start = at;
      } else if (this.#readStructure(byte)) found.push(this.#finish(piece.subarray(start, at + 1)));
    }
    if (this.#depth > 0) this.#keep(piece.subarray(start));
    return found;
  }

  get isInsideObject(): boolean {
    return this.#depth > 0;
  }

  /** Throws BAD_OPTION if the input has ended too early. */
  end(): void {
    const fix = 'The file is truncated: copy the complete file again.';
    if (this.#depth > 0)
      throw this.#syntaxError(this.#startLine, 'the last entry is incomplete', fix);
    if (this.#isInArray) throw this.#syntaxError(this.#line, 'the closing ] is missing', fix);
  }

  /** Processes a structural JSON byte, and returns whether it ends the top-level object. */
  #readStructure(byte: number): boolean {
    if (byte === QUOTE) this.#isInString = true;
    else if (byte === COLON) this.#fields += 1;
    else if (byte === COMMA && ++this.#commas > COMMAS_MAX) {
      throw this.#syntaxError(this.#startLine, `an entry has more than ${COMMAS_MAX} values`);
    } else if ((byte === OPENING || byte === ARRAY) && ++this.#depth > DEPTH_MAX) {
      const what = `an entry is unterminated, or is nested more than ${DEPTH_MAX} levels deep`;
      throw this.#syntaxError(this.#startLine, what);
    } else if (byte === CLOSING || byte === ARRAY_END) this.#depth -= 1;
    return this.#depth === 0;
  }

  #keep(part: Buffer): void {
    this.#parts.push(part);
    this.#partsBytes += part.length;
    if (this.#partsBytes <= OBJECT_BYTES_MAX) return;
    throw this.#syntaxError(this.#startLine, 'an entry does not end within 128 MiB');
  }

  #finish(last: Buffer): RawJsonObject {
    const json = this.#parts.length === 0 ? last : Buffer.concat([...this.#parts, last]);
    this.#parts = [];
    this.#partsBytes = 0;
    return { json, line: this.#startLine, fields: this.#fields };
  }

  #readBetweenObjects(piece: Buffer, at: number): void {
    const byte = piece[at] as number;
    if (byte === OPENING) {
      this.#startLine = this.#line;
      this.#depth = 1;
      this.#fields = 0;
      this.#commas = 0;
    } else if (byte === ARRAY && !this.#isInArray) this.#isInArray = true;
    else if (byte === ARRAY_END && this.#isInArray) this.#isInArray = false;
    else if (!BETWEEN.has(byte)) {
      // The text is not quoted, because it may have secrets if the path is wrong.
      throw this.#syntaxError(this.#line, 'an entry must begin with {');
    }
  }

  #endLine(byte: number): void {
    if (this.#isInString)
      throw this.#syntaxError(this.#line, 'a string is not closed before the end of its line');
    if (byte === CR || !this.#isAfterCr) this.#line += 1;
    this.#isAfterCr = byte === CR;
  }

  #syntaxError(line: number, what: string, fix?: string): Error {
    const defaultFix = 'Write a line like {"key":"greeting","value":"hello"} for each key.';
    return badOption(`${this.#name}:${line}: ${what}`, fix ?? defaultFix);
  }
}
