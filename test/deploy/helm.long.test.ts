// Tests the Helm chart without a cluster: the plain manifests equal its output, and unusable values
// are rejected with the reason. helm.release.test.ts installs it.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parse, parseAllDocuments } from 'yaml';
import { DEFAULT_RETENTION } from '../../src/tools/admin/backup/retention.ts';
import { formatProxyConfig } from '../../src/tools/admin/init/proxy-config.ts';
import { readNodeConfig } from '../../src/tools/config/node-config.ts';
import { listWantedProcesses, processConfigs } from '../../src/tools/config/process-config.ts';
import { requires, toolPath } from '../support/tools.ts';
import { ROOT } from '../tidy/source-file.ts';
import { resolveEnv } from './image.ts';

const HELM = requires('helm');
const CHART = join(ROOT, 'deploy/helm/kvorum');
/** Fields that identify a release or its version, which the plain manifests lack. */
const RELEASE_FIELDS =
  /^(namespace|image|helm\.sh\/chart|checksum\/.*|app\.kubernetes\.io\/(?!name).*)$/;

const read = (path: string) => readFileSync(join(ROOT, path), 'utf8');
const documentsOf = (text: string) => parseAllDocuments(text).map((document) => document.toJS());

function helm(...args: readonly string[]) {
  const env = { KUBECONFIG: join(CHART, 'absent') };
  return spawnSync(toolPath('helm'), args, { env, encoding: 'utf8' });
}

function render(values: string, flags = ['--no-hooks']) {
  const { status, stdout, stderr } = helm('template', 'kvorum', CHART, '--set', values, ...flags);
  equal(status, 0, stderr);
  return documentsOf(stdout);
}

test('the plain manifests are what the chart renders', HELM, () => {
  const normalize = (documents: readonly { kind: string; metadata: { name: string } }[]) => {
    const entries = documents.map((each) => [`${each.kind} ${each.metadata.name}`, each]);
    return JSON.parse(JSON.stringify(Object.fromEntries(entries)), (key, value) => {
      if (key === 'env') return value.filter(({ name }: { name: string }) => name !== 'KVORUM_URL');
      return RELEASE_FIELDS.test(key) ? undefined : value;
    });
  };
  const plain = ['deploy/kubernetes.yaml', 'deploy/kubernetes-scaling.yaml'].map(read);
  const rendered = render('auth.existingSecret=kvorum,autoscaling.enabled=true');
  deepEqual(normalize(plain.flatMap(documentsOf)), normalize(rendered));
  equal(
    parse(read('deploy/helm/kvorum/Chart.yaml')).appVersion,
    JSON.parse(read('package.json')).version,
  );
  equal(helm('lint', '--strict', CHART).status, 0);
});

test('the rules and the dashboard are those of deploy/, restricted to the release', HELM, () => {
  const options = ['serviceMonitor', 'rules', 'dashboard'].map(
    (name) => `metrics.${name}.enabled=true`,
  );
  const objects = render(options.join(','));
  const [monitor, rules, dashboard] = ['ServiceMonitor', 'PrometheusRule', 'ConfigMap'].map(
    (kind) => {
      return objects.find((each) => each.kind === kind);
    },
  );
  const job = `job="${monitor.spec.endpoints[0].relabelings[0].replacement}"`;
  const expressions = ({ groups }: { groups: { rules: { expr: string }[] }[] }) => {
    return groups.flatMap((group) => group.rules.map(({ expr }) => expr)).join('\n');
  };
  const restricted = expressions(rules.spec);
  for (const [metric] of restricted.matchAll(/(kvorum_\w+|\bup\b)\S*/g))
    ok(metric.includes(job), metric);
  equal(
    restricted.replaceAll(`{${job}}`, '').replaceAll(`${job},`, ''),
    expressions(parse(read('deploy/alerts.yaml'))).replace('{job="kvorum"}', ''),
  );
  equal(dashboard.data['kvorum.json'], read('deploy/grafana-dashboard.json').trim());
});

test('backup.every replaces the CronJob by a Deployment, which may use a role', HELM, () => {
  const renderBackup = (values: string) => {
    const objects = render(`backup.enabled=true,backup.destination=s3://shop,${values}`);
    return objects.filter(({ metadata }) => metadata.name === 'kvorum-backup');
  };
  deepEqual(
    renderBackup('backup.keep=3').map(({ kind }) => kind),
    ['ServiceAccount', 'CronJob'],
  );
  const [account, { kind, spec }, ...others] = renderBackup(
    'backup.every=1m,backup.serviceAccountAnnotations.role=writer',
  );
  deepEqual([account.metadata.annotations, kind, others], [{ role: 'writer' }, 'Deployment', []]);
  deepEqual(spec.selector.matchLabels, spec.template.metadata.labels);
  const { containers, restartPolicy, serviceAccountName } = spec.template.spec;
  deepEqual([restartPolicy, serviceAccountName], ['Always', 'kvorum-backup']);
  equal(
    containers[0].command.join(' '),
    `kvorum backup s3://shop --every 1m --retain ${DEFAULT_RETENTION}`,
  );
});

test('with zones, only a Job replaces pods, and it has rights only to them', HELM, () => {
  const objects = render('zones={a,b,c},replicas=4', []);
  const all = (kind: string) => objects.filter((each) => each.kind === kind);
  const sets = ['kvorum-a', 'kvorum-b', 'kvorum-c'];
  deepEqual(
    all('StatefulSet').map(({ metadata, spec }) => [metadata.name, spec.updateStrategy.type]),
    sets.map((name) => [name, 'OnDelete']),
  );
  const job = all('Job').find(({ metadata }) => metadata.name === 'kvorum-rollout');
  equal(job.metadata.annotations['helm.sh/hook'], 'post-upgrade,post-rollback');
  deepEqual(job.spec.template.spec.containers[0].command.slice(2), ['replace', ...sets]);
  const pods = ['kvorum-a-0', 'kvorum-a-1', 'kvorum-b-0', 'kvorum-c-0'];
  deepEqual(
    all('Role')[0].rules.map((rule: { resourceNames: string[] }) => rule.resourceNames),
    [sets, pods, pods],
  );
  // One budget covers the nodes of all zones, and no Job.
  const [budget, ...others] = all('PodDisruptionBudget');
  deepEqual([budget.spec.maxUnavailable, others], [1, []]);
  const selected = [...all('StatefulSet'), ...all('Job')].filter(({ spec }) => {
    const labels = Object.entries(budget.spec.selector.matchLabels);
    return labels.every(([label, value]) => spec.template.metadata.labels[label] === value);
  });
  deepEqual(selected, all('StatefulSet'));
});

test('the nodes listen on IPv6 and IPv4, unless extraEnv names an address', HELM, () => {
  const objects = render('extraEnv[0].name=KVORUM_HTTP,extraEnv[0].value=0.0.0.0:8001');
  const { spec } = objects.find(({ kind }) => kind === 'StatefulSet');
  const values = spec.template.spec.containers[0].env.map(({ value = '' }) => value);
  deepEqual(
    values.filter((value: string) => /^(\[::\]|0\.0\.0\.0):/.test(value)),
    ['[::]:7001', '[::]:9101', '[::]:9001', '0.0.0.0:8001'],
  );
  deepEqual(
    objects.filter(({ kind }) => kind === 'Service').map((each) => each.spec.ipFamilyPolicy),
    ['PreferDualStack', 'PreferDualStack'],
  );
});

test('the ports for Sentinel clients follow the settings', HELM, () => {
  const listPorts = (values: string) => {
    const { spec } = render(values).find((each) => each.spec?.clusterIP === 'None');
    return spec.ports.filter(({ name = '' }) => name === 'sentinel' || name === 'replica');
  };
  deepEqual(listPorts('settings.sentinel-port=26379,settings.replica-port=off'), [
    { name: 'sentinel', port: 26_379 },
  ]);
  deepEqual(listPorts('settings.sentinel-port=on,settings.replica-port=true'), [
    { name: 'replica', port: 11_001 },
    { name: 'sentinel', port: 10_001 },
  ]);
});

test('each process of a pod gets its own ports', HELM, async () => {
  const objects = render('processes=12,resources.limits.memory=8Gi');
  const { spec } = objects.find(({ kind }) => kind === 'StatefulSet');
  const fields = {
    'metadata.name': 'kvorum-0',
    'metadata.uid': 'a1',
    'metadata.namespace': 'shop',
    'spec.nodeName': 'a',
  };
  const pod = await readNodeConfig({}, resolveEnv(spec.template.spec.containers[0].env, fields));
  const last = processConfigs(pod, listWantedProcesses(pod)).at(-1);
  equal(last?.member.peerAddress, 'kvorum-0.kvorum-nodes.shop.svc:9121');
});

test('unusable values are rejected with the reason', HELM, () => {
  const cases = {
    'replicas=2': /replicas.*3/,
    'tls.enable=true': /enable.* not allowed/,
    'tls.enabled=true': /set either tls\.existingSecret or tls\.certManager/,
    'backup.enabled=true': /needs backup\.destination/,
    'zones={a,b},autoscaling.enabled=true': /use only one of the two/,
    'settings.join=other:8001': /settings\.join is set by the chart/,
    'processes=4': /1024 MiB and the processes need 1280 MiB more/,
    'resources.limits.memory=1Gi': /1024 MiB and the process needs 300 MiB more/,
  };
  for (const [values, reason] of Object.entries(cases)) {
    match(helm('template', 'kvorum', CHART, '--set', values).stderr, reason);
  }
});

test('the sidecar has the rules of the proxy of kvorum init', requires('helm', 'haproxy'), (t) => {
  const readConfig = (values: string): string => {
    const objects = render(`proxy.address=127.0.0.1:6379,${values}`);
    return objects.find(({ metadata }) => metadata.name === 'kvorum-haproxy').data['haproxy.cfg'];
  };
  const config = readConfig('replicas=3');
  const initial = formatProxyConfig(['127.0.0.1:6379'], { nodes: [], gone: [], names: [] });
  const rules = initial.slice(initial.indexOf('\ndefaults')).split('\n');
  for (const rule of rules.filter((line) => !/#|ssl|init-addr|timeout resolve/.test(line))) {
    ok(config.includes(`${rule}\n`), rule);
  }
  const secured = readConfig('tls.enabled=true,tls.existingSecret=tls');
  match(secured, /verify required ca-file \S+ verifyhost kvorum\.default\.svc$/m);
  const folder = mkdtempSync(join(tmpdir(), 'kvorum-sidecar-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'haproxy.cfg');
  writeFileSync(path, config.replace('parse-resolv-conf', 'nameserver local 127.0.0.1:53'));
  const checked = spawnSync(toolPath('haproxy'), ['-c', '-dW', '-f', path], { encoding: 'utf8' });
  equal(checked.status, 0, checked.stderr);
});
