// Tests that the alert rules and the dashboard in deploy/ query only existing metrics, and that
// each alert fires when it should. The firing tests need promtool, from Debian's `prometheus`
// package.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { parse, stringify } from 'yaml';
import { CONDITION_RULES } from '../../src/cluster/node/conditions/condition.ts';
import { requires, toolPath } from '../support/tools.ts';
import { linkFindings } from '../tidy/document-rules.ts';
import { pathsUnder, ROOT } from '../tidy/source-file.ts';
import { ALERT_CASES, type AlertCase, CONDITION_CASES, SLOW_ALERT_CASES } from './alert-cases.ts';

interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly annotations: Readonly<Record<'summary' | 'remedy' | 'docs', string>>;
}

interface RuleFile {
  readonly groups: readonly { readonly name: string; readonly rules: readonly Rule[] }[];
}

const read = (path: string) => readFile(join(ROOT, path), 'utf8');

const alerts = parse(await read('deploy/alerts.yaml')) as RuleFile;
const rules = alerts.groups.flatMap((group) => group.rules);
const queries = [...(await read('deploy/grafana-dashboard.json')).matchAll(/"expr": (".*")/g)].map(
  ([, text = '']) => JSON.parse(text) as string,
);
/**
 * Maps each metric to its labels in docs/reference/metrics.md, which the tidy test compares with
 * the code.
 */
const labels = new Map(
  [...(await read('docs/reference/metrics.md')).matchAll(/`(kvorum_\w+)(.*?)`/g)].map(
    ([, name, label = '']) => [name, [...label.matchAll(/\w+/g)].map(String)],
  ),
);

test('alerts and dashboard query only existing metrics and labels', () => {
  ok(queries.length > 30);
  for (const query of [...rules.map(({ expr }) => expr), ...queries]) {
    for (const [, name = '', , matchers = ''] of query.matchAll(/(kvorum_\w+)({(.*?)})?/g)) {
      const known = labels.get(name) ?? labels.get(name.replace(/_(bucket|sum|count)$/, ''));
      ok(known !== undefined, `${name} is not a known metric`);
      for (const [, label = ''] of matchers.matchAll(/(\w+)[!=]/g)) {
        ok(['job', 'instance', ...known].includes(label), `${name} has no label ${label}`);
      }
    }
  }
});

test('each alert has a remedy and a valid documentation link', async () => {
  const pages = await Promise.all(
    pathsUnder('docs').map(async (path) => ({ path, text: await read(path) })),
  );
  const links = rules.map(({ annotations }) => `[more](${annotations.docs})`);
  const all = [...pages, { path: 'alerts', text: links.join('\n') }];
  const findings = linkFindings(all, new Set(pages.map(({ path }) => path)));
  deepEqual(
    findings.filter(({ path }) => path === 'alerts'),
    [],
  );
  for (const { alert, annotations } of rules) {
    ok(annotations.summary.length > 0 && annotations.remedy.length > 0, alert);
  }
});

test('each condition has a line in the manual, and an alert unless it is a note', async () => {
  const rows = (await read('docs/operating/troubleshoot.md')).match(/^\| `.*?\|/gm)?.join() ?? '';
  const alerted = CONDITION_CASES.map(({ name }) => name);
  for (const [kind, { isNoCopy, severity }] of Object.entries(CONDITION_RULES)) {
    ok(rows.includes(`\`${kind}\`${isNoCopy ? ' ✗' : ''}`), `the manual lacks ${kind}`);
    ok(severity === 'note' || alerted.includes(kind), `no alert is tested for ${kind}`);
  }
});

test('every alert fires when it should, and only then', requires('promtool'), async (t) => {
  const slowCases = [...CONDITION_CASES, ...SLOW_ALERT_CASES];
  const tested = [...ALERT_CASES, ...slowCases].flatMap(({ fires }) => Object.keys(fires));
  deepEqual([...new Set(tested)].sort(), rules.map(({ alert }) => alert).sort());
  await promtool(t, 'check', alerts);
  await promtool(t, 'test', testFile(ALERT_CASES, '1m'));
  await promtool(t, 'test', testFile(slowCases, '1h'));
});

test('the queries of the dashboard are valid', requires('promtool'), async (t) => {
  const expressions = queries.map((query) => query.replaceAll('$__rate_interval', '1m'));
  const recorded = expressions.map((expr, index) => ({ record: `query_${index}`, expr }));
  await promtool(t, 'check', { groups: [{ name: 'dashboard', rules: recorded }] });
});

/**
 * Builds a promtool test file. promtool compares annotations verbatim, so the rules are tested
 * without them.
 */
function testFile(cases: readonly AlertCase[], interval: string): object {
  return {
    rule_files: ['alerts.yaml'],
    evaluation_interval: interval,
    tests: cases.map(({ name, series, after, fires }) => ({
      name,
      interval,
      input_series: Object.entries(series).map(([metric, values]) => ({ series: metric, values })),
      alert_rule_test: rules.map(({ alert }) => ({
        eval_time: after,
        alertname: alert,
        exp_alerts: (fires[alert] ?? []).map((exp_labels) => ({ exp_labels })),
      })),
    })),
  };
}

async function promtool(t: TestContext, what: 'check' | 'test', file: object): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-alerts-'));
  t.after(() => rm(directory, { recursive: true }));
  const bare = rules.map(({ annotations, ...rule }) => rule);
  const alertsPath = join(directory, 'alerts.yaml');
  await writeFile(alertsPath, stringify({ groups: [{ name: 'kvorum', rules: bare }] }));
  const path = join(directory, 'file.yaml');
  await writeFile(path, stringify(file));
  const { status, stdout, stderr } = spawnSync(toolPath('promtool'), [what, 'rules', path]);
  equal(status, 0, `${stdout}${stderr}`);
}
