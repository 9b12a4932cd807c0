// Formats numbers, sizes and times for the console.

const SIZE_UNITS = ['B', 'KB', 'MB', 'GB', 'TB', 'PB'];
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const STEPS = [
  [86_400, 'd'],
  [3_600, 'h'],
  [60, 'min'],
  [1, 's'],
] as const;
const DATE_MS_MAX = 8.64e15;

/** Compares names so that `n2` comes before `n10`. */
export const compareNames = new Intl.Collator('en', { numeric: true }).compare;

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}

/** Formats a size as the command line does: a kilobyte is 1,024 bytes. */
export function formatSize(bytes: number): string {
  let unit = 0;
  let size = bytes;
  for (; size >= 999.5 && unit < SIZE_UNITS.length - 1; unit++) size /= 1_024;
  return `${size.toFixed(size < 9.95 && unit > 0 ? 1 : 0)} ${SIZE_UNITS[unit]}`;
}

export function formatCount(count: number): string {
  return count < 10 ? String(Number(count.toFixed(1))) : Math.round(count).toLocaleString('en');
}

/** Formats a count in at most five characters: `1.25M`. */
export function formatCompact(count: number): string {
  return COMPACT.format(count);
}

/** Formats `1 key` or `2 keys`. */
export function formatAmount(count: number, singular: string, plural = `${singular}s`): string {
  return `${formatCount(count)} ${count === 1 ? singular : plural}`;
}

export function formatPercent(percent: number): string {
  return `${formatCount(percent)}%`;
}

export function formatMillis(ms: number): string {
  if (ms >= 1_000) return `${Number((ms / 1_000).toPrecision(3))} s`;
  return `${ms < 10 ? Number(ms.toPrecision(2)) : Math.round(ms)} ms`;
}

/** Formats a duration as `3 h 5 min`, in at most `units` units. Negative durations become `0 s`. */
export function formatDuration(ms: number, units = 1): string {
  const seconds = Math.max(0, Math.round(ms / 1_000));
  const [size, unit] = STEPS.find(([each]) => seconds >= each) ?? [1, 's'];
  const rest = seconds % size;
  const hasMore = units > 1 && size > 60 && rest >= (size > 3_600 ? 3_600 : 60);
  const more = hasMore ? ` ${formatDuration(1_000 * rest, units - 1)}` : '';
  return `${formatCount(Math.floor(seconds / size))} ${unit}${more}`;
}

/** An expiry may be later than the last date that JavaScript can represent. */
export function formatDateTime(ms: number): string {
  if (ms > DATE_MS_MAX) return `After ${formatDateTime(DATE_MS_MAX)}`;
  return new Date(ms).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });
}

export function formatList(words: readonly string[]): string {
  if (words.length < 2) return words.join('');
  return `${words.slice(0, -1).join(', ')} and ${words.at(-1)}`;
}

/** Formats the name of a command or subcommand as it is typed: `CLIENT LIST`. */
export function formatCommand(name: string): string {
  return name.replace('|', ' ').toUpperCase();
}

export function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
