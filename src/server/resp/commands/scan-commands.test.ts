import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../../test/support/server/test-node-store.ts';
import { TestStore } from '../../../../test/support/server/test-store.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Store } from '../../../cluster/node/store.ts';
import type { KeyPosition } from '../../../dynamo/protocol/request.ts';
import { issueCursor, resolveCursor } from './scan-cursor.ts';

async function filled(count: number, store: Store = new NodeStore()): Promise<TestConnection> {
  const client = new TestConnection(store);
  for (let n = 0; n < count; n++) await client.run(`SET key:${n} ${n}`);
  return client;
}

/** Runs a full scan with these options and returns its keys and its number of pages. */
async function scanned(client: TestConnection, options: string) {
  const keys: string[] = [];
  let cursor = '0';
  let pages = 0;
  do {
    const [next, page] = shown(await client.run(`SCAN ${cursor} ${options}`)) as [string, string[]];
    keys.push(...page);
    cursor = next;
    pages++;
  } while (cursor !== '0');
  return { keys: keys.sort(), pages };
}

describe('SCAN', () => {
  it('returns every key once, for any page size', async () => {
    const client = await filled(137);
    const all = Array.from({ length: 137 }, (_, n) => `key:${n}`).sort();
    for (const count of [1, 7, 10, 136, 137, 138, 1e15]) {
      assert.deepEqual((await scanned(client, `COUNT ${count}`)).keys, all, `COUNT ${count}`);
    }
    assert.equal((await scanned(client, '')).pages, 14);
  });

  it('returns only the keys that match MATCH and TYPE', async () => {
    const client = await filled(20);
    const tens = Array.from({ length: 10 }, (_, n) => `key:${n + 10}`);
    assert.deepEqual((await scanned(client, 'MATCH key:1? TYPE string')).keys, tens);
    assert.deepEqual(await scanned(client, 'TYPE hash'), { keys: [], pages: 1 });
  });

  it('scans only one slot for a pattern with a hash tag', async () => {
    const client = await filled(200);
    for (const n of [1, 2, 3]) await client.run(`SET {tag}:${n} ${n}`);
    const { keys, pages } = await scanned(client, 'MATCH {tag}:* COUNT 5');
    assert.deepEqual(keys, ['{tag}:1', '{tag}:2', '{tag}:3']);
    assert.equal(pages, 1);
    assert.equal((await scanned(client, 'MATCH {tag*}:* COUNT 500')).keys.length, 3);
    assert.equal((await scanned(client, 'MATCH *{tag}:* COUNT 500')).keys.length, 3);
  });
});

describe('KEYS, DBSIZE, FLUSHDB, FLUSHALL', () => {
  it('cover all pages', async () => {
    const client = await filled(2100);
    assert.equal(((await client.run('KEYS *')) as unknown[]).length, 2100);
    assert.deepEqual(shown(await client.run('KEYS key:2099')), ['key:2099']);
    assert.equal(await client.run('DBSIZE'), 2100);
    assert.equal(shown(await client.run('FLUSHDB')), '+OK');
    assert.equal(await client.run('DBSIZE'), 0);
  });

  it('FLUSHDB empties its keyspace, and FLUSHALL all keyspaces', async () => {
    const client = await filled(3);
    for (const line of ['SELECT 1', 'SET a 1', 'FLUSHDB', 'SET b 1', 'SELECT 0']) {
      await client.run(line);
    }
    assert.equal(await client.run('DBSIZE'), 3);
    await client.run('FLUSHALL');
    assert.equal(await client.run('DBSIZE'), 0);
    await client.run('SELECT 1');
    assert.equal(await client.run('DBSIZE'), 0);
  });

  it('FLUSHDB deletes key by key while a node is down', async () => {
    const client = await filled(3);
    (client.store as NodeStore).isWhole = false;
    assert.equal(shown(await client.run('FLUSHDB')), '+OK');
    assert.equal(await client.run('DBSIZE'), 0);
  });

  it('a flush that cannot continue reports its progress', async () => {
    const client = await filled(3);
    const store = client.store as NodeStore;
    store.isWhole = false;
    store.nextWrites = [{ kind: 'indeterminate', needed: 2, got: 1 }];
    const reply = String(shown(await client.run('FLUSHDB')));
    assert.match(reply, /^-NOREPLICAS Not enough good replicas.*\(W=2, 1 confirmed in time; /);
    assert.match(reply, /; at least 2 keys were deleted, and perhaps 1 more; safe to retry\)/);
  });
});

describe("with redirect 'moved'", () => {
  it('the nodes together list and count each key once', async () => {
    const store = new TestStore();
    const client = await filled(200, store);
    await client.run('SET {tag}:1 1');
    client.server.redirect = 'moved';
    const { members } = store;
    const all = { scanned: [] as string[], keys: [] as string[], tagged: 0, counted: 0 };
    for (const self of members) {
      store.members = [self, ...members.filter((member) => member !== self)];
      const { keys, pages } = await scanned(client, 'COUNT 7');
      assert.ok(pages < 15, `${pages} pages`);
      all.scanned.push(...keys);
      all.keys.push(...(shown(await client.run('KEYS *')) as string[]));
      all.tagged += ((await client.run('KEYS {tag}*')) as unknown[]).length;
      all.counted += (await client.run('DBSIZE')) as number;
    }
    const expected = ['{tag}:1', ...Array.from({ length: 200 }, (_, n) => `key:${n}`)].sort();
    assert.deepEqual(all.scanned.sort(), expected);
    assert.deepEqual(all.keys.sort(), expected);
    assert.deepEqual([all.tagged, all.counted], [1, 201]);
  });
});

describe('the cursor', () => {
  const scan = () => ({ keyspace: 0 as KeyspaceNumber, store: new NodeStore() });

  it('resolves to its position and fits into a double', async () => {
    const call = scan();
    await call.store.countKeys(call.keyspace);
    const fields = {
      slot: fc.integer({ min: 0, max: 16_383 }),
      after: fc.uint8Array().map((bytes) => Buffer.from(bytes)),
    };
    const positions = fc.record(fields, { requiredKeys: ['slot'], noNullPrototype: true });
    await fc.assert(
      fc.property(positions, async (position) => {
        const cursor = Number(issueCursor(call, position as KeyPosition, 0));
        assert.ok(cursor > 0 && Number.isSafeInteger(cursor));
        assert.deepEqual(await resolveCursor(call, cursor), position);
      }),
    );
  });

  it('begins and ends with 0', async () => {
    const call = scan();
    assert.equal(issueCursor(call, undefined, 0), '0');
    assert.deepEqual(await resolveCursor(call, 0), { slot: 0 });
  });

  it('is rejected unless it is a 64-bit integer', async () => {
    const client = await filled(3);
    for (const text of ['a', '""', '-', '-1', '1.5', '0x10', '9'.repeat(21), '0'.repeat(1000)]) {
      assert.equal(shown(await client.run(`SCAN ${text}`)), '-ERR invalid cursor', text);
    }
    for (const text of ['18446744073709551615', '70368744177665', '9007199254740991']) {
      assert.deepEqual(shown(await client.run(`SCAN ${text}`)), ['0', []], text);
    }
    assert.deepEqual(await resolveCursor(scan(), 2 ** 46), { slot: 16_383 });
  });
});
