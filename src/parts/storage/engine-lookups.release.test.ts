// The filters of small values do not fit into the memory, and a lookup must do without some of them.

import { test } from 'node:test';
import { checkOneReadPerLookup } from '../../../test/support/storage/large-store.ts';

test('a lookup among values of 100 bytes reads one block', () => checkOneReadPerLookup(100));
