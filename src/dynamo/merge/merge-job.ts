// The background job "merge" on the user-module thread. It loads a module once, merges with it, or
// checks its laws. An error in the module is returned as a message. A failure of the thread (an
// endless loop, too much memory, process.exit) ends the job, and user-module-runner.ts reports it.

import { formatErrorWithFix, KvorumError, messageOf } from '../../base/errors.ts';
import type { Disk } from '../../base/host/host.ts';
import { BUILT_IN_FUNCTIONS } from './built-in-functions.ts';
import { checkMergeLaws, createUint32Rng, sampleFamilies } from './laws.ts';
import { type MergeFunction, type MergeInput, mergeAll } from './merge-function.ts';
import type { MergeJobRequest, MergeJobResponse } from './merge-messages.ts';
import { badMerge, toMergeFunction } from './module-function.ts';

/** The seed is fixed, so that every node checks the same values and rejects the same functions. */
const SEED = 1;

/** Loaded functions by URL or name. Failed loads are not cached, so they are retried. */
const functions = new Map(Object.entries(BUILT_IN_FUNCTIONS));

/** Entry point of the merge job. Rejects with BAD_MERGE if the module cannot be used. */
export async function runJob(_disk: Disk, message: unknown): Promise<MergeJobResponse> {
  const request = message as MergeJobRequest;
  const fn = functions.get(request.module) ?? (await loadFunction(request.module));
  if (request.kind === 'load') return { kind: 'loaded' };
  if (request.kind === 'merge') return runMerge(fn, request.inputs);
  const rng = createUint32Rng(SEED);
  const families = sampleFamilies(request.recorded, rng);
  return { kind: 'tried', verdict: checkMergeLaws(fn, families, rng) };
}

function runMerge(fn: MergeFunction, inputs: readonly MergeInput[]): MergeJobResponse {
  try {
    return { kind: 'merged', value: mergeAll(fn, inputs) };
  } catch (error) {
    return { kind: 'failed', why: messageOf(error) };
  }
}

async function loadFunction(url: string): Promise<MergeFunction> {
  try {
    const fn = toMergeFunction((await import(url)) as Readonly<Record<string, unknown>>);
    functions.set(url, fn);
    return fn;
  } catch (error) {
    const why = error instanceof KvorumError ? formatErrorWithFix(error) : messageOf(error);
    throw badMerge(why, 'Fix the module.', error);
  }
}
