// A worker process that runs seeds: it responds to each seed with a report until its channel is
// closed. Its argument holds the options common to all its runs. A mutant must change the code
// before the product is loaded, so this file must not import the product statically.

import { takeInternalErrors } from '../../test/support/internal-errors/internal-errors.ts';
import type { ActiveActiveChoices } from '../active-active/active-active-run.ts';
import type { DataCenterChoices } from '../data-centers/plan.ts';
import { loadWithMutant } from '../mutants/mutant-loader.ts';
import { mutantNamed } from '../mutants/mutants.ts';
import type { RoutineChoices } from '../routine/routine-run.ts';
import type { Report, ScenarioOptions } from './scenario.ts';

export interface WorkerRequest {
  /** Name of the mutant. */
  readonly mutant?: string;
  readonly scenario?: Pick<ScenarioOptions, 'load' | 'faultProfile' | 'nodes'>;
  /** Whether to use the short runs of short-run.ts. */
  readonly isShort?: boolean | undefined;
  /** Whether to use the Redis runs of runs/redis-run.ts. */
  readonly isRedis?: boolean | undefined;
  /** Whether to use the runs of runs/serial-run.ts. */
  readonly isSerial?: boolean | undefined;
  /** Whether to use the runs of runs/feed-run.ts. */
  readonly isFeed?: boolean | undefined;
  /** Whether to use the runs of runs/search-run.ts. */
  readonly isSearch?: boolean | undefined;
  /** Whether to use the runs of backup/backup-run.ts. */
  readonly isBackups?: boolean | undefined;
  /** Whether to use the runs of runs/load-run.ts. */
  readonly isLoad?: boolean | undefined;
  /** Whether to use the runs of runs/tree-run.ts. */
  readonly isTrees?: boolean | undefined;
  /** Selects the runs of routine/routine-run.ts. */
  readonly routine?: RoutineChoices;
  /** Selects the runs of data-centers/data-center-run.ts. */
  readonly dataCenters?: DataCenterChoices;
  /** Selects the runs of active-active/active-active-run.ts. */
  readonly activeActive?: ActiveActiveChoices | undefined;
  /** Overrides the time for which a Redis, serial or tree run injects faults. */
  readonly faultsMs?: number | undefined;
  /** See SerialRunOptions. */
  readonly isSpread?: boolean | undefined;
  readonly isReadingReplicas?: boolean | undefined;
  readonly hasLeases?: boolean | undefined;
}

const workerRequest = JSON.parse(process.argv[2] as string) as WorkerRequest;
const mutant = workerRequest.mutant === undefined ? undefined : mutantNamed(workerRequest.mutant);
if (mutant !== undefined) loadWithMutant(mutant);
const run = await loadRun();

async function loadRun(): Promise<(seed: number) => Promise<Pick<Report, 'findings'>>> {
  const { dataCenters, faultsMs, hasLeases, isReadingReplicas, isSpread, routine } = workerRequest;
  if (routine !== undefined) {
    const { runRoutine } = await import('../routine/routine-run.ts');
    return (seed) => runRoutine(seed, routine);
  }
  if (dataCenters !== undefined) {
    const { runDataCenters } = await import('../data-centers/data-center-run.ts');
    return (seed) => runDataCenters(seed, dataCenters);
  }
  if (workerRequest.activeActive !== undefined) {
    const { runActiveActive } = await import('../active-active/active-active-run.ts');
    const faultProfile = workerRequest.scenario?.faultProfile;
    return (seed) => runActiveActive(seed, { ...workerRequest.activeActive, faultProfile });
  }
  if (workerRequest.isRedis) {
    const { runRedis } = await import('./redis-run.ts');
    return (seed) => runRedis(seed, { ...workerRequest.scenario, faultsMs });
  }
  if (workerRequest.isSerial) {
    const { runSerial } = await import('./serial-run.ts');
    const options = { ...workerRequest.scenario, faultsMs, hasLeases, isReadingReplicas, isSpread };
    return (seed) => runSerial(seed, options);
  }
  if (workerRequest.isFeed) {
    const { runFeed } = await import('./feed-run.ts');
    return (seed) => runFeed(seed, { ...workerRequest.scenario, isSpread });
  }
  if (workerRequest.isSearch) {
    const { runSearch } = await import('./search-run.ts');
    return (seed) => runSearch(seed, { ...workerRequest.scenario, isSpread });
  }
  if (workerRequest.isBackups) {
    const { runBackups } = await import('./backup-run.ts');
    return (seed) => runBackups(seed, workerRequest.scenario);
  }
  if (workerRequest.isLoad) {
    const { runLoad } = await import('./load-run.ts');
    return (seed) => runLoad(seed, workerRequest.scenario);
  }
  if (workerRequest.isTrees) {
    const { runTrees } = await import('./tree-run.ts');
    return (seed) => runTrees(seed, { ...workerRequest.scenario, faultsMs, isSpread });
  }
  if (workerRequest.isShort) {
    const { ShortRun } = await import('./short-run.ts');
    return (seed) => new ShortRun(seed, workerRequest.scenario?.faultProfile?.hasMoves).report();
  }
  const { runScenario } = await import('./scenario.ts');
  // Any violation kills a mutant that is not the canary of an oracle.
  const stopsAt = mutant && (mutant.oracle ?? /./);
  return (seed) => runScenario(seed, { ...workerRequest.scenario, stopsAt });
}

/** Errors that no node code has caught. They would terminate a real process. */
let uncaught: string[] = [];
const noteUncaught = (error: unknown) => {
  uncaught.push(`uncaught: ${error instanceof Error ? error.stack : error}`);
};
process.on('unhandledRejection', noteUncaught);
process.on('uncaughtException', noteUncaught);

process.on('message', async (seed: number) => {
  const report = await run(seed);
  const findings = [...uncaught, ...report.findings, ...takeInternalErrors()];
  uncaught = [];
  process.send?.({ ...report, findings });
});
