// The rules that the model's nodes follow. A canary replaces one of them with a weaker rule,
// whose anomaly the model must find.

import {
  followTime,
  mayConfirmRun,
  needsExpiryMark,
} from '../../../src/replication/register/expiry-rules.ts';
import { ACCEPTED, decidePut } from '../../../src/replication/register/put-rules.ts';

export const PRODUCT_RULES = {
  decidePut,
  followTime,
  mayConfirmRun,
  needsExpiryMark,
  awaitsTentativePuts: true,
};

export type Rules = Readonly<typeof PRODUCT_RULES>;

export const CANARIES: Readonly<Record<string, Partial<Rules>>> = {
  'a SET takes effect twice': {
    decidePut: ({ verdict }) => (verdict === ACCEPTED ? 'settled' : 'repeat'),
  },
  'a read goes back': { awaitsTentativePuts: false },
  'an expired key returns': { needsExpiryMark: () => false },
  'a late offer revives a key': { mayConfirmRun: () => true },
  'a node with a slow clock reads an expired key': { followTime: (clockMs) => clockMs },
};
