// Converts between Lua values and command replies, following the rules of Redis. Types that Lua
// does not have are represented as tables with one field, such as `{ok = 'OK'}`, `{err = 'ERR …'}`
// or `{map = {…}}`.

import { formatScore } from '../../../parts/datatypes/sorted-sets/score-text.ts';
import {
  allocateString,
  LuaTable,
  type LuaValue,
  mapBytes,
  parseNumber,
  spend,
  toInt64,
  truncateAtNul,
} from '../../../parts/lua/lua.ts';
import {
  checkResultSize,
  isList,
  type Protocol,
  type ScriptText,
  type ScriptValue,
  VALUE_DEPTH_MAX,
  ValueLimitError,
} from './script-values.ts';

const WORK_PER_RESULT_ITEM = 50;
const WORK_PER_DOUBLE = 1_000;
/** The work of turning an item into a reply and writing it, which follows the run. */
const WORK_PER_REPLY_ITEM = 600;
/** The field with which Redis marks the error of a command, which INFO has already counted. */
const COUNTED_FIELD = 'ignore_error_stats_update';

export function toLua(value: ScriptValue): LuaValue {
  if (typeof value === 'string') allocateString(value.length);
  if (value === null || typeof value !== 'object') return value ?? undefined;
  if (isList(value)) return listToLua(value);
  if ('text' in value) return textToLua(value);
  const table = new LuaTable();
  const { kind, items } = value;
  for (let at = 0; at < items.length; at++) {
    const key = toLua(items[at] as ScriptValue);
    table.set(key, kind === 'set' || toLua(items[++at] as ScriptValue));
  }
  return tagged(kind, table);
}

function listToLua(items: readonly ScriptValue[]): LuaTable {
  if (!items.includes(null)) return LuaTable.fromSequence(items.map(toLua));
  const table = new LuaTable();
  for (let at = 0; at < items.length; at++) table.set(at + 1, toLua(items[at] as ScriptValue));
  return table;
}

function textToLua({ kind, text }: ScriptText): LuaTable {
  allocateString(text.length);
  switch (kind) {
    case 'simple':
      return tagged('ok', text);
    case 'error':
      return LuaTable.fromFields({ [COUNTED_FIELD]: true, err: withErrorCode(text) });
    case 'double':
      return tagged('double', parseNumber(text));
    case 'big-number':
      return tagged('big_number', text);
    case 'verbatim': {
      const fields = { string: text.slice(4), format: text.slice(0, 3) };
      return tagged('verbatim_string', LuaTable.fromFields(fields));
    }
  }
}

/** Converts a number that a script passes to a command. Unlike in a reply, zero has no sign. */
export function numberToArgument(value: number): string {
  if (Number.isSafeInteger(value)) return String(value);
  return Number.isNaN(value) ? '-nan' : formatDouble(value);
}

function formatDouble(value: number): string {
  spend(WORK_PER_DOUBLE);
  return formatScore(value);
}

export function tagged(name: string, value: LuaValue): LuaTable {
  const table = new LuaTable(0, 1);
  table.set(name, value);
  return table;
}

/** The first word of an error is its code. A single word gets the code ERR. */
export function withErrorCode(text: string): string {
  const space = text.indexOf(' ');
  if (space < 0) return `ERR ${trimLineEnds(text)}`;
  return text.slice(0, space + 1) + trimLineEnds(text.slice(space + 1));
}

function trimLineEnds(text: string): string {
  const isLineEnd = (at: number) => text[at] === '\r' || text[at] === '\n';
  let from = 0;
  let to = text.length;
  for (; from < to && isLineEnd(from); from++) spend(5);
  for (; to > from && isLineEnd(to - 1); to--) spend(5);
  return text.slice(from, to);
}

function toOneLine(text: string): string {
  checkResultSize(text.length);
  spend(text.length);
  if (!/[\r\n]/.test(text)) return text;
  return mapBytes(text, (code) => (code === 0x0a || code === 0x0d ? 0x20 : code));
}

/**
 * Builds an error value from its text. `origin` is the Lua value that the script has returned or
 * raised.
 */
export function errorValue(text: string, origin?: LuaValue): ScriptText {
  const line = toOneLine(trimLineEnds(`-${text}`)).slice(1);
  const isCounted = origin instanceof LuaTable && origin.get(COUNTED_FIELD) === true;
  return isCounted ? { kind: 'error', text: line, isCounted } : { kind: 'error', text: line };
}

/**
 * Converts a Lua value, using the protocol version that the script has chosen. Throws
 * ValueLimitError.
 */
export function fromLua(value: LuaValue, protocol: Protocol): ScriptValue {
  const converter = new ResultConverter(protocol);
  const result = converter.convert(value, 1);
  spend(converter.replyWork);
  return result;
}

class ResultConverter {
  readonly #protocol: Protocol;
  #bytes = 0;
  #items = 0;

  constructor(protocol: Protocol) {
    this.#protocol = protocol;
  }

  get replyWork(): number {
    return WORK_PER_REPLY_ITEM * this.#items + 2 * this.#bytes;
  }

  convert(value: LuaValue, depth: number): ScriptValue {
    if (typeof value === 'string') return this.#count(value);
    if (typeof value === 'number') return toInt64(value);
    if (typeof value === 'boolean') return this.#protocol === 3 ? value : value ? 1 : null;
    if (!(value instanceof LuaTable)) return null;
    const text = textOfTable(value);
    if (text !== undefined) {
      this.#count(text.text);
      return text;
    }
    if (depth > VALUE_DEPTH_MAX) throw new ValueLimitError('depth');
    const items: ScriptValue[] = [];
    for (const kind of ['map', 'set'] as const) {
      const members = value.get(kind);
      if (!(members instanceof LuaTable)) continue;
      for (let at = members.nextCursor(0); at !== 0; at = members.nextCursor(at)) {
        items.push(this.#convertItem(members.keyAt(at), depth));
        if (kind === 'map') items.push(this.#convertItem(members.valueAt(at), depth));
      }
      return { kind, items };
    }
    for (let item = value.get(1); item !== undefined; item = value.get(items.length + 1)) {
      items.push(this.#convertItem(item, depth));
    }
    return items;
  }

  #convertItem(item: LuaValue, depth: number): ScriptValue {
    checkResultSize(this.#bytes, ++this.#items);
    spend(WORK_PER_RESULT_ITEM);
    return this.convert(item, depth + 1);
  }

  #count(text: string): string {
    this.#bytes += text.length;
    checkResultSize(this.#bytes);
    return text;
  }
}

/**
 * Returns the reply that a table with a special field such as `err` represents, or undefined for
 * other tables.
 */
function textOfTable(table: LuaTable): ScriptText | undefined {
  const error = table.get('err');
  if (typeof error === 'string') return errorValue(truncateAtNul(error), table);
  const status = table.get('ok');
  if (typeof status === 'string') return { kind: 'simple', text: toOneLine(truncateAtNul(status)) };
  const double = table.get('double');
  if (typeof double === 'number') return { kind: 'double', text: formatDouble(double) };
  const bigNumber = table.get('big_number');
  if (typeof bigNumber === 'string') return { kind: 'big-number', text: toOneLine(bigNumber) };
  const verbatim = table.get('verbatim_string');
  if (!(verbatim instanceof LuaTable)) return undefined;
  const format = verbatim.get('format');
  const content = verbatim.get('string');
  if (typeof format !== 'string' || typeof content !== 'string') return undefined;
  return { kind: 'verbatim', text: `${truncateAtNul(format.slice(0, 3)).padEnd(3)}:${content}` };
}
