import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import { EMPTY_VECTOR as context } from '../../causality/version-vector.ts';
import { BATCH_BYTES_MAX, BatchItems, ItemReader } from '../../protocol/messages/batch-items.ts';
import type { ItemsRequest } from '../../protocol/messages/messages.ts';
import type { OutgoingRequest, PeerResponse } from '../../protocol/peers.ts';
import { MergedRequests } from './merged-requests.ts';

const keyspace = 0 as KeyspaceNumber;

function createBatch(kind: 'store-many' | 'compare-many', keys: string, valueBytes = 0) {
  const items = new BatchItems();
  const key = new KeySpan();
  for (const name of keys) {
    key.pointAt(Buffer.from(name));
    const at = items.begin(key, valueBytes);
    items.end(at, at + valueBytes);
  }
  const replies: PeerResponse[] = [];
  const onResponse = (_: number, reply: PeerResponse) => void replies.push(reply);
  return {
    items,
    request: { kind, keyspace, items: items.view() },
    budgetMs: 9,
    replies,
    onResponse,
  };
}

/** Sends each batch to its members, and returns the requests that the peers get. */
function mergeAll(...batches: (readonly [number[], ReturnType<typeof createBatch>])[]) {
  const sent: { member: number; keys: string; call: OutgoingRequest }[] = [];
  const requests = new MergedRequests({
    sendRequest([member = -1], call) {
      const reader = new ItemReader(keyspace, (call.request as ItemsRequest).items);
      let keys = '';
      while (reader.next()) keys += reader.key.view();
      sent.push({ member, keys, call });
    },
  });
  requests.merge(() => {
    for (const [members, batch] of batches) requests.sendRequest(members, batch);
  });
  return sent;
}

test('each peer gets one request, and each batch gets its part of the response', () => {
  const [first, second] = [createBatch('store-many', 'ab'), createBatch('store-many', 'cde')];
  const sent = mergeAll([[1, 2], first], [[2, 3], second]);
  deepEqual(
    sent.map(({ member, keys }) => `${member}:${keys}`),
    ['1:ab', '2:abcde', '3:cde'],
  );
  const others = (...indexes: number[]) => indexes.map((index) => ({ index, context }));
  sent[1]?.call.onResponse(2, { kind: 'stored-many', others: others(4, 1, 2) });
  deepEqual(first.replies, [{ kind: 'stored-many', others: others(1) }]);
  deepEqual(second.replies, [{ kind: 'stored-many', others: others(2, 0) }]);
});

test('comparison responses are split too, and every batch is notified of a lost peer', () => {
  const [first, second] = [createBatch('compare-many', 'ab'), createBatch('compare-many', 'cd')];
  const sent = mergeAll([[1, 2], first], [[1, 2], second]);
  const lost = { kind: 'lost', wasSent: true } as const;
  sent[0]?.call.onResponse(1, { kind: 'compared-many', differing: [2] });
  sent[1]?.call.onResponse(2, lost);
  deepEqual(first.replies, [{ kind: 'compared-many', differing: [] }, lost]);
  deepEqual(second.replies, [{ kind: 'compared-many', differing: [0] }, lost]);
});

test('a full request accepts no more batches', () => {
  const batches = [...'abc'].map((key) => createBatch('store-many', key, BATCH_BYTES_MAX / 2));
  const sent = mergeAll(...batches.map((batch): [number[], typeof batch] => [[1], batch]));
  equal(sent.map(({ keys }) => keys).join(), 'ab,c');
});

test('the short timeout of one batch does not fail the other batches', () => {
  const batches = [9, 3_000, 50].map((budgetMs): [number[], ReturnType<typeof createBatch>] => {
    return [[1], { ...createBatch('store-many', 'a'), budgetMs }];
  });
  deepEqual(
    mergeAll(...batches).map(({ call }) => call.budgetMs),
    [3_000],
  );
});
