// Why a write failed, for the error replies of the Redis and the HTTP server. An outcome has two
// counts: how many replicas were needed, and how many were reachable or confirmed the write. They
// explain the failure only if some replicas were counted, but too few. Otherwise the cause is
// the node that coordinates the key, and a message with the counts would contradict itself.

import type { ErrorCode } from '../../../base/errors.ts';
import type { WriteOutcome } from '../../../dynamo/protocol/request.ts';

export type FailedWrite = Extract<WriteOutcome, { kind: 'not-applied' | 'indeterminate' }>;

export interface FailureCause {
  readonly code: ErrorCode;
  readonly message: string;
}

/**
 * Returns the cause of the failure, or undefined if the cause is that too few replicas took part.
 */
export function findCause({
  kind,
  needed,
  got,
  dataCenter,
}: FailedWrite): FailureCause | undefined {
  if (got < needed && (got > 0 || dataCenter !== undefined)) return undefined;
  if (kind === 'indeterminate') {
    const message = 'the node that coordinates the key did not report the outcome in time';
    return { code: 'INDETERMINATE', message };
  }
  if (got === 0) {
    const message = 'no replica of the key was reachable and ready to coordinate the write';
    return { code: 'NOT_ENOUGH_REPLICAS', message };
  }
  const message =
    'enough replicas are reachable, but the node that coordinates the key could not start the ' +
    'write in time';
  return { code: 'OVERLOADED', message };
}

/**
 * Returns ` in data center east` if a failure concerns one data center, or else an empty string.
 */
export function formatDataCenter({
  dataCenter,
}: {
  readonly dataCenter?: string | undefined;
}): string {
  return dataCenter === undefined ? '' : ` in data center ${dataCenter}`;
}
