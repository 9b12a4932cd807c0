import { equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { foreignHost, OwnNames } from './http-app.ts';

const OWN = new OwnNames(['db1.shop.example', 'Bücher.example.', '*.kvorum.shop.svc', '10.0.0.7']);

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
  const below = ['kvorum-0.kvorum.shop.svc:8001', 'a.b.kvorum.shop.svc'];
  for (const host of [...hosts, ...names, ...below, '', undefined]) {
    equal(foreignHost(host, OWN), undefined, String(host));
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
    equal(foreignHost(host, OWN)?.problem.status, 421, host);
  }
  equal(foreignHost('a.'.repeat(30_000), OWN)?.problem.status, 400);
  const fix = foreignHost('shop.example:8001', OWN)?.problem.fix;
  match(fix ?? '', /--http-names shop\.example,/);
});
