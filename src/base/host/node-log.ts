// The production logger: pino writes one JSON object per line to standard error. Standard output is
// reserved for command output.
//
//   {"level":"warn","time":"2026-12-18T09:00:00Z","node":"n1","member":"n2","event":"node down"}
//
// A line passes through LogRepeats, which suppresses and counts duplicates, and then through
// LogOutput, which never blocks the node. In the journal of systemd, it also gets its priority.

import { constants, fstatSync, openSync, write, writeSync } from 'node:fs';
import { pino } from 'pino';
import { escapeControlsInJson } from '../byte-text.ts';
import { errnoOf } from './disk/node-disk-file.ts';
import type { Log, LogFields } from './host.ts';
import { addPriority, isJournal } from './systemd.ts';

export type LogLevel = LineLevel | 'silent';

export interface NodeLogOptions {
  /** Name of the node, which every line contains. */
  readonly node: string;
  readonly level?: LogLevel;
  /** File descriptor; 2 (standard error) by default. */
  readonly descriptor?: number;
}

/** Log line counters since the start of the process. */
export interface LogCounts {
  readonly written: number;
  /** Number of lines dropped because the log was not read, or its disk was full, for too long. */
  readonly dropped: number;
  /** Number of lines suppressed as duplicates of earlier lines. */
  readonly repeated: number;
  /** Number of lines waiting to be written. */
  readonly waiting: number;
}

export interface NodeLog extends Log {
  counts(): LogCounts;
  /**
   * Writes all buffered lines before the process exits. Gives up after a short timeout if the log
   * is not being read.
   */
  flush(): void;
}

export function nodeLog({ node, level = 'info', descriptor = 2 }: NodeLogOptions): NodeLog {
  const output = new LogOutput({
    descriptor,
    onGap: (lines, why) => logger.warn({ lines, why }, 'log-lines-dropped'),
  });
  const logger = pino(
    {
      level,
      base: { node },
      messageKey: 'event',
      timestamp: pino.stdTimeFunctions.isoTime,
      hooks: { streamWrite: isJournal(descriptor) ? formatForJournal : escapeControlsInJson },
      formatters: { level: (label) => ({ level: label }) },
    },
    output,
  );
  const repeats = new LogRepeats((line) => logger[line.level](line.fields, line.event));
  const at = (line: LineLevel): Log[LineLevel] => {
    if (!logger.isLevelEnabled(line)) return () => undefined;
    return (event, fields = {}) => repeats.take({ level: line, event, fields });
  };
  return {
    error: at('error'),
    warn: at('warn'),
    info: at('info'),
    debug: at('debug'),
    counts: () => ({ ...output.counts, repeated: repeats.held, waiting: output.waiting }),
    flush() {
      repeats.report();
      output.flush();
    },
  };
}

function formatForJournal(line: string): string {
  const [, level = 'info'] = /^\{"level":"(error|warn|debug)"/.exec(line) ?? [];
  return addPriority(escapeControlsInJson(line), level as LineLevel);
}

/** A logger that writes nothing, for tests and for commands that print their own output. */
export const silentLog: Log = { error() {}, warn() {}, info() {}, debug() {} };

/**
 * Maximum size of buffered log output. It holds about 5,000 lines: the start of an incident and the
 * next few minutes.
 */
const WAITING_BYTES_MAX = 1024 * 1024;
const RETRY_MS = 100;
/** How long flush() waits for a slow reader at the end of the process. */
const FLUSH_MS_MAX = 250;

export interface LogOutputOptions {
  /** File descriptor; 2 is standard error. */
  readonly descriptor: number;
  /**
   * Called when lines can be written again after `lines` were dropped; `why` is the errno of the
   * failure.
   */
  readonly onGap: (lines: number, why: string) => void;
}

/**
 * Writes log lines without blocking, because an unread log or a full log disk must not stop the
 * database.
 *
 *   write(line) → waiting lines (at most 1 MiB) → the descriptor
 *                    │ full: this line and the next ones are dropped and counted
 *                    └ until all waiting lines are written; then onGap gets their number
 *
 * A pipe, socket or terminal is written to directly, and reports EAGAIN if it is not being read.
 * After any error the lines stay buffered and the write is retried. A write to a file may block for
 * as long as the disk needs (the kernel may delay it because of an fsync), so file writes run in
 * the thread pool.
 */
class LogOutput {
  readonly counts = { written: 0, dropped: 0 };
  readonly #onGap: LogOutputOptions['onGap'];
  readonly #descriptor: number;
  readonly #isFile: boolean;
  readonly #queue: Buffer[] = [];
  /** The unwritten remainder of the current batch. */
  #batch: Buffer = Buffer.alloc(0);
  #batchLines = 0;
  #waitingBytes = 0;
  #state: 'idle' | 'writing' | 'failing' = 'idle';
  #droppedInGap = 0;
  #lastErrno = '';

  constructor({ descriptor, onGap }: LogOutputOptions) {
    this.#onGap = onGap;
    this.#isFile = fstatSync(descriptor).isFile();
    this.#descriptor = this.#isFile ? descriptor : reopenNonBlocking(descriptor);
  }

  /** Number of lines that are not written yet. */
  get waiting(): number {
    return this.#queue.length + (this.#batch.length > 0 ? this.#batchLines : 0);
  }

  /** Queues a line for writing. Never throws and never blocks. */
  write(line: string): void {
    const bytes = Buffer.from(line);
    if (this.#droppedInGap > 0 || this.#waitingBytes + bytes.length > WAITING_BYTES_MAX) {
      this.#droppedInGap += 1;
      this.counts.dropped += 1;
      return;
    }
    this.#queue.push(bytes);
    this.#waitingBytes += bytes.length;
    if (this.#state === 'idle') this.#send();
  }

  /** Writes as many buffered lines as possible before the process exits. */
  flush(): void {
    const endMs = performance.now() + FLUSH_MS_MAX;
    // The thread pool is writing this batch to the file, and finishes before the process ends.
    if (this.#isFile && this.#state === 'writing') this.#batch = Buffer.alloc(0);
    do {
      while (this.#takeBatch()) {
        try {
          this.#recordWritten(writeSync(this.#descriptor, this.#batch));
        } catch (error) {
          if (errnoOf(error) !== 'EAGAIN' || performance.now() > endMs) return;
          sleepSync(10);
        }
      }
    } while (this.#reportGap());
  }

  #send(): void {
    while (this.#takeBatch()) {
      this.#state = 'writing';
      if (this.#isFile) {
        write(this.#descriptor, this.#batch, (error, count) => {
          if (error !== null) return this.#retryLater(error);
          this.#recordWritten(count);
          this.#send();
        });
        return;
      }
      try {
        this.#recordWritten(writeSync(this.#descriptor, this.#batch));
      } catch (error) {
        this.#retryLater(error);
        return;
      }
    }
    this.#state = 'idle';
    this.#reportGap();
  }

  /** Reports dropped lines. Returns whether there were any. */
  #reportGap(): boolean {
    const lines = this.#droppedInGap;
    this.#droppedInGap = 0;
    if (lines > 0) this.#onGap(lines, this.#lastErrno);
    return lines > 0;
  }

  /**
   * Moves the queued lines into the current batch if that batch is empty. Returns false if there is
   * nothing to write.
   */
  #takeBatch(): boolean {
    if (this.#batch.length > 0) return true;
    this.#batchLines = this.#queue.length;
    this.#batch = Buffer.concat(this.#queue.splice(0));
    return this.#batch.length > 0;
  }

  #recordWritten(count: number): void {
    this.#batch = this.#batch.subarray(count);
    this.#waitingBytes -= count;
    if (this.#batch.length === 0) this.counts.written += this.#batchLines;
  }

  #retryLater(error: unknown): void {
    this.#state = 'failing';
    this.#lastErrno = errnoOf(error) ?? 'unknown';
    setTimeout(() => this.#send(), RETRY_MS).unref();
  }
}

/**
 * Opens the pipe, socket or terminal of a descriptor a second time, in non-blocking mode.
 * O_NONBLOCK applies to the open file, which other processes may share, so it must not be set on
 * the original one.
 */
function reopenNonBlocking(descriptor: number): number {
  const { O_WRONLY, O_NONBLOCK, O_NOCTTY } = constants;
  try {
    return openSync(`/proc/self/fd/${descriptor}`, O_WRONLY | O_NONBLOCK | O_NOCTTY);
  } catch {
    // Reopening fails for a socket, for another user's pipe, and on systems other than Linux.
    // Node.js makes such descriptors non-blocking when it opens its own stream on them.
    if (descriptor === process.stderr.fd) process.stderr.on('error', () => undefined);
    return descriptor;
  }
}

function sleepSync(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

const PERIOD_MS = 60_000;
const SIMILAR_MAX = 10;
/**
 * Maximum number of log lines tracked for duplicate suppression. Further `info` lines are written
 * without being tracked.
 */
const TRACKED_LINES_MAX = 1_000;

export type LineLevel = 'error' | 'warn' | 'info' | 'debug';

export interface Line {
  readonly level: LineLevel;
  readonly event: string;
  readonly fields: LogFields;
}

interface TrackedLine {
  line: Line;
  /** Number of repetitions since the last report. */
  held: number;
  /** Whether there was no repetition in the last period. */
  isQuiet: boolean;
}

/**
 * Suppresses duplicate log lines. One cause may produce many duplicates: a misconfigured peer is
 * rejected five times a second, for weeks. The first line is written and duplicates are counted;
 * the count is logged once a minute. After a minute without duplicates, the next occurrence is
 * written again.
 *
 * Two lines are duplicates if they have the same event and the same fields, except for the port in
 * `from`, which is random for each connection. Warnings and errors whose fields differ each time
 * are written up to ten times a minute; the rest are only counted.
 */
class LogRepeats {
  /** Total number of suppressed lines. */
  held = 0;
  readonly #write: (line: Line) => void;
  readonly #trackedLines = new Map<string, TrackedLine>();
  /** Maps an event to the number of distinct lines written and suppressed in the current period. */
  readonly #similar = new Map<string, { line: Line; written: number; held: number }>();
  #timer: NodeJS.Timeout | undefined;

  constructor(write: (line: Line) => void) {
    this.#write = write;
  }

  take(line: Line): void {
    if (line.level === 'debug' || this.#mustWrite(line)) this.#write(line);
    else this.held += 1;
  }

  /** Logs how many lines were suppressed since the last report. */
  report(): void {
    for (const [key, remembered] of this.#trackedLines) {
      const { line, held, isQuiet } = remembered;
      if (held > 0) this.#write({ ...line, fields: { ...line.fields, repeated: held } });
      else if (isQuiet) this.#trackedLines.delete(key);
      remembered.isQuiet = held === 0;
      remembered.held = 0;
    }
    for (const { line, held } of this.#similar.values()) {
      if (held > 0) this.#write({ ...line, fields: { similar: held } });
    }
    this.#similar.clear();
  }

  #mustWrite(line: Line): boolean {
    this.#timer ??= setTimeout(() => this.#endPeriod(), PERIOD_MS).unref();
    const key = keyOf(line);
    const known = this.#trackedLines.get(key);
    if (known !== undefined) {
      known.line = line;
      known.held += 1;
      return false;
    }
    if (line.level !== 'info' && !this.#isWithinRateLimit(line)) return false;
    if (this.#trackedLines.size < TRACKED_LINES_MAX)
      this.#trackedLines.set(key, { line, held: 0, isQuiet: false });
    return true;
  }

  #isWithinRateLimit(line: Line): boolean {
    const similar = this.#similar.getOrInsert(line.event, { line, written: 0, held: 0 });
    if (similar.written < SIMILAR_MAX) {
      similar.written += 1;
      return true;
    }
    similar.held += 1;
    return false;
  }

  #endPeriod(): void {
    this.#timer = undefined;
    this.report();
    if (this.#trackedLines.size > 0)
      this.#timer = setTimeout(() => this.#endPeriod(), PERIOD_MS).unref();
  }
}

function keyOf({ event, fields }: Line): string {
  return event + JSON.stringify(fields, (name, value) => (name === 'from' ? hostOf(value) : value));
}

function hostOf(address: unknown): unknown {
  return typeof address === 'string' ? address.replace(/:\d+$/, '') : address;
}
