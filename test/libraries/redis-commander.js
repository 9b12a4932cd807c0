// redis-commander: shows keys and values; lists each key once per node unless the nodes set
// `redirect = "moved"`.

import { deepEqual, ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { setTimeout } from 'node:timers/promises';
import { ports } from './cluster.js';
import { freePort, untilAnswered } from './served-page.js';

const port = await freePort();
const program = 'node_modules/redis-commander/bin/redis-commander.js';
const redis = `--redis-host 127.0.0.1 --redis-port ${ports[0]}`;
const flags = `${redis} -a 127.0.0.1 -p ${port} --noload --nosave`;
const child = spawn(process.execPath, [program, ...flags.split(' ')], { stdio: 'ignore' });
process.on('exit', () => child.kill());
/**
 * `at` builds the path from the connection id, which changes when redis-commander detects that the
 * server is a cluster.
 */
const ask = async (at, init) => {
  for (;;) {
    const base = `http://127.0.0.1:${port}`;
    const { connections } = await (await untilAnswered(`${base}/connections`)).json();
    for (const { conId } of connections) {
      const response = await untilAnswered(`${base}/${at(conId)}`, init);
      if (response.ok) return response.json();
    }
    await setTimeout(100);
  }
};
const set = { method: 'POST', body: new URLSearchParams({ cmd: 'SET shown:1 hello' }) };
deepEqual(await ask((id) => `apiv2/exec/${id}`, set), { data: 'OK' });
const { data } = await ask((id) => `apiv2/keystree/${id}/shown:`);
ok(data.some(({ keyName, rel }) => keyName === '1' && rel === 'string'));
const { value, ttl } = await ask((id) => `apiv2/key/${id}/shown:1`);
deepEqual({ value, ttl }, { value: 'hello', ttl: -1 });
child.kill();
