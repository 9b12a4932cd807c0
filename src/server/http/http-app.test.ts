import { equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { AllowedHostNames, checkHost } from './http-app.ts';

const ALLOWED_NAMES = new AllowedHostNames([
  'db1.shop.example',
  'Bücher.example.',
  '*.kvorum.shop.svc',
  '10.0.0.7',
]);

test('IP addresses, configured names and names without a dot are accepted', () => {
  const hosts = [
    '127.0.0.1:8001',
    '127.0.0.1',
    '[::1]:8001',
    '10.0.0.7',
    'localhost:8001',
    'n1:8001',
  ];
  const names = [
    'db1.shop.example:8001',
    'DB1.Shop.Example.',
    'xn--bcher-kva.example',
    'my_service',
  ];
  const subdomains = ['kvorum-0.kvorum.shop.svc:8001', 'a.b.kvorum.shop.svc'];
  for (const host of [...hosts, ...names, ...subdomains, '', undefined]) {
    equal(checkHost(host, ALLOWED_NAMES), undefined, String(host));
  }
});

test('names that others could register are rejected, and the error says what to set', () => {
  for (const host of [
    'evil.example:8001',
    'localhost.evil.example',
    '127.0.0.1.nip.io',
    'db1.shop.example.evil.example',
    'x.db1.shop.example',
    'shop.example',
    'kvorum.shop.svc',
    'kvorum.shop.svc.evil.example',
    'evil。example',
    '*.kvorum.shop.svc@evil.example',
    'evil.example,localhost',
  ]) {
    equal(checkHost(host, ALLOWED_NAMES)?.status, 421, host);
  }
  equal(checkHost('a.'.repeat(30_000), ALLOWED_NAMES)?.status, 400);
  const fix = checkHost('shop.example:8001', ALLOWED_NAMES)?.fix;
  match(fix ?? '', /--http-names shop\.example,/);
});
