// npm run sim -- --data-centers: runs seeds on all cores, and prints each failure with the command
// that replays it.

import { availableParallelism } from 'node:os';
import { runWorkers } from '../runs/worker-pool.ts';
import type { DataCenterReport } from './data-center-run.ts';
import { type DataCenterChoices, EVENT_NAMES, type EventName, LAYOUT_PATTERN } from './plan.ts';

type Request = Omit<DataCenterChoices, 'events'> & { events?: readonly string[] | undefined };

/** Returns the exit code. */
export async function runDataCenterCommand(
  { count, first }: { readonly first: number; readonly count: number },
  request: Request,
): Promise<number> {
  const problem = findProblem(request);
  if (problem !== undefined) {
    console.error(problem);
    return 2;
  }
  const dataCenters = request as DataCenterChoices;
  let next = first;
  let failed = 0;
  const take = () => (next < first + count ? next++ : undefined);
  const done = (report: DataCenterReport) => {
    if (report.findings.length > 0) failed += 1;
    console.log(formatReport(report));
  };
  await runWorkers({ order: { dataCenters }, take, done }, Math.min(count, availableParallelism()));
  console.log(`${count} seeds, ${failed} failed`);
  return failed === 0 ? 0 : 1;
}

function findProblem({ events = [], layout }: Request): string | undefined {
  if (layout !== undefined && !LAYOUT_PATTERN.test(layout)) {
    return `"${layout}" is no layout. Give the copies of two or three data centers, as in 2+2+1.`;
  }
  const unknown = events.find((name) => !EVENT_NAMES.includes(name as EventName));
  if (unknown !== undefined) {
    return `There is no event "${unknown}". Choose from: ${EVENT_NAMES.join(', ')}.`;
  }
  const isInOrder = events.every((name, index) => {
    return (name === 'addition') === (events[index - 1] === 'loss');
  });
  return isInOrder ? undefined : 'An "addition" must follow a "loss", and nothing else may.';
}

export function formatReport(report: DataCenterReport): string {
  const { delayMs, events, findings, gossip, hash, layout, level, seed, virtualMs } = report;
  const setting = `${layout}, ${level}, ${gossip}, ${delayMs} ms, ${events.join(' ')}`;
  const work = `${report.writes} writes in ${Math.round(virtualMs / 1_000)} s`;
  const result = findings.length === 0 ? 'ok' : 'FAILED';
  const title = `seed ${seed} ${result} hash ${hash} (${setting}; ${work})`;
  if (findings.length === 0) return title;
  const flags = `--data-centers --seed ${seed} --layout ${layout} --events ${events}`;
  return [title, ...findings, `replay: npm run sim -- ${flags}`].join('\n  ');
}
