// Tests the ports for Sentinel clients on real nodes: shared by processes, switched off, taken by
// another program, and on a node without a quorum.

import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { Redis } from 'ioredis';
import { REPLICA_OFFSET, SENTINEL_OFFSET } from '../../src/tools/config/sentinel-config.ts';
import { DEFAULT_PORTS_NAME } from '../../src/tools/daemon/default-ports-file.ts';
import { type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { TestAuthority } from '../support/host/test-certificates.ts';
import { listExtraRoles } from '../support/sentinel/extra-roles.ts';
import { type Clients, expectMaster, send } from '../support/sentinel/sentinel-checks.ts';
import { SENTINEL_CLIENTS } from '../support/sentinel/sentinel-clients.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const NAME = 'jobs';
const PASSWORD = 'the-password-of-the-sentinel-test';
/** These clients have no timeouts, so a wrong reply of a sentinel can make them wait forever. */
const OPTIONS = { ...requires('redis-py', 'redis-rb', 'predis'), timeout: 240_000 };

test('the processes of a machine share each port, with TLS and a login', async (t) => {
  const authority = new TestAuthority();
  t.after(() => authority.remove());
  const { cert, key } = authority.issue('node');
  const flags = [
    '--processes',
    '2',
    '--tls-cert',
    cert,
    '--tls-key',
    key,
    '--tls-ca',
    authority.ca,
  ];
  const env = { KVORUM_PASSWORD: PASSWORD };
  const cluster = await startCluster({ nodes: 1, processesMax: 2, flags, env, owner: t });
  const { port } = cluster.nodes[0] as RunningNode;
  const tls = { ca: readFileSync(authority.ca) };
  const sentinel = { host: '127.0.0.1', port: port + SENTINEL_OFFSET };
  await rejects(send({ ...sentinel, tls }, 'SENTINEL', 'MASTERS'), /NOAUTH/);
  await rejects(send({ ...sentinel, password: PASSWORD }, 'PING'), /speaks TLS|closed/);

  for (const [role, offset] of [
    ['master', 0],
    ['slave', REPLICA_OFFSET],
  ] as const) {
    const processIds = new Set<string | undefined>();
    await until(`both processes serve as the ${role}`, async () => {
      const redis = new Redis({
        name: NAME,
        role,
        sentinels: [sentinel],
        password: PASSWORD,
        sentinelPassword: PASSWORD,
        tls,
        sentinelTLS: tls,
        enableTLSForSentinelMode: true,
      });
      t.after(() => redis.disconnect());
      deepEqual([(await redis.role())[0], redis.stream.remotePort], [role, port + offset]);
      processIds.add(String(await redis.call('CLUSTER', 'MYID')));
      redis.disconnect();
      return processIds.size === 2;
    });
  }
});

test('clients read from replicas in a cluster with only Redis ports', OPTIONS, async (t) => {
  const flags = ['--sentinel-port', 'off', '--replica-port', 'off'];
  const cluster = await startCluster({ nodes: 2, flags, owner: t });
  const [master, replica] = cluster.nodes as [RunningNode, RunningNode];
  await until('the replica is listed', async () => {
    const listed = String(await send({ port: master.port }, 'SENTINEL', 'REPLICAS', 'mymaster'));
    return listed.includes(`port,${replica.port},`) && listed.includes('flags,slave,');
  });
  const setup = { name: 'mymaster', password: null, ports: [master.port], hasTimeouts: false };
  for (const library of ['ioredis', 'node-redis', 'redis-py', 'Predis'] as const) {
    await t.test(library, async (subtest) => {
      const client = SENTINEL_CLIENTS[library](setup);
      subtest.after(() => client.close());
      await expectMaster({ [library]: client }, master, 'read');
    });
  }
  const direct = new Redis(replica.port, '127.0.0.1');
  match(await direct.info().finally(() => direct.disconnect()), /^role:master/m);
});

test('a single node', async (t) => {
  const node = (await startCluster({ nodes: 1, owner: t })).nodes[0] as RunningNode;
  await t.test('clients get past the Redis port of a node without a quorum', OPTIONS, (t) =>
    testLostQuorum(t, node),
  );
  await t.test('a taken port stops the start only if the operator has chosen it', (t) =>
    testTakenPort(t, node),
  );
  await t.test('the data directory decides the ports that no setting asks for', () =>
    testDefaultPorts(node),
  );
});

async function testLostQuorum(t: TestContext, master: RunningNode): Promise<void> {
  const broken = await startCluster({ nodes: 2, owner: t });
  await broken.kill(1);
  const { port } = broken.nodes[0] as RunningNode;
  await until('the quorum is lost', async () => {
    return String(await send({ port }, 'SENTINEL', 'MASTERS')).includes('s_down');
  });
  const ports = [port, master.port];
  const setup = { name: 'mymaster', password: null, ports, hasTimeouts: false };
  const clients: Clients = {};
  for (const [name, connect] of Object.entries(SENTINEL_CLIENTS)) clients[name] = connect(setup);
  try {
    await expectMaster(clients, master, 'found');
  } finally {
    await Promise.all(Object.values(clients).map((client) => client.close()));
  }
}

async function testTakenPort(t: TestContext, node: RunningNode): Promise<void> {
  await node.kill('SIGKILL');
  const taken = node.port + REPLICA_OFFSET;
  const stranger = createServer().listen(taken, '127.0.0.1');
  t.after(() => stranger.close());
  await once(stranger, 'listening');
  node.env = { KVORUM_REPLICA_PORT: `${taken}` };
  await rejects(node.start(), /--replica-port/);
  node.env = {};
  await node.start();
  deepEqual(await send({ port: node.port }, 'SENTINEL', 'REPLICAS', NAME), []);
  await until('the node warns', () => node.log.includes('port for Sentinel clients not opened'));
}

async function testDefaultPorts(node: RunningNode): Promise<void> {
  const file = join(node.directory, DEFAULT_PORTS_NAME);
  const restartWith = async (env: RunningNode['env']) => {
    await node.kill('SIGTERM');
    node.env = env;
    await node.start();
    return await listExtraRoles(node);
  };
  writeFileSync(file, 'closed\n');
  deepEqual(await restartWith({ KVORUM_SENTINEL_PORT: 'on' }), ['sentinel']);
  // Without the file, the directory is that of a single node of release 0.2.0.
  rmSync(file);
  deepEqual(await restartWith({}), ['sentinel', 'slave']);
  equal(readFileSync(file, 'utf8'), 'open\n');
}
