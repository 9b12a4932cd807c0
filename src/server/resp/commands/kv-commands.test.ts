import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../../test/support/server/test-node-store.ts';
import { TestStore } from '../../../../test/support/server/test-store.ts';
import { DEFAULT_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import type { Reply } from '../../../redis/commands/replies/reply.ts';

describe('KV.GET, KV.PUT, KV.DEL', () => {
  it('reject invalid options and write nothing', async () => {
    const client = new TestConnection(new NodeStore());
    const cases = [
      ['KV.GET a W 1', /^-ERR unknown option 'W', expected R, AFTER \[BAD_OPTION\]$/],
      ['KV.PUT a x IF maybe', /^-ERR IF must be absent, present or unchanged/],
      ['KV.GET a R', /^-ERR syntax error$/],
      ['KV.GET a R 1 r 2', /^-ERR syntax error$/],
      [
        'KV.GET a R 0',
        /^-ERR R is a whole number from 1 to 255, or one, quorum, .*, all \[BAD_OPTION\]$/,
      ],
      ['KV.PUT a x TTL -1', /^-ERR TTL must be an integer from 1 to /],
      ['KV.PUT a x TTL 1.5', /^-ERR TTL must be an integer from 1 to /],
      ['KV.PUT a x W many', /^-ERR W is a whole number from 1 to 255, or one, .* \[BAD_OPTION\]$/],
      ['KV.PUT a x W local', /^-ERR W is a whole number from 1 to 255, or one, .* \[BAD_OPTION\]$/],
      [
        'KV.PUT a x R 1',
        /^-ERR unknown option 'R', expected CONTEXT, IF, W, TTL, PXAT \[BAD_OPTION\]$/,
      ],
      ['KV.DEL a TTL 5', /^-ERR unknown option 'TTL', expected CONTEXT, IF, W \[BAD_OPTION\]$/],
    ] as const;
    for (const [line, reply] of cases) {
      assert.match(String(shown(await client.run(line))), reply, line);
    }
    assert.match(String(shown(await client.run('KV.PUT a x CONTEXT junk'))), /\[BAD_CONTEXT\]$/);
    assert.equal(shown(await client.run('EXISTS a')), 0);
  });

  it('report the merge result; single-value commands fail on unmerged siblings', async () => {
    const store = new NodeStore();
    const client = new TestConnection(store);
    await client.run('SET k x');
    const read = await store.get({ keyspace: DEFAULT_KEYSPACE.number, key: Buffer.from('k') });
    assert.ok(read.kind === 'found');
    store.nextRead = { ...read, merge: { kind: 'merged', siblingsCount: 3 } };
    assert.equal(fields(await client.run('KV.GET k'))['merged-from'], 3);
    assert.equal(shown(await client.run('GET k')), 'x');
    const values = [...read.values, ...read.values];
    store.nextRead = { ...read, values, merge: { kind: 'unmerged', why: 'no\r\nmilk' } };
    const all = fields(await client.run('KV.GET k'));
    assert.deepEqual([all.values, all['merge-failed']], [['x', 'x'], 'no\r\nmilk']);
    for (const line of ['GET k', 'MGET k', 'STRLEN k']) {
      assert.match(String(shown(await client.run(line))), /^-ERR .*no.*milk.*\[MERGE_FAILED\]$/s);
    }
  });

  it('return what GET, SET and DEL do, plus a context and a receipt', async () => {
    const store = new TestStore();
    const client = new TestConnection(store);
    const run = async (line: string) => fields(await client.run(line));
    const context = 'AQAA_oOzJQ';
    const nodes = ['n1', 'n2', 'n3'];
    const dataCenters = { 'data-centers': { kind: 'map', entries: [['d1', 3]] } };
    const receipt = {
      context,
      nodes,
      fallbacks: [],
      durability: 'fsync',
      epoch: 1,
      ...dataCenters,
    };
    const withoutValue = { ...receipt, context: 'AgAAAItNF5c' };
    assert.deepEqual(await run('kv.get a'), { values: [], expiries: [], ...withoutValue });
    assert.deepEqual(await run('kv.put a 1'), { applied: 1, ...receipt });
    assert.deepEqual(await run('KV.PUT a 2 if ABSENT'), { applied: 0 });
    await client.run('KV.PUT b 2 ttl 50');
    const expiries = [store.nowMs + 50];
    assert.deepEqual(await run('KV.GET b R 1'), { values: ['2'], expiries, ...receipt });
    await client.run('KV.PUT c 3 PXAT 4102444800123');
    assert.deepEqual((await run('KV.GET c')).expiries, [4_102_444_800_123]);
    assert.deepEqual(await run('KV.DEL a'), { applied: 1, ...withoutValue });
    assert.deepEqual(await run('KV.DEL a'), { applied: 0 });
  });
});

function fields(reply: Reply): Record<string, unknown> {
  assert.ok(typeof reply === 'object' && reply !== null && 'kind' in reply && reply.kind === 'map');
  return Object.fromEntries(reply.entries.map(([name, value]) => [name, shown(value)]));
}
