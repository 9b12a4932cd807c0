// `cjson.decode`. Like redis-server, it accepts more numbers than JSON has: hexadecimal numbers,
// leading zeros and plus signs, infinity and NaN. Errors name tokens as redis-server does.

import { libraryError } from '../runtime/errors.ts';
import type { LuaError } from '../runtime/lua-error.ts';
import { OBJECT_BYTES, spend } from '../runtime/meter.ts';
import { scanNumber } from '../runtime/number-parse.ts';
import { hold } from '../runtime/run-state.ts';
import { StringBuilder, substring } from '../runtime/strings.ts';
import { LuaTable } from '../runtime/table.ts';
import { type LuaValue, NULL } from '../runtime/values.ts';
import { JSON_DEPTH_MAX } from './json-encoder.ts';

export interface DecodeSettings {
  readonly decodeDepthMax: number;
  readonly decodesInvalidNumbers: boolean;
}

const PUNCTUATION = new Map([
  ['{', 'T_OBJ_BEGIN'],
  ['}', 'T_OBJ_END'],
  ['[', 'T_ARR_BEGIN'],
  [']', 'T_ARR_END'],
  [',', 'T_COMMA'],
  [':', 'T_COLON'],
  ['\0', 'T_END'],
]);
const LITERALS = [
  { text: 'true', type: 'T_BOOLEAN', value: true },
  { text: 'false', type: 'T_BOOLEAN', value: false },
  { text: 'null', type: 'T_NULL', value: NULL },
];
const ESCAPES = new Map([...'"\\/btnfr'].map((letter, at) => [letter, '"\\/\b\t\n\f\r'[at]]));
const PLAIN_CHARACTERS = /[^"\\\0]*/y;
const NONSTANDARD_NUMBER = /\+|-?(?:0[\dx]|inf|nan)/iy;
/** Matches a JSON `\u` escape: one UTF-16 code unit, or two if the first is a high surrogate. */
const UNICODE_ESCAPE = /\\u(?:([dD][89abAB][\da-fA-F]{2})\\u)?([\da-fA-F]{4})/y;

export function decodeJson(text: string, settings: DecodeSettings): LuaValue {
  if (text.length >= 2 && (text[0] === '\0' || text[1] === '\0')) {
    throw libraryError('JSON parser does not support UTF-16 or UTF-32');
  }
  spend(2 * text.length);
  return new JsonDecoder(text, settings).decode();
}

class JsonDecoder {
  readonly #text: string;
  readonly #settings: DecodeSettings;
  #at = 0;
  /** The type of the current token, or what is wrong with it. */
  #type = '';
  #tokenStart = 0;
  /** The value of the current token; undefined for punctuation and errors. */
  #value: LuaValue;

  constructor(text: string, settings: DecodeSettings) {
    this.#text = text;
    this.#settings = settings;
  }

  decode(): LuaValue {
    this.#advance();
    const value = this.#readValue(1);
    if (this.#advance() !== 'T_END') throw this.#unexpected('the end');
    return value;
  }

  /** Reads the value that begins with the current token. */
  #readValue(depth: number): LuaValue {
    hold(OBJECT_BYTES.hashEntry / 2);
    if (this.#value !== undefined) return this.#value;
    const isArray = this.#type === 'T_ARR_BEGIN';
    if (!isArray && this.#type !== 'T_OBJ_BEGIN') throw this.#unexpected('value');
    if (depth > Math.min(this.#settings.decodeDepthMax, JSON_DEPTH_MAX)) {
      throw libraryError(
        `Found too many nested data structures (${depth}) at character ${this.#at}`,
      );
    }
    hold(OBJECT_BYTES.table);
    const table = new LuaTable();
    const closer = isArray ? 'T_ARR_END' : 'T_OBJ_END';
    if (this.#advance() === closer) return table;
    for (let index = 1; ; index++) {
      const key = isArray ? index : this.#readKey();
      table.set(key, this.#readValue(depth + 1));
      const separator = this.#advance();
      if (separator === closer) return table;
      if (separator !== 'T_COMMA') {
        throw this.#unexpected(`comma or ${isArray ? 'array' : 'object'} end`);
      }
      this.#advance();
    }
  }

  #readKey(): LuaValue {
    const key = this.#value;
    if (this.#type !== 'T_STRING') throw this.#unexpected('object key string');
    if (this.#advance() !== 'T_COLON') throw this.#unexpected('colon');
    this.#advance();
    return key;
  }

  #unexpected(expected: string): LuaError {
    const position = this.#tokenStart + 1;
    return libraryError(`Expected ${expected} but found ${this.#type} at character ${position}`);
  }

  #advance(): string {
    const text = this.#text;
    let character = text[this.#at] ?? '\0';
    while (character === ' ' || character === '\n' || character === '\t' || character === '\r') {
      spend(4);
      character = text[++this.#at] ?? '\0';
    }
    spend(40);
    this.#tokenStart = this.#at;
    this.#value = undefined;
    const punctuation = PUNCTUATION.get(character);
    if (punctuation !== undefined) this.#at++;
    this.#type =
      punctuation ?? (character === '"' ? this.#scanString() : this.#scanWord(character));
    return this.#type;
  }

  #scanWord(first: string): string {
    const text = this.#text;
    const isNumber = first === '-' || (first >= '0' && first <= '9');
    for (const literal of isNumber ? [] : LITERALS) {
      if (!text.startsWith(literal.text, this.#at)) continue;
      this.#at += literal.text.length;
      this.#value = literal.value;
      return literal.type;
    }
    NONSTANDARD_NUMBER.lastIndex = this.#at;
    const isNonstandard = NONSTANDARD_NUMBER.test(text);
    const isAllowed = isNonstandard ? this.#settings.decodesInvalidNumbers : isNumber;
    if (!isAllowed) return isNumber ? 'invalid number' : 'invalid token';
    const scanned = scanNumber(text, this.#at);
    if (scanned === undefined) return 'invalid number';
    this.#at = scanned.end;
    this.#value = scanned.value;
    return 'T_NUMBER';
  }

  #scanString(): string {
    const text = this.#text;
    let content: StringBuilder | undefined;
    for (let from = this.#at + 1; ; from = this.#at) {
      PLAIN_CHARACTERS.lastIndex = from;
      PLAIN_CHARACTERS.test(text);
      const end = PLAIN_CHARACTERS.lastIndex;
      if (text[end] === '"') {
        hold(OBJECT_BYTES.string + end - from);
        content?.add(text.slice(from, end));
        this.#value = content?.finish() ?? substring(text, from, end);
        this.#at = end + 1;
        return 'T_STRING';
      }
      this.#at = end;
      const escaped = text[end] === '\\' ? this.#scanEscape() : undefined;
      if (escaped === undefined) {
        this.#tokenStart = end;
        if (text[end] !== '\\') return 'unexpected end of string';
        return text[end + 1] === 'u' ? 'invalid unicode escape code' : 'invalid escape code';
      }
      content ??= new StringBuilder();
      content.add(text.slice(from, end) + escaped);
    }
  }

  /**
   * Scans an escape sequence and returns the bytes that it represents; undefined if it is invalid.
   */
  #scanEscape(): string | undefined {
    const short = ESCAPES.get(this.#text[this.#at + 1] ?? '');
    if (short !== undefined) {
      this.#at += 2;
      return short;
    }
    spend(500);
    UNICODE_ESCAPE.lastIndex = this.#at;
    const [whole, ...units] = UNICODE_ESCAPE.exec(this.#text) ?? [];
    if (whole === undefined) return undefined;
    this.#at += whole.length;
    const codes = units.filter(Boolean).map((digits) => Number.parseInt(digits, 16));
    const character = String.fromCharCode(...codes);
    return character.isWellFormed() ? Buffer.from(character).toString('latin1') : undefined;
  }
}
