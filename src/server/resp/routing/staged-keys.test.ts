import { equal, match, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../../test/support/server/test-node-store.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { versionOf } from '../../../commands/transactions/key-version.ts';
import type { GetOutcome } from '../../../node/store.ts';

function found(text: string, counter: number) {
  const value = { value: Buffer.from(text), expiresAt: 0, dot: { actor: 1, counter }, time: 1 };
  return { kind: 'found', values: [value] } as unknown as Exclude<
    GetOutcome,
    { kind: 'no-answer' }
  >;
}

test('a version changes with a new write and with concurrent counter increments', () => {
  equal(versionOf(found('5', 1)), versionOf(found('5', 1)));
  notEqual(versionOf(found('5', 1)), versionOf(found('5', 2)));
  notEqual(versionOf(found('5', 1)), versionOf(found('7', 1)));
});

test('a key that was read does not expire within the transaction', async () => {
  const store = new NodeStore();
  const client = new TestConnection(store);
  const run = async (line: string) => String(shown(await client.run(line)));
  await run('SET lock held');
  const read = await store.get({ keyspace: 0 as KeyspaceNumber, key: Buffer.from('lock') });
  ok(read.kind === 'found');
  const values = read.values.map((each) => ({ ...each, expiresAt: store.nowMs - 1_000 }));
  store.nextRead = { ...read, values };
  await run('MULTI');
  // The leader declines LCS, so the transaction runs on private copies.
  for (const line of [
    'LCS lock lock LEN',
    'SET lock stolen NX',
    'GET lock',
    'APPEND lock !',
    'GET lock',
  ])
    await run(line);
  equal(await run('EXEC'), '4,,held,5,held!');
});

test('a transaction whose writes are too large fails with an explanation', async () => {
  const client = new TestConnection(new NodeStore());
  const run = async (...words: readonly string[]) => {
    return String(shown(await client.runWords(words.map((word) => Buffer.from(word)))));
  };
  await run('MULTI');
  for (const key of ['{a}1', '{a}2']) await run('SET', key, 'x'.repeat(12_000_000));
  match(await run('EXEC'), /^-ERR .*Nothing was written.*\[VALUE_TOO_LARGE\]$/);
  equal(await run('EXISTS', '{a}1'), '0');
});

for (const [how, expected] of [
  ['has no response', /^-CLUSTERDOWN /],
  ['is rejected', /\[OVERLOADED\]$/],
] as const) {
  test(`a script writes nothing if the read of an undeclared key ${how}`, async () => {
    const store = new NodeStore();
    const client = new TestConnection(store);
    const run = async (line: string) => String(shown(await client.run(line)));
    await run('SET from 10');
    const get = store.get.bind(store);
    store.get = async (request) => {
      if (String(request.key) !== 'to') return await get(request);
      if (how === 'is rejected') throw new KvorumError('OVERLOADED', 'too busy', 'Retry.');
      return { kind: 'no-answer', needed: 2, got: 1 };
    };
    // The leader declines LCS, so the script runs on private copies.
    const calls = ["'LCS', 'from', 'from'", "'DECR', 'from'", "'INCR', 'to'"];
    const script = calls.map((words) => `redis.call(${words})`).join(' ');
    const reply = await run(`EVAL "${script}" 1 from`);
    equal(await run('GET from'), '10');
    match(reply, expected);
  });
}
