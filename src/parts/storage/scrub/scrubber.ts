// Scrubbing: reads and verifies all files once per period, so that silent corruption is found while
// other replicas still have copies (Bairavasundaram et al.: "An Analysis of Data Corruption in the
// Storage Stack", FAST 2008).
//
//   corrupt file  consequence
//   a table       it becomes a suspect: its readable entries are still served, compaction leaves it
//                 alone, and reads of unreadable ones reject with CORRUPTION, never "not found"
//   a value file  set aside, with the same effect
//   the log       its writes are still in memory, and are flushed to a table
//   the manifest  its content is in memory, and is written again
//
// A background job verifies one file at a time, at a rate that protects request latency. nextStep()
// determines when each file is due.
//
// New data is checked within two periods. After a restart, a corrupt value file counts as intact
// until the corruption is found again. A corrupt log segment is removed only by the flush after the
// next write, so a node that is killed before that write refuses to start.

import { messageOf } from '../../../base/errors.ts';
import type { Host, Job } from '../../../base/host/host.ts';
import { sumBytes } from '../../../base/lists/sums.ts';
import { BackgroundLoop } from '../background-loop.ts';
import type { ScrubStats } from '../engine.ts';
import type { DamageFinding } from '../health/damage-findings.ts';
import type { ClosedSegment } from '../log/commit-log.ts';
import { type JobHost, startPacedJob } from '../paced-job.ts';
import type { TableStore } from '../tables/table-store.ts';
import type { ScrubPass } from './scrub-job.ts';
import {
  damageOf,
  type ScrubProgress,
  type ScrubRequest,
  type ScrubVerdict,
  scrubbedName,
  writeScrubProgress,
} from './scrub-job.ts';

export interface ScrubberDependencies {
  readonly host: Pick<Host, 'clock' | 'disk' | 'log'> & JobHost;
  readonly tables: TableStore;
  /** The durable parts of the log segments. */
  readonly segments: () => readonly Pick<ClosedSegment, 'number' | 'bytes'>[];
  /** Called in the same event-loop tick in which tables are marked as suspect. */
  readonly onSuspects: () => void;
  /** Called if a log segment is corrupt, so that its writes are flushed to a table. */
  readonly onLogCorrupt: () => void;
  /** Duration of a pass in milliseconds; Infinity disables periodic passes. */
  readonly periodMs: number;
  /** The scrub progress saved in the data directory. */
  readonly progress: ScrubProgress | undefined;
}

/**
 * Maximum sleep before the schedule is recomputed, because the clock may jump and the set of files
 * changes.
 */
const SLEEP_MS_MAX = 600_000;
/** Minimum interval between saves of the progress. A crash repeats at most this much work. */
const SAVE_PERIOD_MS = 60_000;

export class Scrubber {
  readonly #dependencies: ScrubberDependencies;
  readonly #loop: BackgroundLoop;
  #pass: ScrubPass;
  #checkedAsOfMs: number;
  #savedAtMs = Number.NEGATIVE_INFINITY;
  #current: Job | undefined;
  #filesChecked = 0;
  #bytesRead = 0;
  #passes = 0;
  /** The files in which a read detected corruption, with the cause if it needs no verification. */
  readonly #suspected = new Map<string, string | undefined>();

  constructor(parts: ScrubberDependencies) {
    this.#dependencies = parts;
    this.#pass = parts.progress?.pass ?? this.#newPass();
    this.#checkedAsOfMs = parts.progress?.checkedAsOfMs ?? 0;
    this.#loop = new BackgroundLoop(parts.host, 'scrub', () => this.#step());
    if (parts.periodMs !== Number.POSITIVE_INFINITY) this.#loop.poke();
  }

  get failures(): number {
    return this.#loop.failures;
  }

  get stats(): ScrubStats {
    return {
      filesChecked: this.#filesChecked,
      bytesRead: this.#bytesRead,
      passes: this.#passes,
      damageFound: this.#dependencies.tables.findings.count,
      checkedAsOfMs: this.#checkedAsOfMs,
    };
  }

  /**
   * Schedules a file for immediate verification after a read detected corruption in it. With `why`,
   * the file counts as corrupt without a verification.
   */
  suspect(name: string, why?: string): void {
    const isKnown = this.#suspected.has(name) && why === undefined;
    if (isKnown || !this.#files().some((file) => scrubbedName(file) === name)) return;
    this.#suspected.set(name, why);
    this.#loop.wake();
    this.#loop.poke();
  }

  /** Cancels the running verification and resolves when it has ended. */
  async stop(): Promise<void> {
    const stopped = this.#loop.stop();
    this.#current?.cancel();
    await stopped;
  }

  /**
   * Runs one scrub step. Returns false only if regular passes are disabled and no file is
   * suspected.
   */
  async #step(): Promise<boolean> {
    if (await this.#checkSuspected()) return true;
    if (this.#dependencies.periodMs === Number.POSITIVE_INFINITY) return false;
    const nowMs = this.#dependencies.host.clock.wallMs();
    if (this.#pass.beganMs > nowMs) this.#pass = { ...this.#pass, beganMs: nowMs };
    const step = nextStep(this.#pass, this.#files(), this.#dependencies.periodMs);
    if (step.dueMs > nowMs) await this.#loop.sleep(Math.min(step.dueMs - nowMs, SLEEP_MS_MAX));
    else if (step.kind === 'file') await this.#checkFile(step.file);
    else await this.#endPass();
    return true;
  }

  /** Verifies one suspected file. Returns whether there was one. */
  async #checkSuspected(): Promise<boolean> {
    const file = this.#files().find((each) => this.#suspected.has(scrubbedName(each)));
    if (file === undefined) {
      this.#suspected.clear();
      return false;
    }
    // The file stays suspected if its verification fails, as it does without descriptors.
    await this.#verify(file, 'read', this.#suspected.get(scrubbedName(file)));
    this.#suspected.delete(scrubbedName(file));
    return true;
  }

  /** Returns all files that are not known to be corrupt. */
  #files(): NumberedFile[] {
    const { set, values } = this.#dependencies.tables;
    return [
      ...set.sound.map(
        ({ info }) => ({ kind: 'table', number: info.number, bytes: info.bytes }) as const,
      ),
      ...values.readable.map((file) => ({ kind: 'values', ...file }) as const),
    ];
  }

  async #checkFile(file: NumberedFile): Promise<void> {
    await this.#verify(file, 'scrub');
    this.#pass = { ...this.#pass, next: file.number + 1 };
    await this.#saveProgress();
  }

  /** Verifies a file unless `knownDamage` is given, and sets it aside if it is damaged. */
  async #verify(
    file: NumberedFile,
    foundBy: DamageFinding['foundBy'],
    knownDamage?: string,
  ): Promise<void> {
    const { onSuspects, tables } = this.#dependencies;
    const why = knownDamage ?? (await this.#findDamage(file));
    if (why === undefined || !this.#isInUse(file)) return;
    if (file.kind === 'values') return tables.values.quarantine(file.number, { why, foundBy });
    const suspects = [{ file: scrubbedName(file), why, foundBy }];
    await tables.install({ added: [], removed: [], suspects }, onSuspects);
  }

  async #endPass(): Promise<void> {
    await this.#dependencies.tables.repairManifest();
    await this.#checkLog();
    this.#passes += 1;
    this.#checkedAsOfMs = this.#pass.beganMs;
    const counts = { files: this.#filesChecked, damageFound: this.stats.damageFound };
    this.#dependencies.host.log.info('scrubbed', counts);
    this.#pass = this.#newPass();
    this.#savedAtMs = Number.NEGATIVE_INFINITY;
    await this.#saveProgress();
  }

  async #checkLog(): Promise<void> {
    for (const { number, bytes } of this.#dependencies.segments()) {
      const order = { kind: 'log', number, bytes } as const;
      const why = await this.#findDamage(order);
      if (why === undefined || !this.#isInUse(order)) continue;
      this.#dependencies.tables.findings.record({
        file: scrubbedName(order),
        why,
        foundBy: 'scrub',
      });
      this.#dependencies.onLogCorrupt();
      return;
    }
  }

  /**
   * A flush or a compaction may remove a file while it is being verified, and the outcome then
   * says nothing about the disk. They stop listing a file before they remove it.
   */
  #isInUse({ kind, number }: ScrubRequest): boolean {
    const files = kind === 'log' ? this.#dependencies.segments() : this.#files();
    return files.some((each) => each.number === number);
  }

  /** Verifies a file, and returns what is wrong with it. */
  async #findDamage(order: ScrubRequest): Promise<string | undefined> {
    this.#loop.throwIfStopped();
    this.#current = startPacedJob(this.#dependencies.host, { name: 'scrub', kind: 'scrub', order });
    try {
      const verdict = (await this.#current.done) as ScrubVerdict;
      this.#filesChecked += 1;
      if (verdict.kind !== 'missing') this.#bytesRead += verdict.bytesRead;
      return damageOf(verdict);
    } catch (error) {
      if (this.#isInUse(order)) throw error;
      return undefined;
    } finally {
      this.#current = undefined;
    }
  }

  #newPass(): ScrubPass {
    const { host, tables } = this.#dependencies;
    return { beganMs: host.clock.wallMs(), next: 0, end: tables.nextNumber };
  }

  async #saveProgress(): Promise<void> {
    const { clock, disk, log } = this.#dependencies.host;
    if (clock.monotonicMs() - this.#savedAtMs < SAVE_PERIOD_MS) return;
    this.#savedAtMs = clock.monotonicMs();
    const progress = { pass: this.#pass, checkedAsOfMs: this.#checkedAsOfMs };
    await writeScrubProgress(disk, progress).catch((error) => {
      log.warn('scrub-progress-not-kept', { why: messageOf(error) });
    });
  }
}

export interface NumberedFile {
  readonly kind: 'table' | 'values';
  /** The file number, which is unique among all tables and value files of the directory. */
  readonly number: number;
  readonly bytes: number;
}

export type ScrubStep =
  | { readonly kind: 'file'; readonly file: NumberedFile; readonly dueMs: number }
  | { readonly kind: 'end'; readonly dueMs: number };

/**
 * Returns the next step of the scrub schedule, which makes one pass over all files per period. Each
 * file is allotted time in proportion to its size, so that the disk load is low and even.
 *
 *   ├── table 3 ──┼─ values 4 ─┼──── table 9 ────┼ … ┤ log, manifest
 *   began         due          due                    began + period: the next pass
 *
 * A pass reads files in ascending number order and skips the files created since it began, so a
 * single number records its progress. Compaction outputs have new numbers and are read in the next
 * pass; compaction has already verified the data that it read.
 *
 * `files` are the current files, in any order.
 */
export function nextStep(
  pass: ScrubPass,
  files: readonly NumberedFile[],
  periodMs: number,
): ScrubStep {
  const older = files.filter(({ number }) => number < pass.end);
  const left = older.filter(({ number }) => number >= pass.next);
  const [first, ...rest] = left;
  if (first === undefined) return { kind: 'end', dueMs: pass.beganMs + periodMs };
  const file = rest.reduce((lowest, each) => (each.number < lowest.number ? each : lowest), first);
  const dueMs = pass.beganMs + periodMs * (1 - sumBytes(left) / sumBytes(older));
  return { kind: 'file', file, dueMs };
}
