// The refusal of a forwarded write that must wait (write-guard.ts), because only the node of its
// client knows whether that client still waits.

import { formatErrorWithFix, KvorumError } from '../../base/errors.ts';
import type { Refused } from './messages/messages.ts';

const LATE_WRITE = new KvorumError(
  'LATE_WRITE',
  'the node that coordinates the key could not run the write in time',
  'Send it again.',
);

export const LATE_WRITE_REFUSAL: Refused = {
  kind: 'refused',
  code: LATE_WRITE.code,
  why: LATE_WRITE.message,
  fix: LATE_WRITE.fix,
};

/** The `why` of a write that was not applied. Between nodes, it travels as LATE_WRITE_REFUSAL. */
export const LATE_WRITE_CAUSE = { code: LATE_WRITE.code, message: formatErrorWithFix(LATE_WRITE) };
