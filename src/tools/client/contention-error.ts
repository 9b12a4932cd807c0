// The errors by which the client reports that other clients got in the way. They are not
// KvorumErrors, because the cluster has not failed and no node ever sends these codes.

/**
 * - CONFLICT: an update or watch() met concurrent writes in every attempt. Nothing was written.
 * - LOCK_BUSY: another client held the lock for the whole wait.
 * - LOCK_LOST: the lock has ended, so another client may hold it.
 */
export type ContentionCode = 'CONFLICT' | 'LOCK_BUSY' | 'LOCK_LOST';

export class ContentionError extends Error {
  readonly code: ContentionCode;
  /** What the reader of the message can do about it, in one sentence. */
  readonly fix: string;

  constructor(code: ContentionCode, message: string, fix: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = 'ContentionError';
    this.code = code;
    this.fix = fix;
  }
}

/** @internal */
export function conflictError(attempts: number): ContentionError {
  const message = `other clients wrote to the keys during each of ${attempts} attempts`;
  const fix = 'Nothing was written: try again, or use a script.';
  return new ContentionError('CONFLICT', message, fix);
}
