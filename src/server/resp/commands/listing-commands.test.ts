import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startTestServer } from '../../../../test/support/server/test-resp-server.ts';
import { TEST_MEMBERS, TestStore } from '../../../../test/support/server/test-store.ts';
import type { Address, KeyspaceNumber } from '../../../base/ids.ts';
import { connect } from '../../../tools/client/kvorum-client.ts';

test('our client lists the keys of all nodes even if SCAN covers only one', async () => {
  const store = new TestStore();
  const server = await startTestServer({ store, redirect: 'moved' });
  const clientAddress = `127.0.0.1:${server.info.port}` as Address;
  store.members = TEST_MEMBERS.map((member) => ({ ...member, clientAddress }));
  const names = ['b', 'c', 'hello', '{a}1', '{a}2'];
  for (const name of names) {
    const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
    await store.write({ keyspace: 0 as KeyspaceNumber, key: Buffer.from(name), change });
  }
  const client = await connect({ nodes: [clientAddress] });
  const keys = async (pattern?: string) => {
    return (await Array.fromAsync(client.keys(pattern))).map(String).sort();
  };
  assert.deepEqual(await keys(), names);
  assert.deepEqual(await keys('{a}*'), ['{a}1', '{a}2']);
  assert.deepEqual(await keys('[bc]'), ['b', 'c']);
  await client.close();
  await server.close();
});
