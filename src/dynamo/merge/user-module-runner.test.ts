// Tests user modules on a real thread, and the time limit on virtual time.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { nodeJobs } from '../../base/host/node-jobs.ts';
import type { MergeJobRequest } from './merge-messages.ts';
import { MERGE_JOBS, type MergeOutcome, UserModuleRunner } from './user-module-runner.ts';

const INPUTS = ['["milk"]', '["eggs"]'].map((value, time) => ({ value: Buffer.from(value), time }));
const UNION = `export const values = 'json';
export const merge = (a: string[], b: string[]): string[] => [...new Set([...a, ...b])].sort();`;

async function modulesIn(t: TestContext, sources: Readonly<Record<string, string>>) {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-merge-'));
  const guests = nodeJobs({
    directory: undefined,
    modules: MERGE_JOBS,
    heapMb: 32,
    loadsUserModules: true,
  });
  // Keeps the process alive, because the clock's timers do not.
  const keepAlive = setInterval(() => undefined, 1_000);
  t.after(async () => {
    clearInterval(keepAlive);
    await guests.close();
    await rm(directory, { recursive: true });
  });
  for (const [name, text] of Object.entries(sources)) await writeFile(join(directory, name), text);
  const modules = new UserModuleRunner({ guests, clock: nodeClock() });
  return (name: string, limitMs = 5_000) => {
    return modules.merge(pathToFileURL(join(directory, name)).href, INPUTS, limitMs);
  };
}

function formatOutcome(merge: MergeOutcome): string {
  return merge.kind === 'merged' ? merge.value.toString() : `${merge.kind}: ${merge.why}`;
}

test('a TypeScript module merges, and failing modules do not affect others', async (t) => {
  const merge = await modulesIn(t, {
    'union.ts': UNION,
    'throws.js': 'export const merge = () => { throw new Error("no milk"); };',
    'loops.js': 'export const merge = () => { for (;;); };',
    'exits.js': 'export const merge = () => process.exit(3);',
    'eats.js': 'const all = []; export const merge = () => { for (;;) all.push([...all, 1]); };',
    'three.js': 'export const merge = 3;',
    'broken.ts': 'export function merge(a: {',
    'imports.ts':
      'import { merge } from "./union.ts"; export { merge, values } from "./union.ts"; merge;',
  });
  const cases: readonly [name: string, limitMs: number, says: RegExp][] = [
    ['throws.js', 5_000, /^failed: no milk$/],
    ['loops.js', 20, /^late: it did not finish within 20 ms$/],
    ['exits.js', 5_000, /^failed: the thread .* died: exit code 3$/],
    ['eats.js', 60_000, /^failed: the thread .* died: .*memory/],
    ['three.js', 5_000, /^failed: no function "merge" is exported: merge is 3/],
    ['broken.ts', 5_000, /^failed: /],
    ['missing.ts', 5_000, /^failed: Cannot find module/],
  ];
  for (const [name, limitMs, expected] of cases) {
    match(formatOutcome(await merge(name, limitMs)), expected, name);
    equal(formatOutcome(await merge('union.ts')), '["eggs","milk"]', `after ${name}`);
  }
  equal(formatOutcome(await merge('imports.ts')), '["eggs","milk"]');
});

for (const [project, manifest] of [
  ['CommonJS', '{ "type": "commonjs" }'],
  ['no declared type', '{}'],
] as const) {
  test(`in a project of ${project}, the syntax of a module decides how it is loaded`, async (t) => {
    const union = '(a, b) => [...new Set([...a, ...b])].sort()';
    const exported = `export const values = 'json'; export const merge = ${union};`;
    const assigned = `module.exports = { merge: ${union}, values: 'json' };`;
    const sources = {
      'union.ts': UNION,
      'union.mts': UNION,
      'union.js': exported,
      'union.mjs': exported,
      'windows.js': `\ufeff${exported.replaceAll(';', ';\r\n')}`,
      'default.js': `export default { values: 'json', merge: ${union} };`,
      'imports.ts': "export { merge, values } from './union.js';",
      'assigned.cjs': assigned,
      'assigned.js': `#!/usr/bin/env node\n${assigned}`,
      'assigned.ts': `const unused: number = 1; ${assigned}`,
      'requires.js': "require('node:os'); module.exports = { ...require('./assigned.js') };",
    };
    const merge = await modulesIn(t, { ...sources, 'package.json': manifest });
    for (const name of Object.keys(sources)) {
      equal(formatOutcome(await merge(name)), '["eggs","milk"]', name);
    }
  });
}

/** Runs on a simulated machine, where a merge takes as long as the name of its module says. */
function onVirtualTime() {
  const world = new SimWorld(1);
  const requests: string[] = [];
  const body = async (_: unknown, request: unknown) => {
    const { kind, module } = request as MergeJobRequest;
    requests.push(`${kind} ${module}`);
    if (kind === 'load') return { kind: 'loaded' };
    const ms = Number(module);
    await new Promise<void>((resolve) => {
      if (Number.isFinite(ms)) clock.after(ms, resolve);
    });
    return { kind: 'merged', value: Buffer.from(`after ${ms} ms`) };
  };
  const { jobs, clock } = world.node('n1').boot({ merge: body });
  const modules = new UserModuleRunner({ guests: jobs, clock });
  const startMs = clock.monotonicMs();
  const merge = async (ms: number) => {
    const merged = await modules.merge(String(ms), INPUTS, 100);
    return `${formatOutcome(merged)} at ${Math.floor(clock.monotonicMs() - startMs)}`;
  };
  return { world, merge, orders: requests };
}

test('the limit ends a merge, counts from its start, and the next merge reloads', async () => {
  const { world, merge, orders: requests } = onVirtualTime();
  const all = [merge(80), merge(Number.POSITIVE_INFINITY), merge(90), merge(80)];
  deepEqual(await world.settle(Promise.all(all)), [
    'after 80 ms at 80',
    'late: it did not finish within 100 ms at 180',
    'after 90 ms at 270',
    'after 80 ms at 350',
  ]);
  deepEqual(requests, [
    ...['load 80', 'merge 80'],
    ...['load Infinity', 'merge Infinity'],
    ...['load 90', 'merge 90'],
    ...['load 80', 'merge 80'],
  ]);
});

test('a merge that waits too long for others is not started', async () => {
  const { world, merge } = onVirtualTime();
  const endless = Array.from({ length: 20 }, () => merge(Number.POSITIVE_INFINITY));
  const answers = await world.settle(Promise.all([...endless, merge(1)]));
  equal(answers.filter((each) => /not finish within 100 ms/.test(each)).length, 10);
  match(answers.at(-1) ?? '', /^unbegun: other merges took too long at 1000$/);
  ok(/ at 1099$/.test(await world.settle(merge(99))));
});
