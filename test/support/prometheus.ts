// Evaluates the shipped alert rules with promtool, on the metrics of real nodes.

import { ok } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ROOT } from '../tidy/source-file.ts';
import { metricLinesOf } from './node-metrics.ts';
import type { ReachableNode } from './test-cluster.ts';
import { toolPath } from './tools.ts';

const MINUTES = 30;

/** Returns the alerts that fire if the metrics of the nodes stay as they are for half an hour. */
export async function listFiringAlerts(nodes: readonly ReachableNode[]): Promise<string[]> {
  const pages = await Promise.all(nodes.map((node) => readSeries(node)));
  // The test expects no alert, so that promtool prints the alerts that it finds.
  const query = { expr: 'ALERTS{alertstate="firing"}', eval_time: `${MINUTES}m`, exp_samples: [] };
  const tests = [{ interval: '1m', input_series: pages.flat(), promql_expr_test: [query] }];
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-alerts-'));
  try {
    const path = join(directory, 'test.yaml');
    await writeFile(
      path,
      JSON.stringify({ rule_files: [join(ROOT, 'deploy/alerts.yaml')], tests }),
    );
    const { status, stderr, stdout } = spawnSync(toolPath('promtool'), ['test', 'rules', path]);
    const output = `${stdout}${stderr}`;
    const alerts = [...new Set(output.match(/(?<=alertname=")\w+/g))].sort();
    ok(status === 0 || alerts.length > 0, output);
    return alerts;
  } finally {
    await rm(directory, { recursive: true });
  }
}

async function readSeries(node: ReachableNode) {
  const lines = (await metricLinesOf(node)).filter((line) => line.startsWith('kvorum_'));
  return [...lines, 'up 1'].map((line) => {
    const [, name, labels = '', value] = /^(\w+)(?:\{(.*)\})? (\S+)$/.exec(line) ?? [];
    // A moment of load on the test machine must not count as half an hour of load.
    const steady = name === 'kvorum_member_busy_ratio' ? 0 : value;
    const series = `${name}{job="kvorum",instance="${node.name}",${labels}}`;
    return { series, values: `${steady}+0x${MINUTES}` };
  });
}
