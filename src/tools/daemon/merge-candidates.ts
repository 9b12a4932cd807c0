// Tests the merge functions of keyspaces before a node uses them. A module may have a corpus of
// recorded values next to it: `cart-merge.corpus` for `cart-merge.ts`, with one stored value per
// line. A line that begins with `base64:` holds binary data.

import { basename } from 'node:path';
import { fileURLToPath } from 'node:url';
import { hasCode, messageOf } from '../../base/errors.ts';
import { errnoOf } from '../../base/host/disk/node-disk-file.ts';
import type { Jobs } from '../../base/host/host.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { nodeJobs } from '../../base/host/node-jobs.ts';
import { type Candidate, validateMergeFunction } from '../../dynamo/merge/laws.ts';
import type { MergeRule } from '../../dynamo/merge/merge-function.ts';
import { badMerge } from '../../dynamo/merge/module-function.ts';
import { MERGE_JOBS } from '../../dynamo/merge/user-module-runner.ts';
import { readTextFile } from '../config/text-file.ts';

/**
 * Heap limit for user modules. A merge needs kilobytes, so a function that exceeds the limit is
 * running away.
 */
const HEAP_MB = 128;
const BASE64 = 'base64:';

export interface MergeCheckResult {
  readonly name: string;
  /**
   * Number of law checks; undefined for a built-in function, whose laws are tested with Kvorum
   * itself.
   */
  readonly triedCount: number | undefined;
  /** The file with the recorded values; undefined if the values were generated. */
  readonly recordedIn: string | undefined;
}

export function formatCheckResult({ name, triedCount, recordedIn }: MergeCheckResult): string {
  if (triedCount === undefined) return `${name}: lawful, built into Kvorum`;
  const values = recordedIn === undefined ? 'generated values' : `the values of ${recordedIn}`;
  return `${name}: lawful, ${triedCount} equations hold on ${values}`;
}

/** Values sampled from a running cluster. */
export interface StoredSample {
  readonly values: readonly Uint8Array[];
  readonly keyspace: string;
}

/** Creates the worker threads that run user modules. */
export function createUserModuleJobs(): Jobs {
  return nodeJobs({
    directory: undefined,
    modules: MERGE_JOBS,
    heapMb: HEAP_MB,
    loadsUserModules: true,
  });
}

/** Tests each rule, also with the `stored` values. Rejects with BAD_MERGE or UNLAWFUL_MERGE. */
export async function checkMergeFunctions(
  guests: Jobs,
  rules: readonly MergeRule[],
  stored?: StoredSample,
): Promise<MergeCheckResult[]> {
  const results: MergeCheckResult[] = [];
  for (const { name, module } of rules) {
    if (module === undefined) {
      results.push({ name, triedCount: undefined, recordedIn: undefined });
      continue;
    }
    for (const candidate of candidatesOf(name, module, stored)) {
      const triedCount = await validateMergeFunction({ guests, clock: nodeClock() }, candidate);
      const isRecorded = candidate.recorded.length > 0;
      results.push({ name, triedCount, recordedIn: isRecorded ? candidate.recordedIn : undefined });
    }
  }
  return results;
}

/** Like checkMergeFunctions(), for a command that has no worker threads of a node. */
export function checkMergeFunctionsAlone(rules: readonly MergeRule[], stored?: StoredSample) {
  const guests = createUserModuleJobs();
  return checkMergeFunctions(guests, rules, stored).finally(() => guests.close());
}

function candidatesOf(name: string, module: string, stored: StoredSample | undefined): Candidate[] {
  const candidate = candidateOf(name, module);
  if (stored === undefined || stored.values.length === 0) return [candidate];
  const recordedIn = `keyspace "${stored.keyspace}"`;
  return [candidate, { ...candidate, recorded: stored.values, recordedIn }];
}

function candidateOf(name: string, module: string): Candidate {
  const path = fileURLToPath(module);
  if (readTextIfExists(path) === undefined) {
    const fix = 'Paths are relative to the configuration file.';
    throw badMerge(`there is no merge function at ${path}`, fix);
  }
  const corpus = path.replace(/\.[^.]+$/, '.corpus');
  const lines = readTextIfExists(corpus)?.split('\n') ?? [];
  const recorded = lines.filter((line) => line !== '').map(parseCorpusLine);
  const corpusName = basename(corpus);
  return { name, module, recorded, recordedIn: corpusName, corpusName };
}

function parseCorpusLine(line: string): Buffer {
  return line.startsWith(BASE64)
    ? Buffer.from(line.slice(BASE64.length), 'base64')
    : Buffer.from(line);
}

/**
 * Returns the text of a file, or undefined if it does not exist. Throws BAD_OPTION if the file is
 * not text, and BAD_MERGE if it is unreadable.
 */
function readTextIfExists(path: string): string | undefined {
  try {
    return readTextFile(path);
  } catch (error) {
    if (hasCode(error, 'BAD_OPTION')) throw error;
    if (errnoOf(error) === 'ENOENT') return undefined;
    throw badMerge(`cannot read ${path}: ${messageOf(error)}`, 'Check the path.', error);
  }
}
