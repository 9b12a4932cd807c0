// Finds the test that kills a mutant, or a seed whose run detects it. A new killer counts only if
// it passes without the mutant.

import { existsSync } from 'node:fs';
import { onlyFaults } from '../faults/fault-profile.ts';
import type { Killer } from '../mutants/killers.ts';
import type { Mutant } from '../mutants/mutant.ts';
import { firstFailure } from './test-run.ts';
import type { WorkerRequest } from './worker.ts';
import { runWorkers } from './worker-pool.ts';

/** The canaries of the Redis runs and the tree runs show their defects after a few commands. */
const CANARY_FAULTS_MS = 500;
/** Those of the serial runs need a race or a fault. */
const SERIAL_CANARY_FAULTS_MS = 3_000;

export interface HuntOptions {
  readonly recorded?: Killer | undefined;
  /** A test file to try before all other tests. */
  readonly file?: string | undefined;
}

export interface SeedRange {
  readonly fromSeed: number;
  readonly seedsMax: number;
}

export interface Detection {
  readonly seed: number;
  /** The prefix of the violation that the oracle reports. */
  readonly oracle: string;
}

/**
 * Tries the recorded killer, the other tests of its file, and the tests beside the mutated file.
 * Resolves with undefined if the mutant survives them.
 */
export async function findKiller(mutant: Mutant, { recorded, file }: HuntOptions) {
  if (file === undefined && recorded && (await isKilledBy(mutant, recorded))) return recorded;
  const beside = mutant.file.replace(/\.ts$/, '.test.ts');
  for (const each of new Set([file, recorded?.file, beside])) {
    const killer = each === undefined ? undefined : await huntInTests(mutant, each);
    if (killer !== undefined) return killer;
  }
  return undefined;
}

export async function isKilledBy(mutant: Mutant, killer: Killer): Promise<boolean> {
  return (await firstFailure({ ...killer, mutant: mutant.name })) === killer.test;
}

async function huntInTests(mutant: Mutant, file: string): Promise<Killer | undefined> {
  if (!existsSync(new URL(`../../${file}`, import.meta.url))) return undefined;
  const test = await firstFailure({ file, mutant: mutant.name });
  if (test === undefined) return undefined;
  if ((await firstFailure({ file, test })) === undefined) return { file, test };
  throw new Error(`"${test}" in ${file} fails without the mutant too`);
}

/** Runs the seeds in order in one process, so the result does not depend on the machine. */
export async function findDetectingSeed(mutant: Mutant, { fromSeed, seedsMax }: SeedRange) {
  const left = Array.from({ length: seedsMax }, (_, n) => fromSeed + n);
  let detection: Detection | undefined;
  await runWorkers(
    {
      order: { ...workerRequestFor(mutant), mutant: mutant.name },
      take: () => (detection === undefined ? left.shift() : undefined),
      done: ({ seed, findings }) => {
        const finding = findings.find((each) => mutant.oracle?.test(each) ?? true);
        if (finding !== undefined)
          detection = { seed, oracle: finding.split(/[:\n]/)[0] as string };
      },
    },
    1,
  );
  return detection;
}

/** Returns the worker options for the kind of run that should detect the mutant. */
export function workerRequestFor(mutant: Mutant): WorkerRequest {
  const { faultProfile, isShort, isRedis, isSerial, isTrees, isReadingReplicas, load, nodes } =
    mutant;
  const scenario = { faultProfile: faultProfile && onlyFaults(...faultProfile), load, nodes };
  const faultsMs = chooseFaultsMs(mutant);
  const { hasLeases } = mutant;
  return { scenario, faultsMs, hasLeases, isShort, isRedis, isSerial, isTrees, isReadingReplicas };
}

/** Only the runs of canaries are shortened. The defects of leases show too rarely for that. */
function chooseFaultsMs({ hasLeases, isSerial, oracle }: Mutant): number | undefined {
  if (oracle === undefined || hasLeases) return undefined;
  return isSerial ? SERIAL_CANARY_FAULTS_MS : CANARY_FAULTS_MS;
}
