import { deepEqual, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { readNodeConfig } from './node-config.ts';

async function readPorts(flags: Record<string, unknown>, environment = {}): Promise<string[]> {
  const { sentinel } = await readNodeConfig(flags, environment);
  return sentinel.ports.map(({ role, port }) => `${role} ${port}`);
}

test('the ports follow the client port, unless they are set or turned off', async () => {
  deepEqual(await readPorts({}), ['sentinel 10001', 'replica 11001']);
  deepEqual(await readPorts({ sentinelPort: '26379', replicaPort: 'off' }), ['sentinel 26379']);
});

test('a port is requested by its own setting, and by sentinel-no-auth', async () => {
  const listRequested = async (flags: Record<string, unknown>) => {
    const { sentinel } = await readNodeConfig(flags, {});
    return sentinel.ports.flatMap(({ isRequested, port }) => (isRequested ? port : []));
  };
  deepEqual(await listRequested({}), []);
  deepEqual(await listRequested({ sentinelNoAuth: true }), [10_001]);
  deepEqual(await listRequested({ sentinelPort: 'on', replicaPort: 'true' }), [10_001, 11_001]);
});

test('a default port gives way to the other ports of the cluster', async () => {
  deepEqual(await readPorts({ peer: '127.0.0.1:10001' }), ['replica 11001']);
  deepEqual(await readPorts({ listen: '127.0.0.1:62000' }), ['sentinel 65000']);
  const cluster = 'n1=127.0.0.1:7001,n2=127.0.0.1:10001';
  deepEqual(await readPorts({ cluster, nodeId: 'n1' }), []);
});

test('a default port gives way to processes, seeds, and members under another name', async () => {
  deepEqual(await readPorts({ peer: '127.0.0.1:9981', processes: '2' }), ['replica 11001']);
  deepEqual(await readPorts({ join: '127.0.0.1:11001', nodeId: 'n2' }), ['sentinel 10001']);
  const cluster = 'n1=127.0.0.1:7001,n2=localhost:10001';
  deepEqual(await readPorts({ cluster, nodeId: 'n1' }), []);
  await rejects(readPorts({ sentinelPort: '7011', processes: '2' }), /which another server/);
});

test('a Kubernetes service named kvorum-sentinel is not a setting', async () => {
  const environment = { KVORUM_SENTINEL_PORT: 'tcp://10.0.0.1:26379' };
  deepEqual(await readPorts({}, environment), ['sentinel 10001', 'replica 11001']);
});

test('ports that cannot work are rejected', async () => {
  for (const sentinelPort of ['0', '65536', '1e3', 'localhost:26379']) {
    await rejects(readPorts({ sentinelPort }), /--sentinel-port is ".*", not a port/);
  }
  await rejects(readPorts({ replicaPort: 'on', listen: '127.0.0.1:62000' }), /above 65535/);
  await rejects(readPorts({ replicaPort: '8001' }), /which another server/);
  await rejects(readPorts({ sentinelPort: '6000', replicaPort: '6000' }), /which another server/);
  await rejects(readPorts({ sentinelPort: 'off', sentinelNoAuth: true }), /this node has none/);
});
