// Aliases of search indexes: their errors, their rights, and when other nodes see them.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { beginSearch, keysOf, queryOf } from '../../../../scenarios/test-search-scenario.ts';

const CREATE_NOTES = 'FT.CREATE notes PREFIX 1 note: SCHEMA color TAG';

/** Adds the index `notes` with the hash `note:1`, and gives the index `docs` the alias `shop`. */
async function beginWithAlias() {
  const search = await beginSearch();
  const { scenario } = search;
  const send = (line: string, node = 'n1') => scenario.send(node, ...line.split(' '));
  const errorOf = (line: string) => scenario.errorOf('n2', ...line.split(' '));
  const findInShop = async (node: string) => {
    return keysOf(await scenario.sendAll(node, [queryOf('*', 'shop')]));
  };
  await send('HSET note:1 color red');
  equal(await send(CREATE_NOTES), 'OK');
  equal(await send('FT.ALIASADD shop docs'), 'OK');
  return { ...search, send, errorOf, findInShop };
}

test('an alias works in the place of the name, and survives changes and restarts', async () => {
  const { scenario, cluster, send, findInShop } = await beginWithAlias();
  equal(await send('FT.ALTER shop SCHEMA ADD shape TAG', 'n2'), 'OK');
  for (const name of cluster.names) cluster.crash(name);
  for (const name of cluster.names) await scenario.start(name);
  deepEqual(await findInShop('n3'), ['doc:1', 'doc:2']);
  deepEqual([await send('FT.INFO shop')].flat().slice(0, 2), ['index_name', 'docs']);
  deepEqual(await send('FT.ALIASLIST docs'), ['shop']);
  deepEqual([await send('FT._LIST')].flat().sort(), ['docs', 'notes']);
});

test('the next query through any node sees an update, and no index is built again', async () => {
  const { cluster, send, figuresOf, findInShop } = await beginWithAlias();
  for (const [index, keys] of [
    ['docs', ['doc:1', 'doc:2']],
    ['notes', ['note:1']],
    ['docs', ['doc:1', 'doc:2']],
  ] as const) {
    equal(await send(`FT.ALIASUPDATE shop ${index}`), 'OK');
    for (const name of cluster.names) deepEqual(await findInShop(name), keys);
  }
  deepEqual(await send('FT.ALIASLIST notes'), []);
  equal(figuresOf('n3').copies, 2);
});

test('a node that has missed an update does not answer from the former index', async () => {
  const { scenario, world, nodeOf, send, findInShop } = await beginWithAlias();
  await findInShop('n3');
  world.network.isolate('n3');
  await world.runUntil(() => nodeOf('n1').membersAlive === 2);
  equal(await send('FT.ALIASUPDATE shop notes'), 'OK');
  match(await scenario.errorOf('n3', ...queryOf('*', 'shop')), /\[NO_ANSWER\]$/);
  world.network.rejoin('n3');
  await scenario.waitForMembers();
  deepEqual(await findInShop('n3'), ['note:1']);
});

test('an alias ends with its index, and belongs to one database', async () => {
  const { scenario, send, errorOf } = await beginWithAlias();
  const inOtherDatabase = [
    ['SELECT', 1],
    CREATE_NOTES.split(' '),
    ['FT.ALIASADD', 'shop', 'notes'],
  ];
  equal(await scenario.sendAll('n1', inOtherDatabase), 'OK');
  equal(await send('FT.ALIASADD diary notes'), 'OK');
  equal(await send('FT.DROPINDEX shop DD'), 'OK');
  deepEqual([await send('KEYS *'), await send('FT._LIST')], [['note:1'], ['notes']]);
  equal(await errorOf('FT.SEARCH shop *'), 'shop: no such index');
  equal(await send('FT.ALIASDEL diary'), 'OK');
  equal(await errorOf('FT.INFO diary'), 'Unknown index name');
});

test('the errors have the texts of Redis', async () => {
  const { errorOf } = await beginWithAlias();
  for (const [line, text] of Object.entries({
    'FT.ALIASADD shop notes': 'Alias already exists',
    'FT.ALIASADD shop docs': 'Alias already exists',
    'FT.ALIASADD other missing': 'Unknown index name (or name is an alias itself)',
    'FT.ALIASUPDATE other shop': 'Unknown index name (or name is an alias itself)',
    'FT.ALIASADD notes docs': 'Alias conflicts with an existing index name',
    'FT.ALIASUPDATE notes docs': 'Alias conflicts with an existing index name',
    'FT.ALIASDEL missing': 'Alias does not exist',
    'FT.ALIASDEL docs': 'Alias does not belong to provided spec',
    'FT.ALIASLIST shop': 'Unknown index name',
    'FT.CREATE shop SCHEMA color TAG': 'Index already exists',
  })) {
    equal(await errorOf(line), text, line);
  }
});

test('a change of an alias needs the rights on each index that it affects', async () => {
  const { scenario, send } = await beginWithAlias();
  await send('ACL SETUSER writer on >secret ~note:* +@all');
  const sendAsWriter = (line: string) => {
    return scenario.sendAll('n2', [['AUTH', 'writer', 'secret'], line.split(' ')]);
  };
  for (const line of [
    'FT.ALIASADD other docs',
    'FT.ALIASUPDATE shop notes',
    'FT.ALIASDEL shop',
    'FT.ALIASLIST docs',
    'FT.SEARCH shop *',
  ]) {
    match(JSON.stringify(await sendAsWriter(line)), /NOPERM/, line);
  }
  equal(await sendAsWriter('FT.ALIASADD diary notes'), 'OK');
  const notes = [CREATE_NOTES.split(' ').slice(1), ['diary']];
  deepEqual(await sendAsWriter('KV.INDEXES'), [null, notes]);
});

test('an alias stays with its database in SWAPDB, and ends with a flush', async () => {
  const { scenario, send, errorOf, findInShop } = await beginWithAlias();
  await findInShop('n2');
  await scenario.sendAll('n1', [
    ['SELECT', 1],
    ['HSET', 'doc:9', 'color', 'red'],
  ]);
  equal(await send('SWAPDB 0 1'), 'OK');
  deepEqual(await findInShop('n2'), ['doc:9']);
  equal(await send('FLUSHDB', 'n3'), 'OK');
  equal(await send('FT.CREATE docs SCHEMA color TAG'), 'OK');
  equal(await errorOf('FT.SEARCH shop *'), 'shop: no such index');
});

test('every query finds one of the two indexes while their alias moves', async () => {
  const { cluster, world, send } = await beginWithAlias();
  let isMoving = true;
  const counts = new Set<number>();
  const queries = cluster.names.map(async (name) => {
    const client = cluster.connect(name);
    while (isMoving) counts.add(keysOf(await client.send(...queryOf('*', 'shop'))).length);
  });
  for (let round = 0; round < 10; round++) {
    const index = round % 2 === 0 ? 'notes' : 'docs';
    equal(await send(`FT.ALIASUPDATE shop ${index}`, cluster.names[round % 3]), 'OK');
    await world.runFor(20);
  }
  isMoving = false;
  await world.settle(Promise.all(queries));
  deepEqual([...counts].sort(), [1, 2]);
});

test('a flush drops an index whose creation its node has missed', async () => {
  const { scenario, world, nodeOf } = await beginSearch();
  equal(await scenario.send('n3', 'FT.DROPINDEX', 'docs'), 'OK');
  world.network.isolate('n3');
  equal(await scenario.send('n1', ...CREATE_NOTES.split(' ')), 'OK');
  world.network.rejoin('n3');
  deepEqual(nodeOf('n3').search.definitions.known, []);
  while ((await scenario.send('n3', 'FLUSHDB')) !== 'OK') await world.runFor(1);
  deepEqual(await scenario.send('n2', 'FT._LIST'), []);
});
