// Who may use an index: a user that may read all its keys, or for a query at least some of them.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { ReplyError, type Value } from '../../../../cluster/redis-client.ts';
import { beginSearch } from '../../../../scenarios/test-search-scenario.ts';

const DENIED = 'NOPERM User does not have the required permissions to query the index';
/** The error of a bad query would show which fields the index has. */
const QUERIES = ['FT.SEARCH docs * WITHSCORES', 'FT.SEARCH docs @unknown:{x} DIALECT 2'];
const OTHER_USES = [
  'FT.INFO docs',
  'FT.ALTER docs SCHEMA ADD name TAG',
  'FT.ALTER docs SCHEMA ADD color TAG',
  'FT.DROPINDEX docs',
  'FT.DROPINDEX docs DD',
  'FT.DROP docs',
  'FT.DROP docs KEEPDOCS',
  'FT.CREATE copy PREFIX 1 doc: SCHEMA color TAG',
  'FT.CREATE copy PREFIX 2 cart: doc: SCHEMA color TAG',
  'FT.CREATE copy SCHEMA color TAG',
];
const USES = [...QUERIES, ...OTHER_USES];

function show(reply: Value): unknown {
  if (reply instanceof ReplyError) return reply.text;
  return Array.isArray(reply) ? reply.map(show) : reply;
}

async function beginWithUser() {
  const search = await beginSearch();
  const { scenario } = search;
  async function setRules(...rules: string[]): Promise<void> {
    const words = ['ACL', 'SETUSER', 'ann', 'reset', 'on', 'nopass', ...rules];
    equal(await scenario.send('n1', ...words), 'OK');
  }
  /** Returns the last reply. */
  async function sendAsAnn(...lines: string[]): Promise<unknown> {
    const commands = ['AUTH ann any', ...lines].map((line) => line.split(' '));
    return show(await scenario.sendAll('n2', commands));
  }
  return { ...search, setRules, sendAsAnn };
}

test('a user that may read no key of an index can neither use nor change it', async () => {
  const { scenario, figuresOf, find, setRules, sendAsAnn } = await beginWithUser();
  const patterns = [
    ['~cart:*'],
    ['~doc'],
    ['%W~*'],
    ['~cart:*', '(~doc:* +hset)'],
    ['~cart:*', '(db=1 ~doc:* +@all)'],
  ];
  for (const rules of patterns) {
    await setRules('+@all', ...rules);
    for (const line of USES) equal(await sendAsAnn(line), DENIED, `${rules}: ${line}`);
  }
  equal(figuresOf('n2').indexes, 0, 'a refused query builds no index');
  deepEqual(await scenario.send('n1', 'FT._LIST'), ['docs']);
  deepEqual(await find('n1'), ['doc:1', 'doc:2']);
  const [entry] = (await scenario.send('n2', 'ACL', 'LOG', 1)) as Value[][];
  match(String(entry), /reason,key,context,toplevel,object,\*,username,ann/);
});

test('a user that may read some keys of an index can only query these', async () => {
  const { setRules, sendAsAnn } = await beginWithUser();
  for (const [rules, found] of [
    [['~doc:2', '%W~doc:1'], ['doc:2']],
    [['~doc:?*'], ['doc:1', 'doc:2']],
    [['~doc:'], []],
    [['~doc:\\*'], []],
  ] as const) {
    await setRules('+@all', ...rules);
    for (const line of OTHER_USES) equal(await sendAsAnn(line), DENIED, `${rules}: ${line}`);
    deepEqual(await sendAsAnn('FT.SEARCH docs * NOCONTENT'), [found.length, ...found]);
  }
});

test('hidden documents change no reply to a query', async () => {
  const { scenario, setRules, sendAsAnn } = await beginWithUser();
  const send = (line: string) => scenario.send('n1', ...line.split(' '));
  await send('FT.CREATE all SCHEMA mail TAG note TEXT');
  await send('HSET cart:1 mail ann note racing,bikes');
  await send('HSET cart:2 mail bob note city,bike,with,a,bell');
  await setRules('+@search', '~cart:*');
  async function runQueries(): Promise<unknown[]> {
    const replies = [];
    for (const query of ['*', '@mail:{ann|bob}', 'bike', 'bi*', 'racing|city', '-bell ~racing']) {
      const words = ['FT.SEARCH', 'all', query, 'WITHSCORES'];
      replies.push(show(await scenario.sendAll('n2', [['AUTH', 'ann', 'any'], words])));
    }
    return replies;
  }
  const before = await runQueries();
  match(String(before[2]), /^2,cart:/);
  await send('HSET patient:1 mail ann note racing,heart,after,biking,in,the,big,hills');
  await send('HSET patient:2 mail eve note bike');
  deepEqual(await runQueries(), before);
  deepEqual(await sendAsAnn('FT.SEARCH all heart'), [0]);
});

test('a user may use an index if its patterns include each prefix', async () => {
  const { scenario, setRules, sendAsAnn } = await beginWithUser();
  const create = 'FT.CREATE both PREFIX 2 doc: cart: SCHEMA color TAG';
  const patterns = [
    ['+@search', '%R~*'],
    ['+@search', '~d[aeo]c*', '%R~*:*'],
    ['+@search', '~cart:*', '(%R~doc:* +hgetall)'],
    ['(+@search ~doc:*)', '(+@search ~cart:*)'],
  ];
  for (const rules of patterns) {
    await setRules(...rules);
    equal(await sendAsAnn(create), 'OK', String(rules));
    equal(await sendAsAnn('FT.ALTER both SCHEMA ADD size NUMERIC'), 'OK');
    deepEqual(await sendAsAnn('FT.SEARCH both @color:{blue} NOCONTENT'), [1, 'doc:2']);
    match(String(await sendAsAnn('FT.INFO both')), /num_docs,2,/);
    equal(await sendAsAnn('FT.DROPINDEX both'), 'OK');
  }
  await setRules('+ft.search|docs', '~doc:*');
  deepEqual(await sendAsAnn('FT.SEARCH docs * LIMIT 0 0'), [2]);
  equal(await scenario.send('n1', 'FT.CREATE', 'all', 'SCHEMA', 'color', 'TAG'), 'OK');
  await setRules('+@search', '~doc:*');
  equal(await sendAsAnn('FT.INFO all'), DENIED);
  await setRules('+@search', '%R~*');
  deepEqual(await sendAsAnn('FT.SEARCH all * LIMIT 0 0'), [2]);
});

test('a user deletes the documents of an index only if it may write all of them', async () => {
  const { scenario, find, setRules, sendAsAnn } = await beginWithUser();
  await setRules('+@search', '%R~doc:*', '~doc:2');
  match(String(await sendAsAnn('FT.DROPINDEX docs DD')), /^NOPERM .* to delete/);
  deepEqual(await find('n1'), ['doc:1', 'doc:2']);
  await setRules('+@search', '~doc:*');
  equal(await sendAsAnn('FT.DROPINDEX docs DD'), 'OK');
  equal(await scenario.send('n1', 'EXISTS', 'doc:1', 'doc:2'), 0);
});

test('a transaction has no more rights on an index', async () => {
  const { scenario, setRules, sendAsAnn } = await beginWithUser();
  await setRules('+@all', '~cart:*');
  for (const line of USES.filter((each) => !each.startsWith('FT.DROP'))) {
    deepEqual(await sendAsAnn('MULTI', line, 'EXEC'), [DENIED], line);
    deepEqual(await sendAsAnn('MULTI', 'SET cart:1 x', line, 'EXEC'), ['OK', DENIED], line);
  }
  deepEqual(await scenario.send('n1', 'FT._LIST'), ['docs']);
});

for (const pattern of ['~doc:*', '~doc:?']) {
  test(`a query fails if its user loses ${pattern} while it runs`, async (t) => {
    const { cluster, nodeOf, find, setRules, sendAsAnn } = await beginWithUser();
    await setRules('+@search', pattern);
    await find('n2');
    const { feed } = nodeOf('n2');
    const readKeys = feed.readKeys.bind(feed);
    t.mock.method(feed, 'readKeys', async function* (...args: Parameters<typeof readKeys>) {
      await cluster.connect('n1').send('ACL', 'SETUSER', 'ann', 'resetkeys');
      yield* readKeys(...args);
    });
    equal(await sendAsAnn('FT.SEARCH docs *'), DENIED);
  });
}

test('the rights follow an index that is created again with other prefixes', async () => {
  const { scenario, setRules, sendAsAnn } = await beginWithUser();
  await setRules('+@search', '~doc:*');
  deepEqual(await sendAsAnn('FT.SEARCH docs * LIMIT 0 0'), [2]);
  equal(await scenario.send('n1', 'FT.DROPINDEX', 'docs'), 'OK');
  equal(
    await scenario.send('n1', 'FT.CREATE', 'docs', 'PREFIX', 1, 'cart:', 'SCHEMA', 'color', 'TAG'),
    'OK',
  );
  equal(await sendAsAnn('FT.SEARCH docs * LIMIT 0 0'), DENIED);
});
