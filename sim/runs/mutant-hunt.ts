// Finds a test or seed that kills a mutant. A directed test is preferred to a seed, because every
// change of the wire protocol changes what a seed does. The search order is:
//
//   1. the killer that the table records
//   2. the other tests of its file, and the tests beside the mutated file
//   3. seeds
//
// A new killer counts only if it passes without the mutant.

import { existsSync } from 'node:fs';
import { onlyFaults } from '../faults/fault-profile.ts';
import type { Killer, SeedKiller, TestKiller } from '../mutants/killers.ts';
import type { Mutant } from '../mutants/mutant.ts';
import { firstFailure } from './test-run.ts';
import type { WorkerRequest } from './worker.ts';
import { runWorkers } from './worker-pool.ts';

/** The canaries of the Redis runs and the tree runs show their defects after a few commands. */
const CANARY_FAULTS_MS = 500;

export interface HuntOptions {
  readonly recorded?: Killer | undefined;
  /** A test file to try before all other tests and seeds. */
  readonly file?: string | undefined;
  readonly fromSeed: number;
  readonly seedsMax: number;
}

/**
 * Resolves with the killer, or with undefined if the mutant survives. Rejects if the killer also
 * fails without the mutant.
 */
export async function huntMutant(mutant: Mutant, options: HuntOptions) {
  const { recorded, file, fromSeed, seedsMax } = options;
  if (file === undefined && recorded && (await isKilledBy(mutant, recorded))) return recorded;
  if (mutant.oracle === undefined) {
    const beside = mutant.file.replace(/\.ts$/, '.test.ts');
    const before = recorded && 'file' in recorded ? recorded.file : undefined;
    for (const each of new Set([file, before, beside])) {
      const killer = each === undefined ? undefined : await huntInTests(mutant, each);
      if (killer !== undefined) return killer;
    }
  }
  const seeds = Array.from({ length: seedsMax }, (_, n) => fromSeed + n);
  const killer = await firstKillingSeed(mutant, seeds);
  if (killer === undefined) return undefined;
  const [falseAlarm] = await findingsOf(killer.seed, workerRequestFor(mutant));
  if (falseAlarm === undefined) return killer;
  throw new Error(`seed ${killer.seed} fails without the mutant too: ${falseAlarm}`);
}

export async function isKilledBy(mutant: Mutant, killer: Killer): Promise<boolean> {
  if ('seed' in killer) return (await firstKillingSeed(mutant, [killer.seed])) !== undefined;
  return (await firstFailure({ ...killer, mutant: mutant.name })) === killer.test;
}

async function huntInTests(mutant: Mutant, file: string): Promise<TestKiller | undefined> {
  if (!existsSync(new URL(`../../${file}`, import.meta.url))) return undefined;
  const test = await firstFailure({ file, mutant: mutant.name });
  if (test === undefined) return undefined;
  if ((await firstFailure({ file, test })) === undefined) return { file, test };
  throw new Error(`"${test}" in ${file} fails without the mutant too`);
}

/** Runs the seeds in order in one process, so the result does not depend on the machine. */
async function firstKillingSeed(mutant: Mutant, seeds: readonly number[]) {
  const left = [...seeds];
  let killer: SeedKiller | undefined;
  await runWorkers(
    {
      order: { ...workerRequestFor(mutant), mutant: mutant.name },
      take: () => (killer === undefined ? left.shift() : undefined),
      done: ({ seed, findings }) => {
        const finding = findings.find((each) => mutant.oracle?.test(each) ?? true);
        if (finding !== undefined) killer = { seed, oracle: finding.split(/[:\n]/)[0] as string };
      },
    },
    1,
  );
  return killer;
}

async function findingsOf(seed: number, order: WorkerRequest): Promise<readonly string[]> {
  const seeds = [seed];
  const findings: string[] = [];
  await runWorkers(
    { order, take: () => seeds.pop(), done: (report) => findings.push(...report.findings) },
    1,
  );
  return findings;
}

/** Returns the worker options for the kind of run that should detect the mutant. */
export function workerRequestFor(mutant: Mutant): WorkerRequest {
  const { faultProfile, isShort, isRedis, isSerial, isTrees, isReadingReplicas, load, nodes } =
    mutant;
  const scenario = { faultProfile: faultProfile && onlyFaults(...faultProfile), load, nodes };
  const faultsMs = mutant.oracle === undefined ? undefined : CANARY_FAULTS_MS;
  return { scenario, faultsMs, isShort, isRedis, isSerial, isTrees, isReadingReplicas };
}
