// Starts snapshots of two disks beside their cluster, and then turns them into a cluster of their
// own. sim/tests/cluster/node/identity/ has the other cases.

import { equal, match, notEqual, rejects } from 'node:assert/strict';
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { ReplyError } from '../../src/tools/client/reply-parser.ts';
import { HTTP_OFFSET, PEER_OFFSET } from '../../src/tools/config/member-list.ts';
import { addressOf, RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { until } from '../support/until.ts';

async function send(node: RunningNode, ...words: readonly string[]): Promise<string> {
  const connection = await node.connect();
  const reply = await connection.sendWords(words).finally(() => connection.close());
  return reply instanceof ReplyError ? reply.text : String(reply);
}

function bindFlags(port: number): string[] {
  const ports = { listen: port, http: port + HTTP_OFFSET, peer: port + PEER_OFFSET };
  return Object.entries(ports).flatMap(([flag, each]) => [`--${flag}`, addressOf(each)]);
}

test('copied disks are refused until kvorum clone makes them independent', async (t) => {
  const aclFile = join(await mkdtemp(join(tmpdir(), 'kvorum-clone-')), 'users.acl');
  t.after(() => rm(dirname(aclFile), { recursive: true }));
  await writeFile(aclFile, 'user shop on >secret ~shop:* +@all\n');
  const users = ['--acl-file', aclFile];
  const cluster = await startCluster({ nodes: 3, flags: users, owner: t });
  const [original, second] = cluster.nodes as [RunningNode, RunningNode];
  equal((await runKvorum(['keyspace', 'create', 'mail', '--url', original.url])).code, 0);
  equal(await send(original, 'ACL', 'SETUSER', 'ann', 'on'), 'OK');
  equal(await send(original, 'HSET', 'order', 'state', 'paid'), '1');

  const port = await freePorts(2);
  const list = ['--cluster', `n1=${addressOf(port)},n2=${addressOf(port + 1)}`];
  const wholeList = ['--cluster', `${list[1]},n3=${cluster.nodes[2]?.address}`];
  const directory = join(cluster.directory, 'copies');
  const copies = ['n1', 'n2'].map((name, index) => {
    return new RunningNode(name, port + index, directory, { flags: [...list, ...users] });
  });
  const [copy] = copies as [RunningNode];
  for (const { directory: from, name, pid } of [original, second]) {
    process.kill(pid as number, 'SIGSTOP');
    await cp(from, join(directory, name), { recursive: true });
    process.kill(pid as number, 'SIGCONT');
  }

  const refused = new RunningNode('n1', port, directory, { flags: [...wholeList, ...users] });
  await rejects(refused.start());
  equal(refused.exitCode, 2);
  match(refused.log, /is a copy of n1: its original runs at .*kvorum clone/s);
  match(original.log, /copy refused/);

  // A cloned machine has the unchanged list, and only listens elsewhere.
  const machine = new RunningNode('n2', port + 1, directory, {
    flags: ['--config', join(cluster.directory, 'kvorum.toml'), ...users, ...bindFlags(port + 1)],
  });
  const neverReady = rejects(machine.start());
  await until('the clone suspends itself', () => machine.log.includes('another process answers'));
  match(await send(machine, 'GET', 'key'), /suspended.*kvorum clone/);
  const newcomer = new RunningNode('n4', port, directory, {
    flags: ['--listen', addressOf(port), '--join', machine.address],
  });
  const neverJoined = rejects(newcomer.start());
  await until('the seed is refused', () => newcomer.log.includes('address of another node'));
  await Promise.all([machine.kill('SIGKILL'), newcomer.kill('SIGKILL'), neverReady, neverJoined]);

  const inUse = await runKvorum(['clone', copy.directory, second.directory, ...list]);
  match(inUse.stderr, /DIRECTORY_LOCKED/);
  for (const node of copies) equal((await runKvorum(['clone', node.directory, ...list])).code, 0);
  const unprotected = new RunningNode('n1', port, directory, { flags: list });
  await rejects(unprotected.start());
  equal(unprotected.exitCode, 2);
  match(unprotected.log, /is a clone.*the user shop would be missing.*--acl-file/s);
  await Promise.all(copies.map((node) => node.start()));
  equal(await send(copy, 'AUTH', 'shop', 'secret'), 'OK');
  const readState = (node: RunningNode) => send(node, 'HGET', 'order', 'state');
  await until('the clone has the key', async () => (await readState(copy)) === 'paid');
  match(await send(copy, 'ACL', 'USERS'), /ann/);
  match((await runKvorum(['keyspace', 'list', '--url', copy.url])).stdout, /mail/);
  notEqual(await send(copy, 'KV.CLUSTER'), await send(original, 'KV.CLUSTER'));
  const flush = () => send(copy, 'FLUSHALL');
  await until('the clone is flushed', async () => (await flush()) === 'OK');
  equal(await readState(original), 'paid');
});
