// Options of a trial, set by the process that starts it.

export const PHASES = [
  'overwrite',
  'batches',
  'scan',
  'reads',
  'mixed',
  'small-cache',
  'synced',
  'amplification',
  'large',
] as const;

/** A benchmark phase. All phases except the last three begin with a fill. */
export type Phase = (typeof PHASES)[number] | 'fill';

export interface TrialOptions {
  readonly keys: number;
  readonly seed: number;
  readonly phases: readonly Phase[];
  /** The title of the progress line. */
  readonly title: string;
  /** Time limit of phases that can end early; a fill is always complete. */
  readonly secondsMax: number;
  /** The parent of the trial's directory; by default the system's temporary directory. */
  readonly under?: string;
}
