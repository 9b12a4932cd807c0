// Tests the manifests in deploy/ and node autoscaling against a real Kubernetes API server. No pods
// run; the tests check only the replica count of the StatefulSet.

import { equal, rejects } from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { kubernetesProvider } from '../../src/tools/autoscale/kubernetes-provider.ts';
import { RunningNode } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { KUBERNETES_WAIT, startKubernetes } from '../support/kubernetes.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { ROOT } from '../tidy/source-file.ts';

const PREREQUISITES = requires('etcd', 'kube-apiserver', 'kubectl');
const NEVER = new AbortController().signal;
const MANIFEST = join(ROOT, 'deploy/kubernetes.yaml');

test(
  'nodes scale their StatefulSet with the permissions granted by the manifest',
  PREREQUISITES,
  async (t) => {
    const { directory, port, caFile, kubectl } = await startKubernetes(t);
    const scale = () =>
      kubectl('get', 'statefulset', 'kvorum', '--output=jsonpath={.spec.replicas}');
    await kubectl('apply', `--filename=${MANIFEST}`);
    await kubectl('apply', `--filename=${join(ROOT, 'deploy/kubernetes-scaling.yaml')}`);
    const tokenFile = join(directory, 'token');
    await writeFile(tokenFile, await kubectl('create', 'token', 'kvorum'));
    const environment = {
      KUBERNETES_SERVICE_HOST: '127.0.0.1',
      KUBERNETES_SERVICE_PORT: String(port),
    };
    const requestNodes = (nodes: number, statefulSet = 'shop/kvorum') => {
      const provider = kubernetesProvider({ statefulSet, environment, tokenFile, caFile });
      const present = Array.from({ length: 3 }, (_, at) => `kvorum-${at}`);
      return provider.provide({ nodes, present, gone: [] }, NEVER);
    };

    await t.test('scaling up and down works, even with concurrent changes', async () => {
      await requestNodes(6);
      equal(await scale(), '6');
      await Promise.all([requestNodes(5), requestNodes(5), requestNodes(5)]);
      equal(await scale(), '5');
    });

    await t.test('applying the manifest without replicas keeps the current count', async () => {
      const manifest = join(directory, 'kubernetes.yaml');
      const text = await readFile(MANIFEST, 'utf8');
      await writeFile(manifest, text.replace(/^ {2}replicas: 3\n/m, ''));
      await kubectl('apply', 'set-last-applied', `--filename=${manifest}`);
      await kubectl('apply', `--filename=${manifest}`);
      equal(await scale(), '5');
    });

    await t.test('a running node scales the StatefulSet', async () => {
      const flags = [
        ...['--listen', `127.0.0.1:${await freePorts(1)}`],
        ...['--scale', '4..9', '--scale-statefulset', 'shop/kvorum'],
        ...['--scale-token-file', tokenFile, '--scale-ca-file', caFile],
      ];
      const node = new RunningNode('kvorum-0', 0, directory, { flags, env: environment });
      t.after(() => node.kill('SIGKILL'));
      await node.start();
      await until('four pods', async () => (await scale()) === '4', KUBERNETES_WAIT);
      await node.kill('SIGTERM');
    });

    await t.test('the first ordinal is not added to the scale', async () => {
      await kubectl('patch', 'statefulset', 'kvorum', '--patch={"spec":{"ordinals":{"start":10}}}');
      const provider = kubernetesProvider({
        statefulSet: 'shop/kvorum',
        environment,
        tokenFile,
        caFile,
      });
      const present = ['kvorum-10', 'kvorum-11', 'kvorum-12'];
      await provider.provide({ nodes: 5, present, gone: [] }, NEVER);
      equal(await scale(), '5');
    });

    await t.test('a StatefulSet scaled to zero is left unchanged', async () => {
      await kubectl('scale', 'statefulset', 'kvorum', '--replicas=0');
      await requestNodes(3);
      equal(await scale(), '0');
    });

    await t.test('other StatefulSets and invalid tokens are rejected', async () => {
      await rejects(requestNodes(3, 'shop/other'), /answered 403 .*"other" is forbidden/);
      await writeFile(tokenFile, 'expired');
      await rejects(requestNodes(3), /answered 401 .*Unauthorized/);
    });
  },
);
