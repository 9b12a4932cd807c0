// Takes the Helm chart through its life against a real control plane, with TLS, client certificates
// and passwords. The pods that Kubernetes creates run as local processes (local-kubelet.ts).

import { deepEqual, equal, match, notEqual, ok } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import type { StatusPage } from '../../src/server/http/admin/status-routes.ts';
import { TestAuthority } from '../support/host/test-certificates.ts';
import { KUBERNETES_WAIT, type Kubernetes, startKubernetes } from '../support/kubernetes.ts';
import { BUCKET, startSeaweedFs } from '../support/seaweedfs.ts';
import { fillDisk } from '../support/small-disk.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { ROOT } from '../tidy/source-file.ts';
import { type LocalPod, type Pod, readSecret, startLocalKubelet } from './local-kubelet.ts';
import { ReportedPods } from './reported-pods.ts';

const PREREQUISITES = requires(
  ...(['etcd', 'kube-apiserver', 'kube-controller-manager', 'kube-scheduler', 'kubectl'] as const),
  ...(['helm', 'seaweedfs', 'the right to mount a tmpfs', 'the git history'] as const),
);
const CHART = join(ROOT, 'deploy/helm/kvorum');
const ZONES = ['a', 'b', 'c'];
const authority = new TestAuthority();
after(() => authority.remove());
const issuer = authority.issue('issuer', { isAuthority: true });

const wait = <T>(
  what: string,
  poll: () => T | false | undefined | Promise<T | false | undefined>,
) => {
  return until(what, poll, KUBERNETES_WAIT);
};

function secretOf(name: string, stringData: Readonly<Record<string, string | undefined>>) {
  return { apiVersion: 'v1', kind: 'Secret', metadata: { name }, stringData };
}

/** Returns a Secret as cert-manager writes it for an intermediate authority. */
function certificateSecret(days: number) {
  const hosts = 'DNS:kvorum.shop.svc,DNS:*.kvorum-nodes.shop.svc';
  const { cert, key } = authority.issue('kvorum', { hosts, days }, issuer);
  const [ca, crt, pem] = [issuer.cert, cert, key].map((path) => readFileSync(path, 'utf8'));
  return secretOf('certificate', { 'ca.crt': ca, 'tls.crt': crt, 'tls.key': pem });
}

/** Creates three machines in three zones, a tainted machine, volumes, and the custom kinds. */
async function furnish({ apply, kubectl, startControllers }: Kubernetes): Promise<void> {
  const machine = (name: string, zone: string, taints: readonly object[] = []) => {
    const labels = { 'kubernetes.io/hostname': name, 'topology.kubernetes.io/zone': zone };
    const status = { capacity: { cpu: '64', memory: '256Gi', pods: '100' } };
    return { apiVersion: 'v1', kind: 'Node', metadata: { name, labels }, spec: { taints }, status };
  };
  const volumes = Array.from({ length: 16 }, (_, index) => ({
    ...{ apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name: `volume-${index}` } },
    spec: {
      capacity: { storage: '50Gi' },
      accessModes: ['ReadWriteOnce'],
      hostPath: { path: '/x' },
    },
  }));
  // These definitions accept any fields, because the operators' own are not available here.
  const customKind = (group: string, kind: string) => {
    const plural = `${kind.toLowerCase()}s`;
    const openAPIV3Schema = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true };
    const versions = [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }];
    return {
      ...{ apiVersion: 'apiextensions.k8s.io/v1', kind: 'CustomResourceDefinition' },
      metadata: { name: `${plural}.${group}` },
      spec: { group, scope: 'Namespaced', names: { kind, plural }, versions },
    };
  };
  await apply(
    ...ZONES.map((zone) => machine(`machine-${zone}`, zone)),
    machine('control-plane', 'a', [{ key: 'control-plane', effect: 'NoSchedule' }]),
    ...volumes,
    customKind('cert-manager.io', 'Certificate'),
    ...['ServiceMonitor', 'PrometheusRule'].map((kind) =>
      customKind('monitoring.coreos.com', kind),
    ),
  );
  await kubectl('label', 'namespace', 'shop', 'pod-security.kubernetes.io/enforce=restricted');
  startControllers();
}

function scheduledPods({ get }: Kubernetes, selector: string, count: number): Promise<Pod[]> {
  return wait(`${count} scheduled pods with ${selector}`, async () => {
    const flags = [`--selector=${selector}`, '--field-selector=status.phase!=Succeeded'];
    const { items } = (await get('pods', ...flags)) as { items: Pod[] };
    return items.filter(({ spec }) => spec.nodeName !== undefined).length === count && items;
  });
}

async function execute(pod: LocalPod, ...command: readonly string[]): Promise<string> {
  const running = pod.run(command.length > 0 ? command : undefined);
  equal(await running.exited, 0, running.output);
  return running.output;
}

async function statusOf(pod: LocalPod): Promise<StatusPage> {
  return JSON.parse(await execute(pod, 'kvorum', 'status', '--json'));
}

/** Reads a metric as a Prometheus does that knows only the annotations of the pod. */
async function scrape({ pod, ip, portOf }: LocalPod, metric: string): Promise<number> {
  const port = portOf(pod.metadata.annotations['prometheus.io/port'] as string);
  const page = await (await fetch(`http://${ip}:${port}/metrics`)).text();
  const line = page.split('\n').find((each) => each.startsWith(`${metric} `));
  ok(line !== undefined, `${metric} is in ${page.slice(0, 200)}`);
  return Number(line.split(' ').at(-1));
}

function runPreStop(local: LocalPod) {
  return local.run(local.pod.spec.containers[0].lifecycle.preStop.exec.command);
}

/** Installs the release `kvorum` with four nodes and all options, and starts its pods. */
async function install(t: TestContext, kubernetes: Kubernetes) {
  const kubelet = await startLocalKubelet(t, kubernetes);
  const storage = await startSeaweedFs(t, authority.issue('storage'));
  const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY } = storage.env;
  await kubernetes.apply(
    certificateSecret(30),
    secretOf('storage', { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY }),
    secretOf('storage-ca', { 'ca.crt': readFileSync(authority.ca, 'utf8') }),
    secretOf('users', { 'users.acl': 'user shop on >secret ~* +@all\n' }),
  );
  const on = { enabled: true };
  const values = JSON.stringify({
    replicas: 4,
    settings: { memory: '32mb', 'disk-reserve': '30mb' },
    config: '[[keyspaces]]\nnumber = 2\nname = "ledger"\n',
    auth: { aclSecret: 'users' },
    tls: { ...on, existingSecret: 'certificate', requireClientCertificates: true },
    metrics: { serviceMonitor: on, rules: on, dashboard: on },
    backup: {
      ...{ ...on, destination: `s3://${BUCKET}/shop`, endpoint: storage.httpsUrl },
      ...{ existingSecret: 'storage', caSecret: 'storage-ca' },
    },
  });
  const notes = await kubernetes.run('helm', ['install', 'kvorum', CHART, '--values=-'], values);
  match(notes, /rediss:\/\/kvorum\.shop\.svc:7001/);
  const pods: LocalPod[] = [];
  for (const pod of await scheduledPods(kubernetes, 'app.kubernetes.io/instance=kvorum', 4)) {
    pods.push(await kubelet.admit(pod));
  }
  const nodes = pods.map((pod) => pod.run());
  const first = pods[0] as LocalPod;
  await wait('the first pod is ready', () => first.probe('readiness'));
  kubelet.route('kvorum', first);
  for (const pod of pods) {
    await wait(`${pod.pod.metadata.name} is ready`, () => pod.probe('readiness'));
    ok((await pod.probe('startup')) && (await pod.probe('liveness')));
  }
  /** Runs the pod of a Job, and reports its success to Kubernetes. */
  const runJob = async (name: string) => {
    const [pod] = (await scheduledPods(kubernetes, `job-name=${name}`, 1)) as [Pod];
    const local = await kubelet.admit(pod);
    const output = await execute(local);
    const patch = ['--subresource=status', '--patch={"status":{"phase":"Succeeded"}}'];
    await kubernetes.kubectl('patch', 'pod', pod.metadata.name, ...patch);
    return { local, output };
  };
  return { kubelet, pods: pods as [LocalPod, LocalPod, LocalPod, LocalPod], nodes, runJob };
}

type Release = Awaited<ReturnType<typeof install>>;

async function testFailures(t: TestContext, kubernetes: Kubernetes, { pods, nodes }: Release) {
  const [first, second, third] = pods;
  await t.test('each node knows its machine, and has a name for all namespaces', async () => {
    const members = (await statusOf(first)).members.toSorted((a, b) => (a.name < b.name ? -1 : 1));
    deepEqual(
      members.map(({ host, clientAddress }) => [host, clientAddress.split(':')[0]]),
      pods.map(({ pod }) => [pod.spec.nodeName, `${pod.metadata.name}.kvorum-nodes.shop.svc`]),
    );
    equal(new Set(members.map(({ host }) => host)).size, 3);
    await execute(first, 'kvorum', 'put', 'greeting', 'hello', '--keyspace', 'ledger');
    await execute(second, 'kvorum', 'put', 'other', 'value');
  });

  await t.test('the preStop hook waits for a killed pod', async () => {
    await wait('no slots move', async () => !(await statusOf(first)).moves);
    await nodes[1]?.kill('SIGKILL');
    const hook = runPreStop(third);
    await wait('the hook objects', () => /must stay: .*kvorum-1/.test(hook.output));
    ok(await first.probe('readiness'));
    nodes[1] = second.run();
    equal(await hook.exited, 0, hook.output);
    equal(await nodes[2]?.kill('SIGTERM'), 0);
    nodes[2] = third.run();
    await wait('the pod is ready again', () => third.probe('readiness'));
  });

  await t.test('a renewed certificate is used without a restart', async () => {
    const metric = 'kvorum_certificate_ends_timestamp_seconds';
    const before = await scrape(first, metric);
    await kubernetes.apply(certificateSecret(60));
    for (const pod of pods) await pod.syncVolumes();
    for (const pod of pods)
      await wait('a new expiry', async () => (await scrape(pod, metric)) > before);
    equal((await statusOf(first)).members.filter(({ isAlive }) => isAlive).length, 4);
  });
}

async function testOperations(t: TestContext, kubernetes: Kubernetes, release: Release) {
  const { kubectl, run, attempt, get } = kubernetes;
  const { pods, nodes, runJob } = release;
  const [first] = pods;
  const upgrade = ['upgrade', 'kvorum', CHART, '--reuse-values'];
  await t.test('the CronJob makes a backup that can be restored', async () => {
    await kubectl('create', 'job', '--from=cronjob/kvorum-backup', 'first-backup');
    const { local, output } = await runJob('first-backup');
    match(output, /backup 1: 2 keys/);
    await execute(local, 'kvorum', 'restore', `s3://${BUCKET}/shop`, '--check');
  });

  await t.test('a node hands over its keys before an upgrade removes its pod', async () => {
    const secret = await readSecret(kubernetes, 'kvorum');
    const upgrading = run('helm', [...upgrade, '--set=replicas=3']);
    await scheduledPods(kubernetes, 'job-name=kvorum-scale-down', 1);
    equal((await get('statefulset', 'kvorum')).spec.replicas, 4);
    match((await runJob('kvorum-scale-down')).output, /kvorum-3 has left/);
    await upgrading;
    equal((await get('statefulset', 'kvorum')).spec.replicas, 3);
    deepEqual(await readSecret(kubernetes, 'kvorum'), secret);
    equal(await runPreStop(pods[3]).exited, 0);
    equal(await nodes[3]?.kill('SIGTERM'), 0);
    const [, { output }] = await Promise.all([
      run('helm', ['test', 'kvorum']),
      runJob('kvorum-test'),
    ]);
    match(output, /3 of 3 nodes up/);
  });

  await t.test('with full disks the pods stay ready, and serve reads and deletes', async () => {
    for (const { disk } of pods.slice(0, 3)) await fillDisk(disk, 20);
    await wait('writes are refused', async () => {
      return (await scrape(first, 'kvorum_writes_served{keys="none"}')) === 1;
    });
    for (const pod of pods.slice(0, 3)) ok(await pod.probe('readiness'));
    match(await execute(first, 'kvorum', 'get', 'greeting', '--keyspace', 'ledger'), /hello/);
    await execute(first, 'kvorum', 'del', 'other');
    await release.kubelet.killAll();
  });

  await t.test('upgrades that would split the cluster are refused', async () => {
    const refusal = async (set: string) =>
      (await attempt('helm', [...upgrade, `--set=${set}`])).stderr;
    match(await refusal('zones={a,b,c}'), /zones and fullnameOverride cannot change/);
    const plain = 'tls.enabled=false,tls.existingSecret=,tls.requireClientCertificates=false';
    match(await refusal(plain), /First upgrade with tls\.enabled and tls\.allowPlaintext/);
  });

  await t.test('the password and the volumes outlive an uninstall', async () => {
    const secret = await readSecret(kubernetes, 'kvorum');
    notEqual(secret.password, secret.cluster);
    await run('helm', ['uninstall', 'kvorum']);
    deepEqual((await get('statefulsets,services,cronjobs,servicemonitors')).items, []);
    equal((await get('persistentvolumeclaims')).items.length, 4);
    await run('helm', ['install', 'kvorum', CHART]);
    deepEqual(await readSecret(kubernetes, 'kvorum'), secret);
  });
}

/** Returns the directory of the chart whose StatefulSets have the strategy RollingUpdate. */
function extractEarlierChart({ directory }: Kubernetes): string {
  const archive = execFileSync('git', ['-C', ROOT, 'archive', '13e39e46', 'deploy/helm']);
  execFileSync('tar', ['-x', '-C', directory], { input: archive });
  return join(directory, 'deploy/helm/kvorum');
}

async function testZones(t: TestContext, kubernetes: Kubernetes, { runJob }: Release) {
  const { run, get } = kubernetes;
  const pods = new ReportedPods(kubernetes, 'zoned');
  const upgrade = (...flags: readonly string[]) =>
    run('helm', ['upgrade', 'zoned', CHART, ...flags]);
  const names = ['a-0', 'a-1', 'b-0', 'c-0'].map((pod) => `zoned-kvorum-${pod}`);
  /** Runs the Job of a command, which must give each pod the image, with one pod down at a time. */
  const rollOut = async (command: Promise<string>, image: string) => {
    const history = await pods.follow(Promise.all([command, runJob('zoned-kvorum-rollout')]));
    deepEqual(history, { unreadyMax: 1, stopped: names, images: [image] });
  };

  await t.test('with zones, the founders are in distinct zones', async () => {
    const values = 'zones={a,b,c},replicas=4,tls.enabled=true,tls.certManager.issuerRef.name=ca';
    await run('helm', ['install', 'zoned', extractEarlierChart(kubernetes), `--set=${values}`]);
    const scheduled = await scheduledPods(kubernetes, 'app.kubernetes.io/instance=zoned', 4);
    deepEqual(
      scheduled.map(({ metadata, spec }) => `${metadata.name.slice(-3)} on ${spec.nodeName}`),
      ['a-0 on machine-a', 'a-1 on machine-a', 'b-0 on machine-b', 'c-0 on machine-c'],
    );
    equal((await get('certificate', 'zoned-kvorum')).spec.secretName, 'zoned-kvorum-tls');
    await pods.advance();
  });

  await t.test(
    'the upgrade of an earlier release stops one pod of all zones at a time',
    async () => {
      const claims = async () => {
        const { items } = await get('persistentvolumeclaims');
        return items.map(({ metadata }: { metadata: { uid: string } }) => metadata.uid);
      };
      const before = await claims();
      const upgrading = upgrade('--reuse-values', '--set=image.tag=second');
      await runJob('zoned-kvorum-prepare');
      await rollOut(upgrading, 'kvorum:second');
      deepEqual(await claims(), before);
    },
  );

  await t.test('so do later upgrades and rollbacks', async () => {
    await rollOut(upgrade('--reset-then-reuse-values', '--set=image.tag=third'), 'kvorum:third');
    for (const service of ['zoned-kvorum', 'zoned-kvorum-nodes']) {
      deepEqual((await get('service', service)).spec.ipFamilies, ['IPv4', 'IPv6']);
    }
    await rollOut(run('helm', ['rollback', 'zoned']), 'kvorum:second');
  });
}

test('the Helm chart', PREREQUISITES, async (t) => {
  const kubernetes = await startKubernetes(t);
  const { run, kubectl, get } = kubernetes;
  await furnish(kubernetes);
  const release = await install(t, kubernetes);
  await testFailures(t, kubernetes, release);
  await testOperations(t, kubernetes, release);

  await testZones(t, kubernetes, release);

  await t.test('an upgrade keeps the scale that the nodes have chosen', async () => {
    await run('helm', ['upgrade', 'kvorum', CHART, '--set=autoscaling.enabled=true']);
    const asNode = '--as=system:serviceaccount:shop:kvorum';
    await kubectl('scale', 'statefulset', 'kvorum', '--replicas=5', asNode);
    await run('helm', ['upgrade', 'kvorum', CHART, '--reuse-values', '--set=image.tag=next']);
    equal((await get('statefulset', 'kvorum')).spec.replicas, 5);
  });
});
