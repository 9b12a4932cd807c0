// Changes the ports of a cluster node by node, which only the birth time of a real file tells from
// the start of copies. sim/tests/cluster/node/identity/ has the other cases.

import { doesNotMatch, equal, rejects } from 'node:assert/strict';
import { cp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { addressOf, RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { until } from '../support/until.ts';

function keyUrl({ httpUrl }: RunningNode): string {
  return `${httpUrl}/v1/keyspaces/default/keys/order`;
}

test('a new list admits each member, while a copy tells systemd why it waits', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const { directory, nodes } = cluster;
  const [first] = nodes as [RunningNode];
  equal((await fetch(keyUrl(first), { method: 'PUT', body: 'paid' })).status, 204);
  const port = await freePorts(3);
  const list = nodes.map(({ name }, index) => `${name}=${addressOf(port + index)}`);
  const flags = ['--cluster', list.join()];

  // Node.js cannot receive the datagrams of the real systemd-notify.
  const notes = join(directory, 'notes');
  await writeFile(notes, '');
  const script = `#!/bin/sh\necho "$*" >> '${notes}'\n`;
  await writeFile(join(directory, 'systemd-notify'), script, { mode: 0o755 });
  const env = { NOTIFY_SOCKET: '/socket', PATH: `${directory}:${process.env.PATH}` };

  await cluster.kill(0, 'SIGTERM');
  const copy = new RunningNode('n1', port, join(directory, 'copies'), { flags, env });
  await cp(first.directory, copy.directory, { recursive: true, preserveTimestamps: true });
  const neverReady = rejects(copy.start());
  await until('the copy says why it waits', async () => {
    return /--status=Suspended: .*its member list has n. at/.test(await readFile(notes, 'utf8'));
  });
  doesNotMatch(await readFile(notes, 'utf8'), /--ready/);
  await Promise.all([copy.kill('SIGKILL'), neverReady]);

  for (const [index, { name }] of nodes.entries()) {
    if (index > 0) await cluster.kill(index, 'SIGTERM');
    const node = new RunningNode(name, port + index, directory, { flags });
    await node.start();
    await node.sees(3);
    equal(await (await fetch(keyUrl(node))).text(), 'paid');
  }
});
