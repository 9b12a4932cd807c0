// A short path through the console in a real browser, against three real nodes. The full tour is
// console-tour.release.test.ts.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { Browser } from '../../support/browser.ts';
import {
  LOOPBACK_SITE,
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../../support/cluster-fixture.ts';
import { fillDisk, smallDisk } from '../../support/small-disk.ts';
import { requires, toolPath } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

const BREAK = `document.title = 'broken'`;
const MARKUP = `<img src=x onerror="${BREAK}"><script>${BREAK}</script>`;
const FIRST_VIEW_BYTES_MAX = 100_000;
const DISK_MIB = 128;

/** Starts three nodes, each on a disk of its own. */
async function startOnSeparateDisks(t: TestContext) {
  let cluster: RunningCluster | undefined;
  // The nodes must stop before their disks are removed.
  t.after(() => cluster?.stop());
  const disks = await Promise.all([1, 2, 3].map(() => smallDisk(t, DISK_MIB)));
  const sites = disks.map((disk) => ({ ...LOOPBACK_SITE, directory: join(disk, 'data') }));
  cluster = await startCluster({ nodes: 3, sites });
  return { cluster, disks };
}

test('the console', requires('chromium', 'the right to mount a tmpfs'), async (t) => {
  const { cluster, disks } = await startOnSeparateDisks(t);
  const [n1] = cluster.nodes as [RunningNode];
  const redis = await cluster.connect(0, { timeoutMs: 60_000 });
  const browser = await Browser.start(toolPath('chromium'));
  t.after(() => browser.close());
  await redis.send('MSET', 'user:1', '{"name":"Ann"}', 'user:12', 'x', MARKUP, MARKUP);
  await redis.send('HSET', 'cart:1', 'milk', '1');
  const stored = async (...words: [string, ...string[]]) => String(await redis.send(...words));

  await t.test('the first view is small, and covers all nodes through one port', async () => {
    await browser.open(n1.httpUrl);
    await browser.waitForText('3 of 3 nodes are up');
    await browser.page.locator('.events li').first().waitFor();
    const keys = `document.querySelector('.tile b').textContent`;
    await until('the keys are counted', async () => (await browser.evaluate(keys)) === '4');
    const cells = browser.page.locator('tr:has(.node-link) td:nth-child(5)');
    await until(
      'each node has all keys',
      async () => `${await cells.allTextContents()}` === '4,4,4',
    );
    const loaded = await browser.evaluate<string[]>(
      `performance.getEntriesByType('resource').map(({ name }) => name)`,
    );
    deepEqual([...new Set(loaded.map((url) => new URL(url).origin))], [n1.httpUrl]);
    // Only the built program bundles the scripts and drops their comments.
    if (process.env.TESTED_PROGRAM === undefined) return;
    const files = loaded.filter((url) => url.includes('/console/'));
    const texts = await Promise.all(files.map(async (url) => (await fetch(url)).text()));
    const bytes = texts.reduce((sum, text) => sum + gzipSync(text).length, 0);
    ok(bytes < FIRST_VIEW_BYTES_MAX, `${bytes} bytes`);
  });

  await t.test('the events include those of other nodes', async () => {
    await browser.click('All events');
    await browser.waitForText('Each node remembers');
    await browser.waitForText('n3 started');
    await browser.page.goBack();
  });

  await t.test('a large command is shown while it runs, without its key', async () => {
    const other = await cluster.connect(0, { timeoutMs: 120_000 });
    await redis.send('CONFIG', 'SET', 'lua-time-limit', '60000');
    const script = `for i = 1, 1e12 do redis.call('HSET', KEYS[1], i % 50, i) end`;
    const running = other.send('EVAL', script, '1', 'secret');
    await browser.waitForText('Large commands running');
    match(await browser.text(), /EVAL\s+n\d\s+default\s+\d+\s+\d+ s/);
    ok(!(await (await fetch(`${n1.httpUrl}/v1/nodes`)).text()).includes('secret'));
    for (const node of cluster.nodes) await (await node.connect()).send('SCRIPT', 'KILL');
    match(JSON.stringify(await running), /killed/);
  });

  await t.test('a consumer of the change feed is listed with its lag, and removed', async () => {
    const request = { method: 'POST', body: '{"consumer":"search-index"}' };
    await (await fetch(`${n1.httpUrl}/v1/keyspaces/0/changes`, request)).text();
    await browser.click('Change feed');
    await browser.waitForText('search-index');
    match(await browser.text(), /search-index\s+default\s+default\s+\d+ s/);
    await browser.click('Remove search-index');
    await browser.click('Remove');
    await browser.waitForText('No consumers');
  });

  await t.test('a gathered keyspace is shown with its nodes and the reason', async () => {
    const request = { method: 'PUT', body: '{"partition":"none"}' };
    ok((await fetch(`${n1.httpUrl}/v1/keyspaces/siblings/partition`, request)).ok);
    await browser.click('Keyspaces');
    await browser.waitForText('Gathered on n1, n2 and n3');
    match(await browser.text(), /default.*Spread.*siblings.*An operator has chosen that/s);
    await browser.click('Ring');
    await browser.waitForText('The keyspace siblings is gathered on n1, n2 and n3');
  });

  await t.test(
    'an overdue restore point is reported, despite a later backup elsewhere',
    async () => {
      const backup = { number: 1, location: '/nightly', keys: 4, bytes: 400, tookMs: 1 };
      const point = { ...backup, location: '/points', everyMs: 60_000, tookMs: 3_600_000 };
      for (const each of [point, backup]) {
        const request = { method: 'POST', body: JSON.stringify(each) };
        ok((await fetch(`${n1.httpUrl}/v1/backups`, request)).ok);
      }
      await browser.click('Backups');
      await browser.waitForText('A restore point is overdue in /points');
    },
  );

  await t.test('an index is shown on each node, and is queried with the keyboard', async () => {
    const schema = ['SCHEMA', 'title', 'TEXT', 'price', 'NUMERIC', MARKUP, 'TAG'];
    await redis.send('FT.CREATE', MARKUP, 'PREFIX', '1', 'book:', ...schema);
    await redis.send('FT.ALIASADD', 'shelf', MARKUP);
    await redis.send('FT.CREATE', 'carts', 'PREFIX', '1', 'cart:', 'SCHEMA', 'milk', 'NUMERIC');
    for (let price = 1; price <= 12; price++) {
      await redis.send('HSET', `book:${price}`, 'title', `novel ${MARKUP}`, 'price', `${price}`);
    }
    await browser.click('Indexes');
    await browser.click(MARKUP);
    await browser.type('Query', 'novel @price:[2 99]');
    await browser.press('Tab');
    await browser.page.keyboard.type('price, d');
    await browser.press('Tab');
    await browser.press('Enter');
    await browser.waitForText('1 to 10 of 11 matches');
    match(await browser.text(), /book:12.*novel <img.*book:11/s);
    await browser.press('Tab');
    await browser.press('Tab');
    await browser.press('Enter');
    await browser.waitForText('11 to 11 of 11 matches');
    await until('a node without queries has the documents too', async () => {
      return /n1\s+Ready\s+12\s.*n2\s+Ready\s+12\s/s.test(await browser.text());
    });
    match(await browser.text(), /Aliases\s+shelf.*price\s+NUMERIC/s);
    equal(await browser.evaluate(`document.querySelectorAll('img, body script').length`), 0);
    await browser.type('Query', '@price:[2');
    await browser.press('Enter');
    await browser.waitForText('Syntax error');
    ok(!(await browser.text()).includes('matches'));
    await redis.send('DEL', ...Array.from({ length: 12 }, (_, at) => `book:${at + 1}`));
  });

  await t.test('markup in keys and values is shown as text', async () => {
    await browser.click('Keys');
    await browser.click(MARKUP);
    equal(await browser.field('Value'), MARKUP);
    equal(await browser.evaluate(`document.querySelectorAll('img, body script').length`), 0);
    match(await browser.evaluate('document.title'), /Kvorum/);
  });

  await t.test('finds a key by a pattern, and saves JSON in its stored layout', async () => {
    await browser.type('Search keys', 'user:[0-9]');
    await browser.press('Enter');
    await browser.waitForText('1 key found');
    await browser.click('user:1');
    await browser.waitForText('"name": "Ann"');
    await browser.type('Value', (await browser.field('Value')).replace('Ann', 'Bo B'));
    await browser.click('Save');
    await browser.waitForText('Saved');
    equal(await stored('GET', 'user:1'), '{"name":"Bo B"}');
  });

  await t.test('a search for a prefix finds and deletes no key that only contains it', async () => {
    await redis.send('SET', 'superuser:1', 'x');
    await browser.type('Search keys', 'user:');
    await browser.press('Enter');
    await browser.waitForText('2 keys found');
    await browser.click('Bulk delete…');
    equal(await browser.field('Pattern'), 'user:*');
    await browser.click('Cancel');
  });

  const openKey = async (key: string) => {
    await browser.open(`${n1.httpUrl}/#/data/default/${Buffer.from(key).toString('base64url')}`);
    await browser.page.locator('.key-head h2', { hasText: key }).waitFor();
  };
  const untilStored = (expected: string, ...words: [string, ...string[]]) =>
    until(`${expected} is stored`, async () => (await stored(...words)) === expected);

  await t.test('a hash shows the expiries of its fields, and an edit keeps them', async () => {
    const expiresAt = String(Date.now() + 100.5 * 3_600_000);
    await redis.send('HSET', 'login', 'name', 'Ann');
    await redis.send('HSETEX', 'login', 'PXAT', expiresAt, 'FIELDS', '1', 'code', '71');
    await redis.send('PEXPIREAT', 'login', '4102444800123');
    await openKey('login');
    await browser.waitForText('never');
    match(await browser.text(), /code\s+71\s+4 d(ays)? 4 h/);
    await browser.click('Edit field code');
    await browser.type('Value', '72');
    await browser.click('Save');
    await browser.click('Edit field code');
    equal(await browser.field('Value'), '72');
    await browser.click('Cancel');
    equal(await stored('HMGET', 'login', 'code', 'name'), '72,Ann');
    equal(await stored('HPEXPIRETIME', 'login', 'FIELDS', '2', 'code', 'name'), `${expiresAt},-1`);
    equal(await stored('PEXPIRETIME', 'login'), '4102444800123');
  });

  await redis.send('JSON.SET', 'document', '$', '1');
  await redis.send('SET', 'string', '1');
  for (const [key, read] of [
    ['document', 'JSON.GET'],
    ['string', 'GET'],
  ] as const) {
    await t.test(`a ${key} can be edited again while a save is being finished`, async () => {
      await redis.send('PEXPIREAT', key, '4102444800123');
      await openKey(key);
      await browser.type('Value', '2');
      await browser.withReadsHeld(async () => {
        await browser.click('Save');
        await until('it is saved', async () => !(await browser.text()).includes('Unsaved changes'));
        equal(await browser.field('Value'), '2');
        await browser.type('Value', '23');
      });
      await browser.click('Save');
      await untilStored('23', read, key);
      equal(await stored('PEXPIRETIME', key), '4102444800123');
    });

    await t.test(`an edit of a ${key} is dropped only after a question`, async () => {
      await browser.type('Value', '4');
      const address = browser.page.url();
      for (const control of ['user:1', 'Command line', 'Reload key']) {
        equal(await browser.answer(false, () => browser.click(control)), 'confirm', control);
        await until('the address is restored', () => browser.page.url() === address);
      }
      const reload = () => browser.evaluate('void setTimeout(() => location.reload())');
      equal(await browser.answer(false, reload), 'beforeunload');
      equal(await browser.field('Value'), '4');
      await browser.answer(true, () => browser.click('Reload key'));
      await until('the edit is dropped', async () => (await browser.field('Value')) === '23');
    });
  }

  await t.test('invalid JSON is not saved, and the cursor shows the line', async () => {
    await openKey('document');
    await browser.type('Value', '[\n  1,\n  tru\n]');
    await browser.click('Save');
    await browser.waitForText('Nothing was saved. The cursor is in line 3: tru');
    equal(await stored('JSON.GET', 'document'), '23');
    await browser.answer(true, () => browser.click('Reload key'));
  });

  await t.test('an expiry is removed only on request', async () => {
    await openKey('string');
    await browser.click('Change expiry');
    await browser.click('Save expiry');
    await browser.waitForText('Nothing was changed');
    equal(await stored('PEXPIRETIME', 'string'), '4102444800123');
    await browser.click('Remove expiry');
    await browser.click('Remove');
    await untilStored('-1', 'PEXPIRETIME', 'string');
  });

  /** Submits the open dialog, expects the refusal, and closes the dialog. */
  const expectRefusal = async (submitText: string, refusal: string) => {
    await browser.click(submitText);
    await browser.waitForText(refusal);
    await browser.page.locator('dialog button.primary:enabled').waitFor();
    await browser.click('Cancel');
  };

  await t.test('saving a user brings back no password, right or user', async () => {
    const setUser = (...rules: string[]) => redis.send('ACL', 'SETUSER', 'ann', ...rules);
    const readUser = async () => /user ann ([^,]*)/.exec(await stored('ACL', 'LIST'))?.[1];
    const [oldHash, newHash] = ['a', 'b'].map((digit) => `#${digit.repeat(64)}`) as [
      string,
      string,
    ];
    await setUser('on', oldHash, '~a:*', '&news', 'db=0', '+get', '+set', '(~b:* +del)');
    await browser.click('Users');
    await browser.click('Edit user ann');
    await setUser('off', 'resetpass', newHash);
    await browser.type('Rules', '~c:* +get +set');
    await browser.click('Save');
    await browser.waitForText('User saved');
    equal(await readUser(), `off ${newHash} ~c:* resetchannels -@all +get +set`);

    await browser.click('Edit user ann');
    await setUser('-set');
    const revoked = await readUser();
    await browser.type('Rules', '~c:* +get +set +ttl');
    await expectRefusal('Save', 'Another client has changed the rules of this user');
    equal(await readUser(), revoked);

    await browser.click('Edit user ann');
    await redis.send('ACL', 'DELUSER', 'ann');
    await browser.type('State', 'Enabled');
    await expectRefusal('Save', 'Another client has deleted this user');
    equal(await readUser(), undefined);

    await browser.click('New user');
    await setUser('on', newHash);
    await browser.type('Name', 'ann');
    await browser.type('Password', 'mine');
    await expectRefusal('Save', 'This user already exists');
    equal(await readUser(), `on ${newHash} resetchannels -@all`);
  });

  await t.test('an edited library replaces only the code that was opened', async () => {
    const codeOf = (name: string, result: number) =>
      `#!lua name=${name}\nredis.register_function('${name}', function() return ${result} end)`;
    await redis.send('FUNCTION', 'LOAD', codeOf('first', 1));
    await redis.send('FUNCTION', 'LOAD', codeOf('second', 2));
    await browser.click('Functions');
    await browser.click('Edit…');
    await browser.type('Code', codeOf('second', 3));
    await expectRefusal('Load', "Library 'second' already exists");
    equal(await stored('FCALL', 'second', '0'), '2');

    await browser.click('Edit…');
    await redis.send('FUNCTION', 'LOAD', 'REPLACE', codeOf('first', 4));
    await redis.send('FUNCTION', 'DELETE', 'second');
    await expectRefusal('Load', 'Another client has changed this library');
    equal(await stored('FCALL', 'first', '0'), '4');

    await browser.click('Edit…');
    await browser.type('Code', codeOf('first', 5));
    await browser.click('Load');
    await untilStored('5', 'FCALL', 'first', '0');
  });

  await t.test('a setting that has changed meanwhile is not written back', async () => {
    const name = 'slowlog-log-slower-than';
    for (const [page, opener, micros] of [
      ['Slow log', 'Change threshold…', '20000'],
      ['Keyspaces', `Change ${name}`, '30000'],
    ] as const) {
      await browser.click(page);
      if (page === 'Slow log') await browser.waitForText('or longer');
      await browser.click(opener);
      await redis.send('CONFIG', 'SET', name, micros);
      await browser.click('Save');
      await browser.page.locator('dialog[open]').waitFor({ state: 'detached' });
      equal(await stored('CONFIG', 'GET', name), `${name},${micros}`);
    }
    await browser.click(`Change ${name}`);
    await redis.send('CONFIG', 'SET', name, '40000');
    await browser.type(name, '50000');
    await expectRefusal('Save', 'Another client has changed this setting');
    equal(await stored('CONFIG', 'GET', name), `${name},40000`);
  });

  const planShare = async (node: string, share: string) => {
    await browser.open(`${n1.httpUrl}/#/nodes/${node}`);
    await browser.click('Change share…');
    await browser.type('Share', share);
    await browser.click('Show plan');
  };

  await t.test('a change that moves no slots does not offer to move them', async () => {
    await planShare('n2', '2');
    await browser.waitForText('No slots would move');
    match(await browser.text(), /Cancel\s+Apply$/m);
    await browser.click('Cancel');
  });

  await t.test('the nodes and the plans show which disk is nearly full', async () => {
    const body = JSON.stringify({ name: 'files', n: 1 });
    ok((await fetch(`${n1.httpUrl}/v1/keyspaces`, { method: 'POST', body })).ok);
    const files = await cluster.connect(0);
    await files.send('SELECT', 'files');
    for (let number = 0; number < 150; number++) {
      equal(await files.send('SET', `file:${number}`, randomBytes(100_000)), 'OK');
    }
    await files.close();
    const freeDisk = await fillDisk(disks[1] as string, 0.1 * DISK_MIB);

    await browser.click('Nodes');
    await browser.waitForText('Disk used');
    const cells = browser.page.locator('tr:has(.node-link) td:nth-child(7)');
    const isShown = async () => /^1?\d%,(8|9)\d%,1?\d%$/.test(`${await cells.allTextContents()}`);
    await until('only n2 is nearly full', isShown);

    await browser.click('Show plan…');
    await browser.waitForText('Nothing moves until n4 starts');
    match(
      await browser.text(),
      /n2\s+−[\d.]+ [KM]B\s+128 MB\s+\d+ MB \([89]\d%\).*n4\s+\+[\d.]+ MB/s,
    );
    await browser.click('Close');

    await planShare('n2', '100');
    await browser.waitForText('But the disk of n2 lacks');
    match(await browser.text(), /slots would move, about [\d.]+ MB.*Move the slots anyway/s);
    await browser.click('Cancel');
    await freeDisk();
  });

  await t.test('the command line completes, quotes and recalls', async () => {
    await browser.click('Command line');
    await browser.type('Command', 'hgeta');
    await browser.waitForText('HGETALL');
    await browser.press('Tab');
    await until('it is completed', async () => (await browser.field('Command')) === 'HGETALL ');
    const line = String.raw`ECHO "a b\xff"`;
    await browser.type('Command', line);
    await browser.press('Enter');
    await browser.waitForText(String.raw`${line}${'\n'}"a b\xff"`);
    await browser.press('ArrowUp');
    await until('it is recalled', async () => (await browser.field('Command')) === line);
  });

  await t.test('a user with a key prefix sees only that, and edits a hash', async () => {
    const rules = ['~cart:*', '+@read', '+@write', '+@connection', '-@dangerous'];
    await redis.send('ACL', 'SETUSER', 'shop', 'on', '>secret', ...rules);
    await browser.click('Keys');
    await browser.click('Log in');
    await browser.type('User', 'shop');
    await browser.type('Password', 'secret');
    await browser.press('Enter');
    await browser.waitForText('You have access to cart:*');
    await browser.click('cart:1');
    await browser.click('Edit field milk');
    await browser.type('Value', '2');
    await browser.click('Save');
    await browser.waitForText('Saved');
    equal(await stored('HGET', 'cart:1', 'milk'), '2');
    ok(!/user:|Overview|Users/.test(await browser.text()));
    await browser.click('Indexes');
    await browser.click('Search');
    await browser.waitForText('1 match');
    ok(!/book:|shelf|All indexes/.test(await browser.text()));
    deepEqual(await redis.send('ACL', 'LOG'), []);
    const headers = { authorization: `Basic ${btoa('shop:secret')}` };
    for (const report of ['nodes', 'events', 'load', 'clients', 'slow-commands', 'backups']) {
      equal((await fetch(`${n1.httpUrl}/v1/${report}`, { headers })).status, 403, report);
    }
  });

  await t.test('a dead node is reported, even if it served the page', async () => {
    await browser.click('Log out');
    await browser.click('Overview');
    await browser.waitForText('3 of 3 nodes are up');
    await cluster.kill(0);
    await browser.waitForText('n1 is down');
    await browser.waitForText('via n2');
  });
});
