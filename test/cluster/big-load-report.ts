// Formats the results of big-load.ts and lists the failures in them.

import type { LoadVerdict } from '../support/clients/bulk-load.ts';

const MB = 1e6;

/**
 * Returns a description of every failure in the results. `peakBytesMax` is the memory limit for
 * each process.
 */
export function listFailures(
  { verdicts, peakBytes, kill }: BigLoadFigures,
  keys: number,
  peakBytesMax: number,
): string[] {
  const unread = verdicts.flatMap(({ right, examples }, node) =>
    right === keys ? [] : [`n${node + 1} returned ${right} of ${keys} keys correctly: ${examples}`],
  );
  const large = peakBytes.flatMap((bytes, node) =>
    bytes > peakBytesMax ? [`n${node + 1} peaked at ${megabytes(bytes)} of resident memory`] : [],
  );
  return [...unread, ...large, ...kill.damage];
}

export function formatResults(figures: BigLoadFigures, options: BigLoadOptions): string[] {
  const { kill, verdicts, restartMs, errors } = figures;
  const keys = options.keys.toLocaleString('en');
  const killedAt = `n2 after ${kill.keysBefore.toLocaleString('en')} keys`;
  const found = `${kill.halfWrittenTables} half-written tables, ${kill.damage.length} damaged`;
  const [underLoad, atTheEnd] = restartMs.map((ms) => `${(ms / 1000).toFixed(2)} s`);
  const each = (values: readonly number[]) => values.map(megabytes).join(', ');
  const { flushes, compactions } = figures;
  return [
    `${keys} keys with values of ${options.valueBytes} bytes on three nodes, N=3 R=2 W=2`,
    `written     ${rate(figures.writesPerSecond)}; refused or broken: ${JSON.stringify(errors)}`,
    `killed      ${killedAt}, in the middle of a compaction (attempt ${kill.kills}): ${found}`,
    `restarted   ready after ${underLoad} under load, after ${atTheEnd} with everything`,
    `verified    ${rate(figures.readsPerSecond)}, through one node after the other`,
    `            ${formatVerdicts(verdicts)}`,
    `memory      at most ${each(figures.peakBytes)} resident`,
    `disk        ${each(figures.diskBytes)}`,
    `tables      ${flushes.join(', ')} flushes, ${compactions.join(', ')} compactions`,
    '            (of n2 since it was back)',
  ];
}

function formatVerdicts(verdicts: readonly LoadVerdict[]): string {
  const kinds = ['right', 'wrong', 'missing', 'unanswered'] as const;
  const counts = kinds.map((kind) => {
    const count = verdicts.reduce((sum, verdict) => sum + verdict[kind], 0);
    return `${count.toLocaleString('en')} ${kind}`;
  });
  return counts.join(', ');
}

function rate(perSecond: number): string {
  return `${Math.round(perSecond).toLocaleString('en')} a second`;
}

function megabytes(bytes: number): string {
  return `${(bytes / MB).toFixed(0)} MB`;
}

export interface BigLoadOptions {
  readonly keys: number;
  readonly valueBytes: number;
  readonly seed: number;
  /** Interval between checks for a running compaction, in milliseconds. */
  readonly checkEveryMs: number;
  /** Shows the progress, like showProgress() in scripts/progress.js. */
  readonly progress?: Progress;
}

export type Progress = (title: string, describe: () => string) => (lastWord: string) => void;

export interface BigLoadFigures {
  readonly writesPerSecond: number;
  readonly readsPerSecond: number;
  /** Number of errors that clients got, by error code. */
  readonly errors: Readonly<Record<string, number>>;
  readonly kill: Kill;
  /** Restart times of the killed node, under load and at the end with all data on its disk. */
  readonly restartMs: readonly [underLoad: number, atTheEnd: number];
  /** One verdict per node. The arrays below also have one entry per node. */
  readonly verdicts: readonly LoadVerdict[];
  readonly peakBytes: readonly number[];
  readonly diskBytes: readonly number[];
  readonly flushes: readonly number[];
  readonly compactions: readonly number[];
}

export interface Kill {
  /** Number of kills that were needed to hit a compaction. */
  readonly kills: number;
  readonly keysBefore: number;
  readonly halfWrittenTables: number;
  /** Corruption that `kvorum doctor` finds in the data directory after the kill. */
  readonly damage: readonly string[];
}
