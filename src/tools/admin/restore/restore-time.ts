// Parses the time of `kvorum restore --at`, which is usually pasted from a log, a tool or the
// console. Date.parse() is not used for that, because it guesses: a time that can be read in two
// ways, such as 03/04/2026 or a time in the zone CST, must be rejected.

import { badOption } from '../../../base/errors.ts';
import { durationMs } from '../../config/node-setting.ts';

const MONTHS = [
  'january',
  'february',
  'march',
  'april',
  'may',
  'june',
  'july',
  'august',
  'september',
  'october',
  'november',
  'december',
];

/** The offsets of the common abbreviations that have only one usual meaning. */
const ZONES: Readonly<Record<string, string>> = {
  z: '+00',
  utc: '+00',
  gmt: '+00',
  wet: '+00',
  west: '+01',
  cet: '+01',
  cest: '+02',
  eet: '+02',
  eest: '+03',
  msk: '+03',
  jst: '+09',
  kst: '+09',
  aest: '+10',
  aedt: '+11',
  edt: '-04',
  est: '-05',
  cdt: '-05',
  mdt: '-06',
  mst: '-07',
  pdt: '-07',
  pst: '-08',
};

const YEAR = String.raw`(?<year>\d{4})`;
const MONTH_NAME = '(?<month>[a-z]{3,9})';
const DAY = String.raw`(?<day>\d\d?)`;
const SECOND = String.raw`(?<second>\d\d)(?:[.,](?<fraction>\d{1,9}))?`;
const CLOCK = String.raw`(?<hour>\d\d?):(?<minute>\d\d)(?::${SECOND})?(?: ?(?<half>[ap]m))?`;
/** A name after an offset only repeats it. */
const OFFSET = String.raw`(?:utc|gmt)?(?<offset>[+-]\d\d?(?::?\d\d)?)(?: [a-z]{3,5}| \(.+\))?`;
const ZONE = `(?: ?(?:${OFFSET}|(?<zone>[a-z]{1,5})))?`;
const WEEKDAY = '(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?';
const GAP = '(?:,? | at | @ )';

const FORMATS = [
  // ISO 8601, SQL, systemd and Go begin with the year.
  String.raw`${YEAR}[-/](?<month>\d\d)[-/]${DAY}(?:t|${GAP})${CLOCK}${ZONE}`,
  String.raw`${YEAR}(?<month>\d\d)(?<day>\d\d)t(?<hour>\d\d)(?<minute>\d\d)${SECOND}${ZONE}`,
  // The console, Redis, HTTP and access logs begin with the day.
  `${DAY}[ /-]${MONTH_NAME}[ /-]${YEAR}(?::|${GAP})${CLOCK}${ZONE}`,
  // JavaScript and Kibana begin with the month.
  `${MONTH_NAME} ${DAY},? ${YEAR}${GAP}${CLOCK}${ZONE}`,
  // Git and `date` put the year after the time, and syslog omits it.
  `${MONTH_NAME} ${DAY} ${CLOCK} ${YEAR}${ZONE}`,
  `${MONTH_NAME} ${DAY} ${CLOCK}${ZONE}(?: ${YEAR})?`,
  `${DAY} ${MONTH_NAME} ${CLOCK}${ZONE} ${YEAR}`,
].map((format) => new RegExp(`^${WEEKDAY}${format}$`));

/** Seconds with or without a fraction, milliseconds, microseconds or nanoseconds. */
const UNIX_TIME = /^@?(\d{10})(?:\.(\d{1,9})|((?:\d{3}){1,3}))?$/;
const AGE = /^((?:\d[\d.]* ?[a-z]+ ?)+?)(?: ago)?$/i;

type TimeFields = Readonly<Record<string, string | undefined>>;

/** Parses a date and time, which is local without a zone, or `10m ago`. Throws BAD_OPTION. */
export function parseRestoreTime(text: string, nowMs: number): number {
  const bare = text
    .trim()
    .replace(/^["'[](.*)["'\]]$/, '$1')
    .replaceAll(/\s+/g, ' ');
  const atMs = parseUnixTime(bare) ?? parseDate(bare.toLowerCase(), nowMs) ?? parseAge(bare, nowMs);
  if (atMs !== undefined && !Number.isNaN(atMs)) return atMs;
  const fix =
    'Write 2026-11-20T14:05:00Z, "2026-11-20 14:05" for local time, a Unix time, or "10m ago".';
  throw badOption(`--at "${text}" is not a time`, fix);
}

function parseUnixTime(text: string): number | undefined {
  const [, seconds, fraction, digits] = UNIX_TIME.exec(text) ?? [];
  return seconds ? Number(`${seconds}${toMilliseconds(fraction ?? digits)}`) : undefined;
}

function parseAge(text: string, nowMs: number): number | undefined {
  const durations = AGE.exec(text)?.[1]?.match(/[\d.]+ ?[a-z]+/gi);
  return durations?.reduce((ms, each) => Math.max(0, ms - durationMs(each, '--at')), nowMs);
}

function parseDate(text: string, nowMs: number): number | undefined {
  const fields = FORMATS.map((format) => format.exec(text)?.groups).find(Boolean);
  if (fields === undefined) return undefined;
  if (fields.year !== undefined) return convertFields(fields);
  // A line of a log is from the past, although its zone may be up to a day ahead.
  const year = new Date(nowMs).getFullYear();
  return [year, year - 1]
    .map((each) => convertFields({ ...fields, year: String(each) }))
    .find((ms) => ms <= nowMs + 86_400_000);
}

/** Returns NaN for a time that does not exist. */
function convertFields(fields: TimeFields): number {
  const { year, month = '', day, half, minute, second = '00', fraction } = fields;
  const monthNumber = Number(month) || MONTHS.findIndex((name) => name.startsWith(month)) + 1;
  const date = `${year}-${pad(monthNumber)}-${pad(Number(day))}`;
  // Date.parse() takes February 30 for a day in March.
  if (!new Date(date).toJSON()?.startsWith(date)) return Number.NaN;
  let hour = Number(fields.hour);
  if (half !== undefined) {
    if (hour < 1 || hour > 12) return Number.NaN;
    hour = (hour % 12) + (half === 'pm' ? 12 : 0);
  }
  const clock = `${pad(hour)}:${minute}:${second}.${toMilliseconds(fraction)}`;
  return Date.parse(`${date}T${clock}${formatOffset(fields)}`);
}

/** Returns the offset as in ISO 8601, or no text for local time. Throws BAD_OPTION. */
function formatOffset({ offset = '', zone }: TimeFields): string {
  const text = zone === undefined ? offset : ZONES[zone];
  if (text === undefined) {
    const why = `the time zone ${zone?.toUpperCase()} in --at is unknown or ambiguous`;
    throw badOption(why, 'Write its offset, such as +05:30, or leave it out for local time.');
  }
  const [, sign, hours, minutes = '00'] = /^([+-])(\d\d?):?(\d\d)?$/.exec(text) ?? [];
  return sign === undefined ? '' : `${sign}${pad(Number(hours))}:${minutes}`;
}

function toMilliseconds(fraction = ''): string {
  return fraction.padEnd(3, '0').slice(0, 3);
}

function pad(number: number): string {
  return String(number).padStart(2, '0');
}
