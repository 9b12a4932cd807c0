import { deepEqual } from 'node:assert/strict';
import type { IncomingHttpHeaders } from 'node:http';
import { test } from 'node:test';
import { SCRIPT_ROUTE } from './console-routes.ts';
import { judgeOrigin } from './cross-origin.ts';

const KEY = '/v1/keyspaces/:keyspace/keys/:key';
const CHROME = 'Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140';
const FIREFOX = 'Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0';
const POWERSHELL = 'Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0; en-US) PowerShell/7.4';

/** Returns the verdicts for a key read, a status read and a POST. */
function verdicts(extraHeaders: IncomingHttpHeaders): string[] {
  const headers = { host: 'db:8001', ...extraHeaders };
  const requests = [
    { method: 'GET', route: KEY },
    { method: 'GET', route: '/v1/status' },
    { method: 'POST', route: '/v1/repairs' },
  ];
  return requests.map((each) => judgeOrigin({ ...each, headers }, () => ['127.0.0.1:8002']));
}

test('programs, the address bar and the console of this node are served', () => {
  for (const headers of [
    {},
    { 'user-agent': 'node', 'sec-fetch-mode': 'cors' },
    { 'user-agent': POWERSHELL },
    { 'user-agent': CHROME, authorization: 'Bearer any' },
    { 'user-agent': CHROME, 'sec-fetch-site': 'none' },
    // The console behind a proxy that replaces the Host header, with and without TLS.
    { origin: 'https://db.example.org', 'sec-fetch-site': 'same-origin' },
    { origin: 'http://db.example.org', 'x-requested-with': 'kvorum-console' },
  ]) {
    deepEqual(verdicts(headers), ['served', 'served', 'served'], JSON.stringify(headers));
  }
});

test('the console loads its script behind a proxy without TLS', () => {
  const headers = { host: '10.0.0.1:8001', origin: 'http://db.example.org', 'user-agent': CHROME };
  const judge = (route: string) => judgeOrigin({ method: 'GET', route, headers }, () => []);
  deepEqual([SCRIPT_ROUTE, KEY].map(judge), ['served', 'refused']);
});

test('the console of another member gets CORS', () => {
  for (const origin of ['http://127.0.0.1:8002', 'http://localhost:8002', 'http://db:8001']) {
    const headers = { origin, 'sec-fetch-site': 'same-site' };
    deepEqual(verdicts(headers), ['console', 'console', 'console'], origin);
  }
});

test('other pages are rejected', () => {
  for (const headers of [
    { origin: 'https://evil.example' },
    { origin: 'null' },
    { origin: 'http://127.0.0.1:3000' },
    { origin: 'http://db:3000', authorization: 'Bearer any' },
    { 'sec-fetch-site': 'same-site', 'sec-fetch-dest': 'script' },
    { 'sec-fetch-site': 'cross-site', 'sec-fetch-dest': 'iframe' },
    // Android's WebView sends this header with every request of every page.
    { 'sec-fetch-site': 'cross-site', 'x-requested-with': 'com.example.app' },
  ]) {
    deepEqual(verdicts(headers), ['refused', 'refused', 'refused'], JSON.stringify(headers));
  }
});

test('links, prefetches and browsers without Origin can neither read keys nor write', () => {
  for (const headers of [
    { 'sec-fetch-site': 'cross-site', 'sec-fetch-dest': 'document' },
    { 'sec-fetch-site': 'none', 'sec-fetch-dest': 'document', 'sec-purpose': 'prefetch' },
    { 'user-agent': CHROME },
    { 'user-agent': FIREFOX, authorization: 'Basic eDp4' },
  ]) {
    deepEqual(verdicts(headers), ['refused', 'served', 'refused'], JSON.stringify(headers));
  }
});
