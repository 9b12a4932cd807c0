// Tests that depend on the version of Node.js. installed-package.long.test.ts runs them on others.

import { equal, ok } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';
import { until } from '../support/until.ts';
import { SLOW_SCRIPT, SLOW_SCRIPT_RESULT } from './slow-script.ts';

test('the nodes run on the chosen Node.js', async (t) => {
  const cluster = await useSharedCluster(t);
  const node = process.env.TESTED_NODE ?? process.execPath;
  const version = execFileSync(node, ['--version'], { encoding: 'utf8' }).trim();
  const page = await (await fetch(`${cluster.endpoint(0).httpUrl}/metrics`)).text();
  ok(page.includes(`version="${version}"`), `the metrics do not name ${version}`);
});

test('a blocked client gets the result of a slow script', async (t) => {
  const cluster = await useSharedCluster(t);
  const [waiter, writer] = await Promise.all([cluster.connect(0), cluster.connect(1)]);
  t.after(() => Promise.all([waiter.close(), writer.close()]));
  const popped = waiter.send('BLPOP', 'sums', '0').catch((error) => error);
  await until('the client waits', async () => {
    return String(await writer.send('CLIENT', 'LIST')).includes('cmd=blpop');
  });
  equal(await writer.send('EVAL', SLOW_SCRIPT, '1', 'sums'), SLOW_SCRIPT_RESULT);
  equal(String(await popped), `sums,${SLOW_SCRIPT_RESULT}`);
});
