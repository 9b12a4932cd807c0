// Tests the commands with which one connection affects another. Both connections use the same
// address, so a supervisor or a load balancer gives them to different processes.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ReplyError } from '../../src/tools/client/reply-parser.ts';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';
import { until } from '../support/until.ts';

test('two connections to one address see one server', async (t) => {
  const cluster = await useSharedCluster(t);
  const pushes: string[] = [];
  const first = await cluster.connect(0, { protocol: 3, onPush: (push) => pushes.push(`${push}`) });
  const second = await cluster.connect(0);
  t.after(() => Promise.all([first.close(), second.close()]));
  const firstId = String(await first.send('CLIENT', 'ID'));
  const untilBlocked = () => {
    return until('the first connection is blocked', async () => {
      return / flags=b /.test(String(await second.send('CLIENT', 'LIST', 'ID', firstId)));
    });
  };

  await t.test('a push wakes a blocked pop', async () => {
    const popping = first.send('BLPOP', 'jobs', 0);
    await untilBlocked();
    equal(await second.send('RPUSH', 'jobs', 'one'), 1);
    equal(String(await popping), 'jobs,one');
  });

  await t.test('CLIENT UNBLOCK ends a blocked pop', async () => {
    const popping = first.send('BLPOP', 'jobs', 0);
    await untilBlocked();
    equal(await second.send('CLIENT', 'UNBLOCK', firstId), 1);
    equal(await popping, null);
  });

  await t.test('CLIENT TRACKING redirects invalidations', async () => {
    equal(await second.send('CLIENT', 'TRACKING', 'ON', 'REDIRECT', firstId), 'OK');
    equal(await second.send('GET', 'cached'), null);
    await first.send('SET', 'cached', 'new');
    await until('the invalidation arrives', () => pushes.includes('invalidate,cached'));
  });

  await t.test('a scan continues on the other connection', async () => {
    const keys = Array.from({ length: 200 }, (_, number) => `scanned:${number}`);
    await Promise.all(keys.map((key) => first.send('SET', key, 'x')));
    const found = new Set<string>();
    let cursor = '0';
    let pages = 0;
    do {
      const connection = pages++ % 2 === 0 ? first : second;
      const [next, page] = (await connection.send('SCAN', cursor)) as [Buffer, Buffer[]];
      for (const key of page) found.add(String(key));
      cursor = String(next);
    } while (cursor !== '0');
    ok(pages > 1);
    deepEqual(
      keys.filter((key) => !found.has(key)),
      [],
    );
  });

  await t.test('a change of a user applies at once', async () => {
    equal(await first.send('ACL', 'SETUSER', 'guest', 'on', '>secret'), 'OK');
    equal(await second.send('AUTH', 'guest', 'secret'), 'OK');
    equal(await second.send('RESET'), 'RESET');
    equal(await first.send('ACL', 'DELUSER', 'guest'), 1);
    const refusal = await second.send('AUTH', 'guest', 'secret');
    equal(refusal instanceof ReplyError && refusal.word, 'WRONGPASS');
  });
});
