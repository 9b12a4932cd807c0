// The rules of leases in the model, and a canary for each of them. The functions and the durations
// are those of the product. A flag stands for a step that the product takes in replication/leases/.

import { keepsLease } from '../../../src/dynamo/replication/register/change-source.ts';
import {
  chooseFirstReceivers,
  HONORED_MS,
  isLeaseRunning,
  isNearExpiry,
  LEASE_MS,
  mayAnswerAlone,
} from '../../../src/dynamo/replication/register/lease-rules.ts';

export const LEASE_RULES = {
  chooseFirstReceivers,
  isLeaseRunning,
  isNearExpiry,
  keepsLease,
  mayAnswerAlone,
  honoredMs: HONORED_MS,
  startDelayMs: HONORED_MS,
  grantsNeeded: 2,
  comparisonsNeeded: 2,
  countsLeaseFromRequest: true,
  grantsOneLease: true,
  renewsOnlyRunningGrants: true,
  endsOnlyNamedGrant: true,
  awaitsRevocation: true,
  withholdsCopies: true,
  putOutlastsGrant: true,
  commitAwaitsHolder: true,
  releasesAfterChange: true,
  releasesAfterFailedPut: true,
  releasesAfterSkip: true,
};

type Canaries = Readonly<Record<string, Partial<typeof LEASE_RULES>>>;

/** These canaries need no fault: slow messages, drift and routine events are enough. */
export const LEASE_CANARIES: Canaries = {
  'a put waits for the holder, but goes to both peers at once': {
    chooseFirstReceivers: (others) => others,
  },
  'an entry commits without the holder': { commitAwaitsHolder: false },
  'one grant is enough': { grantsNeeded: 1 },
  'a grantor allows for no drift': { honoredMs: LEASE_MS },
  'a lease counts from the arrival of the grants': { countsLeaseFromRequest: false },
  'a suspended holder trusts its monotonic clock': {
    isLeaseRunning: (asked, now) => isLeaseRunning(asked, { ...now, wallMs: asked.wallMs }),
  },
  'a holder does not catch up': {
    mayAnswerAlone: (copy) => mayAnswerAlone({ ...copy, isComplete: true }),
  },
  'a holder compares with one grantor': { comparisonsNeeded: 1 },
  'a holder shows its tentative put': {
    mayAnswerAlone: (copy) => mayAnswerAlone({ ...copy, isTentative: false }),
  },
  'a holder decides an expiry alone': { isNearExpiry: () => false },
  'a grant that has expired is renewed': { renewsOnlyRunningGrants: false },
  'a group has two holders': { grantsOneLease: false },
  'a late release ends a later grant': { endsOnlyNamedGrant: false },
  'a grantor forgets its grant at a step of a migration': { awaitsRevocation: false },
  'a holder skips entries, and keeps its lease': { releasesAfterSkip: false },
};

/** These canaries run with faults and with all exceptions, which must not hide them. */
export const LEASE_FAULT_CANARIES: Canaries = {
  'a grantor serves at once after a restart': { startDelayMs: 0 },
  'a put that times out is shown while the grant runs': { putOutlastsGrant: false },
  'a holder keeps its lease after its put has failed': { releasesAfterFailedPut: false },
  'a foreign put ends no lease': { keepsLease: () => true },
  'a grantor shows a foreign put before its revocation is confirmed': { withholdsCopies: false },
  'a holder keeps its lease after a foreign put': { releasesAfterChange: false },
};
