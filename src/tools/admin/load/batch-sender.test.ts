import { deepEqual, equal, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { type BatchResult, readSections } from '../../../cluster/keyspace/bulk-load/load-batch.ts';
import { BatchSender } from './batch-sender.ts';
import { chooseFirstSlot } from './table-load.ts';

const KEY = Buffer.from('key');
const VALUES = [{ value: KEY, expiresAt: 0 }];

function createSender(keysPerBatch: number) {
  const sent: (PromiseWithResolvers<BatchResult> & { readonly slots: number[] })[] = [];
  const reported: number[] = [];
  const sender = new BatchSender({
    target: { bytes: 1e6, keys: keysPerBatch },
    send(batch) {
      const slots = [...readSections(batch)].map(({ slot }) => slot);
      sent.push({ ...Promise.withResolvers<BatchResult>(), slots });
      return sent.at(-1)!.promise;
    },
    onResult: ({ keys }) => reported.push(keys),
  });
  const acknowledge = async (index: number) => {
    sent[index]!.resolve({ keys: index, exceptions: [] });
    await nextTick();
    await nextTick();
  };
  return { sender, sent, reported, acknowledge };
}

test('two batches are in flight, slots ascend in each, and results keep their order', async () => {
  const { sender, sent, reported, acknowledge } = createSender(2);
  for (const slot of [1, 2, 7, 3, 4]) sender.addStrings(KEY, VALUES, slot as Slot);
  const settled = sender.settle();
  await nextTick();
  await acknowledge(1);
  deepEqual([sent.length, reported], [2, []]);
  await acknowledge(0);
  await acknowledge(2);
  await settled;
  deepEqual(
    sent.map(({ slots }) => slots),
    [[1, 2], [7], [3, 4]],
  );
  deepEqual(reported, [0, 1, 2]);
});

test('a batch that continues a collection waits for the earlier batches', async () => {
  const { sender, sent, acknowledge } = createSender(1);
  const chunk = { key: KEY, token: 1, isLast: false, pages: [], value: undefined };
  for (const isFirst of [true, false]) sender.addChunk({ ...chunk, isFirst });
  const settled = sender.settle();
  await nextTick();
  equal(sent.length, 1);
  await acknowledge(0);
  await acknowledge(1);
  await settled;
});

test('an abandoned sender waits for its batches, and sends no more', async () => {
  const { sender, sent, reported, acknowledge } = createSender(1);
  for (const slot of [1, 2, 3]) sender.addStrings(KEY, VALUES, slot as Slot);
  const refused = rejects(sender.settle(), { name: 'AbortError' });
  await nextTick();
  let isAbandoned = false;
  void sender.abandon().then(() => (isAbandoned = true));
  await acknowledge(0);
  equal(isAbandoned, false);
  await acknowledge(1);
  await refused;
  deepEqual([isAbandoned, sent.length, reported], [true, 2, []]);
});

test('a load continues only where empty slots cannot be chance', () => {
  equal(chooseFirstSlot({ keys: 0, fromSlot: 0 }), 0);
  equal(chooseFirstSlot({ keys: 40_000, fromSlot: 100 }), 100);
  equal(chooseFirstSlot({ keys: 3, fromSlot: 100 }), SLOT_COUNT);
  equal(chooseFirstSlot({ keys: 10_000, fromSlot: SLOT_COUNT - 5 }), SLOT_COUNT);
});
