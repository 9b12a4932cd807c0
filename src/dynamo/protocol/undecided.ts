// The error of a plain request for a key that an open intent writes (replica/key-marks.ts).

import { formatErrorWithFix, KvorumError } from '../../base/errors.ts';
import { OUTAGE_FIX } from '../../base/link-fault.ts';
import type { PeerResponse } from './peers.ts';
import { UNDECIDED_CAUSE } from './request.ts';

export const UNDECIDED_TRANSACTION = new KvorumError(
  'NOT_ENOUGH_REPLICAS',
  UNDECIDED_CAUSE,
  `Nothing was done. Try again. ${OUTAGE_FIX}`,
);

/** The cause in the outcome of a write. Between nodes, it travels as a refusal. */
export const UNDECIDED_WRITE = {
  code: UNDECIDED_TRANSACTION.code,
  message: formatErrorWithFix(UNDECIDED_TRANSACTION),
};

export function reportsUndecided(response: PeerResponse): boolean {
  return response.kind === 'refused' && response.why === UNDECIDED_TRANSACTION.message;
}
