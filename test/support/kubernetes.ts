// Starts the control plane of Kubernetes on loopback: etcd and the API server, and on request the
// scheduler and some controllers. There is no kubelet, so no pod runs by itself.

import { equal } from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type { CommandResult } from './cluster-fixture.ts';
import { freePorts } from './free-ports.ts';
import { type Tool, toolPath } from './tools.ts';
import { until } from './until.ts';

export const NAMESPACE = 'shop';
export const KUBERNETES_WAIT = { everyMs: 500, msMax: 180_000 };
const CONTROLLERS =
  'statefulset,job,disruption,persistentvolume-binder,serviceaccount,garbagecollector';
const SERVICE_RANGES = '10.0.0.0/24,fd00:10::/120';

export type Kubernetes = Awaited<ReturnType<typeof startKubernetes>>;

/** The returned functions work in NAMESPACE. Everything stops when the test ends. */
export async function startKubernetes(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-kubernetes-'));
  const started: ChildProcess[] = [];
  t.after(async () => {
    const running = started.filter((child) => child.kill('SIGKILL'));
    await Promise.all(running.map((child) => once(child, 'close')));
    await rm(directory, { recursive: true });
  });
  const start = (program: Tool, flags: Readonly<Record<string, string>>) => {
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    started.push(spawn(toolPath(program), args, { cwd: directory, env: {}, stdio: 'ignore' }));
  };
  const first = await freePorts(3);
  const [store, peer, port] = [
    `http://127.0.0.1:${first}`,
    `http://127.0.0.1:${first + 1}`,
    first + 2,
  ];
  start('etcd', {
    ...{ 'data-dir': 'etcd', 'unsafe-no-fsync': 'true', 'initial-cluster': `default=${peer}` },
    ...{ 'listen-client-urls': store, 'advertise-client-urls': store },
    ...{ 'listen-peer-urls': peer, 'initial-advertise-peer-urls': peer },
  });
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const key = privateKey.export({ type: 'pkcs1', format: 'pem' });
  await writeFile(join(directory, 'account.key'), key);
  await writeFile(join(directory, 'tokens.csv'), 'operator,operator,operator,"system:masters"\n');
  start('kube-apiserver', {
    ...{ 'etcd-servers': store, 'cert-dir': 'certificates', 'secure-port': String(port) },
    ...{ 'bind-address': '127.0.0.1', 'advertise-address': '127.0.0.1' },
    ...{ 'endpoint-reconciler-type': 'none', 'service-cluster-ip-range': SERVICE_RANGES },
    ...{ 'authorization-mode': 'RBAC', 'token-auth-file': 'tokens.csv' },
    // Without a kubelet, nothing would remove the taint "not-ready" from a machine.
    'disable-admission-plugins': 'TaintNodesByCondition',
    'service-account-issuer': 'https://kubernetes.default.svc',
    'service-account-key-file': 'account.key',
    'service-account-signing-key-file': 'account.key',
  });
  const caFile = join(directory, 'certificates/apiserver.crt');
  const kubeconfig = join(directory, 'kubeconfig');
  await writeFile(kubeconfig, formatKubeconfig(port, caFile), { mode: 0o600 });
  const env = { PATH: process.env.PATH, HOME: directory, KUBECONFIG: kubeconfig };
  const attempt = (program: Tool, args: readonly string[], input = '') => {
    return new Promise<CommandResult>((resolve) => {
      const options = { env, timeout: KUBERNETES_WAIT.msMax, maxBuffer: 2 ** 24 };
      const child = execFile(toolPath(program), args, options, (_, stdout, stderr) => {
        resolve({ code: child.exitCode, stdout, stderr });
      });
      child.stdin?.on('error', () => undefined).end(input);
    });
  };
  const run = async (program: Tool, args: readonly string[], input?: string) => {
    const { code, stdout, stderr } = await attempt(program, args, input);
    equal(code, 0, `${program} ${args.join(' ')}: ${stderr}`);
    return stdout.trim();
  };
  const isReady = async () => (await attempt('kubectl', ['get', '--raw=/readyz'])).stdout === 'ok';
  await until('an API server', isReady, KUBERNETES_WAIT);
  await run('kubectl', ['create', 'namespace', NAMESPACE]);
  return {
    ...{ directory, port, caFile, attempt, run },
    kubectl: (...args: readonly string[]) => run('kubectl', args),
    get: async (...args: readonly string[]) => {
      return JSON.parse(await run('kubectl', ['get', '--output=json', ...args]));
    },
    apply: (...items: readonly object[]) => {
      const list = JSON.stringify({ apiVersion: 'v1', kind: 'List', items });
      return run('kubectl', ['apply', '--filename=-'], list);
    },
    /** Starts the programs that create pods and assign them to machines. */
    startControllers() {
      const flags = { kubeconfig, 'secure-port': '0', 'leader-elect': 'false' };
      start('kube-scheduler', flags);
      start('kube-controller-manager', { ...flags, controllers: CONTROLLERS });
    },
  };
}

function formatKubeconfig(port: number, caFile: string): string {
  const cluster = { server: `https://127.0.0.1:${port}`, 'certificate-authority': caFile };
  return JSON.stringify({
    ...{ apiVersion: 'v1', kind: 'Config', 'current-context': 'test' },
    clusters: [{ name: 'test', cluster }],
    users: [{ name: 'test', user: { token: 'operator' } }],
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'test', namespace: NAMESPACE } }],
  });
}
