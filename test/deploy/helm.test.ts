// Tests the Helm chart without a cluster: the plain manifests equal its output, and unusable values
// are rejected with the reason. helm.release.test.ts installs it.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { parse, parseAllDocuments } from 'yaml';
import { requires, toolPath } from '../support/tools.ts';
import { ROOT } from '../tidy/source-file.ts';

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

function render(values: string) {
  const { status, stdout, stderr } = helm(
    'template',
    'kvorum',
    CHART,
    '--no-hooks',
    '--set',
    values,
  );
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

test('unusable values are rejected with the reason', HELM, () => {
  const cases = {
    'replicas=2': /replicas.*3/,
    'tls.enable=true': /enable.* not allowed/,
    'tls.enabled=true': /set either tls\.existingSecret or tls\.certManager/,
    'backup.enabled=true': /needs backup\.destination/,
    'zones={a,b},autoscaling.enabled=true': /use only one of the two/,
    'settings.join=other:8001': /settings\.join is set by the chart/,
    'resources.limits.memory=1Gi': /1024 MiB and the process needs 300 MiB more/,
  };
  for (const [values, reason] of Object.entries(cases)) {
    match(helm('template', 'kvorum', CHART, '--set', values).stderr, reason);
  }
});
