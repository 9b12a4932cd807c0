// Tests the TypeScript client against three real nodes: values, siblings, conditions, update()
// under contention, listings, node failures and abort signals.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { type ErrorCode, hasCode } from '../../src/base/errors.ts';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import type { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { startCluster } from '../support/cluster-fixture.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { metricsOf } from '../support/node-metrics.ts';

const TURNS = isThorough ? 30 : 10;
const LATE_KEYS = isThorough ? 100 : 20;
const KEYSPACES = `
[[keyspaces]]
number = 2
name = "single"
n = 1
r = 1
w = 1

[[keyspaces]]
number = 3
name = "exact"
consistency = "linearizable"
`;

test('the TypeScript client', async (t) => {
  const cluster = await startCluster({ nodes: 3, configuration: KEYSPACES, owner: t });
  const nodes = cluster.nodes.map(({ port }) => `127.0.0.1:${port}`);
  const kv = await connect({ nodes });
  const siblings = await connect({ nodes: [nodes[1] as string], keyspace: '1' });
  t.after(() => Promise.all([kv.close(), siblings.close()]));

  await t.test('puts, gets and deletes', async () => {
    const written = await kv.put('a', 'one');
    ok(written.isApplied && written.nodes.length >= 2 && written.durability === 'fsync');
    const read = await kv.get('a');
    equal(String(read.value), 'one');
    equal(read.context, written.context);
    equal((await kv.delete('a')).isApplied, true);
    equal((await kv.delete('a')).isApplied, false);
    deepEqual((await kv.get('a')).values, []);
    const bytes = Buffer.from([0, 255, 13, 10]);
    await kv.put(bytes, bytes, { ttlMs: 60_000, w: 3 });
    const back = await kv.get(bytes, { r: 3 });
    deepEqual(back.value, bytes);
    ok(Math.abs((back.expiresAt ?? 0) - Date.now() - 60_000) < 30_000);
  });

  await t.test('applies a conditional write only if the condition holds', async () => {
    const first = await kv.put('c', '1', { condition: 'absent' });
    ok(first.isApplied);
    equal((await kv.put('c', '2', { condition: 'absent' })).isApplied, false);
    const { context } = first;
    equal((await kv.put('c', '2', { context, condition: 'unchanged' })).isApplied, true);
    equal((await kv.put('c', '3', { context, condition: 'unchanged' })).isApplied, false);
    equal(String((await kv.get('c')).value), '2');
  });

  await t.test('update() merges siblings and loses no concurrent update', async () => {
    const { context } = await siblings.get('cart');
    await siblings.put('cart', '["milk"]', { context });
    await siblings.put('cart', '["eggs"]', { context });
    equal((await siblings.get('cart')).values.length, 2);
    const add = (item: string) =>
      siblings.update('cart', (carts) => {
        const items = carts.flatMap((cart): string[] => JSON.parse(String(cart)));
        return JSON.stringify([...new Set([...items, item])]);
      });
    await Promise.all(['tea', 'salt', 'rice', 'oil'].map(add));
    const { values } = await siblings.get('cart');
    equal(values.length, 1);
    const items: string[] = JSON.parse(String(values[0]));
    deepEqual(items.sort(), ['eggs', 'milk', 'oil', 'rice', 'salt', 'tea']);
    equal((await siblings.update('cart', () => undefined)).isApplied, false);
  });

  await t.test('concurrent update() calls all succeed', async () => {
    const increase = () => kv.update('count', ([count]) => `${Number(count ?? 0) + 1}`);
    const written = await Promise.all(Array.from({ length: 40 }, increase));
    ok(written.every(({ isApplied }) => isApplied));
    equal(String((await kv.get('count')).value), '40');
  });

  await t.test('concurrent SET … IFEQ commands replace each value once', async () => {
    for (const keyspace of ['default', 'siblings', 'exact']) {
      const clients = await Promise.all([0, 1, 2, 0, 1].map((node) => cluster.connect(node)));
      for (const redis of clients) await redis.send('SELECT', keyspace);
      const [first] = clients as [RespConnection];
      await first.send('SET', 'turn', '0');
      const counts = clients.map(async (redis) => {
        let count = 0;
        for (let turn = 0; turn < TURNS; turn = Number(await redis.send('GET', 'turn'))) {
          const set = await redis.send('SET', 'turn', `${turn + 1}`, 'IFEQ', `${turn}`);
          if (String(set) === 'OK') count += 1;
        }
        return count;
      });
      equal(
        (await Promise.all(counts)).reduce((sum, count) => sum + count),
        TURNS,
      );
      const script = "return redis.call('SET', KEYS[1], 'x', 'IFEQ', ARGV[1])";
      equal(String(await first.send('EVAL', script, '1', 'turn', `${TURNS}`)), 'OK');
      equal(String(await first.send('GET', 'turn')), 'x');
      for (const redis of clients) await redis.close();
    }
  });

  await t.test('writes and reads many keys at once, and lists all keys', async () => {
    const entries = Array.from({ length: 700 }, (_, n) => [`many:${n}`, `${n}`] as const);
    await kv.putMany(entries);
    const reads = await kv.getMany(entries.map(([key]) => key));
    deepEqual(
      reads.map(({ value }) => String(value)),
      entries.map(([, value]) => value),
    );
    const keys = new Set<string>();
    for await (const key of kv.keys('many:*')) keys.add(String(key));
    equal(keys.size, 700);
  });

  await t.test('learns which keys its preferred node does not store', async () => {
    const single = await connect({ nodes, keyspace: 'single' });
    t.after(() => single.close());
    const entries = Array.from({ length: 300 }, (_, n) => [`one:${n}`, `${n}`] as const);
    const moved = async () => {
      const all = await Promise.all(cluster.nodes.map(metricsOf));
      return all.reduce((sum, metrics) => sum + metrics('kvorum_resp_moved_total'), 0);
    };
    const before = await moved();
    await single.putMany(entries);
    const learned = (await moved()) - before;
    ok(learned > 100 && learned < 290, `${learned} of 300 keys were redirected`);
    const reads = await single.getMany(entries.map(([key]) => key));
    deepEqual(
      reads.map(({ value }) => String(value)),
      entries.map(([, value]) => value),
    );
    equal((await moved()) - before, learned);
  });

  const code = (wanted: ErrorCode) => (error: unknown) => hasCode(error, wanted);

  await t.test('rejects bad input with an error code', async () => {
    await rejects(connect({ nodes: [] }), code('BAD_OPTION'));
    await rejects(connect({ nodes, keyspace: '77' }), code('NO_SUCH_KEYSPACE'));
    await rejects(kv.get('a', { r: 9 }), code('BAD_OPTION'));
    const unread = { condition: 'unchanged' } as const;
    equal((await kv.put('never read', 'x', unread)).isApplied, true);
    equal((await kv.put('never read', 'y', unread)).isApplied, false);
    // JavaScript callers have no type checker to catch these mistakes.
    const address = nodes[0] as string;
    await rejects(connect(address as never), /options must be an object, not 127/);
    await rejects(connect({ nodes: address as never }), /nodes must be an array, not 127/);
    await rejects(connect({} as never), /nodes must be an array, not undefined/);
    await rejects(kv.getMany('ab' as never), /keys must be an array, not ab/);
    await rejects(kv.putMany({ a: 'x' } as never), /Object\.entries|value\] pairs/);
    await rejects(kv.putMany(['ab'] as never), /value\] pairs/);
    const { context } = await siblings.get('cart');
    await rejects(kv.put('a', 'x', { context }), code('BAD_CONTEXT'));
    const stopped = AbortSignal.abort(new Error('enough'));
    await rejects(kv.get('a', { signal: stopped }), /enough/);
    equal((await kv.get('a')).value, undefined);
  });

  await t.test('a session sees its own writes through any node', async () => {
    const session = kv.session();
    await session.put('s', '1', { w: 1 });
    const { token } = session;
    const elsewhere = await connect({ nodes: [nodes[2] as string] });
    t.after(() => elsewhere.close());
    const moved = elsewhere.session(JSON.parse(JSON.stringify(token)));
    for (let n = 2; n < 30; n++) {
      await session.put('s', `${n}`, { w: 1 });
      const continued = elsewhere.session(session.token);
      equal(String((await continued.get('s', { r: 1 })).value), `${n}`);
    }
    ok(Number((await moved.get('s', { r: 1 })).value) >= 1);
  });

  await t.test('reads and writes continue after a node dies', async () => {
    await cluster.kill(0);
    await rejects(connect({ nodes: nodes.slice(0, 1) }), code('UNREACHABLE'));
    // The client detects the failure with a read, which it can retry. It cannot retry a write whose
    // outcome is unknown.
    await kv.get('a');
    await kv.getMany(Array.from({ length: 20 }, (_, n) => `many:${n}`));
    for (let n = 0; n < LATE_KEYS; n++) await kv.put(`late:${n}`, `${n}`);
    const reads = await kv.getMany(Array.from({ length: LATE_KEYS }, (_, n) => `late:${n}`));
    deepEqual(
      reads.map(({ value }) => String(value)),
      reads.map((_, n) => String(n)),
    );
  });

  await t.test('without a quorum, the error states that nothing was written', async () => {
    await cluster.kill(1);
    await cluster.nodes[2]?.sees(1);
    const impatient = await connect({ nodes: [nodes[2] as string], timeoutMs: 1_500 });
    t.after(() => impatient.close());
    await rejects(impatient.put('a', 'x'), (error) => hasCode(error, 'NOT_ENOUGH_REPLICAS'));
    await rejects(impatient.get('a'), (error) => hasCode(error, 'NO_ANSWER'));
    equal((await impatient.put('a', 'x', { w: 1 })).isApplied, true);
  });
});
