// Tests Redis clients with default settings against a real cluster. They need no configuration,
// print no warnings and get the same replies as from Redis.

import { deepEqual, equal, match } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { exercise } from '../support/clients/client-exercise.ts';
import { CLIENT_KINDS, type ConnectedClient } from '../support/clients/client-kinds.ts';
import { PYTHON_CLIENT } from '../support/clients/redis-py.ts';
import type { ShapedCluster } from '../support/shapes/shaped-cluster.ts';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';
import { requires, toolPath } from '../support/tools.ts';

test('Redis clients work with their default settings', { concurrency: true }, async (t) => {
  const cluster = await useSharedCluster(t);
  const warnings: string[] = [];
  const warn = (warning: unknown) => warnings.push(String(warning));
  process.on('warning', warn);
  t.mock.method(process.stderr, 'write', (chunk: unknown) => warn(chunk) > 0);
  // The clients connect before the load begins, because ioredis waits only a second for the slots.
  const clients = new Map<string, ConnectedClient>();
  for (const kind of CLIENT_KINDS) {
    const client = await kind.connect(cluster.endpoints, warn);
    t.after(() => client.close());
    equal(await client.get('missing'), null);
    clients.set(kind.name, client);
  }
  const tests = [...clients].map(([name, client]) => t.test(name, () => exercise(client, name)));
  tests.push(
    t.test('redis-py', requires('redis-py'), () => testPythonClient(cluster, 'Redis')),
    t.test('redis-py RedisCluster', requires('redis-py'), () =>
      testPythonClient(cluster, 'RedisCluster'),
    ),
  );
  await Promise.all(tests);
  process.off('warning', warn);
  deepEqual(warnings, []);
});

async function testPythonClient(cluster: ShapedCluster, kind: 'Redis' | 'RedisCluster') {
  const ports = cluster.endpoints.map(({ port }) => String(port));
  const child = spawn(toolPath('redis-py'), ['-W', 'error', PYTHON_CLIENT, kind, ...ports]);
  const [out, complaints] = await Promise.all([text(child.stdout), text(child.stderr)]);
  equal(complaints, '');
  match(out, /^redis-py [\d.]+ is content\n$/);
}
