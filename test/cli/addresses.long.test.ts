// Every command reaches a node through either of its ports, even if only that port is forwarded.

import { deepEqual, equal, match } from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { TestAuthority } from '../support/host/test-certificates.ts';
import { forwardPort } from '../support/network/port-forward.ts';
import { requires } from '../support/tools.ts';

async function succeed(args: readonly string[], env = {}): Promise<string> {
  const { code, stdout, stderr } = await runKvorum(args, { env });
  equal(code, 0, `${args.join(' ')}: ${stderr}`);
  return stdout;
}

test('--url accepts either forwarded port of a node', requires('openssl'), async (t) => {
  const authority = new TestAuthority();
  t.after(() => authority.remove());
  const { cert, key } = authority.issue('node');
  const env = {
    KVORUM_TLS: 'optional',
    KVORUM_TLS_CERT: cert,
    KVORUM_TLS_KEY: key,
    KVORUM_TLS_CA: authority.ca,
    KVORUM_PASSWORD: 'secret',
  };
  const cluster = await startCluster({ nodes: 1, env, owner: t });
  const node = cluster.nodes[0] as RunningNode;
  const redis = (await forwardPort(t, node.address)).address;
  const http = (await forwardPort(t, `127.0.0.1:${node.httpPort}`)).address;
  const client = { KVORUM_CA: authority.ca, KVORUM_PASSWORD: 'secret' };

  await t.test('Redis commands work through the HTTP port', async () => {
    await succeed(['put', 'a', 'one', '--url', `https://${http}/siblings`], client);
    equal(await succeed(['get', 'a', '--url', `:secret@${http}/siblings`]), 'one\n');
  });

  await t.test('HTTP commands work through the Redis port', async () => {
    match(await succeed(['status', '--url', `default:secret@${redis}`]), /^Healthy/m);
    const variables = { ...client, KVORUM_URL: `rediss://${redis}/siblings` };
    match(await succeed(['explain', 'a'], variables), /keyspace siblings/);
  });

  await t.test('a backup is made over TLS through either port', async () => {
    for (const [index, url] of [`rediss://${redis}`, `https://${http}`].entries()) {
      await succeed(['backup', join(cluster.directory, `backup-${index}`), '--url', url], client);
    }
  });

  await t.test('a backup is made and restored through the Redis port', async () => {
    const directory = join(cluster.directory, 'backup');
    await succeed(['backup', directory, '--url', `redis://${redis}`], client);
    const connection = await node.connect({ login: { user: 'default', password: 'secret' } });
    t.after(() => connection.close());
    await connection.send('SELECT', 'siblings');
    await connection.send('DEL', 'a');
    // The scheme names the wrong protocol for this port, which the command finds out.
    await succeed(['restore', directory, '--replace', '--url', `http://${redis}`], client);
    deepEqual(String(await connection.send('GET', 'a')), 'one');
  });

  await t.test('switching protocols does not replace a login', async () => {
    const anonymous = await node.connect();
    t.after(() => anonymous.close());
    for (const command of ['KV.HTTP', 'DBSIZE']) {
      match(JSON.stringify(await anonymous.send(command)), /NOAUTH/);
    }
    const { stderr } = await runKvorum(['get', 'a', '--url', `http://${http}`]);
    match(stderr, /LOGIN_REFUSED/);
  });

  await t.test('a refused login names the spaces in the password file', async () => {
    const file = join(cluster.directory, 'password');
    await writeFile(file, 'secret  \n');
    const withFile = { env: { KVORUM_PASSWORD_FILE: file } };
    const { stderr } = await runKvorum(['status', '--url', `http://${http}`], withFile);
    match(stderr, /LOGIN_REFUSED.*\n +why: +the password in \S+ has a space at its end/);
  });

  await t.test('get names the type of a document, and the command that reads it', async () => {
    const connection = await node.connect({ login: { user: 'default', password: 'secret' } });
    t.after(() => connection.close());
    equal(await connection.send('JSON.SET', 'bike', '$', '{}'), 'OK');
    const { code, stderr } = await runKvorum(['get', 'bike', '--url', redis], { env: client });
    match(stderr, /holds a JSON document.*\n.*redis-cli JSON\.GET KEY/);
    equal(code, 2);
  });
});
