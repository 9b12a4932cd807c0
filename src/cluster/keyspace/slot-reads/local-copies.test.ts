import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  KEYSPACE,
  TransferScenario,
} from '../../../../test/support/replication/transfer-scenario.ts';
import type { Slot } from '../../../base/ids.ts';
import { listCopies } from './local-copies.ts';

test('one request does not pass over all erased keys of a large slot', async () => {
  const { sender, world } = await TransferScenario.open();
  const at = { keyspace: KEYSPACE.number, slot: 7 as Slot };
  const removalOf = (n: number) =>
    ({ ...at, kind: 'removal', key: Buffer.from(`${n}`), growth: 0 }) as const;
  sender.engine.write(Array.from({ length: 40_000 }, (_, n) => removalOf(n)));
  const from = { slot: at.slot, after: undefined };
  const listing = listCopies(sender.context, { ...at, from, toSlot: at.slot });
  ok((await world.settle(listing)).next !== undefined);
});
