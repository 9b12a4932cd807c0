// Tests the streaming responses of a real node behind nginx with a plain proxy_pass.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { type RunningNode, runKvorum, startCluster } from '../../support/cluster-fixture.ts';
import { freePorts } from '../../support/free-ports.ts';
import { call } from '../../support/sample-collections.ts';
import { requires, toolPath } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

/** Returns the address of the proxy. */
async function startNginx(t: TestContext, directory: string, node: RunningNode): Promise<string> {
  const address = `127.0.0.1:${await freePorts(1)}`;
  const modules = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];
  const configuration = `
    daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
    http {
      access_log off;
      ${modules.map((name) => `${name}_temp_path nginx-temp;`).join(' ')}
      server { listen ${address}; location / { proxy_pass ${node.httpUrl}; } }
    }`;
  await writeFile(join(directory, 'nginx.conf'), configuration);
  const child = spawn(toolPath('nginx'), ['-p', directory, '-c', 'nginx.conf'], {
    stdio: 'ignore',
  });
  t.after(() => child.kill('SIGKILL'));
  await until('nginx listens', () => fetch(`http://${address}/healthz`).catch(() => undefined));
  return address;
}

test('a node behind nginx', { ...requires('nginx'), timeout: 300_000 }, async (t) => {
  const cluster = await startCluster({ nodes: 1, owner: t });
  const node = cluster.nodes[0] as RunningNode;
  const redis = await node.connect();
  t.after(() => redis.close());
  const run = (command: string) => call(redis, ...command.split(' '));
  const address = await startNginx(t, cluster.directory, node);
  const headers = { authorization: 'Bearer any' };
  const { body } = await fetch(`http://${address}/redis/subscribe/news`, { headers });
  ok(body);
  const events = body.pipeThrough(new TextDecoderStream()).getReader();
  const receive = async (wanted: string) => {
    for (let text = ''; !text.includes(wanted);) {
      const { done, value } = await events.read();
      ok(!done, `the stream has ended before ${wanted}`);
      text += value;
    }
  };

  await t.test('a short event arrives', async () => {
    equal(await run('PUBLISH news hello'), 1);
    await receive('data: message,news,hello\n\n');
  });

  await t.test('export --follow resumes a file, which can be imported', async () => {
    const file = join(cluster.directory, 'changes');
    const follow = (login: string) => {
      const options = ['--cursor', `${file}.cursor`, '--url', `http://${login}@${address}`];
      return runKvorum([
        'export',
        file,
        '--follow',
        '--until-caught-up',
        '--keyspace=3',
        ...options,
      ]);
    };
    await run('ACL SETUSER reader on >secret ~* +@read +@connection +info');
    await run('SELECT 3');
    for (const command of ['MSET a 1 b 2', 'RENAME a c']) {
      await run(command);
      const { code, stderr } = await follow('reader:secret');
      equal(code, 0, stderr);
    }
    match((await follow('reader:wrong')).stderr, /LOGIN_REFUSED/);
    await run('MSET a later b later');
    const { code, stderr } = await runKvorum(['import', file, '--mirror', '--url', node.url]);
    equal(code, 0, stderr);
    deepEqual(await run('MGET a b c'), [null, '2', '1']);
  });

  await t.test('an idle event stream gets a comment before nginx would close it', async () => {
    await receive(': keep-alive\n\n');
    await events.cancel();
  });
});
