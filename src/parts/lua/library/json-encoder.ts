// `cjson.encode`. Strings are bytes, so anything but control characters passes through unchanged.

import { libraryError } from '../runtime/errors.ts';
import type { LuaError } from '../runtime/lua-error.ts';
import { spend } from '../runtime/meter.ts';
import { formatGeneral } from '../runtime/number-format.ts';
import { StringBuilder } from '../runtime/strings.ts';
import { LuaTable } from '../runtime/table.ts';
import { type LuaValue, NULL, typeName } from '../runtime/values.ts';

export interface EncodeSettings {
  /** Whether an excessively sparse array becomes an object instead of an error. */
  readonly convertsSparseArrays: boolean;
  /**
   * An array is excessively sparse if its length exceeds both `sparseRatio` times its item count
   * and `sparseSafeLength`.
   */
  readonly sparseRatio: number;
  readonly sparseSafeLength: number;
  readonly encodeDepthMax: number;
  readonly precision: number;
  readonly encodesInvalidNumbers: boolean | 'null';
}

/**
 * Maximum nesting depth that any cjson setting allows, because encoding and decoding are recursive.
 */
export const JSON_DEPTH_MAX = 2_000;

const NEEDS_ESCAPE = /[^ !#-.0-[\]-~\x80-\xff]/g;
const SHORT_ESCAPES = new Map([...'"\\/\b\t\n\f\r'].map((raw, at) => [raw, '"\\/btnfr'[at]]));

export function encodeJson(value: LuaValue, settings: EncodeSettings): string {
  const encoder = new JsonEncoder(settings);
  encoder.addValue(value, 1);
  return encoder.output.finish();
}

class JsonEncoder {
  readonly output = new StringBuilder();
  readonly #settings: EncodeSettings;

  constructor(settings: EncodeSettings) {
    this.#settings = settings;
  }

  addValue(value: LuaValue, depth: number): void {
    if (typeof value === 'string') this.#addString(value);
    else if (typeof value === 'number') this.output.add(this.#formatNumber(value));
    else if (typeof value === 'boolean') this.output.add(String(value));
    else if (value === undefined || value === NULL) this.output.add('null');
    else if (!(value instanceof LuaTable)) throw cannotEncode(value, 'type not supported');
    else if (depth > Math.min(this.#settings.encodeDepthMax, JSON_DEPTH_MAX)) {
      throw libraryError(`Cannot serialise, excessive nesting (${depth})`);
    } else {
      const length = this.#arrayLength(value);
      if (length > 0) this.#addArray(value, length, depth);
      else this.#addObject(value, depth);
    }
  }

  #addString(text: string): void {
    this.output.add('"');
    this.output.addEscaped(text, NEEDS_ESCAPE, escapeCharacter);
    this.output.add('"');
  }

  #formatNumber(value: number): string {
    const { encodesInvalidNumbers, precision } = this.#settings;
    if (Number.isFinite(value)) return formatGeneral(value, precision);
    if (encodesInvalidNumbers === 'null') return 'null';
    if (!encodesInvalidNumbers) throw cannotEncode(value, 'must not be NaN or Inf');
    return Number.isNaN(value) ? 'nan' : formatGeneral(value, precision);
  }

  /**
   * Returns the table's largest key if all keys are positive integers, or 0 if the table is a JSON
   * object.
   */
  #arrayLength(table: LuaTable): number {
    let length = 0;
    let count = 0;
    for (let at = table.nextCursor(0); at !== 0; at = table.nextCursor(at)) {
      spend(10);
      const key = table.keyAt(at);
      if (typeof key !== 'number' || (key | 0) !== key || key < 1) return 0;
      length = Math.max(length, key);
      count++;
    }
    const { sparseRatio, sparseSafeLength, convertsSparseArrays } = this.#settings;
    const isSparse = sparseRatio > 0 && length > count * sparseRatio && length > sparseSafeLength;
    if (isSparse && !convertsSparseArrays) throw cannotEncode(table, 'excessively sparse array');
    return isSparse ? 0 : length;
  }

  #addArray(table: LuaTable, length: number, depth: number): void {
    for (let key = 1; key <= length; key++) {
      this.output.add(key === 1 ? '[' : ',');
      this.addValue(table.get(key), depth + 1);
    }
    this.output.add(']');
  }

  #addObject(table: LuaTable, depth: number): void {
    let separator = '{';
    for (let at = table.nextCursor(0); at !== 0; at = table.nextCursor(at)) {
      const key = table.keyAt(at);
      this.output.add(separator);
      separator = ',';
      if (typeof key === 'string') this.#addString(key);
      else if (typeof key === 'number') this.#addString(this.#formatNumber(key));
      else throw cannotEncode(key, 'table key must be a number or string');
      this.output.add(':');
      this.addValue(table.valueAt(at), depth + 1);
    }
    this.output.add(separator === '{' ? '{}' : '}');
  }
}

function escapeCharacter(character: string): string {
  const hex = () => `u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return `\\${SHORT_ESCAPES.get(character) ?? hex()}`;
}

function cannotEncode(value: LuaValue, reason: string): LuaError {
  return libraryError(`Cannot serialise ${typeName(value)}: ${reason}`);
}
