// A tour of all pages of the console in a real browser, including unusual situations: odd keys and
// values, concurrent writes, network failures, and users with few permissions.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { Browser } from '../../support/browser.ts';
import { type RunningNode, startCluster } from '../../support/cluster-fixture.ts';
import { requires, toolPath } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

/** Checks whether a chart's canvas has pixels in the colour of the first series. */
const HAS_ITS_COLOUR = `(() => {
  const [mark, canvas] = ['.mark', 'canvas'].map((each) => document.querySelector(each));
  const rgb = getComputedStyle(mark).color.match(/\\d+/g);
  const { data } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
  const isNear = (value, at) => Math.abs(data[at] - value) < 4;
  return data.some((_, at) => at % 4 === 0 && rgb.every((value, i) => isNear(value, at + i)));
})()`;

test('a tour of the console', requires('chromium'), async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const [n1] = cluster.nodes as [RunningNode];
  const redis = await cluster.connect(0, { timeoutMs: 60_000 });
  const browser = await Browser.start(toolPath('chromium'));
  t.after(() => browser.close());
  const go = (route: string) => browser.open(`${n1.httpUrl}/#/${route}`);
  const see = (text: string) => browser.waitForText(text);
  const stored = async (...words: [string, ...string[]]) => String(await redis.send(...words));
  const openKey = async (key: string, keyspace = 'default') => {
    await go(`data/${keyspace}/${Buffer.from(key).toString('base64url')}`);
    const title = `document.querySelector('.key-head h2')?.textContent`;
    await until(`${key} is open`, async () => (await browser.evaluate(title)) === key);
  };
  /** Opens a dialog, fills its fields, submits it, and waits until it has closed. */
  const fill = async (opener: string, fields: Record<string, string>, submit: string) => {
    await browser.click(opener);
    const isOpen = () => browser.evaluate<boolean>(`!!document.querySelector('dialog[open]')`);
    await until('the dialog is open', isOpen);
    for (const [label, text] of Object.entries(fields)) await browser.type(label, text);
    await browser.click(submit);
    await until('the dialog has closed', async () => !(await isOpen()));
  };
  /** The node may have a value before the page knows that, and the page asks until then. */
  const untilSaved = () =>
    until('the page has no edit', async () => !(await browser.text()).includes('Unsaved changes'));
  const save = async (text: string, key: string, expected: string) => {
    await browser.type('Value', text);
    await browser.click('Save');
    await until('it is saved', async () => (await stored('GET', key)) === expected);
    await untilSaved();
  };

  await t.test('a mistyped URL leaves the other pages usable', async () => {
    await go('data/default/%');
    await see('does not contain a valid key');
    await browser.click('Replication');
    await browser.click('Repair now');
    await see('The repair has finished');
  });

  await t.test('saving keeps digits, line endings and the expiry', async () => {
    await redis.send('SET', 'order', '{"id": 12345678901234567890, "paid": false}');
    await openKey('order');
    const json = (await browser.field('Value')).replace('false', 'true');
    await save(json, 'order', '{"id": 12345678901234567890, "paid": true}');
    await redis.send('SET', 'mail', 'one\r\ntwo\r\n', 'EX', '5000');
    await openKey('mail');
    await browser.evaluate('{ const now = Date.now; Date.now = () => now() + 86_400_000; }');
    await browser.click('Reload key');
    await save(`${await browser.field('Value')}three`, 'mail', 'one\r\ntwo\r\nthree');
    const left = Number(await redis.send('TTL', 'mail'));
    ok(left > 4_000 && left <= 5_000, `${left} s`);
    await fill('Remove expiry', {}, 'Remove');
    equal(await stored('TTL', 'mail'), '-1');
  });

  await t.test('an upload asks first, and a concurrent write is not overwritten', async () => {
    await openKey('order');
    await redis.send('SET', 'order', 'theirs');
    await browser.evaluate(`{
      const [chooser, files] = [document.querySelector('[type=file]'), new DataTransfer()];
      files.items.add(new File(['mine'], 'mine.txt'));
      chooser.files = files.files;
      chooser.dispatchEvent(new Event('change'));
    }`);
    await see('will be replaced with mine.txt');
    await browser.click('Replace');
    await see('Another client has changed this key');
    await browser.press('Escape');
    equal(await stored('GET', 'order'), 'theirs');
  });

  await t.test('siblings can be merged into one value', async () => {
    const url = `${n1.httpUrl}/v1/keyspaces/siblings/keys/cart`;
    const context = (await fetch(url)).headers.get('x-kvorum-context') ?? '';
    for (const body of ['milk', 'eggs']) {
      await fetch(url, { method: 'PUT', body, headers: { 'x-kvorum-context': context } });
    }
    await openKey('cart', 'siblings');
    await browser.click('Use value 2');
    await browser.type('Value', 'both');
    await browser.click('Save');
    await until('one value is left', async () => (await (await fetch(url)).text()) === 'both');
    await untilSaved();
  });

  await t.test('creates and edits sets, sorted sets and streams', async () => {
    await go('data/default');
    await see('keys in default');
    await fill('New key', { Name: 's', Type: 'set', Member: 'a', 'Expires in': '900' }, 'Create');
    await fill('Add member', { Member: 'b' }, 'Add');
    await fill('Remove member a', {}, 'Remove');
    equal(await stored('SMEMBERS', 's'), 'b');
    ok(Number(await redis.send('TTL', 's')) > 0);
    await fill('New key', { Name: 'z', Type: 'zset', Member: 'Ann', Score: '1' }, 'Create');
    await fill('Edit member Ann', { Score: '2.5' }, 'Save');
    equal(await stored('ZSCORE', 'z', 'Ann'), '2.5');
    await fill('New key', { Name: 'x', Type: 'stream', Fields: 'a=1=2', ID: '1-1' }, 'Create');
    await browser.click('Consumer groups');
    await fill('New group', { Name: 'g', Delivers: '0' }, 'Create');
    equal(await stored('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'x', '>'), 'x,1-1,a,1=2');
    await browser.click('Reload key');
    await fill('Acknowledge 1-1', {}, 'Acknowledge');
    equal(await stored('XPENDING', 'x', 'g', '-', '+', '9'), '');
    await fill('Delete key', {}, 'Delete');
    equal(await stored('EXISTS', 'x'), '0');
  });

  await t.test('a JSON document is created, and edited without loss', async () => {
    await go('data/default');
    await see('keys in default');
    const text = '{"2":9007199254740993,"1":[1.0,"<b>"],"__proto__":false}';
    await fill('New key', { Name: 'doc', Type: 'json', Document: text }, 'Create');
    await see('per replica');
    await redis.send('EXPIRE', 'doc', '5000');
    await browser.type('Value', (await browser.field('Value')).replace('false', 'true'));
    await browser.click('Save');
    await see('Saved');
    await untilSaved();
    equal(await stored('JSON.GET', 'doc'), text.replace('false', 'true'));
    ok(Number(await redis.send('TTL', 'doc')) > 0);
  });

  await t.test('a JSON document survives an invalid edit and an outdated edit', async () => {
    await redis.send('JSON.SET', 'draft', '$', '[1]');
    await openKey('draft');
    await browser.type('Value', '[1,]');
    await browser.click('Save');
    await see('Trailing comma at line 1 column 4. Nothing was saved.');
    await browser.type('Value', '[\n  1,\n  tru\n]');
    await browser.click('Save');
    await see('The cursor is in line 3: tru');
    equal(await browser.evaluate('document.activeElement.selectionStart'), 12);
    await redis.send('JSON.ARRAPPEND', 'draft', '$', '2');
    await browser.type('Value', '[3]');
    await browser.click('Save');
    await see('Another client has changed');
    equal(await stored('JSON.GET', 'draft'), '[1,2]');
    // A change of the expiry loads the other client's document, which must not replace the edit.
    await fill('Change expiry', { 'Expires in': '900' }, 'Save expiry');
    await see('Expires in');
    equal(await browser.field('Value'), '[3]');
    await browser.answer(true, () => browser.click('Reload key'));
    await until('it is loaded', async () => (await browser.field('Value')).includes('2'));
  });

  await t.test('an edit in a dialog is dropped only after a question', async () => {
    await redis.send('HSET', 'profile', 'name', 'Ann');
    await openKey('profile');
    await browser.click('Edit field name');
    await browser.type('Value', 'Bo');
    await browser.answer(false, () => browser.evaluate('history.back()'));
    await browser.click('Save');
    await until('it is saved', async () => (await stored('HGET', 'profile', 'name')) === 'Bo');
  });

  await t.test('a string without an expiry does not get the default of its keyspace', async () => {
    const body = JSON.stringify({ name: 'cache', ttl: '1h' });
    ok((await fetch(`${n1.httpUrl}/v1/keyspaces`, { method: 'POST', body })).ok);
    const url = `${n1.httpUrl}/v1/keyspaces/cache/keys/page`;
    const cache = await cluster.connect(0);
    await cache.send('SELECT', 'cache');
    await cache.send('SET', 'page', 'old');
    equal(await cache.send('PERSIST', 'page'), 1);
    await openKey('page', 'cache');
    await browser.type('Value', 'new');
    await browser.click('Save');
    await until('it is saved', async () => (await (await fetch(url)).text()) === 'new');
    equal(await cache.send('TTL', 'page'), -1);
    await cache.close();
    await untilSaved();
  });

  await t.test('pages through a list, and refuses an edit after it has shifted', async () => {
    await redis.send('RPUSH', 'jobs', ...Array.from({ length: 2_000 }, (_, at) => `job ${at}`));
    await openKey('jobs');
    await browser.click('Next');
    await fill('Remove element 51', {}, 'Remove');
    equal(await stored('LRANGE', 'jobs', '50', '51'), 'job 50,job 52');
    await see('1,999 elements');
    await browser.click('Edit element 50');
    await redis.send('LPOP', 'jobs');
    await browser.type('Element', 'mine');
    await browser.click('Save');
    await see('Another client has changed this element');
    await browser.click('Cancel');
    equal(await stored('LINDEX', 'jobs', '50'), 'job 52');
  });

  await t.test('deletes the keys of a pattern, and lists the empty key', async () => {
    const pairs = Array.from({ length: 600 }, (_, at) => [`old:${at}`, 'x']);
    await redis.send('MSET', ...pairs.flat(), 'older', 'x', '', 'of the empty key');
    await go('data/default');
    // The page of the previous key has the same button, and a change of page closes its dialog.
    await until('no key is open', () => browser.evaluate(`!document.querySelector('.key-head')`));
    await browser.type('Search keys', 'old:');
    await browser.press('Enter');
    await browser.click('Bulk delete…');
    equal(await browser.field('Pattern'), 'old:*');
    await browser.click('Count keys');
    await browser.click('Delete 600 keys');
    await see('Deleted 600 keys');
    equal(await stored('KEYS', 'old*'), 'older');
    await browser.type('Search keys', '');
    await browser.press('Enter');
    await browser.click('(empty key)');
    equal(await browser.field('Value'), 'of the empty key');
  });

  await t.test('creates, alters and drops a keyspace', async () => {
    await go('keyspaces');
    await fill(
      'New keyspace',
      { Name: 'locks', Consistency: 'linearizable', Copies: '1' },
      'Create',
    );
    await see('Linearizable');
    await browser.click('Alter locks');
    await browser.type('Copies', '3');
    await browser.click('Show plan');
    await browser.click('Apply');
    const url = `${n1.httpUrl}/v1/keyspaces/locks`;
    const isDone = async () => {
      const { n, change } = (await (await fetch(url)).json()) as { n: number; change?: object };
      return n === 3 && change === undefined;
    };
    await until('it has three copies', isDone, { msMax: 120_000 });
    await fill('Drop locks', { 'Type its name to confirm': 'locks' }, 'Drop');
    equal((await fetch(url)).status, 404);
  });

  await t.test('shows charts, the ring, functions and the clients of other nodes', async () => {
    await go('traffic');
    await see('MSET');
    for (const scheme of ['dark', 'light'] as const) {
      await browser.page.emulateMedia({ colorScheme: scheme });
      await until(`the charts are ${scheme}`, () => browser.evaluate<boolean>(HAS_ITS_COLOUR));
    }
    await go('ring');
    await browser.type('Key', 'mail');
    await browser.click('Locate');
    await see(
      `slot ${Number(await redis.send('CLUSTER', 'KEYSLOT', 'mail')).toLocaleString('en')}`,
    );
    await go('functions');
    await fill('New library', {}, 'Load');
    equal(await stored('FCALL', 'hello', '0', 'Ann'), 'Hello, Ann');
    const remote = await cluster.connect(2);
    await remote.send('CLIENT', 'SETNAME', 'remote');
    await go('clients');
    await fill('Disconnect remote', {}, 'Disconnect');
    await see('1 Redis connection on');
    await go('connect');
    await see(`redis-cli -h 127.0.0.1 -p ${n1.port} set greeting hello`);
  });

  await t.test('a removal warns about replicas, and a share is changed', async () => {
    await go('nodes/n3');
    await browser.click('Remove…');
    await see('But keys would keep 2 of 3 copies');
    await browser.click('Cancel');
    await browser.click('Change share…');
    await browser.type('Share', '2');
    await browser.click('Show plan');
    await browser.click('Apply');
    await see('The change has started');
    await go('events');
    await see('PATCH /v1/members/n3');
  });

  await t.test('the cluster is not shown as healthy while the browser is offline', async () => {
    await go('');
    await see('Healthy');
    await browser.page.route('**', (route) => route.abort());
    await see('No node is responding');
    ok(!(await browser.text()).includes('can be read and written'));
    await browser.page.unrouteAll();
    await see('Healthy');
  });

  await t.test('a read-only user is offered no change', async () => {
    await go('users');
    await fill('New user', { Name: 'viewer', Password: 'secret', Role: 'Read-only' }, 'Save');
    await redis.send('ACL', 'SETUSER', 'default', 'resetpass', '>secret');
    await browser.type('Password', 'wrong');
    await browser.click('Log in');
    await see('the password is wrong');
    await redis.send('ACL', 'LOG', 'RESET');
    await browser.type('User', 'viewer');
    await browser.type('Password', 'secret');
    await browser.click('Log in');
    await see('This page is not available');
    await see('Read-only');
    await openKey('mail');
    await see('All replicas agree');
    ok(!/Save|New key|Bulk delete|Change expiry|Upload/.test(await browser.text()));
    await go('nodes/n3');
    await see('Commit log');
    ok(!/Remove|Change share|Slow log/.test(await browser.text()));
    deepEqual(await redis.send('ACL', 'LOG'), []);
  });

  await t.test('a node that is down is shown on the affected pages', async () => {
    await cluster.kill(2);
    await go('');
    await see('n3 is down');
    await see('n3 went down');
    await go('copies');
    await see('no figures from n3 (down or unreachable)');
  });
});
