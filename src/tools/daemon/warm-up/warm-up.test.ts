import { deepEqual, equal, ok } from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type TestContext, test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { until } from '../../../../test/support/until.ts';
import type { LogFields } from '../../../base/host/host.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import { PlacedTopology } from '../../../cluster/topology/placed-topology.ts';
import { writeIdentity } from '../../../parts/storage/open-engine.ts';
import { readNodeConfig } from '../../config/node-config.ts';
import { MemoryDisk } from './memory-host.ts';
import { rehearse } from './rehearsal.ts';
import { ScratchNode } from './scratch-node.ts';
import { type WarmUpOptions, warmUp } from './warm-up.ts';

/**
 * Returns the options of the first of three members, of which `running` others listen, and answer
 * /readyz with `status`.
 */
async function prepareMember(t: TestContext, running: number, status = 200) {
  const { SKIP_KVORUM_WARM_UP: skip = '' } = process.env;
  process.env.SKIP_KVORUM_WARM_UP = '';
  t.after(() => Object.assign(process.env, { SKIP_KVORUM_WARM_UP: skip }));
  const servers = [0, 1, 2].map(() => {
    return createServer((_, response) => response.writeHead(status).end()).listen(0, '127.0.0.1');
  });
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  for (const [index, server] of servers.entries()) {
    if (index === 0 || index > running) server.close();
    t.after(() => void server.close());
  }
  const cluster = 'n1=127.0.0.1:7001,n2=127.0.0.1:7002,n3=127.0.0.1:7003';
  const { member, topology } = await readNodeConfig({ nodeId: 'n1', cluster }, {});
  const members = topology.members.map((each, index) => {
    const address = `127.0.0.1:${ports[index]}` as typeof each.peerAddress;
    return { ...each, peerAddress: address, httpAddress: address };
  });
  const disk = new MemoryDisk();
  const owner = { clusterId: topology.clusterId, nodeId: member.id };
  await writeIdentity(disk, { ...owner, incarnation: 1, closedAt: undefined });
  const lines: (LogFields | undefined)[] = [];
  const onBegin = t.mock.fn<() => void>();
  const options: WarmUpOptions = {
    topology: new PlacedTopology({ ...topology, members }),
    name: member.name,
    disk,
    log: { ...silentLog, debug: (_, fields) => lines.push(fields) },
    memoryBytes: undefined,
    onBegin,
  };
  return { options, lines, onBegin, servers };
}

test('every command of a rehearsal succeeds, and its nodes leave nothing behind', async (t) => {
  // The timers of the scratch nodes do not keep the process alive.
  const awake = setInterval(() => undefined, 1_000);
  t.after(() => clearInterval(awake));
  const { start } = ScratchNode;
  const nodes: WeakRef<object>[] = [];
  const spy = t.mock.method(ScratchNode, 'start', async (...args: Parameters<typeof start>) => {
    const started = await start(...args);
    nodes.push(new WeakRef(started.node));
    return started;
  });
  const counts = { requests: 0, errorReplies: 0 };
  await rehearse({ rounds: 1, signal: new AbortController().signal, counts });
  deepEqual(counts, { requests: 600, errorReplies: 0 });
  equal(nodes.length, 3);
  spy.mock.resetCalls();
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  await until('the scratch nodes are collected', () => {
    collect();
    return nodes.every((node) => node.deref() === undefined);
  });
});

for (const [situation, running, change] of [
  ['the running members lack a quorum without it', 1, {}],
  ['no other member runs', 0, {}],
  ['it has little memory', 2, { memoryBytes: 64 * 2 ** 20 }],
] as const) {
  test(`a node does not rehearse if ${situation}`, async (t) => {
    const { options, onBegin } = await prepareMember(t, running);
    equal(await warmUp({ ...options, ...change }), false);
    equal(onBegin.mock.callCount(), 0);
  });
}

test('a node with an empty disk starts its threads, but does not rehearse', async (t) => {
  const { options, onBegin } = await prepareMember(t, 2);
  equal(await warmUp({ ...options, disk: new MemoryDisk() }), false);
  equal(onBegin.mock.callCount(), 1);
});

test('a node with an empty disk rehearses if its cluster scales itself', async (t) => {
  const { options } = await prepareMember(t, 2);
  const topology = new PlacedTopology({
    ...options.topology,
    keyspaces: options.topology.local,
    wanted: 3,
  });
  equal(await warmUp({ ...options, topology, disk: new MemoryDisk() }), true);
});

test('a node does not rehearse while the other members are starting too', async (t) => {
  const { options } = await prepareMember(t, 2, 503);
  equal(await warmUp(options), false);
});

test('the loss of the quorum ends the rehearsal', async (t) => {
  const { options, lines, onBegin, servers } = await prepareMember(t, 2);
  onBegin.mock.mockImplementation(() => void servers[2]?.close());
  await warmUp(options);
  equal(lines[0]?.isCutShort, true);
});

test('a node rehearses beside a quorum, and starts even if that fails', async (t) => {
  const { options } = await prepareMember(t, 2);
  t.mock.method(ScratchNode, 'start', () => Promise.reject(new Error('out of memory')));
  const info = t.mock.fn<typeof silentLog.info>();
  await warmUp({ ...options, log: { ...silentLog, info } });
  ok(info.mock.calls.some(({ arguments: [, fields] }) => fields?.why === 'out of memory'));
});
