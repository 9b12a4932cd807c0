// Tests that the Dockerfile, the Compose file, the Kubernetes manifests and the systemd unit in
// deploy/ use only settings of this release, and that their nodes can form a cluster.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { parse, parseAllDocuments } from 'yaml';
import { type NodeConfig, readNodeConfig } from '../../src/config/node-config.ts';
import { NODE_SETTINGS } from '../../src/config/node-setting.ts';
import { ROOT } from '../tidy/source-file.ts';

type Environment = Readonly<Record<string, string>>;

const read = (name: string) => readFile(join(ROOT, 'deploy', name), 'utf8');
const dockerfile = await read('Dockerfile');
/**
 * The `KVORUM_…` environment variables of the image. Containers add their own variables to these.
 */
const image: Environment = Object.fromEntries(
  [...dockerfile.matchAll(/(KVORUM_\w+)=(\S+)/g)].map(([, name, value]) => [name, value]),
);
const PORTS = [7001, 8001, 9001];

function assertListeners({ clientBind, httpBind, peerBind, dataDirectory }: NodeConfig): void {
  deepEqual(
    [clientBind, httpBind, peerBind],
    PORTS.map((port) => `0.0.0.0:${port}`),
  );
  equal(dataDirectory, '/data');
}

test('the image runs a single node if a password is set', async () => {
  const environment = { ...image, KVORUM_PASSWORD: 'secret' };
  const { clientBind, httpBind } = await readNodeConfig({}, environment);
  deepEqual([clientBind, httpBind], ['0.0.0.0:7001', '0.0.0.0:8001']);
  await rejects(readNodeConfig({}, image), /reachable from other machines/);
  deepEqual(/^EXPOSE (.*)$/m.exec(dockerfile)?.[1]?.split(' ').map(Number), PORTS);
});

test('the services of the Compose file form one cluster', async () => {
  const { services, volumes } = parse(await read('compose.yaml'), { merge: true });
  const configs = await Promise.all(
    Object.entries<{ environment: Environment; volumes: string[] }>(services).map(
      async ([name, service]) => {
        const config = await readNodeConfig({}, { ...image, ...service.environment });
        assertListeners(config);
        equal(config.member.clientAddress, `${name}:7001`);
        deepEqual(service.volumes, [`${name}:/data`]);
        ok(name in volumes);
        return config;
      },
    ),
  );
  equal(configs.length, 3);
  equal(new Set(configs.map(({ topology }) => topology.clusterId)).size, 1);
});

interface Variable {
  readonly name: string;
  readonly value?: string;
}

test('the pods of the StatefulSet form one cluster, which later pods join', async () => {
  const documents = async (name: string) => {
    return parseAllDocuments(await read(name)).map((document) => document.toJS());
  };
  const manifests = await documents('kubernetes.yaml');
  const [scaling] = await documents('kubernetes-scaling.yaml');
  const { spec } = manifests.find(({ kind }) => kind === 'StatefulSet');
  const [container] = spec.template.spec.containers;
  const configOf = (pod: string) => {
    const entries = container.env.map(({ name, value = pod }: Variable) => {
      return [name, value.replace('$(KVORUM_NODE_ID)', pod)];
    });
    return readNodeConfig({}, { ...image, ...Object.fromEntries(entries), ...scaling.data });
  };
  const ids = new Set<string>();
  for (let pod = 0; pod < spec.replicas; pod++) {
    const config = await configOf(`kvorum-${pod}`);
    assertListeners(config);
    equal(config.member.clientAddress, `kvorum-${pod}.${spec.serviceName}:7001`);
    equal(config.isListed, true);
    ids.add(config.topology.clusterId);
  }
  equal(ids.size, 1);
  const later = await configOf('kvorum-3');
  deepEqual([later.isListed, later.join], [false, ['kvorum:8001']]);
  equal(later.member.peerAddress, `kvorum-3.${spec.serviceName}:9001`);
  equal(later.scaling?.rules.min, spec.replicas);
});

test('the systemd unit uses only existing flags', async () => {
  const [, command = ''] = /^ExecStart=(.*)$/m.exec(await read('kvorum.service')) ?? [];
  const flags = [...command.matchAll(/ --([\w-]+)/g)].map(([, flag]) => flag);
  const unknown = flags.filter((flag) => !['config', ...NODE_SETTINGS].includes(flag as string));
  deepEqual([flags.length > 0, unknown], [true, []]);
});
