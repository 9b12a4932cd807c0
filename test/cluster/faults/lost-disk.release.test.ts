// The first node of a cluster loses its disk and is restarted with its usual command line.

import { deepEqual, doesNotMatch, equal, match, notEqual, ok, rejects } from 'node:assert/strict';
import { mkdtemp, readdir, rename, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { formatCondition } from '../../../src/cluster/node/conditions/condition.ts';
import type { StatusPage } from '../../../src/server/http/admin/status-routes.ts';
import { addressOf, RunningNode } from '../../support/cluster-fixture.ts';
import { freePorts } from '../../support/free-ports.ts';
import { until } from '../../support/until.ts';

const LOCKS = '[[keyspaces]]\nnumber = 2\nname = "locks"\nconsistency = "linearizable"\n';

/**
 * Sends a command and returns the reply as text. Error replies and connection errors are also
 * returned as text.
 */
async function send(node: RunningNode, ...command: [string, ...string[]]): Promise<string> {
  try {
    const redis = await node.connect();
    const selected = redis.send('SELECT', '2');
    const reply = await selected.then(() => redis.send(...command)).finally(() => redis.close());
    return typeof reply === 'string' || Buffer.isBuffer(reply)
      ? String(reply)
      : JSON.stringify(reply);
  } catch (error) {
    return String(error);
  }
}

async function statusOf({ httpUrl }: RunningNode): Promise<Partial<StatusPage>> {
  const answer = fetch(`${httpUrl}/v1/status`).then((response) => response.json());
  return (await answer.catch(() => ({}))) as Partial<StatusPage>;
}

test('the first node of a cluster loses its disk', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-lost-disk-'));
  const config = join(directory, 'kvorum.toml');
  await writeFile(config, LOCKS);
  const port = await freePorts(3);
  const nodeAt = (name: string, index: number, ...flags: string[]) => {
    const own = ['--config', config, '--listen', addressOf(port + index), ...flags];
    return new RunningNode(name, port + index, directory, { flags: own });
  };
  const n1 = nodeAt('n1', 0);
  const n2 = nodeAt('n2', 1, '--join', n1.address);
  const nodes = [n1, n2];
  t.after(async () => {
    await Promise.all(nodes.map((node) => node.kill('SIGKILL')));
    await rm(directory, { recursive: true, force: true });
  });
  await n1.start();
  equal(await send(n1, 'SET', 'lock', 'first', 'NX'), 'OK');
  await n2.start();
  await until('n2 has its slots', async () => {
    const { members, moves } = await statusOf(n2);
    return moves === undefined && members?.every(({ slots }) => slots > 0) === true;
  });
  const { clusterUuid } = await statusOf(n2);
  const untilRejoined = async () => {
    await until('n1 has rejoined', async () => (await statusOf(n1)).clusterUuid === clusterUuid);
    await until('n1 refuses to grant the lock', async () => {
      const reply = await send(n1, 'SET', 'lock', 'second', 'NX');
      notEqual(reply, 'OK');
      return reply === 'null';
    });
  };
  const restartEmptyAndWrite = async () => {
    await n1.kill('SIGKILL');
    await rm(n1.directory, { recursive: true });
    await n1.start();
    equal(await send(n1, 'SET', 'meanwhile', 'kept'), 'OK');
  };

  await t.test('a replacement that would lose a copy is rejected without retries', async () => {
    const n3 = nodeAt('n3', 2, '--join', n1.address, '--replace', 'n2', '--host', 'n1');
    nodes.push(n3);
    await rejects(n3.start(), ({ message }: Error) => {
      match(message, /would keep 1 of 3 copies/);
      doesNotMatch(message, /not joined yet/);
      return true;
    });
  });

  await t.test('the node rejoins automatically and sets aside its interim writes', async () => {
    process.kill(n2.pid as number, 'SIGSTOP');
    await restartEmptyAndWrite().finally(() => process.kill(n2.pid as number, 'SIGCONT'));
    await untilRejoined();
    const folder = (await readdir(n1.directory)).find((name) => name.startsWith('set-aside-'));
    const setAside = join(n1.directory, folder ?? '');
    const { conditions = [] } = await statusOf(n1);
    const condition = conditions.find(({ kind }) => kind === 'set-aside');
    ok(condition !== undefined && formatCondition(condition).includes(setAside));
    for (const name of ['.', ...(await readdir(n1.directory, { recursive: true }))]) {
      const status = await stat(join(n1.directory, name)).catch(() => undefined);
      equal((status?.mode ?? 0) & 0o077, 0, `${name} is private`);
    }
    const rescuer = nodeAt('n1', 2, '--data', setAside);
    nodes.push(rescuer);
    await rescuer.start();
    equal(await send(rescuer, 'GET', 'meanwhile'), 'kept');
    await rescuer.kill('SIGKILL');
  });

  await t.test('the node suspends itself if it cannot rejoin, and its advice works', async () => {
    await until('n1 is rebuilt', async () => (await statusOf(n1)).slotsRefilling === 0);
    await n2.kill('SIGKILL');
    await restartEmptyAndWrite();
    // n2 becomes ready only after n1 is back or has been unreachable for several seconds.
    const restarting = n2.start();
    restarting.catch(() => undefined);
    await until('n1 is suspended', async () => (await statusOf(n1)).self?.stage === 'suspended');
    match(await send(n1, 'SET', 'lock', 'second', 'NX'), /this node is suspended/);
    const paths = ['/readyz', '/v1/keyspaces/locks/keys/lock'];
    const responses = await Promise.all(paths.map((path) => fetch(`${n1.httpUrl}${path}`)));
    deepEqual(
      responses.map(({ status }) => status),
      [503, 503],
    );
    await n1.kill('SIGTERM');
    await rename(n1.directory, `${n1.directory}.old`);
    await Promise.all([n1.start(), restarting]);
    await untilRejoined();
  });
});
