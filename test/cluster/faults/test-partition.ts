// A network partition with real processes: a customer on each side continues shopping, and their
// carts are merged when the partition heals (docs/concepts/guarantees.md).

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import type { TestContext } from 'node:test';
import type { Explanation } from '../../../src/cluster/node/explanation.ts';
import { parseRead, parseWritten } from '../../../src/tools/client/kv-reply.ts';
import { connect } from '../../../src/tools/client/kvorum-client.ts';
import { ReplyError } from '../../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import { LONG_TIMEOUT } from '../../support/clients/load.ts';
import { runKvorum } from '../../support/cluster-fixture.ts';
import type { TestCluster } from '../../support/test-cluster.ts';

export async function testPartition(t: TestContext, cluster: TestCluster): Promise<void> {
  const [minority, majority, third] = await connectCustomers(t, cluster);
  equal(await minority.send('SET', 'cart', JSON.stringify(['bread'])), 'OK');
  const before = parseRead(await minority.send('KV.GET', 'cart', 'R', '3'));

  await cluster.partition(['n1'], ['n2', 'n3']);

  await t.test('the minority side rejects a quorum write and explains why', async () => {
    const reply = await minority.send('SET', 'cart', 'lost?');
    ok(reply instanceof ReplyError);
    match(reply.text, /^NOREPLICAS .*W=2, 1 reachable; nothing was written/);
  });

  await t.test('both customers are served', async () => {
    const put = async (at: RespConnection, items: readonly string[], w: string) => {
      const words = ['KV.PUT', 'cart', JSON.stringify(items), 'CONTEXT', before.context, 'W', w];
      const written = parseWritten(await at.send(...words));
      return written.isApplied && written.nodes.toSorted();
    };
    deepEqual(await put(minority, ['bread', 'milk'], '1'), ['n1']);
    deepEqual(await put(majority, ['bread', 'eggs'], '2'), ['n2', 'n3']);
    deepEqual(parseCarts(await minority.send('KV.GET', 'cart', 'R', '1')), [['bread', 'milk']]);
    deepEqual(parseCarts(await majority.send('KV.GET', 'cart')), [['bread', 'eggs']]);
    t.diagnostic('n1, alone, keeps ["bread","milk"]; n2 and n3 keep ["bread","eggs"]');
  });

  await cluster.heal();

  await t.test('after the partition a read shows both carts', async () => {
    const carts = parseCarts(await third.send('KV.GET', 'cart', 'R', '3'));
    deepEqual(carts.toSorted(), [
      ['bread', 'eggs'],
      ['bread', 'milk'],
    ]);
    t.diagnostic(`a read of all replicas: ${JSON.stringify(carts)}`);
  });

  await t.test('the next update merges the carts on every replica', async () => {
    const nodes = cluster.nodes.map(({ url }) => url);
    const kv = await connect({ nodes, keyspace: 'siblings' });
    await kv.update(
      'cart',
      (carts) => {
        const items = new Set(carts.flatMap((cart): string[] => JSON.parse(String(cart))));
        return JSON.stringify([...items.add('jam')].sort());
      },
      { w: 3 },
    );
    await kv.close();
    for (const each of [minority, majority, third]) {
      const carts = parseCarts(await each.send('KV.GET', 'cart', 'R', '1'));
      deepEqual(carts, [['bread', 'eggs', 'jam', 'milk']]);
    }
    const explanation = await explainCart(cluster);
    ok(explanation.isAgreed, JSON.stringify(explanation));
    equal(explanation.writes.filter(({ fate }) => fate === 'answered').length, 1);
  });
}

/** Connects one client to each node and selects the keyspace that keeps siblings. */
async function connectCustomers(t: TestContext, cluster: TestCluster) {
  const at = async (node: number) => {
    const connection = await cluster.connect(node, LONG_TIMEOUT);
    t.after(() => connection.close());
    await connection.send('HELLO', '3');
    equal(await connection.send('SELECT', 'siblings'), 'OK');
    return connection;
  };
  return [await at(0), await at(1), await at(2)] as const;
}

function parseCarts(reply: Parameters<typeof parseRead>[0]): unknown[] {
  return parseRead(reply).values.map((value) => JSON.parse(String(value)));
}

/** Returns the output of `kvorum explain` for the cart. */
async function explainCart({ nodes }: TestCluster): Promise<Explanation> {
  const url = nodes[0].httpUrl;
  const words = ['explain', 'cart', '--keyspace', 'siblings', '--json', '--url', url];
  return JSON.parse((await runKvorum(words)).stdout);
}
