// The background job "merge" on the thread for guests: loads a module once, merges with it, or
// checks its laws. An error in the module is returned as a message. A failure of the thread (an
// endless loop, too much memory, process.exit) ends the job, and guest-modules.ts reports it.

import { KvorumError, lineOf, messageOf } from '../base/errors.ts';
import type { Disk } from '../host/host.ts';
import { BUILT_IN_FUNCTIONS } from './built-in-functions.ts';
import { diceFrom, lawVerdict, sampleFamilies } from './laws.ts';
import { type MergeFunction, type MergeInput, mergeAll } from './merge-function.ts';
import type { MergeAnswer, MergeOrder } from './merge-messages.ts';
import { badMerge, functionOf } from './module-function.ts';

/** The seed is fixed, so that every node checks the same values and rejects the same functions. */
const SEED = 1;

/** Loaded functions by URL or name. Failed loads are not cached, so they are retried. */
const functions = new Map(Object.entries(BUILT_IN_FUNCTIONS));

/** Rejects with BAD_MERGE if the module cannot be used. */
export async function runJob(_disk: Disk, order: unknown): Promise<MergeAnswer> {
  const asked = order as MergeOrder;
  const fn = functions.get(asked.module) ?? (await loaded(asked.module));
  if (asked.kind === 'load') return { kind: 'loaded' };
  if (asked.kind === 'merge') return merged(fn, asked.inputs);
  const dice = diceFrom(SEED);
  const families = sampleFamilies(asked.recorded, dice);
  return { kind: 'tried', verdict: lawVerdict(fn, families, dice) };
}

function merged(fn: MergeFunction, inputs: readonly MergeInput[]): MergeAnswer {
  try {
    return { kind: 'merged', value: mergeAll(fn, inputs) };
  } catch (error) {
    return { kind: 'failed', why: messageOf(error) };
  }
}

async function loaded(url: string): Promise<MergeFunction> {
  try {
    const fn = functionOf((await import(url)) as Readonly<Record<string, unknown>>);
    functions.set(url, fn);
    return fn;
  } catch (error) {
    const why = error instanceof KvorumError ? lineOf(error) : messageOf(error);
    throw badMerge(why, 'Correct the module.', error);
  }
}
