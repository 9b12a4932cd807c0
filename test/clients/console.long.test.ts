// Tests the console in a real browser against three real nodes. Every task is done through the UI.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { Browser } from '../support/browser.ts';
import { startCluster } from '../support/cluster-fixture.ts';
import { requires, toolPath } from '../support/tools.ts';
import { until } from '../support/until.ts';

const BREAK = `document.title = 'broken'`;
const MARKUP = `<img src=x onerror="${BREAK}"><script>${BREAK}</script>`;
/**
 * Script that checks whether the first node's chart line has that node's colour in the current
 * colour scheme.
 */
const HAS_ITS_COLOUR = `(() => {
  const probe = document.body.appendChild(document.createElement('i'));
  probe.style.color = 'var(--node-0)';
  const { color } = getComputedStyle(probe);
  probe.remove();
  const markers = [...document.querySelectorAll('.u-series .u-marker')];
  return markers.some((each) => getComputedStyle(each).borderTopColor === color);
})()`;
const FIRST_VIEW_BYTES_MAX = 100_000;

test('the console', requires('chromium'), async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const [n1, n2, n3] = cluster.nodes as [Node, Node, Node];
  const redis = await cluster.connect(0);
  const browser = await Browser.start(toolPath('chromium'));
  t.after(() => browser.close());
  const go = (route: string) => browser.open(`${n1.httpUrl}/#/${route}`);

  await t.test('the first view is small and contacts no other host', async () => {
    await go('');
    await browser.waitForText('Healthy');
    await browser.waitForText('3 of 3 nodes are up');
    const loaded = await browser.evaluate<string[]>(
      `performance.getEntriesByType('resource').map(({ name }) => name)`,
    );
    const files = loaded.filter((url) => url.includes('/console/'));
    deepEqual([...new Set(loaded.map((url) => new URL(url).origin))], [n1.httpUrl]);
    const texts = await Promise.all(files.map(async (url) => (await fetch(url)).text()));
    const bytes = texts.reduce((sum, text) => sum + gzipSync(text).length, 0);
    ok(bytes < FIRST_VIEW_BYTES_MAX, `${bytes} bytes`);
  });

  await t.test('finds, shows, changes, expires and deletes a key', async () => {
    await redis.send('SET', 'user:1', '{"name":"Ann"}');
    await redis.send('SET', 'other', 'x');
    await go('data/default');
    await browser.waitForText('2 found among 2 keys');
    await browser.type('Part of a key, or a pattern with *', 'user:*');
    await browser.click('Find');
    await browser.waitForText('1 found among 2 keys');
    await browser.click('user:1');
    await browser.waitForText('All replicas agree.');
    equal(await browser.field('Value'), '{"name":"Ann"}');
    await browser.click('JSON');
    await browser.waitForText('indented only for reading');
    equal(await browser.field('Value'), '{\n  "name": "Ann"\n}');
    await browser.click('Text');
    await browser.type('Value', '{"name":"Bo"}');
    await browser.type('Expires in seconds', '500');
    await browser.evaluate(`void (window.editedForm = document.querySelector('form.value'))`);
    await browser.click('Save');
    await until(
      'the value is saved',
      async () => String(await redis.send('GET', 'user:1')) === '{"name":"Bo"}',
    );
    ok(Number(await redis.send('TTL', 'user:1')) > 400);
    await until('the page shows it', () => {
      return browser.evaluate<boolean>(`!window.editedForm.isConnected`);
    });
    equal(await browser.field('Value'), '{"name":"Bo"}');
    await browser.click('Delete …');
    await browser.click('Delete');
    await until('the key is gone', async () => (await redis.send('EXISTS', 'user:1')) === 0);
  });

  await t.test('shows and deletes a collection', async () => {
    await redis.send('ZADD', 'scores', 7.5, '<b>Ann</b>');
    await go(`data/default/${Buffer.from('scores').toString('base64url')}`);
    await browser.waitForText('A sorted set with 1 element');
    await browser.waitForText('<b>Ann</b>');
    await browser.click('Delete …');
    await browser.click('Delete');
    await until('the key is gone', async () => (await redis.send('EXISTS', 'scores')) === 0);
  });

  await t.test('markup in keys and values is shown as text', async () => {
    await redis.send('SET', MARKUP, MARKUP);
    await browser.type('Part of a key, or a pattern with *', '');
    await browser.click('Find');
    await browser.click(MARKUP);
    await until('the value is shown', () =>
      browser.evaluate<boolean>(
        `document.querySelector('textarea')?.value === ${JSON.stringify(MARKUP)}`,
      ),
    );
    equal(await browser.evaluate(`document.querySelectorAll('img, body script').length`), 0);
    match(await browser.evaluate('document.title'), /Kvorum/);
  });

  await t.test('siblings can be merged into one value', async () => {
    const url = `${n1.httpUrl}/v1/keyspaces/siblings/keys/cart`;
    const context = (await fetch(url)).headers.get('x-kvorum-context') ?? '';
    for (const body of ['milk', 'eggs']) {
      await fetch(url, { method: 'PUT', body, headers: { 'x-kvorum-context': context } });
    }
    await go('data/siblings/Y2FydA');
    await browser.waitForText('2 conflicting values');
    await browser.click('Use value 2');
    await browser.type('Value', 'milk and eggs');
    await browser.click('Save');
    await until(
      'one value is left',
      async () => (await (await fetch(url)).text()) === 'milk and eggs',
    );
  });

  await t.test('shows traffic, repairs and connection snippets', async () => {
    await go('traffic');
    await browser.waitForText('SET', 30_000);
    for (const scheme of ['dark', 'light'] as const) {
      await browser.setScheme(scheme);
      await until(`the charts are ${scheme}`, () => browser.evaluate<boolean>(HAS_ITS_COLOUR));
    }
    await go('copies');
    await browser.click('Compare and repair now');
    await browser.waitForText('Done. ', 60_000);
    await go('connect');
    await browser.waitForText(`redis-cli -h 127.0.0.1 -p ${n1.port} set greeting hello`);
  });

  await t.test('warns about losing a replica before one of three nodes leaves', async () => {
    await go('ring');
    await browser.click('Remove …');
    await browser.waitForText('But keys would keep 2 of 3 copies');
    await browser.waitForText('slots would move without copying any data');
    await browser.waitForText('Yes, discard the replicas');
    await browser.click('No');
  });

  await t.test('a share change is planned, confirmed and migrated', async () => {
    await go('ring');
    await browser.waitForText('Members in epoch 1');
    await browser.type('Share', '2');
    await browser.click('Change …');
    await browser.waitForText('slots would move');
    await browser.click('Yes, move them');
    await browser.waitForText('Migration in progress', 30_000);
    await until(
      'the slots have moved',
      async () => !(await browser.text()).includes('Migration in progress'),
      { msMax: 120_000 },
    );
  });

  await t.test('a dead node is reported, even if it served the page', async () => {
    await go('');
    await browser.waitForText('3 of 3 nodes are up', 60_000);
    for (const victim of [n3, n1]) {
      const diedMs = performance.now();
      await cluster.kill(cluster.nodes.indexOf(victim));
      await browser.waitForText(`${victim.name} is down`);
      t.diagnostic(
        `${victim.name} was reported after ${Math.round(performance.now() - diedMs)} ms`,
      );
      if (victim === n3) {
        await cluster.restart(2);
        await browser.waitForText('3 of 3 nodes are up', 60_000);
      }
    }
    await browser.waitForText(`as seen by ${n2.name}`);
  });
});

type Node = Awaited<ReturnType<typeof startCluster>>['nodes'][number];
