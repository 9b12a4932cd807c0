// Parses and formats the `expiresAt` field of an entry. Only unambiguous times are accepted,
// because a misread expiry deletes a key early or keeps a session forever.

/** Minimum timestamp, 2001-09-09. A smaller number is probably a time to live, or Unix seconds. */
const MS_MIN = 1e12;
/**
 * The years 2001 to 2243 in microseconds. Read as milliseconds, these values would be 30,000 years
 * away.
 */
const MICROSECONDS = { min: 1e15, max: 8.64e15 };

const MONTHS = 'jan feb mar apr may jun jul aug sep oct nov dec'.split(' ');
const WEEKDAY = '(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?';
const MONTH_NAME = `(?<month>${MONTHS.join('|')})[a-z]*`;
const CLOCK = String.raw`(?<hour>\d\d?):(?<minute>\d\d)(?::(?<second>\d\d)(?:[.,](?<part>\d+))?)?`;
const OFFSET = String.raw`(?<sign>[-+])(?<zoneHours>\d\d)(?::?(?<zoneMinutes>\d\d))?`;
const ZONE = `(?:z|utc|gmt|(?:utc|gmt)?${OFFSET})`;

/**
 * Accepted date formats, in which the year comes first or the month is a name: ISO 8601, RFC 5322
 * and JavaScript's format.
 */
const FORMS = [
  String.raw`(?<year>\d{4}|\+\d{6})[-/](?<month>\d\d?)[-/](?<day>\d\d?)[t ]`,
  String.raw`${WEEKDAY}(?<day>\d\d?) ${MONTH_NAME} (?<year>\d{4}),? `,
  String.raw`${WEEKDAY}${MONTH_NAME} (?<day>\d\d?),? (?<year>\d{4}),? `,
].map((date) => new RegExp(`^${date}${CLOCK} ?${ZONE}$`, 'i'));
const TEXT_LENGTH_MAX = 64;

/**
 * Formats the field for an export: a number, unless an import would mistake it for microseconds.
 */
export function formatExpiry(ms: number): number | string {
  return looksLikeMicroseconds(ms) ? new Date(ms).toISOString() : ms;
}

/** Returns Unix milliseconds, 0 for "never", or the reason for rejecting the field. */
export function parseExpiry(field: unknown): number | { readonly fault: string } {
  if (field === undefined || field === null) return 0;
  if (typeof field === 'string' && !/^\d+$/.test(field)) return parseDate(field);
  const ms = typeof field === 'string' ? Number(field) : field;
  if (typeof ms !== 'number' || !Number.isSafeInteger(ms) || ms < 0) {
    return { fault: 'not a whole number of milliseconds since 1970' };
  }
  if (ms > 0 && ms < MS_MIN) return { fault: 'which looks like seconds, or like a time to live' };
  return looksLikeMicroseconds(ms) ? { fault: 'which looks like microseconds' } : ms;
}

function looksLikeMicroseconds(ms: number): boolean {
  return ms >= MICROSECONDS.min && ms <= MICROSECONDS.max;
}

function parseDate(text: string): number | { readonly fault: string } {
  const forms = text.length > TEXT_LENGTH_MAX ? [] : FORMS;
  const parts = forms.map((form) => form.exec(text.trim())?.groups).find(Boolean);
  if (parts === undefined) return { fault: 'not an unambiguous date with a time and a time zone' };
  const number = (name: string) => Number(parts[name] ?? 0);
  const month = MONTHS.indexOf(parts.month?.toLowerCase() ?? '') + 1 || number('month');
  const date = new Date(0);
  date.setUTCFullYear(number('year'), month - 1, number('day'));
  const isDate = date.getUTCMonth() === month - 1 && date.getUTCDate() === number('day');
  const isTime = number('hour') < 24 && number('minute') < 60 && number('second') < 60;
  const isZone = number('zoneHours') < 24 && number('zoneMinutes') < 60;
  if (!isDate || !isTime || !isZone) return { fault: 'a date or time that does not exist' };
  const offset = (parts.sign === '-' ? -1 : 1) * (60 * number('zoneHours') + number('zoneMinutes'));
  const minutes = 60 * number('hour') + number('minute') - offset;
  const fractionMs = Number((parts.part ?? '').padEnd(3, '0').slice(0, 3));
  const ms = date.getTime() + 60_000 * minutes + 1_000 * number('second') + fractionMs;
  // Programs write the year 1 or 1970 for "no time", and that must not delete the key.
  return ms < MS_MIN
    ? { fault: 'which is before September 2001; leave the field out for "never"' }
    : ms;
}
