// Tests on real nodes that the status, /readyz, safe-to-stop, the console and the shipped alerts
// agree about a disk that fails and a member that stops.

import { deepEqual, equal, match } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { Browser } from '../../support/browser.ts';
import { type RunningNode, runKvorum, startCluster } from '../../support/cluster-fixture.ts';
import { metricLinesOf, metricsOf } from '../../support/node-metrics.ts';
import { listFiringAlerts } from '../../support/prometheus.ts';
import { requires, toolPath } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

function untilListed(node: RunningNode, ...expected: readonly string[]) {
  return until(`${node.name} lists ${expected.join(' and ') || 'nothing'}`, async () => {
    const listed = (await metricLinesOf(node)).flatMap((line) => {
      return /^kvorum_condition\{kind="(.*?)",name="(.*?)"/.exec(line)?.slice(1).join(' ') ?? [];
    });
    return listed.join() === expected.join();
  });
}

test('all views of the health agree', requires('promtool'), async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const [n1, n2, n3] = cluster.nodes as [RunningNode, RunningNode, RunningNode];
  const askN2 = (...args: string[]) => runKvorum([...args, '--url', n2.httpUrl]);

  await t.test('a healthy cluster raises no alert', async () => {
    for (const node of cluster.nodes) await untilListed(node);
    equal((await metricsOf(n2))('kvorum_healthy'), 1);
    equal((await metricsOf(n2))('kvorum_certificate_ends_timestamp_seconds', -1), -1);
    deepEqual(await listFiringAlerts(cluster.nodes), []);
  });

  await t.test('an idle node cannot write to its disk', async () => {
    execFileSync('prlimit', ['--pid', String(n1.pid), '--fsize=1']);
    await untilListed(n2, 'disk-failing n1');
    const { stdout } = await askN2('status');
    match(stdout, /^n1 +up, disk failing /m);
    match(stdout, /^Degraded: 3 of 3 nodes up, every slot is served\n {2}the disk of n1 fails: /m);
    equal((await fetch(`${n1.httpUrl}/readyz`)).status, 503);
    equal((await fetch(`${n2.httpUrl}/readyz`)).status, 200);
    match((await askN2('safe-to-stop', 'n3')).stdout, /^n3 must stay: .*the disk of n1 fails$/m);
    equal((await askN2('safe-to-stop', 'n1', '--wait')).code, 0);
    deepEqual(await listFiringAlerts([n2]), ['KvorumStorageFailed']);
  });

  await t.test('the console shows the same condition', requires('chromium'), async (t) => {
    const browser = await Browser.start(toolPath('chromium'));
    t.after(() => browser.close());
    await browser.open(n3.httpUrl);
    for (const text of ['Degraded', 'the disk of n1 fails', 'Disk failing']) {
      await browser.waitForText(text);
    }
  });

  await t.test('a member that was stopped raises an alert without being scraped', async () => {
    await cluster.kill(0);
    await cluster.restart(0);
    await untilListed(n2);
    await cluster.kill(2, 'SIGTERM');
    await untilListed(n2, 'down n3');
    deepEqual(await listFiringAlerts([n2]), ['KvorumNodeDown']);
  });
});
