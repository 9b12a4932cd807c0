// The only class for operational errors. Its codes are a closed set, and each has a section in
// docs/reference/errors.md (the tidy test compares the two lists).
//
// Expected outcomes, such as a missing key or a quorum that was not reached, are values and not
// errors. Bugs are assertions. Everything else, such as a full disk, a port in use or an invalid
// option, is a KvorumError: its message says what happened and why, and `fix` says what to do.

/**
 * All error codes. New codes must be appended, because nodes of other releases identify a code by
 * its index in this list.
 */
export const ERROR_CODES = [
  'BAD_BYTES',
  'BAD_CONTEXT',
  'BAD_MERGE',
  'BAD_OPTION',
  'CLOSED',
  'CORRUPTION',
  'DIRECTORY_LOCKED',
  'DISK_FULL',
  'FOREIGN_DIRECTORY',
  'HINTS_FULL',
  'INDETERMINATE',
  'IO_ERROR',
  'JOB_FAILED',
  'KEY_TOO_LONG',
  'LEVEL_IMPOSSIBLE',
  'LOG_POISONED',
  'MERGE_FAILED',
  'NEWER_FORMAT',
  'NOT_ENOUGH_REPLICAS',
  'NO_ANSWER',
  'NO_SUCH_KEYSPACE',
  'OLDER_FORMAT',
  'OVERLOADED',
  'PLACEMENT_IMPOSSIBLE',
  'PORT_IN_USE',
  'TOO_MANY_SIBLINGS',
  'UNLAWFUL_MERGE',
  'UNREACHABLE',
  'VALUE_TOO_LARGE',
  'SCALING_FAILED',
  'LOGIN_REFUSED',
  'NOT_PERMITTED',
  'CONFIRMATION_REQUIRED',
  'OUT_OF_MEMORY',
  'CROSS_SLOT',
  'KEYSPACE_GATHERING',
  'KEYSPACE_EXISTS',
  'OBJECT_STORAGE_FAILED',
  'NOT_UPGRADED',
  'SNAPSHOT_LOST',
  'CURSOR_EXPIRED',
  'LATE_WRITE',
  'STALE_WRITE',
] as const;

export type ErrorCode = (typeof ERROR_CODES)[number];

export class KvorumError extends Error {
  readonly code: ErrorCode;
  /** What the reader of the message can do about it, in one sentence. */
  readonly fix: string;

  constructor(code: ErrorCode, message: string, fix: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = 'KvorumError';
    this.code = code;
    this.fix = fix;
  }
}

/** Creates the error for an invalid setting, flag, argument or input file. */
export function badOption(message: string, fix: string, cause?: unknown): KvorumError {
  return new KvorumError('BAD_OPTION', message, fix, cause);
}

/** Whether `error` is a KvorumError with this code. */
export function hasCode(error: unknown, code: ErrorCode): error is KvorumError {
  return error instanceof KvorumError && error.code === code;
}

/** Formats the message and the fix as one line. */
export function formatErrorWithFix({ message, fix }: KvorumError): string {
  return `${message} (${fix})`;
}

/** Returns the message of any thrown value. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
