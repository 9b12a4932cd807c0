import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { FastifyRequest } from 'fastify';
import { testAccess } from '../../../test/support/server/test-access.ts';
import { encodeUtf8 } from '../../base/byte-text.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import type { AccessControl } from '../../redis/auth/access-control.ts';
import { tokenHash } from '../../redis/auth/passwords.ts';
import { authenticate } from './route-rights.ts';

async function userOf(access: AccessControl, authorization: string): Promise<string | undefined> {
  const request = { headers: { authorization }, ip: '127.0.0.1', socket: {} } as FastifyRequest;
  return (await authenticate(request, access)).user?.name;
}

test('a valid bearer value is accepted even if it could be parsed in another way', async () => {
  const access = testAccess({ clock: nodeClock() });
  await access.setUser('alice', ['on', `#${tokenHash(encodeUtf8('voilà'))}`]);
  equal(await userOf(access, `Bearer ${btoa('alice:wrong')}`), undefined, 'no fallback to default');
  // Decoded as base64, "Og…" is ":…", and the second password is a known user with a wrong
  // password.
  for (const password of ['Ogre-on-the-bridge', btoa('alice:wrong'), encodeUtf8('et voilà')]) {
    await access.setUser('default', ['resetpass', `>${password}`]);
    equal(await userOf(access, `Bearer ${password}`), 'default', password);
  }
  for (const password of ['voilà', encodeUtf8('voilà')]) {
    equal(await userOf(access, `Bearer ${password}`), 'alice');
    equal(await userOf(access, `Bearer ${btoa(`alice:${password}`)}`), 'alice');
    equal(await userOf(access, `Basic ${btoa(`alice:${password}`)}`), 'alice');
  }
  equal(await userOf(access, `Bearer ${btoa('alice:wrong')}`), undefined);
  equal(access.failedLogins, 2, 'all parses of one header count as one attempt');
});

test('a password that default shares with another user logs in as default', async () => {
  const access = testAccess({ clock: nodeClock() });
  for (const name of ['alice', 'default']) await access.setUser(name, ['on', `#${tokenHash('x')}`]);
  equal(await userOf(access, 'Bearer x'), 'default');
});
