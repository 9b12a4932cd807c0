// The state that the phases of a trial share.

import type { Rival } from '../rivals/rival.ts';
import type { Meter } from './meter.ts';
import type { TrialOptions } from './trial-options.ts';
import type { Workload } from './workload.ts';

export interface Trial {
  readonly rival: Rival;
  readonly options: TrialOptions;
  readonly workload: Workload;
  readonly meter: Meter;
  readonly directory: string;
}
