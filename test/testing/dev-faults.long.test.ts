// Injects faults into `kvorum dev` from the console and the command line, and checks who may do so.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { DevResponse } from '../../src/server/api/dev.ts';
import type { SessionResponse } from '../../src/server/api/session.ts';
import { Browser } from '../support/browser.ts';
import { PROGRAM, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { untilNothingIsLeft } from '../support/leftovers.ts';
import { requires, toolPath } from '../support/tools.ts';
import { until } from '../support/until.ts';

const USERS = 'user default on nopass ~* &* +@all\nuser viewer on >secret ~* +@read +info\n';

test('faults in kvorum dev', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-faults-'));
  const aclFile = join(directory, 'users.acl');
  await writeFile(aclFile, USERS);
  const port = await freePorts(2);
  const httpUrl = `http://127.0.0.1:${port + 1_000}`;
  const flags = ['--nodes', '2', '--port', String(port), '--data', directory];
  const dev = spawn(process.execPath, [PROGRAM, 'dev', ...flags], {
    env: { ...process.env, KVORUM_ACL_FILE: aclFile },
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const closed = once(dev, 'close');
  t.after(async () => {
    dev.kill('SIGTERM');
    await closed;
    await rm(directory, { recursive: true });
  });
  let output = '';
  dev.stdout.on('data', (text) => (output += text));
  await until('the cluster is ready', () => /^ready$/m.test(output));
  const run = (...words: string[]) => runKvorum(['dev', ...words, '--data', directory]);
  const urlFile = join(directory, 'control-url');
  const url = await readFile(urlFile, 'utf8');
  const listNodes = async () => {
    const response = await fetch(url, { method: 'POST', body: '{"action":"status"}' });
    return ((await response.json()) as DevResponse).nodes;
  };

  await t.test('only the owner of the data and administrators learn the secret', async () => {
    equal((await stat(urlFile)).mode & 0o077, 0);
    equal((await sessionOf(httpUrl)).devControlUrl, url);
    const viewer = await sessionOf(httpUrl, { authorization: `Basic ${btoa('viewer:secret')}` });
    deepEqual([viewer.user, viewer.devControlUrl], ['viewer', undefined]);
    equal((await sessionOf(httpUrl, { origin: 'http://other.test' })).devControlUrl, undefined);
  });

  await t.test('a request without the secret, or from a foreign page, does nothing', async () => {
    const kill = { method: 'POST', body: '{"action":"kill","node":"n1"}' };
    equal((await fetch(new URL(`/${'0'.repeat(32)}`, url), kill)).status, 403);
    for (const origin of ['http://other.test', 'null', 'http://127.0.0.1']) {
      equal((await fetch(url, { ...kill, headers: { origin } })).status, 403);
    }
    for (const body of ['', '{', 'null', kill.body.padEnd(5_000)]) {
      equal((await fetch(url, { method: 'POST', body })).status, 400);
    }
    ok((await listNodes()).every(({ state }) => state === 'running'));
  });

  await t.test('the console splits, heals and pauses', requires('chromium'), async (t) => {
    const browser = await Browser.start(toolPath('chromium'));
    t.after(() => browser.close());
    await browser.open(`${httpUrl}/#/faults`);
    await browser.page.setViewportSize({ width: 375, height: 800 });
    const kill = await browser.page.getByRole('button', { name: 'Kill' }).first().boundingBox();
    ok(kill !== null && kill.x + kill.width <= 375, 'the buttons fit on a phone');
    await browser.click('Right');
    await browser.click('Split the network');
    await until('the split', async () => (await listNodes())[0]?.cutOffFrom.includes('n2'));
    // The first button is that of the node which has served the page.
    await browser.click('Pause');
    await browser.waitForText('Paused');
    await browser.click('Resume');
    await browser.click('Heal the network');
    await until(
      'the end of the split',
      async () => (await listNodes())[0]?.cutOffFrom.length === 0,
    );
  });

  await t.test('the command line works while no node runs', async () => {
    match((await run('pause', 'n1')).stdout, /^n1 +\S+ +paused/m);
    equal(JSON.parse((await run('kill', 'n2', '--json')).stdout).nodes[1].state, 'killed');
    match((await run('delay', 'n1', '20ms')).stdout, /^n1 .* 20 ms$/m);
    const { code, stderr } = await run('isloate', 'n1');
    match(stderr, /Did you mean isolate/);
    equal(code, 2);
  });

  await t.test('a paused node stops when kvorum dev is killed', requires('linux'), async () => {
    dev.kill('SIGKILL');
    await untilNothingIsLeft(directory);
    match((await run('heal')).stderr, /no kvorum dev is running/);
  });
});

test('a node of kvorum start offers no faults, even under the name of a dev cluster', async (t) => {
  const { nodes } = await startCluster({ nodes: 1, owner: t, flags: ['--cluster-name', 'dev'] });
  const { isAdmin, devControlUrl } = await sessionOf(nodes[0]?.httpUrl as string);
  deepEqual([isAdmin, devControlUrl], [true, undefined]);
});

async function sessionOf(httpUrl: string, headers = {}): Promise<SessionResponse> {
  return (await (await fetch(`${httpUrl}/v1/session`, { headers })).json()) as SessionResponse;
}
