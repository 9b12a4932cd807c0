// Tests a node without passwords in a real browser. Pages from other origins cannot read or change
// anything, and the console stores exactly what the user sees.

import { deepEqual, equal, match, notDeepEqual } from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type RequestListener, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type TestContext, test } from 'node:test';
import { Browser } from '../../support/browser.ts';
import { type RunningNode, startCluster } from '../../support/cluster-fixture.ts';
import { requires, toolPath } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

const SCRIPT = 'window.leaked = true';

/**
 * Script that runs in the page and reports what each way of loading a URL reveals about the
 * response.
 */
const PROBE = `async (url) => {
  const load = (tag, properties) => new Promise((resolve) => {
    const element = Object.assign(document.createElement(tag), properties);
    element.referrerPolicy = 'no-referrer';
    element.onload = element.onerror = ({ type }) => resolve(type);
    document.body.append(element);
  });
  const request = (mode) => fetch(url, { mode, referrerPolicy: 'no-referrer' })
    .then(({ status }) => status, () => 'error');
  window.leaked = false;
  return {
    script: await load('script', { src: url }),
    img: await load('img', { src: url }),
    link: await load('link', { rel: 'stylesheet', href: url }),
    cors: await request('cors'),
    opaque: await request('no-cors'),
    leaked: window.leaked,
    // A frame whose response is a download fires no event, and so would never get past these.
    ...(url.includes('/unguarded/') ? {} : {
      iframe: await load('iframe', { src: url }),
      object: await load('object', { data: url }),
    }),
  };
}`;

/**
 * Starts a server that serves an empty page and, under /unguarded/, serves a key as an unprotected
 * server would.
 */
function startOtherSite(t: TestContext): Promise<number> {
  return startServer(t, ({ url }, response) => {
    if (url === '/') response.writeHead(200, { 'content-type': 'text/html' }).end('Another site');
    else response.writeHead(url === '/unguarded/found' ? 200 : 404).end(SCRIPT);
  });
}

/** A reverse proxy that replaces the Host header, as nginx does by default. */
function startProxy(t: TestContext, port: number): Promise<number> {
  return startServer(t, (incoming, response) => {
    const { method, url: path } = incoming;
    const headers = { ...incoming.headers, host: `127.0.0.1:${port}` };
    const outgoing = request({ host: '127.0.0.1', port, method, path, headers }, (upstream) => {
      upstream.pipe(response.writeHead(upstream.statusCode ?? 502, upstream.headers));
    });
    incoming.pipe(outgoing.on('error', () => response.destroy()));
  });
}

async function startServer(t: TestContext, listener: RequestListener): Promise<number> {
  const server = createServer(listener);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}

test('a browser and a node without passwords', requires('chromium'), async (t) => {
  const cluster = await startCluster({ nodes: 1, owner: t });
  const [{ httpUrl, httpPort, port }] = cluster.nodes as [RunningNode];
  const redis = await cluster.connect(0);
  const sitePort = await startOtherSite(t);
  const browser = await Browser.start(toolPath('chromium'));
  t.after(() => browser.close());
  // The browser sends no Sec-Fetch-* headers to the host name `db`, as with any non-loopback
  // address.
  const namedUrl = `http://db:${httpPort}`;
  const keys = '/v1/keyspaces/default/keys';
  const visitSite = async (host: string) => {
    await browser.open(`http://${host}:${sitePort}/`);
    await browser.waitForText('Another site');
  };
  const probe = (url: string) => browser.evaluate<object>(`(${PROBE})(${JSON.stringify(url)})`);
  await redis.send('SET', 'found', SCRIPT);

  await t.test('the probes can distinguish keys on an unprotected server', async () => {
    await visitSite('other.test');
    const found = await probe(`http://db:${sitePort}/unguarded/found`);
    notDeepEqual(found, await probe(`http://db:${sitePort}/unguarded/missing`));
    match(JSON.stringify(found), /"leaked":true/);
  });

  await t.test('to other sites and ports, a stored and a missing key look the same', async () => {
    for (const [site, node] of [
      ['127.0.0.1', httpUrl],
      ['other.test', httpUrl],
      ['other.test', namedUrl],
    ] as const) {
      await visitSite(site);
      const found = await probe(`${node}${keys}/found`);
      deepEqual(found, await probe(`${node}${keys}/missing`), `${site} to ${node}`);
      match(JSON.stringify(found), /"cors":"error","opaque":"error","leaked":false/);
      await browser.evaluate(`location.href = '${node}${keys}/found'`);
      await browser.waitForText('FOREIGN_ORIGIN');
    }
  });

  await t.test('a DNS-rebinding host name is rejected', async () => {
    await browser.open(`http://other.test:${httpPort}${keys}/found`);
    await browser.waitForText('FOREIGN_HOST');
  });

  await t.test('cross-site forms and requests run no command on any port', async () => {
    await visitSite('other.test');
    const targets = [
      `${namedUrl}/redis/set/planted?_token=any`,
      `http://127.0.0.1:${port}/`,
      // This URL makes the request line longer than the limit for inline commands.
      `http://127.0.0.1:${port}/${'x'.repeat(70_000)}`,
    ];
    await browser.evaluate(`Promise.allSettled(${JSON.stringify(targets)}.map((url) => {
      return fetch(url, { method: 'POST', mode: 'no-cors', body: '\\r\\nSET planted 1\\r\\n' });
    }))`);
    const form = `<form method="post" action="${namedUrl}/v1/repairs"></form>`;
    await browser.evaluate(`document.body.innerHTML = '${form}'; document.forms[0].submit()`);
    await browser.waitForText('FOREIGN_ORIGIN');
    equal(await redis.send('EXISTS', 'planted'), 0);
  });

  await t.test('stored HTML is not served as a page', async () => {
    await redis.send('SET', 'page.html', `<script>${SCRIPT}</script>`);
    const { headers } = await fetch(`${httpUrl}${keys}/page.html`);
    equal(headers.get('content-type'), 'application/octet-stream');
    equal(headers.get('x-content-type-options'), 'nosniff');
    match(headers.get('content-security-policy') ?? '', /^default-src 'none'/);
  });

  const openKey = async (key: string, url = namedUrl) => {
    await visitSite('other.test');
    const code = Buffer.from(key).toString('base64url');
    await browser.evaluate(`location.href = '${url}/#/data/default/${code}'`);
    return browser.field('Value');
  };
  const untilStored = (key: string, bytes: Buffer) => {
    return until(`${key} is stored`, async () =>
      bytes.equals((await redis.send('GET', key)) as Buffer),
    );
  };

  await t.test('a link opens the console, and switching views preserves the value', async () => {
    const json = '{"id":12345678901234567890,"price":1.50, "paid":false}';
    await redis.send('SET', 'order', json);
    equal(await openKey('order'), json);
    const edited = json.replace('false', 'true');
    await browser.type('Value', edited);
    await browser.click('JSON');
    await browser.waitForText('indented for reading');
    match(await browser.field('Value'), /^\{\n {2}"id": 12345678901234567890,\n.*true/s);
    await browser.click('Save');
    await untilStored('order', Buffer.from(edited));
  });

  await t.test('the console works behind a proxy without TLS', async () => {
    await redis.send('SET', 'proxied', 'before');
    equal(await openKey('proxied', `http://db:${await startProxy(t, httpPort)}`), 'before');
    await browser.type('Value', 'after');
    await browser.click('Save');
    await untilStored('proxied', Buffer.from('after'));
  });

  await t.test('an upload needs confirmation and stores the exact bytes', async () => {
    const bytes = Buffer.from([0xff, 0, 13, 10, 10]);
    const upload = () =>
      browser.evaluate(`{
      const transfer = new DataTransfer();
      transfer.items.add(new File([Uint8Array.of(${bytes.join()})], 'photo.bin'));
      const input = document.querySelector('input[type=file]');
      input.files = transfer.files;
      input.dispatchEvent(new Event('change'));
    }`);
    await openKey('found');
    await upload();
    await browser.waitForText('will be replaced with photo.bin');
    await browser.click('Cancel');
    await until('the dialog has closed', async () => !(await browser.text()).includes('photo.bin'));
    equal(String(await redis.send('GET', 'found')), SCRIPT);
    await upload();
    await browser.click('Replace');
    await untilStored('found', bytes);
  });
});
