// The filters of small values do not fit into the memory, so lookups must do without some.

import { test } from 'node:test';
import { checkOneReadPerLookup } from '../../../test/support/storage/large-store.ts';

test('a lookup among values of 100 bytes reads one block', () => checkOneReadPerLookup(100));
