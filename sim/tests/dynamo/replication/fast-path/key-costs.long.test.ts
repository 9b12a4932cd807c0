// Counts the messages of commands that need no leader: each key costs what it costs in a pipeline
// of GETs or SETs, and a pipeline on one key takes no more round trips than its order requires.
// With the default order, MSET needs a leader, and MGET may read twice.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { Hedger } from '../../../../../src/dynamo/replication/quorum/hedger.ts';
import type { Word } from '../../../../cluster/redis-client.ts';
import { CostScenario } from '../../../../scenarios/test-cost-scenario.ts';

const KEYS = Array.from({ length: 20 }, (_, i) => `k${i}`);
const forKeys = (name: string, ...rest: Word[]) => KEYS.map((key) => [name, key, ...rest]);
const repeat = <Item>(length: number, item: Item) => Array.from({ length }, () => item);

for (const size of [3, 6]) {
  test(`the messages of plain commands on ${size} nodes`, async (t) => {
    const s = await CostScenario.start(size, { keyspace: { ...DEFAULT_KEYSPACE, order: 'key' } });
    const node = s.cluster.node('n1') as Node;
    const client = s.cluster.connect('n1');
    // A hedge would add messages at random.
    t.mock.method(Hedger.prototype, 'watch', () => undefined);
    const send = async (commands: readonly Word[][]) => {
      const replies = await s.world.settle(client.sendTogether(commands));
      await s.world.runFor(50);
      return replies.map(String);
    };
    /** Returns the messages that n1 sends for a pipeline, all of which must be batched. */
    const countMessages = async (commands: readonly Word[][], expected: readonly string[]) => {
      const unbatched = { ...node.plain.counters.unbatched };
      const costs = await s.costsOf(async () => deepEqual(await send(commands), expected));
      deepEqual(node.plain.counters.unbatched, unbatched);
      return costs.get('n1')?.messages as number;
    };
    // The node reads the clocks of its peers, and the connection learns the size of its replies.
    for (const name of ['TOUCH', 'GET', 'GET']) await send(forKeys(name));
    const ofSets = await countMessages(forKeys('SET', 'v'), repeat(20, 'OK'));
    const ofGets = await countMessages(forKeys('GET'), repeat(20, 'v'));
    ok(ofGets <= (size === 3 ? 1 : 7), `${ofGets} messages`);

    await t.test('many keys in one command cost as much as a pipeline', async () => {
      equal(await countMessages([['MSET', ...KEYS.flatMap((key) => [key, 'v'])]], ['OK']), ofSets);
      equal(await countMessages([['EXISTS', ...KEYS]], ['20']), ofGets);
      const values = repeat(20, 'v').join();
      equal(await countMessages(repeat(4, ['MGET', ...KEYS]), repeat(4, values)), ofGets);
    });

    await t.test('a property of a key costs as much as its value', async () => {
      const replies = { EXISTS: '1', TTL: '-1', PEXPIRETIME: '-1', TYPE: 'string', STRLEN: '1' };
      for (const [name, reply] of Object.entries(replies)) {
        equal(await countMessages(forKeys(name), repeat(20, reply)), ofGets, name);
      }
    });

    await t.test('a pipeline on one key shares its round trips', async () => {
      const key = s.keysWhere((primaries) => size === 3 || !primaries.includes('n1'))[0] as string;
      const sets = (length: number) => Array.from({ length }, (_, i) => ['SET', key, i]);
      const ofRound = await countMessages(sets(1), ['OK']);
      equal(await countMessages(sets(16), repeat(16, 'OK')), ofRound);
      // A connection has 128 requests in flight.
      equal(await countMessages(sets(512), repeat(512, 'OK')), 4 * ofRound);
      const pairs = sets(8).flatMap((set) => [set, ['GET', key]]);
      const expected = sets(8).flatMap((_, i) => ['OK', `${i}`]);
      const ofPairs = await countMessages(pairs, expected);
      ok(ofPairs <= (size === 3 ? 24 : 22), `${ofPairs} messages`);
    });

    await t.test('MGET reads few values at once that are too large for a batch', async (t) => {
      const key = s.keysWhere((primaries) => size === 3 || !primaries.includes('n1'))[0] as string;
      const large = '.'.repeat(1_100 * 1024);
      const keys = Array.from({ length: 8 }, (_, i) => `{${key}}${i}`);
      for (const each of keys) await send([['SET', each, large]]);
      const get = node.get.bind(node);
      let open = 0;
      let openMax = 0;
      t.mock.method(node, 'get', async (request: Parameters<Node['get']>[0]) => {
        openMax = Math.max(openMax, ++open);
        const outcome = await get(request);
        open -= 1;
        return outcome;
      });
      const [reply] = await send([['MGET', ...keys]]);
      ok(reply === repeat(8, large).join());
      equal(openMax, 4);
    });

    await t.test('a property of a collection costs as much as that of a string', async () => {
      await send([['DEL', ...KEYS], ...forKeys('HSET', 'f', 'v')]);
      await s.world.runFor(10_000);
      for (let i = 0; i < 2; i++) await send(forKeys('TTL'));
      equal(await countMessages(forKeys('TYPE'), repeat(20, 'hash')), ofGets);
      equal(await countMessages([['EXISTS', ...KEYS]], ['20']), ofGets);
    });
  });
}

test('a pipeline of atomic reads takes one message on a replica of their keys', async (t) => {
  const s = await CostScenario.start(3);
  const client = s.cluster.connect('n1');
  t.mock.method(Hedger.prototype, 'watch', () => undefined);
  await s.world.settle(client.sendTogether(forKeys('SET', 'v')));
  await s.world.runFor(50);
  const reads = [['EXISTS', ...KEYS], ['GET', 'k0'], ...repeat(2, ['MGET', ...KEYS])];
  const costs = await s.costsOf(async () => {
    equal((await s.world.settle(client.sendTogether(reads)))[0], 20);
  });
  equal(costs.get('n1')?.messages, 1);
});

test('a batched read does not trust a collection that other replicas have replaced', async () => {
  const s = await CostScenario.start(3);
  await s.send('n2', 'HSET', 'k', 'f', 'v');
  await s.world.runFor(1_000);
  equal(await s.send('n1', 'TYPE', 'k'), 'hash');
  s.world.network.setLink('n2', 'n1', { delayMsMin: 500 });
  await s.send('n2', 'SET', 'k', 'v');
  equal(await s.send('n1', 'TYPE', 'k'), 'string');
  equal(s.cluster.node('n1')?.plain.counters.unbatched.replies, 1);
});
