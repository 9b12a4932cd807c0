// The functions of expressions. As in Redis, strings are bytes, and a value of the wrong type gives
// NaN in a numeric function, null in a function of time, and an error in most string functions.

import { distanceBetween, type Position } from '../../datatypes/sorted-sets/geo.ts';
import { parseLocation } from '../locations.ts';
import { abbreviate, refuse } from '../option-reader.ts';
import { detach } from '../words.ts';
import { COSTS, type WorkMeter } from '../work-meter.ts';
import { type CalendarTime, DAY_SECONDS, HOUR_SECONDS, toCalendarTime } from './calendar.ts';
import { formatTime, parseTime } from './time-formats.ts';
import { isTrue, toNumber, toText, type Value } from './values.ts';

/** As in Redis, split() ignores further parts. */
const SPLIT_PARTS_MAX = 1_024;
const FORMAT_ARGUMENTS_MAX = 65_535;
const ISO_FORMAT = '%FT%TZ';
/** The work for one byte of a time format. Two bytes such as `%c` stand for seven conversions. */
const TIME_FORMAT_COST = 10 * COSTS.visit;
/** In the worst case, indexOf() takes the product of both lengths, and no meter can stop it. */
const SOUGHT_BYTES_MAX = 32;

export interface BuiltIn {
  /** The least and the most arguments. */
  readonly arity: readonly [number, number];
  /** The caller has charged the meter for one pass over each argument. */
  call(values: readonly Value[], meter: WorkMeter): Value;
}

export const EXISTS = unary((value) => Number(value !== null));
export const CASE: BuiltIn = {
  arity: [3, 3],
  call: (values) => values[isTrue(values[0] as Value) ? 1 : 2] as Value,
};

export const FUNCTIONS: ReadonlyMap<string, BuiltIn> = new Map(
  Object.entries<BuiltIn>({
    exists: EXISTS,
    case: CASE,

    abs: numeric(Math.abs),
    ceil: numeric(Math.ceil),
    exp: numeric(Math.exp),
    floor: numeric(Math.floor),
    log: numeric(Math.log),
    log2: numeric(Math.log2),
    sqrt: numeric(Math.sqrt),
    geodistance: { arity: [2, 4], call: measureGeoDistance },

    lower: caseChange('A', 'a'),
    upper: caseChange('a', 'A'),
    strlen: { arity: [1, 1], call: (values) => requireString('strlen', values, 0).length },
    startswith: { arity: [2, 2], call: startsWith },
    contains: { arity: [2, 2], call: countOccurrences },
    substr: { arity: [3, 3], call: takeSubstring },
    format: { arity: [1, FORMAT_ARGUMENTS_MAX], call: format },
    split: { arity: [1, 3], call: split },
    to_str: unary(toText),
    to_number: unary(
      (value) =>
        toNumber(value) ??
        refuse(`to_number: cannot convert string '${abbreviate(toText(value))}'`),
    ),

    timefmt: { arity: [1, 2], call: formatTimestamp },
    parsetime: { arity: [2, 2], call: parseTimestamp },
    minute: temporal(({ timestamp }) => timestamp - (timestamp % 60)),
    hour: temporal(({ timestamp }) => timestamp - (timestamp % HOUR_SECONDS)),
    day: temporal(({ timestamp }) => timestamp - (timestamp % DAY_SECONDS)),
    month: temporal(({ timestamp, day }) => {
      return timestamp - (timestamp % DAY_SECONDS) - (day - 1) * DAY_SECONDS;
    }),
    dayofweek: temporal(({ weekday }) => weekday),
    dayofmonth: temporal(({ day }) => day),
    dayofyear: temporal(({ dayOfYear }) => dayOfYear),
    monthofyear: temporal(({ month }) => month),
    year: temporal(({ year }) => year),
  }),
);

function unary(compute: (value: Value) => Value): BuiltIn {
  return { arity: [1, 1], call: (values) => compute(values[0] as Value) };
}

function numeric(compute: (value: number) => number): BuiltIn {
  return unary((value) => compute(toNumber(value) ?? Number.NaN));
}

function temporal(compute: (time: CalendarTime) => number): BuiltIn {
  return unary((value) => {
    const seconds = toNumber(value) ?? -1;
    const time = seconds >= 0 ? toCalendarTime(seconds) : undefined;
    return time === undefined ? null : compute(time);
  });
}

/** Moves the 26 ASCII letters that begin with `from`. */
function caseChange(from: 'A' | 'a', to: string): BuiltIn {
  const first = from.charCodeAt(0);
  const shift = to.charCodeAt(0) - first;
  return unary((value) => {
    if (typeof value !== 'string') return null;
    const bytes = Buffer.from(value, 'latin1');
    for (let at = 0; at < bytes.length; at++) {
      const byte = bytes[at] as number;
      if (byte >= first && byte < first + 26) bytes[at] = byte + shift;
    }
    return bytes.toString('latin1');
  });
}

function requireString(name: string, values: readonly Value[], at: number): string {
  const value = values[at];
  if (typeof value === 'string') return value;
  return refuse(`Invalid type for argument ${at} in function '${name}'. Expected string`);
}

function startsWith(values: readonly Value[]): number {
  const text = requireString('startswith', values, 0);
  return Number(text.startsWith(requireString('startswith', values, 1)));
}

/** The occurrences may overlap. */
function countOccurrences(values: readonly Value[], meter: WorkMeter): number {
  const text = requireString('contains', values, 0);
  const part = requireString('contains', values, 1);
  if (part === '') return text.length + 1;
  let count = 0;
  const start = part.slice(0, SOUGHT_BYTES_MAX);
  for (let at = text.indexOf(start); at >= 0; at = text.indexOf(start, at + 1)) {
    meter.charge(COSTS.visit + part.length);
    if (text.slice(at, at + part.length) === part) count += 1;
  }
  return count;
}

/** A negative offset counts from the end, and a negative length leaves out that many last bytes. */
function takeSubstring([text, offset, length]: readonly Value[]): string {
  if (typeof text !== 'string') return refuse('Invalid type for substr. Expected string');
  if (typeof offset !== 'number' || typeof length !== 'number') {
    const at = typeof offset === 'number' ? 2 : 1;
    return refuse(`Invalid type for argument ${at} in function 'substr'. Expected number`);
  }
  return detach(text.slice(offset).slice(0, length));
}

function format(values: readonly Value[], meter: WorkMeter): string {
  const pattern = requireString('format', values, 0);
  let next = 1;
  const convert = (specifier: string | undefined) => {
    if (specifier === undefined) refuse('Bad format string!');
    if (specifier === '%') return '%';
    const value = values[next++];
    if (value === undefined) refuse('Not enough arguments for format');
    if (specifier !== 's') refuse('Unknown format specifier passed');
    return value === null ? '(null)' : toText(value);
  };
  // replace() would list all specifiers before the meter could refuse them.
  const parts: string[] = [];
  let from = 0;
  for (let at = pattern.indexOf('%'); at >= 0; at = pattern.indexOf('%', from)) {
    meter.charge(COSTS.visit);
    parts.push(pattern.slice(from, at), convert(pattern[at + 1]));
    from = at + 2;
  }
  parts.push(pattern.slice(from));
  return parts.join('');
}

/** Splits at each of the separators, trims the parts, and leaves out empty parts. */
function split(values: readonly Value[], meter: WorkMeter): string[] {
  const text = requireString('split', values, 0);
  const readCharacters = (at: number, fallback: string) => {
    const characters = at < values.length ? requireString('split', values, at) : fallback;
    meter.charge(2 * COSTS.clause * characters.length);
    return new Set(characters);
  };
  const separators = readCharacters(1, ',');
  const trimmed = readCharacters(2, ' ');
  const parts: string[] = [];
  for (let next = 0; next < text.length && parts.length < SPLIT_PARTS_MAX; next++) {
    let from = next;
    while (next < text.length && !separators.has(text[next] as string)) next += 1;
    meter.charge(COSTS.visit + COSTS.clause * (next - from));
    let to = next;
    while (from < to && trimmed.has(text[from] as string)) from += 1;
    while (from < to && trimmed.has(text[to - 1] as string)) to -= 1;
    if (from < to) parts.push(detach(text.slice(from, to)));
  }
  return parts;
}

/** Each of the two positions is a string "longitude,latitude", or two numbers. */
function measureGeoDistance(values: readonly Value[]): number {
  let next = 0;
  const takePosition = (): Position | undefined => {
    const value = values[next++];
    const longitude = toNumber(value);
    if (longitude === undefined)
      return typeof value === 'string' ? parseLocation(value) : undefined;
    const latitude = toNumber(values[next++]);
    return latitude === undefined ? undefined : { longitude, latitude };
  };
  const from = takePosition();
  const to = takePosition();
  if (from === undefined || to === undefined) return Number.NaN;
  return Math.round(distanceBetween(from, to) * 100) / 100;
}

function formatTimestamp(values: readonly Value[], meter: WorkMeter): Value {
  const pattern = values.length > 1 ? requireString('timefmt', values, 1) : ISO_FORMAT;
  meter.charge(TIME_FORMAT_COST * pattern.length);
  const time = toCalendarTime(toNumber(values[0]) ?? Number.NaN);
  return (time && formatTime(time, pattern)) || null;
}

function parseTimestamp(values: readonly Value[], meter: WorkMeter): Value {
  const text = requireString('parsetime', values, 0);
  const pattern = requireString('parsetime', values, 1);
  meter.charge(TIME_FORMAT_COST * pattern.length);
  return parseTime(text, pattern) ?? null;
}
