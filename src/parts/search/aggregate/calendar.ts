// Converts between Unix time and the Gregorian calendar, in UTC.

export const HOUR_SECONDS = 3_600;
export const DAY_SECONDS = 24 * HOUR_SECONDS;

const EPOCH_YEAR = 1970;
/** The first day of 1970 was a Thursday. */
const EPOCH_WEEKDAY = 4;
const AVERAGE_YEAR_DAYS = 365.2425;
const DAYS_BEFORE_MONTH = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334];

export interface CalendarDate {
  readonly year: number;
  /** January is 0. */
  readonly month: number;
  /** The first day is 1. Days beyond the end of the month continue in the next months. */
  readonly day: number;
}

export interface CalendarTime extends CalendarDate {
  /** Whole seconds since 1970. */
  readonly timestamp: number;
  /** The first day is 0. */
  readonly dayOfYear: number;
  /** Sunday is 0. */
  readonly weekday: number;
  readonly hour: number;
  readonly minute: number;
  readonly second: number;
}

/** Returns the days from the start of 1970 to a date. */
export function countDays({ year, month, day }: CalendarDate): number {
  const leapDays = countLeapYears(month > 1 ? year : year - 1) - countLeapYears(EPOCH_YEAR - 1);
  return 365 * (year - EPOCH_YEAR) + leapDays + (DAYS_BEFORE_MONTH[month] as number) + day - 1;
}

function countLeapYears(lastYear: number): number {
  return Math.floor(lastYear / 4) - Math.floor(lastYear / 100) + Math.floor(lastYear / 400);
}

/** Returns undefined if the seconds are too many to be exact. */
export function toCalendarTime(seconds: number): CalendarTime | undefined {
  const timestamp = Math.trunc(seconds);
  if (!Number.isSafeInteger(timestamp)) return undefined;
  const days = Math.floor(timestamp / DAY_SECONDS);
  let year = EPOCH_YEAR + Math.floor(days / AVERAGE_YEAR_DAYS) + 1;
  while (countDays({ year, month: 0, day: 1 }) > days) year -= 1;
  let month = 11;
  while (countDays({ year, month, day: 1 }) > days) month -= 1;
  const secondOfDay = timestamp - days * DAY_SECONDS;
  return {
    timestamp,
    year,
    month,
    day: days - countDays({ year, month, day: 0 }),
    dayOfYear: days - countDays({ year, month: 0, day: 1 }),
    weekday: (((days + EPOCH_WEEKDAY) % 7) + 7) % 7,
    hour: Math.floor(secondOfDay / HOUR_SECONDS),
    minute: Math.floor(secondOfDay / 60) % 60,
    second: secondOfDay % 60,
  };
}
