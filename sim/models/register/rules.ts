// The rules that the model's nodes follow. A canary replaces one of them with a weaker rule,
// whose anomaly the model must find.

import {
  ClusterTime,
  isClockOff,
  type TimeSource,
} from '../../../src/cluster/node/time/cluster-time.ts';
import {
  mayConfirmRun,
  needsExpiryMark,
} from '../../../src/dynamo/replication/register/expiry-rules.ts';
import { ACCEPTED, decidePut } from '../../../src/dynamo/replication/register/put-rules.ts';

export const PRODUCT_RULES = {
  decidePut,
  createTime: (clock: TimeSource) => new ClusterTime(clock),
  mayConfirmRun,
  needsExpiryMark,
  awaitsTentativePuts: true,
  adoptsTimeAtStart: true,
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
