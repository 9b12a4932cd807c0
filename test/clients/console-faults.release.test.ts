// Tests the console in unusual situations: odd keys and values, network failures, a joining node,
// and users without permissions.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { Browser } from '../support/browser.ts';
import { startCluster } from '../support/cluster-fixture.ts';
import { requires, toolPath } from '../support/tools.ts';
import { until } from '../support/until.ts';

const encodeKey = (key: string) => Buffer.from(key).toString('base64url');

test('the console handles unusual situations', requires('chromium'), async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const [n1] = cluster.nodes as [Node];
  const redis = await cluster.connect(0);
  const browser = await Browser.start(toolPath('chromium'));
  t.after(() => browser.close());
  const go = (route: string) => browser.open(`${n1.httpUrl}/#/${route}`);
  const openKey = async (key: string) => {
    await go(`data/default/${encodeKey(key)}`);
    await browser.waitForText('Replicas');
    await browser.field('Value');
  };
  const stored = async (key: string) => String(await redis.send('GET', key));

  await t.test('a mistyped URL leaves the other pages usable', async () => {
    await go('data/default/%');
    await browser.waitForText('does not contain a valid key');
    await browser.click('Copies');
    await browser.waitForText('Are all replicas in sync?');
  });

  await t.test('unedited parts of a value are preserved', async () => {
    await redis.send('SET', 'order', '{"id":12345678901234567890,"paid":false}');
    await openKey('order');
    const json = await browser.field('Value');
    await browser.type('Value', json.replace('false', 'true'));
    await browser.click('Save');
    await until('it is saved', async () => (await stored('order')).includes('true'));
    ok((await stored('order')).includes('12345678901234567890'));

    await redis.send('SET', 'mail', 'one\r\ntwo\r\n');
    await openKey('mail');
    await browser.type('Value', `${await browser.field('Value')}three`);
    await browser.click('Save');
    await until('it is saved', async () => (await stored('mail')) === 'one\r\ntwo\r\nthree');
  });

  await t.test('saving keeps the expiry time even if the browser clock is wrong', async () => {
    await redis.send('SET', 'session', '', 'EX', '5000');
    await openKey('session');
    await browser.evaluate('{ const now = Date.now; Date.now = () => now() + 86_400_000; }');
    const url = `${n1.httpUrl}/v1/keyspaces/default/keys/session`;
    const tag = async () => (await fetch(url)).headers.get('etag');
    const before = await tag();
    await browser.click('Save');
    await until('it is saved', async () => (await tag()) !== before);
    const left = Number(await redis.send('TTL', 'session'));
    ok(left > 4_000 && left <= 5_000, `${left} s`);
  });

  await t.test('a concurrent write is not overwritten', async () => {
    await openKey('order');
    await redis.send('SET', 'order', 'theirs');
    await browser.type('Value', 'mine');
    await browser.click('Save');
    await browser.waitForText('Another client has changed this key');
    equal(await stored('order'), 'theirs');
  });

  await t.test('the empty key can be opened from the list', async () => {
    await redis.send('SET', '', 'of the empty key');
    await go('data/default');
    await browser.type('Part of a key, or a pattern with *', 'or');
    await browser.click('Find');
    await browser.waitForText('1 found among');
    await browser.type('Part of a key, or a pattern with *', '');
    await browser.click('Find');
    await browser.click('the empty key');
    await browser.waitForText('Replicas');
    equal(await browser.field('Value'), 'of the empty key');
  });

  await t.test('the cluster is not shown as healthy while the browser is offline', async () => {
    await go('');
    await browser.waitForText('Healthy');
    await browser.block('*');
    await browser.waitForText('No node is responding');
    ok(!(await browser.text()).includes('can be read and written'));
    await browser.block();
    await browser.waitForText('Healthy', 60_000);
  });

  await t.test('the serving node works even if its advertised address is blocked', async () => {
    await browser.block('*//127.0.0.1:*');
    await browser.open(`${n1.httpUrl.replace('127.0.0.1', 'localhost')}/#/traffic`);
    await browser.waitForText('SET', 30_000);
    await browser.waitForText('cannot reach n2 and n3');
    await browser.block();
  });

  await t.test('a node that joins is polled too', async () => {
    await go('traffic');
    await browser.waitForText('SET', 30_000);
    const n4 = await cluster.join();
    await browser.waitForText(`Reload this page to see ${n4.name} too`, 30_000);
    const isSeen = async () => {
      await browser.click('Copies');
      await browser.waitForText('Are all replicas in sync?');
      await browser.click('Traffic');
      await browser.waitForText('SET', 30_000);
      return !(await browser.text()).includes('Reload');
    };
    await until('the new node is polled after navigating', isSeen, { msMax: 60_000 });
  });

  await t.test('a wrong password is not retried, and another user can log in', async () => {
    const admin = await cluster.connect(1, { timeoutMs: 60_000 });
    await admin.send('ACL', 'SETUSER', 'shop', 'on', '>secret', '~*', '+get');
    await admin.send('ACL', 'SETUSER', 'default', 'resetpass', '>secret');
    const failures = () => n1.log.split('login failed').length - 1;
    await go('');
    await browser.waitForText('Password');
    await browser.type('Password', 'wrong');
    await browser.click('Log in');
    await browser.waitForText('the user or the password is wrong');
    const before = failures();
    ok(before > 0);
    await new Promise((resolve) => setTimeout(resolve, 4_000));
    equal(failures(), before);
    await browser.type('User', 'shop');
    await browser.type('Password', 'secret');
    await browser.click('Log in');
    await browser.waitForText('no permission for info');
    await browser.type('User', 'default');
    await browser.type('Password', 'secret');
    await browser.click('Log in');
    await browser.waitForText('nodes are up');
  });

  await t.test('a node that is down is shown on the affected pages', async () => {
    await cluster.kill(2);
    await go('');
    await browser.waitForText('n3 is down');
    await browser.evaluate(`window.advice = document.querySelector('.advice span'); 1`);
    const before = await browser.text();
    await until('the page has updated', async () => (await browser.text()) !== before);
    ok(await browser.evaluate('window.advice.isConnected'), 'the element is not re-created');
    await go('ring');
    await browser.waitForText('down, ');
    await browser.click('Declare lost …');
    await browser.waitForText('n3 is declared lost');
    await browser.click('No');
    await cluster.kill(0);
    await cluster.restart(0);
    await go('');
    // The console shows this count although n1 has received no heartbeat from n3 since restarting.
    await browser.waitForText('3 of 4 nodes are up');
  });
});

type Node = Awaited<ReturnType<typeof startCluster>>['nodes'][number];
