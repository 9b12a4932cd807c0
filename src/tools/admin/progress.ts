// Progress of a long-running command, printed to standard error: one updating line on a terminal,
// otherwise a line every ten seconds or nothing. Standard output stays free for data.

import { formatByteSize } from '../../base/size-text.ts';

const TERMINAL_INTERVAL_MS = 250;
const NON_TERMINAL_INTERVAL_MS = 10_000;
/** The rate is measured over this sliding window, so that it reflects a cluster that slows down. */
const WINDOW_MS = 5_000;
/** Minimum completed fraction for which the remaining time is estimated. */
const SHARE_MIN = 0.01;

export interface ProgressState {
  /** Completed fraction, between 0 and 1; undefined if the total is unknown. */
  readonly share?: number | undefined;
  readonly keys?: number;
  readonly bytes?: number;
}

export interface ProgressOptions {
  /** Prints progress only on a terminal. Meant for commands that run as nightly jobs. */
  readonly isForTerminals?: boolean;
  readonly stream?: NodeJS.WriteStream;
}

export class Progress {
  readonly #what: string;
  readonly #stream: NodeJS.WriteStream;
  readonly #periodMs: number;
  readonly #startedMs = performance.now();
  #shownMs = performance.now();
  readonly #samples: (ProgressState & { readonly atMs: number })[] = [{ atMs: this.#startedMs }];
  #hasLine = false;

  /** `what` labels the operation, such as `read`. */
  constructor(
    what: string,
    { isForTerminals = false, stream = process.stderr }: ProgressOptions = {},
  ) {
    this.#what = what;
    this.#stream = stream;
    const elsewhereMs = isForTerminals ? Number.POSITIVE_INFINITY : NON_TERMINAL_INTERVAL_MS;
    this.#periodMs = stream.isTTY ? TERMINAL_INTERVAL_MS : elsewhereMs;
  }

  get seconds(): number {
    return (performance.now() - this.#startedMs) / 1_000;
  }

  /** Reports the progress. Output is throttled, so this may be called at any rate. */
  show(done: ProgressState): void {
    const atMs = performance.now();
    if (atMs - this.#shownMs < this.#periodMs) return;
    this.#shownMs = atMs;
    while (this.#samples.length > 1 && atMs - (this.#samples[1]?.atMs ?? 0) > WINDOW_MS) {
      this.#samples.shift();
    }
    const { atMs: fromMs, ...from } = this.#samples[0] ?? { atMs: this.#startedMs };
    this.#samples.push({ ...done, atMs });
    const line = `${this.#what}: ${formatProgress(from, done, (atMs - fromMs) / 1_000)}`;
    this.#stream.write(this.#stream.isTTY ? `\r\x1b[K${line}` : `${line}\n`);
    this.#hasLine = this.#stream.isTTY;
  }

  /** Clears the updating line, so that other output can be printed. */
  end(): void {
    if (this.#hasLine) this.#stream.write('\r\x1b[K');
    this.#hasLine = false;
  }
}

/** Formats the current progress and the rate since the earlier state `from`. */
export function formatProgress(
  from: ProgressState,
  { share, keys, bytes }: ProgressState,
  seconds: number,
): string {
  const parts: string[] = [];
  if (share !== undefined) parts.push(`${Math.floor(100 * share)}%`);
  if (keys !== undefined) parts.push(formatKeyCount(keys));
  if (bytes !== undefined) parts.push(formatByteSize(bytes));
  if (keys !== undefined)
    parts.push(`${formatInteger((keys - (from.keys ?? 0)) / seconds)} a second`);
  if (bytes !== undefined) {
    parts.push(`${formatByteSize(Math.round((bytes - (from.bytes ?? 0)) / seconds))}/s`);
  }
  const gained = (share ?? 0) - (from.share ?? 0);
  if (share !== undefined && share >= SHARE_MIN && gained > 0) {
    parts.push(`${formatSeconds(((1 - share) * seconds) / gained)} left`);
  }
  return parts.join(', ');
}

export function formatKeyCount(count: number): string {
  return `${formatInteger(count)} ${count === 1 ? 'key' : 'keys'}`;
}

/** Formats 1234567 as `1,234,567`. */
export function formatInteger(value: number): string {
  return Math.round(value).toLocaleString('en-US');
}

export function formatSeconds(seconds: number): string {
  const whole = Math.max(0, Math.round(seconds));
  if (whole < 100) return `${whole} s`;
  const minutes = Math.round(whole / 60);
  return minutes < 100 ? `${minutes} min` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

/** Formats ascending numbers as ranges, such as `0-99` and `105`. */
export function formatRanges(numbers: readonly number[]): string[] {
  const ranges: [from: number, to: number][] = [];
  for (const number of numbers) {
    const last = ranges.at(-1);
    if (last?.[1] === number - 1) last[1] = number;
    else ranges.push([number, number]);
  }
  return ranges.map(([from, to]) => (from === to ? `${from}` : `${from}-${to}`));
}
