// Measures a phase of a trial: operations, the longest stall of the event loop, and the bytes that
// the process wrote to the disk according to the kernel, threads and memory maps included. Also
// shows the progress.

import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { showProgress } from '../../scripts/progress.js';
import { type Stall, StallMeter } from './stall-meter.ts';

export interface Measured {
  readonly phase: string;
  readonly perSecond: number;
  readonly stall?: Stall;
  /** Bytes that the process wrote to the disk; for phases that write. */
  readonly writtenBytes?: number;
  readonly p999Us?: number;
  readonly extra?: Readonly<Record<string, number>>;
}

/**
 * An engine counts as idle after this time without writes, which is longer than any pause within a
 * flush or compaction.
 */
const QUIET_MS = 2_000;
const QUIET_MS_MAX = 600_000;
const POLL_MS = 100;

export class Meter {
  readonly #stalls = new StallMeter();
  readonly #endProgress: (status: string) => void;
  #phase = 'start';
  /** Number of operations in the current phase so far. */
  done = 0;

  /** `title` is shown before the progress on standard error. */
  constructor(title: string) {
    this.#endProgress = showProgress(title, () => {
      return this.done === 0 ? this.#phase : `${this.#phase}, ${this.done.toLocaleString('en')}`;
    });
  }

  /** Measures `body`, which returns its number of operations, and prints a line of JSON. */
  async measure(
    phase: string,
    body: () => Promise<number>,
    extraFields: () => Partial<Measured> = () => ({}),
  ): Promise<Measured> {
    this.begin(phase);
    const writtenBefore = await bytesWritten();
    const startMs = performance.now();
    const operations = await body();
    const perSecond = (operations * 1000) / (performance.now() - startMs);
    const { stall } = this;
    const writtenBytes = (await bytesWritten()) - writtenBefore;
    const measured = { phase, perSecond, stall, writtenBytes, ...extraFields() };
    report(measured);
    return measured;
  }

  /** Begins another phase, after a garbage collection. */
  begin(phase: string): void {
    this.#phase = phase;
    this.done = 0;
    globalThis.gc?.();
    this.#stalls.reset();
  }

  /** The longest event-loop stall of the phase so far. */
  get stall(): Stall {
    return this.#stalls.longest;
  }

  end(): void {
    this.#endProgress('done');
  }
}

/** Prints a measurement for the parent process. */
export function report(measured: Measured): void {
  process.stdout.write(`${JSON.stringify(measured)}\n`);
}

/** Resolves when the engine has written nothing for a while, which means compaction is done. */
export async function untilQuiet(): Promise<void> {
  const startMs = performance.now();
  let written = await bytesWritten();
  let quietSinceMs = startMs;
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    const nowMs = performance.now();
    if (nowMs - quietSinceMs >= QUIET_MS || nowMs - startMs >= QUIET_MS_MAX) return;
    const writtenNow = await bytesWritten();
    if (writtenNow === written) continue;
    written = writtenNow;
    quietSinceMs = nowMs;
  }
}

/** Resident memory after a garbage collection. */
export function residentBytes(): number {
  globalThis.gc?.();
  return process.memoryUsage.rss();
}

/** Bytes that this process has written to the disk; 0 if there is no /proc. */
export async function bytesWritten(): Promise<number> {
  const text = await readFile('/proc/self/io', 'utf8').catch(() => '');
  return Number(/^write_bytes: (\d+)/m.exec(text)?.[1] ?? 0);
}

/** Returns the allocated size of the files, because LMDB's and preallocated files are sparse. */
export async function allocatedBytes(directory: string): Promise<number> {
  const names = await readdir(directory, { recursive: true });
  const sizes = names.map(async (name) => {
    // A compaction may have removed the file since the directory was listed.
    const found = await stat(join(directory, name)).catch(() => undefined);
    return (found?.blocks ?? 0) * 512;
  });
  return (await Promise.all(sizes)).reduce((sum, size) => sum + size, 0);
}
