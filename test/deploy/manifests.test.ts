// Tests that the Dockerfile, the Compose file, the Kubernetes manifests and the systemd unit in
// deploy/ use only settings of this release, and that their nodes can form a cluster.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { Command } from 'commander';
import { parse, parseAllDocuments } from 'yaml';
import { DEFAULT_RETENTION } from '../../src/tools/admin/backup/retention.ts';
import { defineBackup } from '../../src/tools/cli/backup/backup.ts';
import { bindAddress } from '../../src/tools/config/bind-address.ts';
import { type NodeConfig, readNodeConfig } from '../../src/tools/config/node-config.ts';
import { NODE_SETTINGS } from '../../src/tools/config/node-setting.ts';
import { ROOT } from '../tidy/source-file.ts';
import { DOCKERFILE, IMAGE_ENV, resolveEnv } from './image.ts';

type Environment = Readonly<Record<string, string>>;

const read = (name: string) => readFile(join(ROOT, 'deploy', name), 'utf8');
const PORTS = [7001, 8001, 9001];
const SENTINEL_PORTS = [10_001, 11_001];
const everyAddress = (port: number) => bindAddress({ value: `[::]:${port}`, from: 'the test' });

function assertListeners(config: NodeConfig): void {
  const { clientBind, httpBind, peerBind, dataDirectory, sentinel } = config;
  deepEqual(
    sentinel.ports.map(({ port }) => port),
    SENTINEL_PORTS,
  );
  deepEqual([clientBind, httpBind, peerBind], PORTS.map(everyAddress));
  equal(dataDirectory, '/data');
}

test('the image runs a single node if a password is set', async () => {
  const environment = { ...IMAGE_ENV, KVORUM_PASSWORD: 'secret' };
  const { clientBind, httpBind } = await readNodeConfig({}, environment);
  deepEqual([clientBind, httpBind], [7001, 8001].map(everyAddress));
  await rejects(readNodeConfig({}, IMAGE_ENV), /reachable from other machines/);
  deepEqual(/^EXPOSE (.*)$/m.exec(DOCKERFILE)?.[1]?.split(' ').map(Number), [
    ...PORTS,
    ...SENTINEL_PORTS,
  ]);
});

test('the image listens for peers on all addresses only if the node can have peers', async () => {
  const findPeerBind = async (variables: Environment) => {
    const environment = { ...IMAGE_ENV, KVORUM_PASSWORD: 'secret', KVORUM_NODE_ID: 'n1' };
    return (await readNodeConfig({}, { ...environment, ...variables })).peerBind;
  };
  const secret = { KVORUM_CLUSTER_SECRET_FILE: 'secret' };
  const [one, two] = [{ KVORUM_CLUSTER: 'n1=a:7001' }, { KVORUM_CLUSTER: 'n1=a:7001,n2=b:7001' }];
  for (const alone of [{}, secret, one]) equal(await findPeerBind(alone), '127.0.0.1:9001');
  for (const member of [one, two, { KVORUM_JOIN: 'b:7001', KVORUM_ADVERTISE: 'a' }]) {
    equal(await findPeerBind({ ...secret, ...member }), everyAddress(9001));
  }
  await rejects(findPeerBind(two), /other nodes need not authenticate/);
});

test('the image gets the files of the package, but not the secrets of Compose', async () => {
  match(DOCKERFILE, /node scripts\/build\.js;/, 'only the whole build writes licenses.txt');
  const rules = (await read('Dockerfile.dockerignore')).split('\n');
  const [, copied = ''] = /cp -R --parents (.*?) image$/ms.exec(DOCKERFILE) ?? [];
  for (const path of copied.split(/[\s\\]+/)) ok(rules.includes(`!${path.split('/')[0]}`), path);
  const { secrets } = parse(await read('compose.yaml'));
  for (const { file } of Object.values<{ file: string }>(secrets)) match(file, /\.secret$/);
  equal(rules.at(-2), '**/*.secret');
});

test('the services of the Compose file form one cluster', async () => {
  const { services, volumes } = parse(await read('compose.yaml'), { merge: true });
  const configs = await Promise.all(
    Object.entries<{ environment: Environment; volumes: string[] }>(services).map(
      async ([name, service]) => {
        const config = await readNodeConfig({}, { ...IMAGE_ENV, ...service.environment });
        assertListeners(config);
        equal(config.member.clientAddress, `${name}:7001`);
        deepEqual(service.volumes, [`${name}:/data`]);
        ok(name in volumes);
        return config;
      },
    ),
  );
  equal(configs.length, 3);
  equal(Object.values<object>(services).filter((service) => 'build' in service).length, 1);
  equal(new Set(configs.map(({ topology }) => topology.clusterId)).size, 1);
});

test('the pods of the StatefulSet form one cluster, which later pods join', async () => {
  const documents = async (name: string) => {
    return parseAllDocuments(await read(name)).map((document) => document.toJS());
  };
  const manifests = await documents('kubernetes.yaml');
  const [scaling] = await documents('kubernetes-scaling.yaml');
  const { spec } = manifests.find(({ kind }) => kind === 'StatefulSet');
  const [container] = spec.template.spec.containers;
  const configOf = (pod: string) => {
    const fields = {
      'metadata.name': pod,
      'metadata.uid': 'a1',
      'metadata.namespace': 'shop',
      'spec.nodeName': 'machine',
    };
    return readNodeConfig({}, { ...resolveEnv(container.env, fields), ...scaling.data });
  };
  const ids = new Set<string>();
  for (let pod = 0; pod < spec.replicas; pod++) {
    const config = await configOf(`kvorum-${pod}`);
    assertListeners(config);
    equal(config.member.clientAddress, `kvorum-${pod}.${spec.serviceName}.shop.svc:7001`);
    deepEqual([config.isListed, config.hostName], [true, 'machine']);
    ids.add(config.topology.clusterId);
  }
  equal(ids.size, 1);
  const later = await configOf('kvorum-3');
  deepEqual([later.isListed, later.join], [false, ['kvorum.shop.svc:8001']]);
  equal(later.member.peerAddress, `kvorum-3.${spec.serviceName}.shop.svc:9001`);
  equal(later.scaling?.rules.min, spec.replicas);
});

test('the systemd unit for backups uses existing flags, and the default retention', async () => {
  const unit = await read('kvorum-backup.service');
  const [, line = ''] = /^ExecStart=.* backup (.*)$/m.exec(unit) ?? [];
  const expand = (_: string, name: string) =>
    new RegExp(`^Environment=.*${name}=(\\S+)`, 'm').exec(unit)?.[1] ?? '';
  const command = new Command();
  defineBackup(command);
  const parsed = command.parseOptions(line.replaceAll(/\$\{(\w+)\}/g, expand).split(' '));
  deepEqual(parsed, { operands: ['/var/lib/kvorum-backup'], unknown: [] });
  deepEqual([command.opts().every, command.opts().retain], ['1m', DEFAULT_RETENTION]);
});

test('the systemd unit uses only existing flags', async () => {
  const [, command = ''] = /^ExecStart=(.*)$/m.exec(await read('kvorum.service')) ?? [];
  const flags = [...command.matchAll(/ --([\w-]+)/g)].map(([, flag]) => flag);
  const unknown = flags.filter((flag) => !['config', ...NODE_SETTINGS].includes(flag as string));
  deepEqual([flags.length > 0, unknown], [true, []]);
});
