// Tests ACL users on three real nodes: a user that is created on one node exists on all nodes, with
// the same permissions on every API. Libraries of Redis functions reach new nodes as users do.

import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { Redis as IoRedis } from 'ioredis';
import { createClient } from 'redis';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import { ReplyError } from '../../src/tools/client/reply-parser.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { until } from '../support/until.ts';
import { STOCK } from './test-stock-library.ts';

const ADMIN = { user: 'default', password: 'first' };
const RULES = ['on', '>pä ss', '~app:*', '+@read', '+@write', '+@connection', '-keys', '+info'];
const DENIED_KEY =
  'NOPERM this user has no permissions to access one of the keys used as arguments';
/** Together with STOCK, this library reaches the total size limit. */
const LARGE_LIBRARY = `#!lua name=large
--${'ä'.repeat(130_000)}
redis.register_function('large', function() return 1 end)`;

const urlFor = ({ port }: RunningNode, login = 'alice:p%C3%A4%20ss') => {
  return `redis://${login}@127.0.0.1:${port}`;
};

test('users of a cluster', async (t) => {
  const cluster = await startCluster({
    nodes: 3,
    env: { KVORUM_PASSWORD: ADMIN.password },
    owner: t,
  });
  const [n1, n2, n3] = cluster.nodes as [RunningNode, RunningNode, RunningNode];
  const admin = await cluster.connect(0, { login: ADMIN });

  await t.test('unauthenticated clients are rejected', async () => {
    const anonymous = await cluster.connect(0);
    const replies = await Promise.all([
      anonymous.send('GET', 'app:1'),
      anonymous.send('INFO'),
      anonymous.send('AUTH', 'second'),
      anonymous.send('PING'),
    ]);
    const words = replies.map((reply) => (reply instanceof ReplyError ? reply.word : reply));
    deepEqual(words, ['NOAUTH', 'NOAUTH', 'WRONGPASS', 'NOAUTH']);
    await anonymous.close();
    equal((await fetch(`${n1.httpUrl}/v1/status`)).status, 401);
    equal((await fetch(`${n1.httpUrl}/healthz`)).status, 200);
    match(n1.log, /"user":"default",.*"way":"AUTH".*"event":"login failed"/);
  });

  await t.test('a user created on one node can log in on all nodes', async () => {
    equal(String(await admin.send('ACL', 'SETUSER', 'alice', ...RULES)), 'OK');
    const epoch = async () =>
      /current_epoch:\d+/.exec(String(await admin.send('CLUSTER', 'INFO')))?.[0];
    const before = await epoch();
    equal(String(await admin.send('ACL', 'SETUSER', 'alice', ...RULES)), 'OK');
    equal(await epoch(), before, 'setting the same rules again keeps the epoch');
    const io = new IoRedis(urlFor(n2));
    equal(await io.set('app:1', 'x'), 'OK');
    await rejects(io.get('other'), { message: DENIED_KEY });
    io.disconnect();
    const redis = await createClient({ url: urlFor(n3) }).connect();
    equal(await redis.get('app:1'), 'x');
    await rejects(redis.set('other', 'x'), { message: DENIED_KEY });
    redis.destroy();
    const kv = await connect({ nodes: [urlFor(n1)] });
    equal(String((await kv.get('app:1')).value), 'x');
    await rejects(kv.put('other', 'x'), { code: 'NOT_PERMITTED' });
    await kv.close();
    const wrong = connect({ nodes: [urlFor(n1, 'alice:wrong')], timeoutMs: 30_000 });
    await rejects(wrong, { code: 'LOGIN_REFUSED' });
  });

  await t.test('every API denies access to a key without permission', async () => {
    equal(String(await admin.send('SET', 'other', 'secret')), 'OK');
    const alice = await cluster.connect(1, { login: { user: 'alice', password: 'pä ss' } });
    const commands = [
      ...['GET other', 'SET other x', 'KV.GET other', 'KV.PUT other x', 'MGET app:1 other'],
      ...['MSET app:1 x other x', 'DEL other', 'EXISTS other', 'KV.EXPLAIN other'],
    ].map((line) => line.split(' ') as [string, ...string[]]);
    const replies = await Promise.all(commands.map((words) => alice.send(...words)));
    for (const [index, reply] of replies.entries()) {
      equal(
        reply instanceof ReplyError && reply.text,
        DENIED_KEY,
        (commands[index] ?? []).join(' '),
      );
    }
    const keys = await alice.send('KEYS', '*');
    match(keys instanceof ReplyError ? keys.text : '', /^NOPERM .* run the 'keys' command$/);
    await alice.close();
    const headers = { authorization: `Basic ${Buffer.from('alice:pä ss').toString('base64')}` };
    const at = (key: string) => `${n2.httpUrl}/v1/keyspaces/default/keys/${key}`;
    equal((await fetch(at('app:1'), { headers })).status, 200);
    for (const method of ['GET', 'HEAD', 'PUT', 'DELETE']) {
      equal((await fetch(at('other'), { headers, method })).status, 403, method);
    }
    const encoded = `${at(Buffer.from('other').toString('base64url'))}?encoding=base64url`;
    equal((await fetch(encoded, { headers })).status, 403);
    equal((await fetch(`${at('other')}/explanation`, { headers })).status, 403);
    equal((await fetch(`${n2.httpUrl}/metrics`, { headers })).status, 200);
    const token = Buffer.from('alice:pä ss').toString('base64');
    const redis = (path: string) => fetch(`${n2.httpUrl}/redis/${path}?_token=${token}`);
    deepEqual(await (await redis('get/app:1')).json(), { result: 'x' });
    deepEqual(await (await redis('get/other')).json(), { error: DENIED_KEY });
    equal((await redis('keys/*')).status, 403);
    equal((await fetch(`${n2.httpUrl}/redis/get/app:1`)).status, 401);
    equal((await fetch(`${n2.httpUrl}/redis/get/app:1`, { headers })).status, 401);
    equal((await fetch(`${n2.httpUrl}/v1/repairs`, { headers, method: 'POST' })).status, 403);
    equal(String(await admin.send('GET', 'other')), 'secret');
  });

  await t.test('a user can only use permitted channels', async () => {
    const rules = ['on', '>x', '+@pubsub', '+@connection', 'resetchannels', '&news:*'];
    equal(String(await admin.send('ACL', 'SETUSER', 'reader', ...rules)), 'OK');
    const DENIED = /^NOPERM this user has no permissions to access one of the channels/;
    const io = new IoRedis(urlFor(n2, 'reader:x'), { enableReadyCheck: false });
    const redis = createClient({ url: urlFor(n3, 'reader:x') });
    await redis.connect();
    const received: string[] = [];
    io.on('message', (channel, message) => received.push(`${channel} ${message}`));
    io.on('pmessage', (pattern, channel) => received.push(`${pattern} ${channel}`));
    for (const channel of ['other', 'news', '__keyspace@0__:app:1']) {
      await rejects(io.subscribe(channel), { message: DENIED }, channel);
      await rejects(io.subscribe('news:a', channel), { message: DENIED }, channel);
      await rejects(io.ssubscribe(channel), { message: DENIED }, channel);
      await rejects(redis.publish(channel, 'x'), { message: DENIED }, channel);
      await rejects(redis.sPublish(channel, 'x'), { message: DENIED }, channel);
    }
    // A pattern must appear literally in the rules, because it could match more channels than the
    // rules permit.
    for (const pattern of ['*', 'n*', 'news:a*']) {
      await rejects(io.psubscribe(pattern), { message: DENIED }, pattern);
    }
    equal(await redis.publish('news:a', 'nobody'), 0);
    await io.subscribe('news:a');
    await io.psubscribe('news:*');
    equal(await redis.publish('news:a', 'x'), 2);
    await until('both messages have arrived', () => received.length === 2);
    deepEqual(received.toSorted(), ['news:* news:a', 'news:a x']);
    io.disconnect();
    redis.destroy();
  });

  await t.test('the CLI logs in through the environment or the URL', async () => {
    const env = { KVORUM_USER: 'alice', KVORUM_PASSWORD: 'pä ss' };
    const got = await runKvorum(['get', 'app:1', '--url', n1.url], { env });
    equal(got.stdout, 'x\n');
    const status = ['status', '--json', '--url', n1.httpUrl.replace('//', '//default:first@')];
    equal((await runKvorum(status)).code, 0);
    const refused = await runKvorum(['leave', 'n3', '--url', n1.httpUrl], { env });
    match(refused.stderr, /error NOT_PERMITTED: the user "alice" has no permission for @admin/);
  });

  await t.test(
    'rules for Redis commands and databases also apply to KV commands and HTTP',
    async () => {
      const headers = { authorization: `Basic ${btoa('bob:x')}` };
      const statuses = async (rules: string) => {
        const words = `reset on nopass ~* +@all ${rules}`.split(' ');
        equal(String(await admin.send('ACL', 'SETUSER', 'bob', ...words)), 'OK');
        const requests = [
          'PUT 0/keys/b',
          'GET 0/keys/b',
          'DELETE 0/keys/b',
          'GET 0/keys',
          'GET 1/count',
        ];
        const allowed: string[] = [];
        for (const [method, path] of requests.map((each) => each.split(' '))) {
          const { status } = await fetch(`${n2.httpUrl}/v1/keyspaces/${path}`, { method, headers });
          allowed.push(status === 403 ? '-' : '+');
        }
        return allowed.join('');
      };
      equal(await statuses('-del'), '++-++');
      const bob = await cluster.connect(1, { login: { user: 'bob', password: 'x' } });
      const words = async (...lines: string[]) => {
        const replies = lines.map((line) =>
          bob.send(...(line.split(' ') as [string, ...string[]])),
        );
        return (await Promise.all(replies)).map((reply) =>
          reply instanceof ReplyError ? reply.word : 'ok',
        );
      };
      deepEqual(await words('KV.DEL b', 'KV.GET b'), ['NOPERM', 'ok']);
      equal(await statuses('-get -set -scan'), '--+-+');
      equal(await statuses('-select'), '++++-');
      equal(await statuses('db=1'), '----+');
      deepEqual(
        await words('GET b', 'SET b 1', 'KV.SCAN 0', 'SELECT default'),
        Array(4).fill('NOPERM'),
      );
      deepEqual(await words('SELECT 1', 'SET b 1', 'COPY b b DB 0'), ['ok', 'ok', 'NOPERM']);
      equal(((await bob.send('KV.KEYSPACES')) as unknown[]).length, 1);
      for (const path of [
        'keyspaces/0/digests',
        'keyspaces/0/copies',
        'hot-keys',
        'slow-commands',
      ]) {
        equal((await fetch(`${n2.httpUrl}/v1/${path}`, { headers })).status, 403, path);
      }
      await bob.close();
    },
  );

  await t.test('restarted and newly joined nodes have the users and functions', async () => {
    equal(String(await admin.send('FUNCTION', 'LOAD', STOCK)), 'stock');
    equal(String(await admin.send('FUNCTION', 'LOAD', LARGE_LIBRARY)), 'large');
    await admin.send('SET', 'shoes', '3');
    await cluster.kill(2);
    await cluster.restart(2);
    const back = await cluster.connect(2, { login: { user: 'alice', password: 'pä ss' } });
    equal(String(await back.send('GET', 'app:1')), 'x');
    await back.close();
    await cluster.join();
    for (const index of [2, 3]) {
      const redis = await cluster.connect(index, { login: ADMIN });
      equal(await redis.send('FCALL', 'left', '1', 'shoes'), 3);
      equal(await redis.send('FCALL', 'large', '0'), 1);
      await redis.close();
    }
    const joined = await cluster.connect(3, { login: { user: 'alice', password: 'pä ss' } });
    equal(String(await joined.send('GET', 'app:1')), 'x');
    equal(await admin.send('ACL', 'DELUSER', 'alice'), 1);
    const gone = await joined.send('GET', 'app:1');
    equal(gone instanceof ReplyError && gone.word, 'NOAUTH');
    await joined.close();
    match(n1.log, /"user":"default",.*"what":"ACL DELUSER alice","event":"admin act"/);
    equal(await admin.send('FUNCTION', 'FLUSH'), 'OK');
    const flushed = await admin.send('FCALL', 'left', '1', 'shoes');
    match(flushed instanceof ReplyError ? flushed.text : '', /Function not found/);
    // No test needs the migration to the new node.
    await cluster.kill(3);
  });

  await t.test('a new password on one node ends a lock-out on all nodes', async () => {
    equal(String(await admin.send('ACL', 'SETUSER', 'default', 'resetpass', '-@all')), 'OK');
    const status = async ({ httpUrl }: RunningNode, password: string) => {
      const headers = { authorization: `Bearer ${password}` };
      return (await fetch(`${httpUrl}/v1/status`, { headers })).status;
    };
    equal(await status(n2, ADMIN.password), 401);
    await cluster.kill(2);
    n3.env = { ...n3.env, KVORUM_PASSWORD: 'second' };
    await n3.start();
    await until('n2 has the new password', async () => (await status(n2, 'second')) === 200);
    equal(await status(n3, 'second'), 200);
    equal(await status(n3, ADMIN.password), 401);
  });
  await admin.close();
});
