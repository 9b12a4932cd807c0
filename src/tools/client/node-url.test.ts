import { deepEqual, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { parseDestination } from './node-url.ts';

test("a URL gives a node's address and the keyspace", () => {
  const cases: readonly (readonly [url: string, address: string, keyspace?: string])[] = [
    ['127.0.0.1:7001', '127.0.0.1:7001'],
    ['redis://127.0.0.1:7001/', '127.0.0.1:7001'],
    ['redis://127.0.0.1:7001/1', '127.0.0.1:7001', '1'],
    ['redis://[::1]/siblings', '[::1]:6379', 'siblings'],
    ['rediss://a:1/2', 'a:1', '2'],
    ['a:1/1', 'a:1', '1'],
    ['http://a:8001', 'a:8001'],
    ['https://a/carts', 'a:443', 'carts'],
  ];
  for (const [url, address, keyspace] of cases) {
    const destination = {
      addresses: [address],
      keyspace,
      isEncrypted: /^(rediss|https)/.test(url),
    };
    deepEqual(parseDestination([url], undefined), { ...destination, login: undefined });
  }
  deepEqual(parseDestination(['redis://a:1/2', 'b:1'], '2').keyspace, '2');
});

test('a URL may have a password, the same for all nodes', () => {
  const login = { user: 'me', password: 'p@ss/ wörd' };
  const url = 'redis://me:p%40ss%2F%20w%C3%B6rd@a:1';
  deepEqual(parseDestination([url, 'b:1'], undefined).login, login);
  deepEqual(parseDestination(['a:1'], undefined, login).login, login);
  deepEqual(parseDestination([url], undefined, login).login, login);
  deepEqual(parseDestination(['redis://:x@a:1'], undefined).login?.user, 'default');
  const message = 'conflicting users or passwords were specified';
  throws(() => parseDestination([url, 'redis://me:other@b:1'], undefined), { message });
  throws(() => parseDestination([url], undefined, { password: 'x' }), { message });
  throws(() => parseDestination(['a:1'], undefined, { user: 'me' }), /"me" has no password/);
});

test('no part of a URL is ignored, and errors never show the password', () => {
  const refused: Readonly<Record<string, RegExp>> = {
    'redis://me@a:1/0': /^"redis:\/\/…@a:1\/0" has a user without a password$/,
    'redis://me:%zz@a:1': /not percent-encoded/,
    'redis://:se@cret@a:99999': /^"redis:\/\/…@a:99999" is not the URL/,
    'redis://a:1/0?db=1': /more than a node address and a keyspace/,
    'redis://a:1/0/1': /more than a node address and a keyspace/,
    'redis://a:1#1': /more than a node address and a keyspace/,
    'ftp://a:1': /not the URL of a node/,
    'me:secret@a:99999': /^"…@a:99999" is not the URL/,
    a: /is not an address/,
  };
  for (const [url, message] of Object.entries(refused)) {
    throws(() => parseDestination([url], undefined), { code: 'BAD_OPTION', message });
  }
  throws(() => parseDestination(['rediss://a:1', 'redis://b:1'], undefined), {
    message: /use TLS/,
  });
  const message = 'conflicting keyspaces: 2 and 1';
  throws(() => parseDestination(['redis://a:1/1'], '2'), { message });
});
