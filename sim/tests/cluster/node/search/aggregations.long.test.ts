// FT.AGGREGATE, FT.CURSOR and FT.TAGVALS on several nodes: what they see, who may use them, and how
// cursors end.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { KvorumError } from '../../../../../src/base/errors.ts';
import { CURSORS_MAX } from '../../../../../src/redis/server-state/open-cursors.ts';
import { ReplyError, type Value } from '../../../../cluster/redis-client.ts';
import type { RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { beginSearch, CREATE } from '../../../../scenarios/test-search-scenario.ts';

const FACETS = 'FT.AGGREGATE docs * GROUPBY 1 @color REDUCE SUM 1 @size AS sum';
const CURSOR = 'FT.AGGREGATE docs * LOAD 1 @__key WITHCURSOR COUNT 1';
const DENIED = 'NOPERM User does not have the required permissions to query the index';

function show(reply: Value): unknown {
  if (reply instanceof ReplyError) return reply.text;
  return Array.isArray(reply) ? reply.map(show) : reply;
}

async function begin(options: RedisClusterOptions = {}) {
  const search = await beginSearch(3, options);
  /** Uses a new connection, and returns the last reply. */
  async function send(name: string, ...lines: string[]): Promise<unknown> {
    const commands = lines.map((line) => line.split(' '));
    return show(await search.scenario.sendAll(name, commands));
  }
  async function openCursor(...lines: string[]): Promise<number> {
    const reply = await send('n1', ...lines);
    ok(Array.isArray(reply) && reply[1] > 0, JSON.stringify(reply));
    return reply[1];
  }
  async function setRules(rules: string): Promise<void> {
    equal(await send('n1', `ACL SETUSER ann reset on nopass +@all ${rules}`), 'OK');
  }
  return { ...search, send, openCursor, setRules };
}

test('facets and tags through any node see every acknowledged write', async () => {
  const { scenario, send } = await begin();
  const blue = ['color', 'blue', 'sum', '2'];
  deepEqual(await send('n2', FACETS), [2, blue, ['color', 'red', 'sum', '1']]);
  await scenario.crash('n3');
  await send('n1', 'HSET doc:3 color Green size 3 note ripe', 'DEL doc:1');
  deepEqual(await send('n2', FACETS), [2, ['color', 'Green', 'sum', '3'], blue]);
  deepEqual(await send('n2', 'FT.TAGVALS docs color'), ['blue', 'green']);
  const notes = 'FT.AGGREGATE docs * LOAD 1 note';
  deepEqual(await send('n2', 'HSET doc:2 note raw', notes), [2, ['note', 'raw'], ['note', 'ripe']]);
  deepEqual(await send('n2', 'MULTI', 'DEL doc:3', FACETS, 'EXEC'), [1, [1, blue]]);
  equal(await send('n2', 'FT.AGGREGATE other *'), 'other: no such index');
});

test('a cursor is read through any node, and reads its documents as it goes', async () => {
  const { fill, send } = await begin();
  await fill(1_200);
  const first = await send('n1', 'FT.AGGREGATE docs @color:{green} LOAD * WITHCURSOR COUNT 10');
  const [[total, ...rows], id] = first as [[number, ...string[][]], number];
  deepEqual([total, rows.length], [1_200, 10]);
  await send('n1', 'DEL doc:green:1198', 'HSET doc:green:1199 size 7', 'HSET doc:new color green');
  const counts: number[] = [];
  for (const [name, options] of [
    ['n2', ''],
    ['n3', ' COUNT 500'],
    ['n1', ''],
    ['n2', ''],
  ] as const) {
    const reply = await send(name, `FT.CURSOR READ docs ${id}${options}`);
    const [[, ...batch], next] = reply as [[number, ...string[][]], number];
    equal(next, counts.push(batch.length) < 4 ? id : 0);
    rows.push(...batch);
  }
  deepEqual(counts, [10, 500, 500, 179]);
  const sizes = rows.map((row) => Number(row[row.indexOf('size') + 1]));
  deepEqual(sizes, [...Array(1_198).keys(), 7]);
  equal(await send('n3', `FT.CURSOR READ docs ${id}`), `Cursor not found, id: ${id}`);
});

test('a cursor ends with DEL, MAXIDLE, its index or its node', async () => {
  const { scenario, world, send, openCursor } = await begin();
  const deleted = await openCursor(CURSOR);
  equal(await send('n2', `FT.CURSOR DEL docs ${deleted}`), 'OK');
  equal(await send('n1', `FT.CURSOR DEL docs ${deleted}`), 'Cursor does not exist');
  equal(await send('n1', 'FT.CURSOR READ docs 0'), 'Cursor not found, id: 0');
  equal(await send('n1', 'FT.CURSOR READ docs x'), 'Bad cursor ID');

  const idle = await openCursor(`${CURSOR} MAXIDLE 2000`);
  await world.runFor(1_500);
  deepEqual(await send('n2', `FT.CURSOR READ docs ${idle}`), [[1, ['__key', 'doc:2']], idle]);
  await world.runFor(2_100);
  match(String(await send('n2', `FT.CURSOR READ docs ${idle}`)), /^Cursor not found/);

  const dropped = await openCursor(CURSOR);
  await send('n1', 'FT.DROPINDEX docs');
  match(String(await send('n2', `FT.CURSOR READ docs ${dropped}`)), /index was dropped/);

  const lost = await openCursor(CREATE.join(' '), CURSOR);
  await scenario.crash('n1');
  match(String(await send('n2', `FT.CURSOR READ docs ${lost}`)), /Repeat FT.AGGREGATE/);
  await scenario.start('n1');
  match(String(await send('n2', `FT.CURSOR READ docs ${lost}`)), /^Cursor not found/);
});

test('cursors are limited for each user and index, and idle cursors make room', async () => {
  const { world, send, openCursor, setRules } = await begin();
  await setRules('~*');
  await send('n1', CREATE.with(1, 'other').join(' '));
  await openCursor(...Array<string>(CURSORS_MAX).fill(`${CURSOR} MAXIDLE 5000`));
  match(String(await send('n1', CURSOR)), /1024 open cursors.*FT.CURSOR DEL/);
  await openCursor(CURSOR.replace('docs', 'other'));
  await openCursor('AUTH ann any', CURSOR);
  await world.runFor(5_000);
  await openCursor(CURSOR);
});

test('abandoned cursors leave memory to other indexes and users', async () => {
  const limits = { repliesBytesMax: 2 * 1024 * 1024 };
  const { send, openCursor, setRules } = await begin({ server: { limits } });
  await setRules('~*');
  for (const name of ['first', 'second']) {
    const cursor = CURSOR.replace('docs', name);
    await openCursor(CREATE.with(1, name).join(' '), cursor);
    match(String(await send('n1', ...Array(100).fill(cursor))), /more than their share/);
  }
  match(String(await send('n1', CURSOR)), /more than their share/);
  await openCursor('AUTH ann any', CURSOR);
  await send('n2', 'FT.DROPINDEX first');
  await openCursor(...Array<string>(40).fill(CURSOR));
});

test('a cursor does not pass to a later index or user with the same name', async () => {
  const { send, openCursor, setRules } = await begin();
  const altered = await openCursor(CURSOR);
  await send('n2', 'FT.ALTER docs SCHEMA ADD shape TAG');
  deepEqual(await send('n2', `FT.CURSOR READ docs ${altered}`), [[1, ['__key', 'doc:2']], altered]);
  const dropped = await openCursor(CURSOR);
  await send('n2', 'FT.DROPINDEX docs', `${CREATE.join(' ')} shape TAG`);
  match(String(await send('n2', `FT.CURSOR READ docs ${dropped}`)), /index was dropped/);
  await setRules('~*');
  const orphaned = await openCursor('AUTH ann any', CURSOR);
  await send('n2', 'ACL DELUSER ann');
  await setRules('~*');
  const read = `FT.CURSOR READ docs ${orphaned}`;
  match(String(await send('n2', 'AUTH ann any', read)), /^Cursor not found/);
  match(String(await send('n1', 'FT.INFO docs')), /global_total,0/);
});

test('with WITHCOUNT, each batch of a cursor has the total', async () => {
  const { fill, send } = await begin();
  await fill(30);
  for (const [steps, total] of [
    ['LOAD 1 size', 32],
    ['LOAD 1 size FILTER @size>9', 20],
    ['GROUPBY 1 @size FILTER @size>9 LIMIT 0 15', 20],
  ] as const) {
    const open = `FT.AGGREGATE docs * WITHCOUNT ${steps} WITHCURSOR COUNT 4`;
    const [first, id] = (await send('n1', open)) as [unknown[], number];
    const [second] = (await send('n2', `FT.CURSOR READ docs ${id}`)) as [unknown[]];
    deepEqual([first[0], first.length, second[0], second.length], [total, 5, total, 5], steps);
  }
});

test('the keys that a query returns count as used, and other matches do not', async () => {
  const { world, send, openCursor } = await begin();
  const red = 'docs @color:{red}';
  const listUsed = async (...lines: string[]) => {
    await send('n1', ...lines);
    await world.runFor(1_500);
    const keys = ['doc:1', 'doc:2'];
    const idle = [
      await send('n2', 'OBJECT IDLETIME doc:1'),
      await send('n2', 'OBJECT IDLETIME doc:2'),
    ];
    await world.runFor(3_000);
    return keys.filter((_, at) => (idle[at] as number) < 3);
  };
  await listUsed('CONFIG SET maxmemory-policy allkeys-lru');
  for (const query of [
    `FT.SEARCH ${red}`,
    'FT.SEARCH docs * SORTBY size LIMIT 0 1 NOCONTENT',
    `FT.AGGREGATE ${red} LOAD 1 size`,
    `FT.AGGREGATE ${red} GROUPBY 0 REDUCE TOLIST 1 @__key`,
  ]) {
    deepEqual(await listUsed(query), ['doc:1'], query);
    deepEqual(await listUsed('CLIENT NO-TOUCH ON', query), [], query);
  }
  const id = await openCursor(CURSOR);
  await world.runFor(3_000);
  deepEqual(await listUsed(`FT.CURSOR READ docs ${id}`), ['doc:2']);
  deepEqual(await listUsed(FACETS, 'FT.SEARCH docs * LIMIT 0 0'), []);
  await send('n1', 'CONFIG SET maxmemory-policy allkeys-lfu');
  await listUsed(...Array<string>(50).fill(`FT.SEARCH ${red}`));
  const frequency = async (key: string) => Number(await send('n2', `OBJECT FREQ ${key}`));
  ok((await frequency('doc:1')) > (await frequency('doc:2')));
});

test('the memory of cursors is limited, and FT.INFO counts them', async () => {
  const limits = { repliesBytesMax: 2 * 1024 * 1024 };
  const { fill, send, openCursor } = await begin({ server: { limits } });
  const countCursors = async (index: string) => {
    const info = (await send('n1', `FT.INFO ${index}`)) as unknown[];
    return (info[info.indexOf('cursor_stats') + 1] as unknown[]).join(' ');
  };
  await fill(2_000);
  await send('n1', 'FT.CREATE other PREFIX 1 other: SCHEMA size NUMERIC');
  const first = await openCursor(CURSOR);
  await openCursor(CURSOR);
  match(String(await send('n1', CURSOR)), /share of the 655360 bytes.*FT.CURSOR DEL/);
  const ofNode = 'global_idle 2 global_total 2 index_capacity 1024';
  equal(await countCursors('docs'), `${ofNode} index_total 2`);
  equal(await countCursors('other'), `${ofNode} index_total 0`);
  equal(await send('n2', `FT.CURSOR DEL docs ${first}`), 'OK');
  await openCursor(CURSOR);
});

test('a cursor ends if a batch is lost, so that no read skips rows', async (t) => {
  const { nodeOf, world, send, openCursor } = await begin();
  for (const name of ['n1', 'n2']) {
    const read = `FT.CURSOR READ docs ${await openCursor(CURSOR)}`;
    const { search } = nodeOf(name);
    const run = search.run.bind(search);
    // The node fails as if it had waited for memory in vain, once the rows have been taken.
    const failure = t.mock.method(search, 'run', async (...args: Parameters<typeof run>) => {
      const result = await run(...args);
      if (!Array.isArray((result as { value?: unknown } | undefined)?.value)) return result;
      throw new KvorumError('OVERLOADED', 'the reply has no memory', 'Try again.');
    });
    match(String(await send(name, read)), /the reply has no memory/);
    failure.mock.restore();
    await world.runFor(100);
    match(String(await send(name, read)), /^Cursor not found/, name);
  }
});

test('another node passes on a row that fits into a frame, and refuses a larger row', async () => {
  const { send, openCursor } = await begin();
  const text = 'x'.repeat(100_000);
  await send('n1', `HSET doc:2 text ${text}`);
  const readThrough = async (name: string, copies: number) => {
    const long = `format("${'%s'.repeat(copies)}"${',@text'.repeat(copies)})`;
    const steps = `LOAD 1 text APPLY case(exists(@text),${long},"") AS text`;
    const id = await openCursor(`FT.AGGREGATE docs * ${steps} WITHCURSOR COUNT 1`);
    return { id, reply: await send(name, `FT.CURSOR READ docs ${id}`) };
  };
  const measure = (reply: unknown) => (reply as [[1, string[]]])[0][1][1]?.length;
  equal(measure((await readThrough('n2', 209)).reply), 20_900_000);
  equal(measure((await readThrough('n1', 210)).reply), 21_000_000);
  const { id, reply } = await readThrough('n2', 210);
  match(String(reply), /cannot be read through another node/);
  match(String(await send('n1', `FT.CURSOR READ docs ${id}`)), /^Cursor not found/);
});

test('a user sees nothing of the keys that it may not read', async () => {
  const { send, setRules } = await begin();
  const uses = [FACETS, 'FT.AGGREGATE docs * GROUPBY 1 @unknown', 'FT.TAGVALS docs unknown'];
  await setRules('~cart:*');
  for (const line of uses) equal(await send('n2', 'AUTH ann any', line), DENIED, line);
  await setRules('~doc:2');
  deepEqual(await send('n2', 'AUTH ann any', FACETS), [1, ['color', 'blue', 'sum', '2']]);
  deepEqual(await send('n2', 'AUTH ann any', 'FT.TAGVALS docs color'), ['blue']);
});

test('a cursor belongs to its user and its database, and follows the rights', async () => {
  const { send, openCursor, setRules } = await begin();
  const groups = `${FACETS} WITHCURSOR COUNT 1`;
  for (const name of ['n1', 'n2']) {
    for (const [before, after, isAllowed] of [
      ['~doc:*', '~doc:* ~cart:*', true],
      ['~doc:*', '~doc:2', false],
      ['~doc:?', '~doc:1 ~doc:2', true],
      ['~doc:?', '~doc:2', false],
    ] as const) {
      await setRules(before);
      const id = await openCursor('AUTH ann any', groups);
      const read = `FT.CURSOR READ docs ${id}`;
      match(String(await send(name, read)), /^Cursor not found/);
      equal(await send(name, `FT.CURSOR DEL docs ${id}`), 'Cursor does not exist');
      match(String(await send(name, 'AUTH ann any', 'SELECT 1', read)), /^Cursor not found/);
      await setRules(after);
      const expected = isAllowed ? [[1, ['color', 'red', 'sum', '1']], id] : DENIED;
      deepEqual(await send(name, 'AUTH ann any', read), expected, `${before}, then ${after}`);
    }
  }
});
