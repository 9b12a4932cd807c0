// The JSON and search calls of node-redis and redis-py. One node gets the writes, and another node
// the queries.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { createClient } from 'redis';
import { toBlob } from '../support/search-fixture.ts';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';
import { requires, toolPath } from '../support/tools.ts';

const PROGRAM = fileURLToPath(new URL('../support/clients/redis-py-search.py', import.meta.url));

test('clients create indexes, write documents and find them', async (t) => {
  const cluster = await useSharedCluster(t);
  const ports = [0, 1].map((index) => cluster.endpoint(index).port);
  for (const protocol of [2, 3] as const) {
    await t.test(`node-redis with RESP${protocol}`, () => exerciseNodeRedis(ports, protocol));
  }
  await t.test('redis-py', requires('redis-py'), async () => {
    await promisify(execFile)(toolPath('redis-py'), [PROGRAM, ...ports.map(String)]);
  });
});

async function exerciseNodeRedis(ports: readonly number[], protocol: 2 | 3): Promise<void> {
  const connect = (port: number | undefined) =>
    createClient({ url: `redis://127.0.0.1:${port}`, RESP: protocol }).connect();
  const writer = await connect(ports[0]);
  const reader = await connect(ports[1]);
  try {
    await writer.ft.create(
      'bikes',
      {
        '$.name': { type: 'TEXT', AS: 'name' },
        '$.tags[*]': { type: 'TAG', AS: 'tags' },
        '$.price': { type: 'NUMERIC', AS: 'price', SORTABLE: true },
        '$.shop': { type: 'GEO', AS: 'shop' },
        '$.at': {
          type: 'VECTOR',
          AS: 'at',
          ALGORITHM: 'FLAT',
          TYPE: 'FLOAT32',
          DIM: 2,
          DISTANCE_METRIC: 'L2',
        },
      },
      { ON: 'JSON', PREFIX: 'bike:' },
    );
    await rejects(reader.ft.create('bikes', { name: 'TEXT' }), /Index already exists/);
    ok([...(await reader.ft._list())].includes('bikes'));
    const racer = { name: 'Racing bike', tags: ['road'], price: 900, at: [0, 0] };
    await writer.json.set('bike:1', '$', racer);
    await writer.json.set('bike:2', '$', { name: 'City bikes', tags: [], price: 300, at: [3, 4] });
    await writer.json.arrAppend('bike:2', '$.tags', 'e-bike');

    const find = async (query: string, options: Parameters<typeof reader.ft.search>[2] = {}) => {
      const { documents } = await reader.ft.search('bikes', query, options);
      return documents.map(({ id, value }) => [id, { ...value }]);
    };
    await writer.json.set('bike:2', '$.shop', '13.41,52.52');
    const shops = await find('@shop:[13.4 52.5 5 km]', { RETURN: 'shop' });
    deepEqual(shops, [['bike:2', { shop: '13.41,52.52' }]]);
    const manyKeys = Array.from({ length: 16_000 }, (_, number) => `bike:${number}`);
    equal((await find('*', { INKEYS: manyKeys })).length, 2);
    deepEqual(await find('race'), [['bike:1', racer]]);
    deepEqual(await find('@tags:{"e-bike"}', { RETURN: 'price' }), [['bike:2', { price: '300' }]]);
    deepEqual(
      await find('bike', { SORTBY: 'price', LIMIT: { from: 1, size: 1 }, RETURN: 'name' }),
      [['bike:1', { name: 'Racing bike' }]],
    );
    const nearest = await find('@price:[0 +inf]=>[KNN 1 @at $v AS far]', {
      PARAMS: { v: toBlob(3, 3) },
      RETURN: 'far',
    });
    deepEqual(nearest, [['bike:2', { far: '1' }]]);
    deepEqual((await reader.ft.searchNoContent('bikes', '@price<500')).documents, ['bike:2']);
    const facets = await reader.ft.aggregate('bikes', 'bike', {
      STEPS: [
        { type: 'GROUPBY', properties: '@tags', REDUCE: { type: 'AVG', property: '@price' } },
        { type: 'SORTBY', BY: { BY: '@tags', DIRECTION: 'DESC' }, MAX: 1 },
      ],
    });
    deepEqual({ ...facets.results[0] }, { tags: 'road', __generated_aliasavgprice: '900' });
    deepEqual([...(await reader.ft.tagVals('bikes', 'tags'))], ['e-bike', 'road']);
    const first = await writer.ft.aggregateWithCursor('bikes', '*', { LOAD: '@name', COUNT: 1 });
    const rest = await reader.ft.cursorRead('bikes', first.cursor, { COUNT: 5 });
    deepEqual(
      [first.results[0]?.name, rest.results[0]?.name, rest.cursor],
      ['Racing bike', 'City bikes', 0],
    );
    equal(Number((await reader.ft.info('bikes')).num_docs), 2);
    await writer.ft.dropIndex('bikes', { DD: true });
    equal(await reader.exists(['bike:1', 'bike:2']), 0);
    await rejects(reader.ft.search('bikes', '*'), /no such index/);
  } finally {
    writer.destroy();
    reader.destroy();
  }
}
