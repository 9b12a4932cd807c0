// Tests the manifests in deploy/ and node autoscaling against a real Kubernetes API server. No pods
// run; the tests check only the replica count of the StatefulSet.

import { equal, rejects } from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { kubernetesProvider } from '../../src/autoscale/kubernetes-provider.ts';
import { RunningNode } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { requires, type Tool, toolPath } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { ROOT } from '../tidy/source-file.ts';

const PREREQUISITES = requires('etcd', 'kube-apiserver', 'kubectl');
const START = { everyMs: 200, msMax: 120_000 };
const NEVER = new AbortController().signal;
const MANIFEST = join(ROOT, 'deploy/kubernetes.yaml');

/**
 * Starts an empty Kubernetes API server, and returns a `kubectl` function for its `shop` namespace.
 */
async function startKubernetes(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-kubernetes-'));
  const started: ChildProcess[] = [];
  t.after(async () => {
    for (const child of started) child.kill('SIGKILL');
    await Promise.all(started.map((child) => child.exitCode ?? once(child, 'close')));
    await rm(directory, { recursive: true });
  });
  const run = (program: Tool, flags: Readonly<Record<string, string>>) => {
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    started.push(spawn(toolPath(program), args, { cwd: directory, stdio: 'ignore' }));
  };
  const port = await freePorts(3);
  const [store, peer] = [port, port + 1].map((each) => `http://127.0.0.1:${each}`) as [
    string,
    string,
  ];
  run('etcd', {
    ...{ 'data-dir': 'etcd', 'unsafe-no-fsync': 'true', 'initial-cluster': `default=${peer}` },
    ...{ 'listen-client-urls': store, 'advertise-client-urls': store },
    ...{ 'listen-peer-urls': peer, 'initial-advertise-peer-urls': peer },
  });
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const key = privateKey.export({ type: 'pkcs1', format: 'pem' });
  await writeFile(join(directory, 'account.key'), key);
  await writeFile(join(directory, 'tokens.csv'), 'operator,operator,operator,"system:masters"\n');
  run('kube-apiserver', {
    ...{ 'etcd-servers': store, 'cert-dir': 'certificates', 'secure-port': String(port + 2) },
    ...{ 'bind-address': '127.0.0.1', 'advertise-address': '127.0.0.1' },
    ...{ 'endpoint-reconciler-type': 'none', 'service-cluster-ip-range': '10.0.0.0/24' },
    ...{ 'authorization-mode': 'RBAC', 'token-auth-file': 'tokens.csv' },
    'service-account-issuer': 'https://kubernetes.default.svc',
    ...{
      'service-account-key-file': 'account.key',
      'service-account-signing-key-file': 'account.key',
    },
  });
  const caFile = join(directory, 'certificates/apiserver.crt');
  const server = `--server=https://127.0.0.1:${port + 2}`;
  const access = [server, `--certificate-authority=${caFile}`, '--token=operator'];
  const env = { PATH: process.env.PATH, HOME: directory, KUBECONFIG: join(directory, 'none') };
  const tryKubectl = (...args: readonly string[]) => {
    const words = [...access, '--namespace=shop', ...args];
    return spawnSync(toolPath('kubectl'), words, { env, encoding: 'utf8', timeout: 60_000 });
  };
  const kubectl = (...args: readonly string[]) => {
    const { status, stdout, stderr } = tryKubectl(...args);
    equal(status, 0, `kubectl ${args.join(' ')}: ${stderr}`);
    return stdout.trim();
  };
  await until(
    'an API server',
    async () => tryKubectl('get', '--raw=/readyz').stdout === 'ok',
    START,
  );
  kubectl('create', 'namespace', 'shop');
  return { directory, port: port + 2, caFile, kubectl };
}

test(
  'nodes scale their StatefulSet with the permissions granted by the manifest',
  PREREQUISITES,
  async (t) => {
    const { directory, port, caFile, kubectl } = await startKubernetes(t);
    const scale = () =>
      kubectl('get', 'statefulset', 'kvorum', '--output=jsonpath={.spec.replicas}');
    kubectl('apply', `--filename=${MANIFEST}`);
    kubectl('apply', `--filename=${join(ROOT, 'deploy/kubernetes-scaling.yaml')}`);
    const tokenFile = join(directory, 'token');
    await writeFile(tokenFile, kubectl('create', 'token', 'kvorum'));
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
      equal(scale(), '6');
      await Promise.all([requestNodes(5), requestNodes(5), requestNodes(5)]);
      equal(scale(), '5');
    });

    await t.test('applying the manifest without replicas keeps the current count', async () => {
      const manifest = join(directory, 'kubernetes.yaml');
      const text = await readFile(MANIFEST, 'utf8');
      await writeFile(manifest, text.replace(/^ {2}replicas: 3\n/m, ''));
      kubectl('apply', 'set-last-applied', `--filename=${manifest}`);
      kubectl('apply', `--filename=${manifest}`);
      equal(scale(), '5');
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
      await until('four pods', async () => scale() === '4', START);
      await node.kill('SIGTERM');
    });

    await t.test('a StatefulSet scaled to zero is left unchanged', async () => {
      kubectl('scale', 'statefulset', 'kvorum', '--replicas=0');
      await requestNodes(3);
      equal(scale(), '0');
    });

    await t.test('other StatefulSets and invalid tokens are rejected', async () => {
      await rejects(requestNodes(3, 'shop/other'), /answered 403 .*"other" is forbidden/);
      await writeFile(tokenFile, 'expired');
      await rejects(requestNodes(3), /answered 401 .*Unauthorized/);
    });
  },
);
