// The ways in which following is interrupted: by a failure that passes, by a gap that a new
// snapshot closes, or by something that cannot be followed.

import { badOption, type ErrorCode, hasCode, KvorumError } from '../../../../base/errors.ts';

const TRANSIENT_CODES: readonly ErrorCode[] = [
  'INDETERMINATE',
  'KEYSPACE_GATHERING',
  'NOT_ENOUGH_REPLICAS',
  'NO_ANSWER',
  'OVERLOADED',
  'UNREACHABLE',
];

export const RETRY_PAUSE_MS = 200;

export function isTransient(error: unknown): boolean {
  return TRANSIENT_CODES.some((code) => hasCode(error, code));
}

/** Thrown when the stream alone cannot keep the copy exact. The message is the reason. */
export class SnapshotNeeded extends Error {}

export function reshardingError(evidence: string): KvorumError {
  return badOption(
    `the source is being resharded (${evidence}), and a key that moves looks like a deleted key`,
    'Let the resharding finish, and start this command again.',
  );
}

export function tooLargeError(message: string): KvorumError {
  const fix = 'Raise the object-max of the keyspace, or delete the key, and start again.';
  return new KvorumError('VALUE_TOO_LARGE', message, fix);
}
