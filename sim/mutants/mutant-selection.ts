// Chooses the mutants that CI runs for a change: those whose file or killer it touches.
// If they would take too long, the mutants nearest to a changed line go first. The budget counts
// estimates instead of measured times, so the same change gets the same mutants on every machine.

import type { ChangedLines } from './changed-lines.ts';
import type { Killer } from './killers.ts';
import type { Mutant } from './mutant.ts';

export interface Candidate {
  readonly mutant: Mutant;
  readonly killer: Killer;
  /** The present text of the mutant's file. */
  readonly source: string;
}

export interface Selection {
  readonly chosen: readonly Mutant[];
  /** The touched mutants that only the release suite runs. */
  readonly left: readonly Mutant[];
}

/** The processor time that the mutants of a change may take. */
const BUDGET_SECONDS = 60;
/** The usual processor time of a killer of each suite, with the start of its process. */
const QUICK_KILLER_SECONDS = 3;
const LONG_KILLER_SECONDS = 6;

/** Without `changed`, every line counts as changed. */
export function selectMutants(
  candidates: readonly Candidate[],
  changed: ChangedLines | undefined,
): Selection {
  const touched = candidates
    .filter(
      ({ killer, mutant }) => !changed || changed.has(mutant.file) || changed.has(killer.file),
    )
    .map((each) => ({ ...each, distance: changed ? measureDistance(each, changed) : 0 }))
    .sort((a, b) => a.distance - b.distance || (a.mutant.name < b.mutant.name ? -1 : 1));
  const chosen: Mutant[] = [];
  const left: Mutant[] = [];
  let leftSeconds = BUDGET_SECONDS;
  for (const { killer, mutant } of touched) {
    const seconds = estimateSeconds(killer);
    const fits = seconds <= leftSeconds;
    if (fits) leftSeconds -= seconds;
    (fits ? chosen : left).push(mutant);
  }
  return { chosen, left };
}

/** Returns the number of lines from the mutant's text to the nearest change in its file. */
function measureDistance({ mutant, source }: Candidate, changed: ChangedLines): number {
  const first = source.slice(0, source.indexOf(mutant.text)).split('\n').length;
  const last = first + mutant.text.split('\n').length - 1;
  const distances = (changed.get(mutant.file) ?? []).map(([from, to]) => {
    return Math.max(0, from - last, first - to);
  });
  return Math.min(Number.MAX_SAFE_INTEGER, ...distances);
}

/** A test of the release suite may take any time. */
function estimateSeconds({ file }: Killer): number {
  if (file.endsWith('.release.test.ts')) return Number.POSITIVE_INFINITY;
  return file.endsWith('.long.test.ts') ? LONG_KILLER_SECONDS : QUICK_KILLER_SECONDS;
}
