// Tests that cluster clients with default settings survive the crash and restart of a node.

import { equal, match } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import { CLIENT_KINDS, type ConnectedClient } from '../support/clients/client-kinds.ts';
import { PYTHON_CLIENT } from '../support/clients/redis-py.ts';
import { type RunningCluster, startCluster } from '../support/cluster-fixture.ts';
import { isAvailable, toolPath } from '../support/tools.ts';

const VICTIM = 1;
const FAIL_OVER_KEYS = 64;
/**
 * Failover timeout. node-redis tries another node after five seconds, so a client that has not
 * failed over by this time never will.
 */
const FAIL_OVER_MS_MAX = 60_000;

for (const nodes of [3, 5]) {
  test(`cluster clients survive the crash and restart of one of ${nodes} nodes`, async (t) => {
    await testFailover(t, await startCluster({ nodes, owner: t }));
  });
}

/** Sets and gets keys in all parts of the ring, and checks the replies. */
async function checkRoundTrips(client: ConnectedClient, name: string): Promise<void> {
  const keys = Array.from({ length: FAIL_OVER_KEYS }, (_, i) => `${name}:${i}`);
  const one = async (key: string) => {
    equal(await client.set(key, key), 'OK');
    equal(await client.get(key), key);
  };
  const failed = (await Promise.allSettled(keys.map(one))).find(isRejected);
  if (failed !== undefined) throw failed.reason;
}

async function testFailover(t: TestContext, cluster: RunningCluster): Promise<void> {
  const kinds = CLIENT_KINDS.filter(({ isCluster }) => isCluster);
  const clients = await Promise.all(
    kinds.map(async (kind) => ({
      name: kind.name,
      // The error callback ignores errors about the lost node.
      client: await kind.connect(cluster.nodes, () => undefined),
    })),
  );
  const waitForAllClients = async (after: string) => {
    const recoveries = clients.map(({ name, client }) => waitForFailover(client, name));
    const figures = await Promise.all(recoveries);
    t.diagnostic(`after the node's ${after}: ${figures.join(', ')}`);
  };
  const python = isAvailable('redis-py') ? await startPython(cluster) : undefined;
  try {
    for (const { name, client } of clients) await checkRoundTrips(client, name);
    await cluster.kill(VICTIM);
    await Promise.all([waitForAllClients('death'), python?.goesOn()]);
    await cluster.restart(VICTIM);
    await Promise.all([waitForAllClients('return'), python?.goesOn()]);
  } finally {
    for (const { client } of clients) client.close();
    await python?.close();
  }
}

/** Waits until all keys are served again, and returns a message with the elapsed time. */
async function waitForFailover(client: ConnectedClient, name: string): Promise<string> {
  const startedAt = performance.now();
  const late = AbortSignal.timeout(FAIL_OVER_MS_MAX);
  const tooLate = once(late, 'abort').then(() => {
    throw new Error(`${name} has not recovered after ${FAIL_OVER_MS_MAX} ms`);
  });
  for (;;) {
    const failure = await Promise.race([checkRoundTrips(client, name).catch(reasonOf), tooLate]);
    if (failure === undefined) break;
    late.throwIfAborted();
  }
  return `${name} recovered within ${((performance.now() - startedAt) / 1000).toFixed(1)} s`;
}

function reasonOf(reason: unknown): Error {
  return reason instanceof Error ? reason : new Error(String(reason));
}

function isRejected(result: PromiseSettledResult<unknown>): result is PromiseRejectedResult {
  return result.status === 'rejected';
}

/**
 * Starts a RedisCluster client in Python. On each request from the test, the client prints a line
 * once all keys are served again.
 */
async function startPython(cluster: RunningCluster) {
  const ports = cluster.nodes.map(({ port }) => String(port));
  const child = spawn(toolPath('redis-py'), [PYTHON_CLIENT, 'goes-on', ...ports]);
  // Discard standard error, because redis-py logs a stack trace for each lost connection.
  child.stderr.resume();
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const waitForFailover = async () => {
    child.stdin.write('go on\n');
    match(String((await lines.next()).value), /^went on after [\d.]+ s$/);
  };
  await waitForFailover();
  return {
    goesOn: waitForFailover,
    async close() {
      child.stdin.end();
      if (child.exitCode === null) await once(child, 'close');
    },
  };
}
