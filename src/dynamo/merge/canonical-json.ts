// Canonical JSON: object fields sorted by name, no spaces. Equal values are then equal bytes, which
// the laws of a merge function are defined on.
//
// Values that JSON cannot represent (a Set, NaN, a promise, undefined) are refused. JSON.stringify
// would turn them into {} or null and silently lose the data.

const UTF8 = new TextDecoder('utf-8', { fatal: true });

/**
 * Maximum nesting of arrays and objects. Without a limit the size of the stack would decide, and
 * one thread could merge a value that another cannot.
 */
export const JSON_DEPTH_MAX = 500;
const [QUOTE, BACKSLASH, OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT] =
  Buffer.from('"\\[]{}');

/**
 * Parses JSON bytes. Throws a TypeError for invalid UTF-8 or too deep nesting, and a SyntaxError
 * for invalid JSON.
 */
export function parseJson(bytes: Uint8Array): unknown {
  checkDepth(bytes);
  return JSON.parse(UTF8.decode(bytes));
}

function checkDepth(bytes: Uint8Array): void {
  let isInString = false;
  for (let at = 0, depth = 0; at < bytes.length; at++) {
    const byte = bytes[at];
    if (byte === QUOTE) isInString = !isInString;
    else if (isInString) at += byte === BACKSLASH ? 1 : 0;
    else if (byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) depth--;
    else if ((byte === OPEN_ARRAY || byte === OPEN_OBJECT) && ++depth > JSON_DEPTH_MAX) {
      throw tooDeep();
    }
  }
}

function tooDeep(): TypeError {
  return new TypeError(`the JSON is nested more than ${JSON_DEPTH_MAX} levels deep`);
}

/** An integer that a JavaScript number cannot represent exactly, such as many ids. */
class LongInteger {
  readonly digits: string;

  constructor(digits: string) {
    this.digits = digits;
  }
}

/** Like parseJson(), but preserves all digits of long integers for canonicalJson(). */
export function parseExactJson(bytes: Uint8Array): unknown {
  checkDepth(bytes);
  const text = UTF8.decode(bytes);
  return /\d{16}/.test(text) ? JSON.parse(text, withAllDigits) : JSON.parse(text);
}

/** A JSON.parse reviver that preserves long integers. `context` has the value's source text. */
function withAllDigits(_name: string, value: unknown, context?: { readonly source?: string }) {
  const source = context?.source ?? '';
  const isLong = typeof value === 'number' && !Number.isSafeInteger(value);
  return isLong && /^-?\d+$/.test(source) ? new LongInteger(source) : value;
}

/**
 * Serializes a value as canonical JSON, omitting undefined fields. Throws a TypeError that names
 * any value that JSON cannot represent.
 */
export function canonicalJson(value: unknown): string {
  return serialize(value, 0);
}

/** `depth` is the number of arrays and objects around the value. */
function serialize(value: unknown, depth: number): string {
  if (value === null || typeof value === 'boolean' || typeof value === 'string') {
    return JSON.stringify(value);
  }
  if (typeof value === 'number' && Number.isFinite(value)) return JSON.stringify(value);
  if (value instanceof LongInteger) return value.digits;
  if (depth === JSON_DEPTH_MAX) throw tooDeep();
  if (Array.isArray(value)) {
    return `[${Array.from(value, (item) => serialize(item, depth + 1)).join(',')}]`;
  }
  if (isRecord(value)) return serializeRecord(value, depth + 1);
  throw new TypeError(`${kindOf(value)} is not a JSON value`);
}

/** Whether the value is a plain object: neither an array nor an instance of a class. */
export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Describes a value for an error message: `a Set`, `undefined`, `NaN`. */
export function kindOf(value: unknown): string {
  if (typeof value === 'function') return 'a function';
  if (typeof value !== 'object' || value === null) return String(value);
  return `a ${value.constructor?.name ?? 'unknown object'}`;
}

function serializeRecord(record: Readonly<Record<string, unknown>>, depth: number): string {
  const fields: string[] = [];
  for (const name of Object.keys(record).sort()) {
    const value = record[name];
    if (value !== undefined) fields.push(`${JSON.stringify(name)}:${serialize(value, depth)}`);
  }
  return `{${fields.join(',')}}`;
}
