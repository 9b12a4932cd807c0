// npm run sim -- --routine: runs seeds on all cores, and prints each failure with the command that
// replays it.

import { availableParallelism } from 'node:os';
import { runWorkers } from '../runs/worker-pool.ts';
import { EVENTS } from './events/events.ts';
import type { RoutineChoices, RoutineReport } from './routine-run.ts';

/** Returns the exit code. */
export async function runRoutineCommand(
  { count, first }: { readonly first: number; readonly count: number },
  routine: RoutineChoices,
): Promise<number> {
  const names = Object.keys(EVENTS);
  const unknown = routine.events?.find((name) => !names.includes(name));
  if (unknown !== undefined) {
    console.error(`There is no event "${unknown}". Choose from: ${names.join(', ')}.`);
    return 2;
  }
  const reports: RoutineReport[] = [];
  let next = first;
  const take = () => (next < first + count ? next++ : undefined);
  const done = (report: RoutineReport) => {
    reports.push(report);
    console.log(formatReport(report));
  };
  await runWorkers({ order: { routine }, take, done }, Math.min(count, availableParallelism()));
  const failed = reports.filter(({ findings }) => findings.length > 0).length;
  const completed = new Set(reports.flatMap(({ completedEvents }) => completedEvents));
  console.log(
    `${count} seeds, ${failed} failed; ${completed.size} of ${names.length} events completed`,
  );
  return failed === 0 ? 0 : 1;
}

export function formatReport(report: RoutineReport): string {
  const { eventClasses, events, findings, hash, nodes, rounds, seed, streams, virtualMs } = report;
  const layout = `${nodes} nodes${report.isSpread ? ', spread' : ''}`;
  const setting = `${layout}, notifications ${eventClasses}, ${events.join(' ')}`;
  const work = `${rounds} rounds and ${streams} streams in ${Math.round(virtualMs / 1_000)} s`;
  const result = findings.length === 0 ? 'ok' : 'FAILED';
  const title = `seed ${seed} ${result} hash ${hash} (${setting}; ${work})`;
  if (findings.length === 0) return title;
  const flags = `--routine --seed ${seed} --nodes ${nodes} --events ${events}`;
  return [title, ...findings, `replay: npm run sim -- ${flags}`].join('\n  ');
}
