// Formats and parses times as strftime() and strptime() of the GNU C library do, in UTC and in the
// locale "C".

import { asciiLowerCase } from '../../../base/byte-text.ts';
import {
  type CalendarTime,
  countDays,
  DAY_SECONDS,
  HOUR_SECONDS,
  toCalendarTime,
} from './calendar.ts';

const WEEKDAYS = 'Sunday Monday Tuesday Wednesday Thursday Friday Saturday'.split(' ');
const MONTHS =
  'January February March April May June July August September October November December'.split(
    ' ',
  );
const ABBREVIATION_LENGTH = 3;

/** The conversions that stand for several others. */
const COMPOSITES: Readonly<Record<string, string>> = {
  c: '%a %b %e %H:%M:%S %Y',
  D: '%m/%d/%y',
  F: '%Y-%m-%d',
  h: '%b',
  n: '\n',
  r: '%I:%M:%S %p',
  R: '%H:%M',
  t: '\t',
  T: '%H:%M:%S',
  x: '%m/%d/%y',
  X: '%H:%M:%S',
};
/** A conversion, with an optional flag for its padding or case. */
const CONVERSION = /%([-_0^]?)[EO]?(.)/gs;
const PADDINGS: Readonly<Record<string, string>> = { '-': '', _: ' ', 0: '0' };

/** A text, or a number with its width and padding. */
type Printed = string | readonly [value: number, width: number, padding?: string];

const PRINTERS: Readonly<Record<string, (time: CalendarTime) => Printed>> = {
  '%': () => '%',
  a: ({ weekday }) => (WEEKDAYS[weekday] as string).slice(0, ABBREVIATION_LENGTH),
  A: ({ weekday }) => WEEKDAYS[weekday] as string,
  b: ({ month }) => (MONTHS[month] as string).slice(0, ABBREVIATION_LENGTH),
  B: ({ month }) => MONTHS[month] as string,
  C: ({ year }) => [Math.floor(year / 100), 2],
  d: ({ day }) => [day, 2],
  e: ({ day }) => [day, 2, ' '],
  g: (time) => [findThursday(time).year % 100, 2],
  G: (time) => [findThursday(time).year, 1],
  H: ({ hour }) => [hour, 2],
  I: ({ hour }) => [hour % 12 || 12, 2],
  j: ({ dayOfYear }) => [dayOfYear + 1, 3],
  k: ({ hour }) => [hour, 2, ' '],
  l: ({ hour }) => [hour % 12 || 12, 2, ' '],
  m: ({ month }) => [month + 1, 2],
  M: ({ minute }) => [minute, 2],
  p: ({ hour }) => (hour < 12 ? 'AM' : 'PM'),
  P: ({ hour }) => (hour < 12 ? 'am' : 'pm'),
  s: ({ timestamp }) => [timestamp, 1],
  S: ({ second }) => [second, 2],
  u: ({ weekday }) => [weekday || 7, 1],
  U: ({ dayOfYear, weekday }) => [Math.floor((dayOfYear + 7 - weekday) / 7), 2],
  V: (time) => [Math.floor(findThursday(time).dayOfYear / 7) + 1, 2],
  w: ({ weekday }) => [weekday, 1],
  W: ({ dayOfYear, weekday }) => [Math.floor((dayOfYear + 8 - (weekday || 7)) / 7), 2],
  y: ({ year }) => [year % 100, 2],
  Y: ({ year }) => [year, 1],
  z: () => '+0000',
  Z: () => 'GMT',
};

/** A week of ISO 8601 belongs to the year of its Thursday. */
function findThursday(time: CalendarTime): CalendarTime {
  return toCalendarTime(time.timestamp + (4 - (time.weekday || 7)) * DAY_SECONDS) ?? time;
}

function expandComposites(pattern: string): string {
  return pattern.replace(CONVERSION, (whole, _, letter: string) => COMPOSITES[letter] ?? whole);
}

/** Unknown conversions stay as they are. */
export function formatTime(time: CalendarTime, pattern: string): string {
  return expandComposites(pattern).replace(CONVERSION, (whole, flag: string, letter: string) => {
    const printed = PRINTERS[letter]?.(time);
    if (printed === undefined) return whole;
    if (typeof printed === 'string') return flag === '^' ? printed.toUpperCase() : printed;
    const [value, width, padding = '0'] = printed;
    return `${value}`.padStart(width, PADDINGS[flag] ?? padding);
  });
}

/** The range of each numeric conversion. */
const RANGES: Readonly<Record<string, readonly [number, number]>> = {
  C: [0, 99],
  d: [1, 31],
  g: [0, 99],
  G: [0, 9_999],
  H: [0, 23],
  I: [1, 12],
  j: [1, 366],
  m: [1, 12],
  M: [0, 59],
  s: [0, 10 ** 15 - 1],
  S: [0, 61],
  u: [1, 7],
  U: [0, 53],
  V: [0, 53],
  w: [0, 6],
  W: [0, 53],
  y: [0, 99],
  Y: [0, 9_999],
};
const SYNONYMS: Readonly<Record<string, string>> = { A: 'a', B: 'b', e: 'd', k: 'H', l: 'I' };
const NAMES: Readonly<Record<string, readonly string[]>> = {
  a: WEEKDAYS,
  b: MONTHS,
  p: ['AM', 'PM'],
};
const SPACES = /[\t-\r ]*/y;
const DIGITS = /\d{1,15}/y;
/** Like Redis, the parser accepts a time zone, and ignores it. */
const IGNORED: Readonly<Record<string, RegExp>> = {
  '%': /%/y,
  z: /[\t-\r ]*(?:Z|[+-]\d\d(?::?\d\d)?)/y,
  Z: /[\t-\r ]*[^\t-\r ]*/y,
};

/** Returns the seconds since 1970, or undefined if the text does not begin with such a time. */
export function parseTime(text: string, pattern: string): number | undefined {
  const scanner = new TimeScanner(text);
  const parts = expandComposites(pattern).matchAll(new RegExp(`${CONVERSION.source}|.`, 'gs'));
  for (const [literal, , letter] of parts) {
    const isRead =
      letter === undefined ? scanner.skip(literal) : scanner.convert(SYNONYMS[letter] ?? letter);
    if (!isRead) return undefined;
  }
  return combineFields(scanner.fields);
}

/** Missing fields have the values of a zeroed `struct tm`, which is the day 0 of 1900. */
function combineFields(fields: ReadonlyMap<string, number>): number {
  const get = (letter: string) => fields.get(letter) ?? 0;
  if (fields.has('s')) return get('s');
  // POSIX puts the years from 69 on into the 20th century.
  const century = fields.get('C') ?? (fields.has('y') && get('y') < 69 ? 20 : 19);
  const year = fields.get('Y') ?? 100 * century + get('y');
  const month = fields.get('b') ?? (fields.get('m') ?? 1) - 1;
  const date = fields.has('j') ? { year, month: 0, day: get('j') } : { year, month, day: get('d') };
  const hour = fields.has('I') ? (get('I') % 12) + 12 * get('p') : get('H');
  return countDays(date) * DAY_SECONDS + hour * HOUR_SECONDS + get('M') * 60 + get('S');
}

class TimeScanner {
  /** The number, or the index of the name, that each conversion has read. */
  readonly fields = new Map<string, number>();
  readonly #text: string;
  #at = 0;

  constructor(text: string) {
    this.#text = text;
  }

  /** A space in the pattern matches any number of spaces. */
  skip(character: string): boolean {
    if (/[\t-\r ]/.test(character)) return this.#match(SPACES) !== undefined;
    return this.#text[this.#at++] === character;
  }

  convert(letter: string): boolean {
    const ignored = IGNORED[letter];
    if (ignored !== undefined) return this.#match(ignored) !== undefined;
    const range = RANGES[letter];
    const value =
      range === undefined ? this.#readName(NAMES[letter] ?? []) : this.#readNumber(range);
    if (value !== undefined) this.fields.set(letter, value);
    return value !== undefined;
  }

  #readNumber([least, most]: readonly [number, number]): number | undefined {
    this.#match(SPACES);
    const start = this.#at;
    let digits = this.#match(DIGITS)?.slice(0, `${most}`.length);
    if (digits === undefined) return undefined;
    // A number ends early if any further digit would exceed its range.
    if (Number(digits.slice(0, -1)) * 10 > most) digits = digits.slice(0, -1);
    this.#at = start + digits.length;
    const value = Number(digits);
    return value >= least && value <= most ? value : undefined;
  }

  #readName(names: readonly string[]): number | undefined {
    for (const [index, name] of names.entries()) {
      for (const form of [name, name.slice(0, ABBREVIATION_LENGTH)]) {
        const found = this.#text.slice(this.#at, this.#at + form.length);
        if (asciiLowerCase(found) !== form.toLowerCase()) continue;
        this.#at += form.length;
        return index;
      }
    }
    return undefined;
  }

  #match(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#text)?.[0];
    this.#at += found?.length ?? 0;
    return found;
  }
}
