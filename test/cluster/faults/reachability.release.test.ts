// Tests what nodes tell their operator when they cannot talk to each other, and that a node which
// cannot be reached does not become a member.

import { deepEqual, doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { EventsResponse } from '../../../src/server/api/reports.ts';
import type { StatusResponse } from '../../../src/server/api/status.ts';
import type { ClusterNode } from '../../../src/tools/testing/start-cluster.ts';
import { Browser } from '../../support/browser.ts';
import { addressOf, RunningNode, runKvorum, startCluster } from '../../support/cluster-fixture.ts';
import { freePorts } from '../../support/free-ports.ts';
import { TestAuthority } from '../../support/host/test-certificates.ts';
import { networkLab } from '../../support/network/network-lab.ts';
import { startTestCluster } from '../../support/test-cluster.ts';
import { requires, toolPath } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

const HARMFUL_ADVICE = /recover|replace|--lost|declare/i;

test('a node that is cut off sends its operator to the other nodes', async (t) => {
  const cluster = await startTestCluster(t, { nodes: 3 });
  const [n1, n2] = cluster.nodes as [ClusterNode, ClusterNode];
  await cluster.isolate(n1);

  await t.test('in its status, its metrics and its errors', async () => {
    const { code, stdout } = await runKvorum(['status', '--url', n1.httpUrl]);
    equal(code, 3);
    match(stdout, /^n2 +unreachable /m);
    match(stdout, /^Unhealthy: 1 of 3 nodes reachable from n1, .* refused on this node$/m);
    match(stdout, new RegExp(`may be cut off.*kvorum status --url ${n2.host}:${n2.port}`));
    doesNotMatch(stdout, HARMFUL_ADVICE);
    doesNotMatch(stdout, /^Data:/m);
    const metrics = await fetchText(`${n1.httpUrl}/metrics`);
    match(metrics, /^kvorum_in_minority 1$/m);
    match(metrics, /^kvorum_members_unreachable{cause="network"} 2$/m);
    match(await fetchText(`${n1.httpUrl}/readyz`), /may be cut off/);
    match(await fetchText(`${n2.httpUrl}/metrics`), /^kvorum_in_minority 0$/m);
    await until('the latest events of both nodes report their outages', async () => {
      const { events }: EventsResponse = JSON.parse(await fetchText(`${n1.httpUrl}/v1/events`));
      return ['n2', 'n3'].every((name) => {
        const latest = events.find(({ text }) => text.startsWith(name));
        return latest?.text === `${name} became unreachable`;
      });
    });
    for (const query of ['', '?lost=n2,n3']) {
      const refusal = await fetchText(`${n1.httpUrl}/v1/recovery${query}`, 'POST');
      match(refusal, /first run kvorum status on the other nodes.*recover/);
    }
  });

  await t.test('in its console, which outlives the node', requires('chromium'), async (t) => {
    const browser = await Browser.start(toolPath('chromium'));
    t.after(() => browser.close());
    await browser.open(n1.httpUrl);
    await browser.waitForText('n1 may be cut off');
    await browser.waitForText('Too few nodes report');
    // The events load separately, and they record the refused requests of the previous test.
    const ownRequest = 'User default requested POST /v1/recovery';
    await browser.waitForText(ownRequest);
    const text = (await browser.text()).replaceAll(ownRequest, '');
    doesNotMatch(text, HARMFUL_ADVICE);
    doesNotMatch(text, /(is|went) down|The nodes reject/);
    const link = browser.page.getByRole('link', { name: 'Console of n2' });
    equal(await link.getAttribute('href'), `${n2.httpUrl}/`);
    await cluster.kill(n1);
    await browser.waitForText('2 of 3 nodes are up');
  });
});

test('the status names a different secret, cluster name and certificate', async (t) => {
  const authority = new TestAuthority();
  const port = await freePorts(4);
  const members = [0, 1, 2, 3].map((index) => `n${index + 1}=${addressOf(port + index)}`);
  const good = authority.issue('good');
  const misnamed = authority.issue('misnamed', { hosts: 'IP:127.0.0.2' });
  const common = [
    ['--cluster', members.join(',')],
    ['--tls-ca', authority.ca, '--tls-cert', good.cert, '--tls-key', good.key],
    await createSecretFlags(t, 'a'),
  ].flat();
  const misnamedFlags = ['--tls-cert', misnamed.cert, '--tls-key', misnamed.key];
  const mistakes = [
    [],
    await createSecretFlags(t, 'b'),
    ['--cluster-name', 'other'],
    misnamedFlags,
  ];
  const nodes = mistakes.map((mistake, index) => {
    const flags = [...common, ...mistake];
    return new RunningNode(`n${index + 1}`, port + index, authority.folder, { flags });
  });
  t.after(async () => {
    await Promise.all(nodes.map((node) => node.kill('SIGKILL')));
    authority.remove();
  });
  await Promise.all(nodes.map((node) => node.start()));
  const causes = [
    /reach n2 .* different cluster secret/,
    /reach n3 .* different cluster name/,
    /reach n4 .* certificate is for another address/,
  ];
  await until('the status names all causes', async () => {
    const flags = ['--url', `rediss://${addressOf(port)}`, '--ca', authority.ca];
    const { stdout } = await runKvorum(['status', ...flags]);
    return causes.every((cause) => cause.test(stdout));
  });

  const mismatch = /is for IP Address:127.0.0.2, not for the address 127.0.0.1/;
  match(nodes[3]?.log ?? '', mismatch);
  equal((await runKvorum(['config', 'check', ...common])).code, 0);
  const { code, stderr } = await runKvorum(['config', 'check', ...common, ...misnamedFlags]);
  match(stderr, mismatch);
  equal(code, 2);
});

test('a node joins only when it can be reached', async (t) => {
  const secret = await createSecretFlags(t, 'a');
  const cluster = await startCluster({ nodes: 1, owner: t, flags: secret });
  const seed = cluster.nodes[0] as RunningNode;
  const port = await freePorts(1);
  const createNode = (...mistake: string[]) => {
    const flags = ['--listen', addressOf(port), '--join', seed.address, ...secret, ...mistake];
    const node = new RunningNode('n2', port, cluster.directory, { flags });
    t.after(() => node.kill('SIGKILL'));
    return node;
  };
  const mistakes = [
    [['--advertise', '127.0.0.9'], /n1 cannot reach n2 at 127\.0\.0\.9:/],
    [await createSecretFlags(t, 'b'), /different cluster secret/],
  ] as const;
  for (const [mistake, cause] of mistakes) {
    const node = createNode(...mistake);
    const started = Promise.allSettled([node.start()]);
    await until('the node names the cause', () => cause.test(node.log));
    await node.kill('SIGKILL');
    equal((await started)[0].status, 'rejected');
    deepEqual(await listMembers(seed), ['n1']);
  }
  const node = createNode();
  await node.start();
  await seed.sees(2);
  await node.kill('SIGKILL');
});

test('on separate machines', requires('network namespaces with VXLAN'), async (t) => {
  const lab = await networkLab(t, 3);
  const cluster = await startCluster({ nodes: 3, owner: t, sites: lab.sites });
  const n1 = cluster.nodes[0] as RunningNode;

  await t.test('a node cannot join at a loopback address', async () => {
    const flags = ['--node-id', 'n4', '--data', join(cluster.directory, 'n4')];
    const addresses = ['--listen', addressOf(await freePorts(1)), '--join', n1.address];
    const { code, stderr } = await runKvorum(['start', ...flags, ...addresses]);
    match(stderr, /cannot reach n4 at 127\.0\.0\.1:.*loopback.*--listen/s);
    equal(code, 2);
    deepEqual(await listMembers(n1), ['n1', 'n2', 'n3']);
  });

  await t.test('a node that only others reach is not reported as down', async () => {
    lab.blockLink(0, 2);
    await until('n1 finds n3 unreachable', async () => {
      const { isInMinority, members } = await fetchStatus(n1);
      return !isInMinority && members[2]?.outage?.state === 'unreachable';
    });
  });
});

test('start --port suggests --listen', async () => {
  ok((await runKvorum(['start', '--port=7001'])).stderr.includes('Did you mean --listen'));
});

async function createSecretFlags(t: TestContext, letter: string): Promise<string[]> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-secret-'));
  t.after(() => rm(directory, { recursive: true }));
  const path = join(directory, 'secret');
  await writeFile(path, letter.repeat(32));
  return ['--cluster-secret-file', path];
}

async function fetchText(url: string, method = 'GET'): Promise<string> {
  return (await fetch(url, { method })).text();
}

async function fetchStatus({ httpUrl }: RunningNode): Promise<StatusResponse> {
  return JSON.parse(await fetchText(`${httpUrl}/v1/status`));
}

async function listMembers(node: RunningNode): Promise<string[]> {
  return (await fetchStatus(node)).members.map(({ name }) => name);
}
