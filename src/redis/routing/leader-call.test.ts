import { equal, match, notEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { shown, TestConnection } from '../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../test/support/server/test-node-store.ts';
import type { GetOutcome } from '../../dynamo/protocol/request.ts';
import { versionOf } from '../commands/transactions/key-version.ts';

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
  await run('SET lock held PX 1000');
  const { scripts } = client.server;
  // Time passes while the leader asks the other nodes for a script.
  Object.assign(scripts, { learn: async () => void (store.nowMs += 2_000) });
  await run('MULTI');
  for (const line of [
    'STRLEN lock',
    `EVALSHA ${'0'.repeat(40)} 0`,
    'SET lock stolen NX',
    'GET lock',
    'APPEND lock !',
    'GET lock',
  ])
    await run(line);
  match(await run('EXEC'), /^4,-NOSCRIPT [^,]*,,held,5,held!$/);
  equal(await run('EXISTS lock'), '0');
});

test('a slow transaction does not revive a key that has expired while it ran', async () => {
  const store = new NodeStore();
  const client = new TestConnection(store);
  const run = async (line: string) => String(shown(await client.run(line)));
  await run('SET lock held PX 1000');
  Object.assign(client.server.scripts, { learn: async () => void (store.nowMs += 2_000) });
  for (const line of ['MULTI', 'STRLEN lock', `EVALSHA ${'0'.repeat(40)} 0`, 'PERSIST lock']) {
    await run(line);
  }
  match(await run('EXEC'), /^0,-NOSCRIPT [^,]*,0$/);
  equal(await run('EXISTS lock'), '0');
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
