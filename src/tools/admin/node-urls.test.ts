import { equal, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { parseNodeUrl, withProtocol } from './node-urls.ts';

test('a URL may name a user without a password, who is kept for the other protocol', async () => {
  const url = await parseNodeUrl('http://ann@127.0.0.1:8001', 1_000);
  equal(withProtocol(url, 'redis', '127.0.0.1:7001').href, 'redis://ann@127.0.0.1:7001/');
});

test('a URL of another protocol is rejected', async () => {
  await rejects(parseNodeUrl('ftp://ann@127.0.0.1:8001', 1_000), { code: 'BAD_OPTION' });
});
