import { deepEqual, ok, rejects } from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { cp, mkdtemp, readdir, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { openNodeDisk } from '../../../base/host/disk/node-disk.ts';
import { asClusterId } from '../../../base/ids.ts';
import { writeIdentity } from '../../../parts/storage/open-engine.ts';
import { nodeIdOf } from '../../config/member-list.ts';
import { claimDevDirectory } from './dev-directory.ts';
import { devLayout } from './dev-layout.ts';

async function createStoppedCluster(t: TestContext, clusterName = 'dev') {
  const data = await mkdtemp(join(tmpdir(), 'kvorum-dev-'));
  t.after(() => rm(data, { recursive: true }));
  const { nodes } = devLayout({ port: '7001', data, nodes: '2' });
  const clusterId = asClusterId('c0ffee'.padEnd(32, '0'));
  for (const { directory, name } of nodes) {
    const identity = { clusterId, nodeId: nodeIdOf(clusterName, name), incarnation: 1 };
    await writeIdentity(await openNodeDisk(directory), { ...identity, closedAt: undefined });
  }
  const assertRefused = async (code: string, kept: typeof nodes = []) => {
    await rejects(claimDevDirectory(data, kept), { code });
    for (const { directory } of nodes) ok(existsSync(join(directory, 'identity')), directory);
  };
  return { data, nodes, assertRefused };
}

test('stopped nodes are erased, even if they are damaged, and other files stay', async (t) => {
  const { data } = await createStoppedCluster(t);
  await writeFile(join(data, 'n1', 'identity'), 'damaged');
  await openNodeDisk(join(data, 'n1', 'process-2'));
  await rename(join(data, 'n2'), join(data, 'linked'));
  await symlink('linked', join(data, 'n2'));
  (await claimDevDirectory(data, [])).release();
  deepEqual(await readdir(data), ['linked']);
  ok(existsSync(join(data, 'linked', 'identity')));
});

for (const running of ['n2', 'n2/process-2']) {
  test(`no node is erased while ${running} runs without kvorum dev`, async (t) => {
    const { data, nodes, assertRefused } = await createStoppedCluster(t);
    const lock = await (await openNodeDisk(join(data, running))).lock();
    await assertRefused('DIRECTORY_LOCKED');
    await assertRefused('DIRECTORY_LOCKED', nodes.slice(1));
    await lock.release();
  });
}

test('a directory is in use even while all nodes of its kvorum dev are killed', async (t) => {
  const { data, nodes, assertRefused } = await createStoppedCluster(t);
  const lock = await claimDevDirectory(data, nodes);
  await assertRefused('DIRECTORY_LOCKED');
  lock.release();
});

test('the nodes of kvorum start are neither erased nor taken over', async (t) => {
  const { nodes, assertRefused } = await createStoppedCluster(t, 'shop');
  await assertRefused('FOREIGN_DIRECTORY');
  await assertRefused('FOREIGN_DIRECTORY', nodes);
});

test("a user's copy of a node is not erased", async (t) => {
  const { data, nodes, assertRefused } = await createStoppedCluster(t);
  await cp(join(data, 'n1'), join(data, 'n10'), { recursive: true });
  await assertRefused('FOREIGN_DIRECTORY', nodes);
});

for (const name of ['notes.txt', 'users']) {
  test(`a folder n3 with a user's file ${name} is not touched`, async (t) => {
    const { data, assertRefused } = await createStoppedCluster(t);
    await openNodeDisk(join(data, 'n3'));
    await writeFile(join(data, 'n3', name), 'Ada');
    await assertRefused('FOREIGN_DIRECTORY');
    deepEqual(await readdir(join(data, 'n3')), [name]);
  });
}
