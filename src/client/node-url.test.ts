import { deepEqual, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { destinationOf } from './node-url.ts';

test("a URL gives a node's address and the keyspace", () => {
  const cases: readonly (readonly [url: string, address: string, keyspace?: string])[] = [
    ['127.0.0.1:7001', '127.0.0.1:7001'],
    ['redis://127.0.0.1:7001/', '127.0.0.1:7001'],
    ['redis://127.0.0.1:7001/1', '127.0.0.1:7001', '1'],
    ['redis://[::1]/siblings', '[::1]:6379', 'siblings'],
    ['rediss://a:1/2', 'a:1', '2'],
  ];
  for (const [url, address, keyspace] of cases) {
    const place = { addresses: [address], keyspace, isEncrypted: url.startsWith('rediss') };
    deepEqual(destinationOf([url], undefined), { ...place, login: undefined });
  }
  deepEqual(destinationOf(['redis://a:1/2', 'b:1'], '2').keyspace, '2');
});

test('a URL may have a password, the same for all nodes', () => {
  const login = { user: 'me', password: 'p@ss/ wörd' };
  const url = 'redis://me:p%40ss%2F%20w%C3%B6rd@a:1';
  deepEqual(destinationOf([url, 'b:1'], undefined).login, login);
  deepEqual(destinationOf(['a:1'], undefined, login).login, login);
  deepEqual(destinationOf([url], undefined, login).login, login);
  deepEqual(destinationOf(['redis://:x@a:1'], undefined).login?.user, 'default');
  const message = 'two users or passwords are given';
  throws(() => destinationOf([url, 'redis://me:other@b:1'], undefined), { message });
  throws(() => destinationOf([url], undefined, { password: 'x' }), { message });
  throws(() => destinationOf(['a:1'], undefined, { user: 'me' }), /"me" has no password/);
});

test('no part of a URL is ignored, and errors never show the password', () => {
  const refused: Readonly<Record<string, RegExp>> = {
    'redis://me@a:1/0': /^"redis:\/\/…@a:1\/0" has a user without a password$/,
    'redis://me:%zz@a:1': /not percent-encoded/,
    'redis://:se@cret@a:99999': /^"redis:\/\/…@a:99999" is not the URL/,
    'redis://a:1/0?db=1': /more than a node and a keyspace/,
    'redis://a:1/0/1': /more than a node and a keyspace/,
    'redis://a:1#1': /more than a node and a keyspace/,
    'http://a:1': /not the URL of a node/,
    'a:1/1': /is not an address/,
  };
  for (const [url, message] of Object.entries(refused)) {
    throws(() => destinationOf([url], undefined), { code: 'BAD_OPTION', message });
  }
  throws(() => destinationOf(['rediss://a:1', 'redis://b:1'], undefined), { message: /with TLS/ });
  const message = 'two keyspaces are asked for: 2 and 1';
  throws(() => destinationOf(['redis://a:1/1'], '2'), { message });
});
