// Turns the failure of a request from another node into a reply.

import { KvorumError, messageOf } from '../../../base/errors.ts';
import { type Log, logIfBug } from '../../../base/host/host.ts';
import type { Reply } from './messages.ts';

export function refusal(error: KvorumError): Reply {
  return { kind: 'refused', code: error.code, why: error.message, fix: error.fix };
}

/** Returns the reply for a request that has thrown. Unexpected errors are logged as bugs. */
export function refuseAfterFailure(error: unknown, log: Log): Reply {
  if (error instanceof KvorumError) return refusal(error);
  logIfBug(log, 'request of a peer failed', error);
  const fix = 'Check the log of the node that reported this error.';
  return { kind: 'refused', code: 'IO_ERROR', why: messageOf(error), fix };
}
