import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SavedSlots } from './saved-slots.ts';

test('a backup does not need a file that holds only a dropped keyspace', () => {
  const [kept, dropped] = [0, 16] as [KeyspaceNumber, KeyspaceNumber];
  const part = {
    slot: 1 as Slot,
    digest: 1n,
    keys: 1,
    offset: 8,
    length: 1,
    kind: 'whole',
  } as const;
  const saved = new SavedSlots();
  saved.add([{ ...part, file: 'first', keyspace: kept }]);
  saved.add([{ ...part, file: 'second', keyspace: dropped }]);
  const needed = [...saved.listNeededFiles([{ number: kept }])];
  deepEqual(needed, ['first']);
});
