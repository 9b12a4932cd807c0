// The rules that the model's nodes follow. A canary replaces one of them with a weaker rule,
// whose anomaly the model must find.

import {
  ClusterTime,
  isClockOff,
  type TimeSource,
} from '../../../src/cluster/node/time/cluster-time.ts';
import { subsumes } from '../../../src/dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../src/dynamo/causality/stored-object.ts';
import { mayConfirmRun, needsExpiryMark } from '../../../src/dynamo/objects/expiry-rules.ts';
import { DEFAULT_KEYSPACE, mergeCopies } from '../../../src/dynamo/protocol/keyspace.ts';
import { ACCEPTED, decidePut } from '../../../src/dynamo/replication/register/put-rules.ts';
import { LEASE_RULES } from './lease-canaries.ts';

export const PRODUCT_RULES = {
  ...LEASE_RULES,
  decidePut,
  createTime: (clock: TimeSource) => new ClusterTime(clock),
  mayConfirmRun,
  needsExpiryMark,
  awaitsTentativePuts: true,
  adoptsTimeAtStart: true,
  mergeIntoCopy: (copy: StoredObject, other: StoredObject) =>
    mergeCopies(DEFAULT_KEYSPACE, copy, other),
  /** Returns what a reader gets of a copy whose put has timed out, and is on no other replica. */
  showAbandonedPut: (copy: StoredObject) => copy,
};

export type Rules = Readonly<typeof PRODUCT_RULES>;

class TimeThatIgnoresFrames extends ClusterTime {
  override observe(reachedMs: number): void {
    if (!this.isSynchronized) super.observe(reachedMs);
  }
}

/** The nodes still agree on this time, and it never goes back. So only its speed is wrong. */
class TimeThatFollowsItsClock extends ClusterTime {
  readonly #clock: TimeSource;

  constructor(clock: TimeSource) {
    super(clock);
    this.#clock = clock;
  }

  override wallMs(): number {
    const clockMs = this.#clock.wallMs();
    if (!isClockOff(clockMs - super.wallMs())) this.observe(clockMs);
    return super.wallMs();
  }
}

export const CANARIES: Readonly<Record<string, Partial<Rules>>> = {
  'a SET takes effect twice': {
    decidePut: ({ verdict }) => (verdict === ACCEPTED ? 'settled' : 'repeat'),
  },
  'a read goes back': { awaitsTentativePuts: false },
  'an expired key returns': { needsExpiryMark: () => false },
  'a late offer revives a key': { mayConfirmRun: () => true },
  'a node whose time lags reads an expired key': {
    createTime: (clock) => new TimeThatIgnoresFrames(clock),
  },
  'a clock that steps ahead ends a time to live early': {
    createTime: (clock) => new TimeThatFollowsItsClock(clock),
  },
  'a node that restarts with a wrong date ends a time to live early': {
    adoptsTimeAtStart: false,
  },
};

interface FaultCanary {
  readonly rules: Partial<Rules>;
  /** The beginning of the report of the check that must detect the canary. */
  readonly violation: string;
}

/** These canaries run with faults and with all exceptions, which must not hide them. */
export const FAULT_CANARIES: Readonly<Record<string, FaultCanary>> = {
  'a read of an abandoned put invents a value': {
    rules: { showAbandonedPut: (copy) => changeSiblings(copy, { value: Buffer.from('-1') }) },
    violation: 'not linearizable',
  },
  'the time to live of an abandoned put ends early': {
    rules: {
      showAbandonedPut(copy) {
        return copy.siblings[0]!.expiresAt === 0 ? copy : changeSiblings(copy, { expiresAt: 1 });
      },
    },
    violation: 'not linearizable',
  },
  'an abandoned put hides the acknowledged write that it has replaced': {
    rules: { showAbandonedPut: (copy) => ({ ...copy, siblings: [] }) },
    violation: 'not linearizable',
  },
  'a replica ignores a concurrent write': {
    rules: { mergeIntoCopy: (copy, other) => (subsumes(other, copy) ? other : copy) },
    violation: 'no convergence',
  },
  'an outranked SET is acknowledged, and no client reads the key afterwards': {
    rules: { decidePut: () => 'settled' },
    violation: 'lost write',
  },
};

function changeSiblings(copy: StoredObject, change: Partial<Sibling>): StoredObject {
  return { ...copy, siblings: copy.siblings.map((sibling) => ({ ...sibling, ...change })) };
}
