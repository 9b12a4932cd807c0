// The exit codes of commands. Scripts depend on them, so the numbers never change.

import { convertProcessSignalToExitCode } from 'node:util';
import { type ErrorCode, hasCode } from '../../../base/errors.ts';
import { NodeError } from '../../admin/node-refusal.ts';

export const EXIT = {
  ok: 0,
  failed: 1,
  usage: 2,
  unhealthy: 3,
  notFound: 4,
  conflict: 5,
  /** An import or restore has finished, but left out something that its output names. */
  partial: 6,
  timeout: 124,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

export const EXIT_CODES_HELP = `Exit codes:
  0 ok · 1 failed · 2 usage · 3 cluster unhealthy · 4 not found · 5 conflict · 6 partial
  124 timeout`;

/** Exits with the code by which shells and containers report a process that a signal has ended. */
export function exitBySignal(signal: NodeJS.Signals): never {
  process.exit(convertProcessSignalToExitCode(signal));
}

const USAGE: readonly ErrorCode[] = ['BAD_OPTION', 'LEVEL_IMPOSSIBLE', 'NO_SUCH_KEYSPACE'];
const UNHEALTHY: readonly ErrorCode[] = ['NOT_ENOUGH_REPLICAS', 'NO_ANSWER'];

export function exitCodeOf(error: unknown): ExitCode {
  if (USAGE.some((code) => hasCode(error, code))) return EXIT.usage;
  if (hasCode(error, 'NO_ANSWER') && !(error instanceof NodeError)) return EXIT.timeout;
  if (UNHEALTHY.some((code) => hasCode(error, code))) return EXIT.unhealthy;
  if (hasCode(error, 'MERGE_FAILED')) return EXIT.conflict;
  return EXIT.failed;
}
