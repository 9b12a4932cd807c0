// The error of a write that its coordinator has not run, because the client may have given up
// (replication/load/pause-detector.ts). Only the client's node knows whether it still waits.

import { formatErrorWithFix, KvorumError } from '../../base/errors.ts';
import type { PeerResponse } from './cluster-view.ts';
import type { Refused } from './messages/messages.ts';

const ERROR = new KvorumError(
  'OVERLOADED',
  'the node that coordinates the key could not run the write in time',
  'Send it again.',
);

/** The `why` of a write that was not applied. Between nodes, it travels as LATE_WRITE_REFUSAL. */
export const LATE_WRITE = { code: ERROR.code, message: formatErrorWithFix(ERROR) };

export const LATE_WRITE_REFUSAL: Refused = {
  kind: 'refused',
  code: ERROR.code,
  why: ERROR.message,
  fix: ERROR.fix,
};

/** The text identifies the refusal, so all releases that run together must have the same text. */
export function reportsLateWrite(response: PeerResponse): boolean {
  return response.kind === 'refused' && response.why === ERROR.message;
}
