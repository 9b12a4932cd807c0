// Runs a shop on real nodes in two data centers, through a cut between them. The program checks its
// own sessions, cart and counter (test/libraries/data-centers/shop.js).

import { equal } from 'node:assert/strict';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { startCluster } from '../../src/tools/testing/start-cluster.ts';
import { installLibraries } from '../support/install-libraries.ts';

const DATA_CENTERS = { east: 3, west: 3 };

test('sessions, a cart and a counter are served on both sides of a cut, and merge', async (t) => {
  const program = join(installLibraries(t), 'data-centers/shop.js');
  const cluster = await startCluster({
    dataCenters: DATA_CENTERS,
    delayMs: 40,
    keyspaces: [{ number: 0, name: 'default', n: DATA_CENTERS, preset: 'active-active' }],
  });
  t.after(() => cluster.stop());
  const urls = Object.keys(DATA_CENTERS).map((name) => {
    return String(cluster.nodes.find(({ dataCenter }) => dataCenter === name)?.url);
  });
  const shop = fork(program, urls, { stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
  t.after(() => shop.kill('SIGKILL'));
  shop.on('message', async (fault: 'cut' | 'heal') => {
    await (fault === 'cut' ? cluster.isolate('west') : cluster.heal());
    if (shop.connected) shop.send('done');
  });
  const closed = once(shop, 'close');
  const stderr = await text(shop.stderr as NodeJS.ReadableStream);
  equal((await closed)[0], 0, stderr);
});
