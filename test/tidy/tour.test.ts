// Plays each part of the tour in ARCHITECTURE.md on simulated nodes, and checks with V8's coverage
// that the functions which the part names have run.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import { test } from 'node:test';
import { SETTLE_MS, SplitScenario } from '../../sim/scenarios/test-split-scenario.ts';
import { ROOT } from './source-file.ts';

/** A student reads about ten lines a minute. */
const LINES_MAX = 640;

interface Reading {
  readonly file: string;
  readonly functions: readonly string[];
}

const TOUR = readTour();

test('the tour takes about an hour', (t) => {
  const lines = [...TOUR.values()].flat().reduce((sum, reading) => sum + countLines(reading), 0);
  t.diagnostic(`${lines} lines`);
  ok(lines <= LINES_MAX, `the tour asks for ${lines} lines`);
});

test('the functions of the tour run where it says', async (t) => {
  const inspector = new Session();
  inspector.connect();
  t.after(() => inspector.disconnect());
  await inspector.post('Profiler.enable');
  await inspector.post('Profiler.startPreciseCoverage', { callCount: true });
  const checked: string[] = [];
  /** Checks the calls since the previous part, because taking the coverage resets its counts. */
  const checkPart = async (title: string) => {
    const { result } = await inspector.post('Profiler.takePreciseCoverage');
    for (const { file, functions } of TOUR.get(title) ?? []) {
      const script = result.find(({ url }) => url.endsWith(`/${file}`));
      const called = script?.functions.filter(({ ranges }) => ranges[0]?.count) ?? [];
      const idle = functions.filter((name) => !called.some((each) => each.functionName === name));
      deepEqual(idle, [], `"${title}" does not run ${idle} of ${file}`);
    }
    checked.push(title);
  };

  const scenario = await SplitScenario.start();
  const { cluster, fallbacks, primaries, world } = scenario;
  const [first, second, third] = primaries;
  await checkPart('Where a key lives');

  equal(await scenario.run(first, 'SET {a}k v'), 'OK');
  await world.runFor(50);
  await checkPart('A SET');

  equal(await scenario.run(first, 'GET {a}k'), 'v');
  await checkPart('A GET');

  const racing = [first, second].map((name) => cluster.connect(name).send('SET', '{a}k', name));
  deepEqual(await world.settle(Promise.all(racing)), ['OK', 'OK']);
  await checkPart('Two SETs at once');

  cluster.crash(third);
  equal(await scenario.run(first, 'SET {a}k new'), 'OK');
  equal(await scenario.run(first, 'SET {a}unread new'), 'OK');
  await world.runFor(SETTLE_MS);
  await checkPart('A primary fails');

  for (const name of fallbacks) cluster.crash(name);
  await world.settle(cluster.start(third));
  await world.runUntil(() => cluster.wouldSendTo(third, first), SETTLE_MS);
  equal(await scenario.run(third, 'GET {a}k'), 'new');
  await world.runFor(SETTLE_MS);
  const metrics = cluster.running().map((node) => node.metrics());
  ok(metrics.some(({ reads }) => reads.repairsSent > 0));
  ok(metrics.some(({ antiEntropy }) => antiEntropy.slotsRepaired > 0));
  await checkPart('The primary returns with old copies');

  deepEqual(checked, [...TOUR.keys()]);
});

/** Maps the title of each part to the files and functions in its lists. */
function readTour(): Map<string, Reading[]> {
  const sections = readFileSync(`${ROOT}/ARCHITECTURE.md`, 'utf8').split(/^## /m);
  const tour = sections.find((section) => section.startsWith('A tour')) ?? '';
  const parts = new Map<string, Reading[]>();
  for (const part of tour.split(/^### /m).slice(1)) {
    const readings = [...part.matchAll(/^ +- `(.+?)`(.*)/gm)].map(([, file = '', rest = '']) => {
      return { file, functions: rest.match(/#?\w+(?=\(\))/g) ?? [] };
    });
    ok(readings.length > 0, `a part of the tour lists no file: ${part}`);
    parts.set(part.slice(0, part.indexOf('\n')), readings);
  }
  return parts;
}

/** Counts the lines of the header and of the functions. */
function countLines({ file, functions }: Reading): number {
  const source = readFileSync(globSync(`${ROOT}/src/{,*/}${file}`)[0] ?? file, 'utf8');
  const bodies = functions.map((name) => {
    const declaration = `^( {0,2})(export )?(async )?(function\\*? )?${name}[(<]`;
    const body = new RegExp(`${declaration}.*?^\\1\\}$`, 'ms').exec(source)?.[0];
    ok(body !== undefined, `the tour names ${name}(), which is not in ${file}`);
    return body;
  });
  return [source.slice(0, source.indexOf('\n\n')), ...bodies].join('\n').split('\n').length;
}
