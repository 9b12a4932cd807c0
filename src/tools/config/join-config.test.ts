import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { hasCode } from '../../base/errors.ts';
import { readNodeConfig } from './node-config.ts';

const THREE = 'n1=127.0.0.1:7001,n2=127.0.0.1:7002,n3=127.0.0.1:7003';
const JOIN = { nodeId: 'n4', join: '127.0.0.1:7001, 127.0.0.1:8002' };

async function assertRejected(flags: object, expected: RegExp): Promise<void> {
  await rejects(readNodeConfig({ ...flags }, {}), (error) => {
    ok(hasCode(error, 'BAD_OPTION'), String(error));
    match(`${error.message}\n${error.fix}`, expected);
    return true;
  });
}

test('a node that joins needs no list, and ignores one that does not name it', async () => {
  for (const list of [{}, { cluster: THREE }]) {
    const config = await readNodeConfig(
      { ...JOIN, ...list, rack: 'b', listen: '127.0.0.1:7004' },
      {},
    );
    deepEqual(config.join, ['127.0.0.1:7001', '127.0.0.1:8002']);
    deepEqual(
      config.topology.members.map(({ name, rack, peerAddress }) => [name, rack, peerAddress]),
      [['n4', 'b', '127.0.0.1:9004']],
    );
    equal(config.isListed, false);
  }
  const listed = await readNodeConfig({ ...JOIN, nodeId: 'n2', cluster: THREE }, {});
  equal(listed.isListed, true);
  equal(listed.topology.members.length, 3);
});

test('the file may list the nodes to join', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-join-'));
  t.after(() => rm(directory, { recursive: true }));
  const config = join(directory, 'kvorum.toml');
  await writeFile(config, 'node-id = "n4"\njoin = ["10.0.0.1:7001", "10.0.0.2:7001"]\n');
  deepEqual((await readNodeConfig({ config }, {})).join, ['10.0.0.1:7001', '10.0.0.2:7001']);
});

test('a joining node advertises the address at which other nodes reach it', async () => {
  const everywhere = { ...JOIN, listen: '0.0.0.0:7004', insecureNoAuth: true };
  const { clientBind, httpBind, member } = await readNodeConfig(
    { ...everywhere, http: '0.0.0.0:8100', advertise: 'n4.example.org' },
    {},
  );
  deepEqual([clientBind, httpBind], ['0.0.0.0:7004', '0.0.0.0:8100']);
  deepEqual(
    [member.clientAddress, member.httpAddress, member.peerAddress],
    ['n4.example.org:7004', 'n4.example.org:8100', 'n4.example.org:9004'],
  );
  await assertRejected(everywhere, /cannot reach this one at 0\.0\.0\.0:7004[\s\S]*--advertise/);
});

test('listed nodes and later joiners may share the same settings', async () => {
  const cluster = 'kv-0=kv-0.kv:7001,kv-1=kv-1.kv:7001,kv-2=kv-2.kv:7001';
  const all = { cluster, join: 'kv:8001', listen: '0.0.0.0:7001', insecureNoAuth: true };
  for (const [nodeId, isListed] of [['kv-1', true] as const, ['kv-3', false] as const]) {
    const config = await readNodeConfig({ ...all, nodeId, advertise: `${nodeId}.kv` }, {});
    equal(config.isListed, isListed);
    equal(config.member.clientAddress, `${nodeId}.kv:7001`);
  }
  await assertRejected(
    { ...all, nodeId: 'kv-1', advertise: 'kv-2.kv' },
    /--advertise would be known/,
  );
  const placed = { ...all, cluster: 'kv-0=kv-0.kv:7001@dc1/a,kv-1=kv-1.kv:7001@dc1/b' };
  for (const nodeId of ['kv-0', 'kv-7']) {
    const config = await readNodeConfig(
      { ...placed, nodeId, advertise: `${nodeId}.kv`, rack: 'a' },
      {},
    );
    equal(config.member.rack, 'a', 'the rack comes from the list or from the flag');
  }
  await assertRejected({ ...placed, nodeId: 'kv-1', rack: 'a' }, /--rack would be known/);
});

test('contradictory or incomplete join settings are rejected', async () => {
  await assertRejected({ join: '127.0.0.1:7001' }, /--join: .* a unique name[\s\S]*--node-id/);
  await assertRejected({ ...JOIN, join: '127.0.0.1' }, /--join: "127\.0\.0\.1" is not an address/);
  await assertRejected({ advertise: 'n1.example.org' }, /--advertise requires --join/);
  await assertRejected({ ...JOIN, advertise: 'n4.example.org:7001' }, /with a port\nWrite only n4/);
  await assertRejected(
    { ...JOIN, nodeId: 'n2', cluster: THREE, rack: 'b' },
    /--rack would be known/,
  );
  await assertRejected(
    { nodeId: 'n4', cluster: THREE },
    /not in the list[\s\S]*restarted with --join/,
  );
});
