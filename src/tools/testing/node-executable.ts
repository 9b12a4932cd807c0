// Finds the Node.js that runs the nodes. A test may run under Bun or Deno, but a node cannot.

import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { delimiter, resolve } from 'node:path';
import { formatErrorWithFix, KvorumError } from '../../base/errors.ts';

const EXECUTABLE = process.platform === 'win32' ? 'node.exe' : 'node';
/** Bun and Deno may put themselves on the PATH under the name `node`. */
const PROBE = "process.versions.bun || process.versions.deno || 'node'";
/** A program that has not answered by then is stuck, even on a busy machine. */
const PROBE_MS_MAX = 30_000;

/** Throws BAD_OPTION. If that Node.js is too old, bin/kvorum.js says so. */
export function findNodeExecutable(env: NodeJS.ProcessEnv): string {
  const runtime = ['Bun', 'Deno'].find((name) => name.toLowerCase() in process.versions);
  if (runtime === undefined) return process.execPath;
  const directories = (process.env.PATH ?? '').split(delimiter).filter((each) => each !== '');
  const found = directories
    .map((directory) => resolve(directory, EXECUTABLE))
    .find((path) => existsSync(path) && isNode(path, env));
  if (found !== undefined) return found;
  const why = `kvorum/testing needs Node.js for its nodes, also under ${runtime}, and found none`;
  const error = new KvorumError('BAD_OPTION', why, 'Install Node.js, and add it to the PATH.');
  throw new KvorumError(error.code, formatErrorWithFix(error), error.fix);
}

function isNode(path: string, env: NodeJS.ProcessEnv): boolean {
  const options = { env, encoding: 'utf8', timeout: PROBE_MS_MAX } as const;
  return spawnSync(path, ['-p', PROBE], options).stdout?.trim() === 'node';
}
