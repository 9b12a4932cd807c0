import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { testContext } from '../../../../../test/support/replication/test-context.ts';
import type { Slot } from '../../../../base/ids.ts';
import { KeySpan } from '../../../../parts/storage/engine.ts';
import { EMPTY_OBJECT } from '../../../causality/siblings.ts';
import { DEFAULT_KEYSPACE } from '../../../protocol/keyspace.ts';
import { BatchItems } from '../../../protocol/messages/batch-items.ts';
import { addReadItem, EntryReader } from '../../../protocol/messages/read-items.ts';
import type { KeyMarks } from '../../replica/key-marks.ts';
import { LeaseTable } from '../../replica/leases/lease-table.ts';
import { handleRemoteReads } from './read-responder.ts';

const [HELD, REBUILDING, GIVEN_UP] = [1, 2, 3] as [Slot, Slot, Slot];

test('only a primary with a complete slot reports that a key is absent', async () => {
  const context = testContext({
    contacts: { hasHeardPrimariesOf: () => true },
    view: {
      self: 0,
      keyspace: () => DEFAULT_KEYSPACE,
      primaries: (_, slot) => (slot === GIVEN_UP ? [1, 2, 3] : [0, 1, 2]),
    },
    engine: { peekPrefix: () => 'absent' },
    rebuild: { isRebuilding: ({ slot }) => slot === REBUILDING },
    watermarks: { objectAt: () => EMPTY_OBJECT },
    replica: {
      whenDurable: () => undefined,
      marks: { isMarked: () => false } as unknown as KeyMarks,
      leases: new LeaseTable(testContext({})),
    },
  });
  const [items, key] = [new BatchItems(), new KeySpan()];
  for (const slot of [REBUILDING, HELD, GIVEN_UP]) {
    key.slot = slot;
    addReadItem(items, key, 'object');
  }
  const reply = await handleRemoteReads(context, {
    keyspace: DEFAULT_KEYSPACE.number,
    items: items.view(),
  });
  ok(reply.kind === 'read-copies');
  const entries = new EntryReader(reply.entries);
  const answered: number[] = [];
  while (entries.next()) answered.push(entries.index);
  deepEqual(answered, [1]);
});
