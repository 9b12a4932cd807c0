// Plays the tour of ARCHITECTURE.md on simulated nodes. It compares the trace with the messages of
// the nodes, and checks with V8's coverage that the functions which each stop names have run.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import { test } from 'node:test';
import type { RedisClient } from '../../sim/cluster/redis-client.ts';
import { SETTLE_MS, SplitScenario } from '../../sim/scenarios/test-split-scenario.ts';
import { ByteReader } from '../../src/base/bytes.ts';
import { readHeader, readMessage } from '../../src/dynamo/protocol/wire/wire.ts';
import { ROOT } from './source-file.ts';

/** A student reads about ten lines a minute. */
const LINES_MAX = 640;

interface Reading {
  readonly file: string;
  readonly functions: readonly string[];
}

const SECTIONS = readFileSync(`${ROOT}/ARCHITECTURE.md`, 'utf8').split(/^## /m);
const SECTION = SECTIONS.find((section) => section.startsWith('A tour')) ?? '';
const TOUR = readTour();
/** The lines of each trace, without their comments. */
const TRACES = [...SECTION.matchAll(/```\n(.*?)\n```/gs)].map(([, text = '']) => {
  return text.split('\n').map((line) => line.replace(/ *#.*/, ''));
});

test('the tour takes about an hour', (t) => {
  const lines = [...TOUR.values()].flat().reduce((sum, reading) => sum + countLines(reading), 0);
  t.diagnostic(`${lines} lines`);
  ok(lines <= LINES_MAX, `the tour asks for ${lines} lines`);
});

test('the tour begins with the messages of a SET and a GET', async () => {
  const scenario = await SplitScenario.start();
  const { cluster, primaries, world } = scenario;
  const [coordinator] = primaries;
  const client = cluster.connect(coordinator);
  await scenario.send(client, 'SET', '{a}other', 'v');
  await world.runFor(50);
  // The slower link decides which reply comes last.
  world.network.setLink(coordinator, primaries[2], { delayMsMin: 5 });
  const lines = await recordTrace(scenario, [
    [client, 'SET {a}k v'],
    [client, 'GET {a}k'],
  ]);
  deepEqual(TRACES[0], lines);
});

test('the tour ends with the messages of a local read', async () => {
  const scenario = await SplitScenario.start();
  const { cluster, primaries } = scenario;
  const reader = cluster.connect(primaries[0]);
  await scenario.send(reader, 'SET', '{a}k', 'v');
  await readUntilLeased(scenario, primaries[0]);
  const lines = await recordTrace(scenario, [
    [reader, 'GET {a}k'],
    [cluster.connect(primaries[1]), 'SET {a}k w'],
  ]);
  deepEqual(TRACES[1], lines);
});

test('the functions of the tour run where it says', async (t) => {
  const inspector = new Session();
  inspector.connect();
  t.after(() => inspector.disconnect());
  await inspector.post('Profiler.enable');
  await inspector.post('Profiler.startPreciseCoverage', { callCount: true });
  const checked: number[] = [];
  /** Checks the calls since the previous check, because taking the coverage resets its counts. */
  const checkStops = async (...stops: number[]) => {
    const { result } = await inspector.post('Profiler.takePreciseCoverage');
    for (const { file, functions } of stops.flatMap((stop) => TOUR.get(stop) ?? [])) {
      const script = result.find(({ url }) => url.endsWith(`/${file}`));
      const called = script?.functions.filter(({ ranges }) => ranges[0]?.count) ?? [];
      const idle = functions.filter((name) => !called.some((each) => each.functionName === name));
      deepEqual(idle, [], `stop ${stops} does not run ${idle} of ${file}`);
    }
    checked.push(...stops);
  };

  const scenario = await SplitScenario.start();
  const { cluster, fallbacks, primaries, world } = scenario;
  const [first, second, third] = primaries;
  await checkStops(1, 2);

  const racing = [first, second].map((name) => cluster.connect(name).send('SET', '{a}k', name));
  deepEqual(await world.settle(Promise.all(racing)), ['OK', 'OK']);
  equal(await scenario.run(first, 'SET {a}k v XX'), 'OK');
  await checkStops(3, 4, 8);

  cluster.crash(third);
  equal(await scenario.run(first, 'SET {a}k hinted'), 'OK');
  await world.runFor(SETTLE_MS);
  await world.settle(cluster.start(third));
  await world.runFor(SETTLE_MS);
  await checkStops(5, 6);

  cluster.crash(third);
  equal(await scenario.run(first, 'SET {a}k new'), 'OK');
  equal(await scenario.run(first, 'SET {a}unread new'), 'OK');
  await world.runFor(SETTLE_MS);
  for (const name of fallbacks) cluster.crash(name);
  await world.settle(cluster.start(third));
  await world.runUntil(() => cluster.wouldSendTo(third, first), SETTLE_MS);
  equal(await scenario.run(third, 'GET {a}k'), 'new');
  await world.runFor(SETTLE_MS);
  const metrics = cluster.running().map((node) => node.metrics());
  ok(metrics.some(({ reads }) => reads.repairsSent > 0));
  ok(metrics.some(({ antiEntropy }) => antiEntropy.slotsRepaired > 0));
  equal(await scenario.run(first, 'GET {a}k'), 'new');
  await checkStops(7, 9);

  await readUntilLeased(scenario, first);
  await checkStops(10);

  deepEqual(new Set(checked), new Set(TOUR.keys()));
});

async function readUntilLeased(scenario: SplitScenario, name: string): Promise<void> {
  const isLeased = () => scenario.cluster.node(name)?.metrics().fastPath.leases.localReads !== 0;
  for (let count = 0; count < 1_000 && !isLeased(); count++) await scenario.run(name, 'GET {a}k');
  ok(isLeased(), `${name} has not answered alone`);
}

async function recordTrace(
  scenario: SplitScenario,
  commands: readonly (readonly [RedisClient, string])[],
): Promise<string[]> {
  const { world } = scenario;
  const lines: string[] = [];
  const print = (from: string, to: string, text: string) => {
    lines.push(`${from.padEnd(6)} ──► ${to.padEnd(6)}  ${text}`);
  };
  world.network.onFrame = (from, to, frame) => {
    for (const kind of listMessageKinds(frame)) print(from, to, kind);
  };
  for (const [client, command] of commands) {
    print('client', client.node, command);
    print(client.node, 'client', String(await scenario.send(client, ...command.split(' '))));
    await world.runFor(20);
  }
  return lines;
}

/** Leaves out gossip, which goes on regardless of commands. */
function listMessageKinds(frame: Buffer): string[] {
  const reader = new ByteReader(frame);
  const kinds: string[] = [];
  for (readHeader(reader); reader.left > 0;) {
    const message = readMessage(reader);
    if (message.kind === 'reply') kinds.push(message.reply.kind);
    else if (message.kind !== 'gossip') kinds.push(message.request.kind);
  }
  return kinds;
}

/** Maps the number of each stop to the files and functions in its list. */
function readTour(): Map<number, Reading[]> {
  const stops = new Map<number, Reading[]>();
  for (const stop of SECTION.split(/^### /m).slice(1)) {
    const readings = [...stop.matchAll(/^- `(.+?)`(.*)/gm)].map(([, file = '', rest = '']) => {
      return { file, functions: rest.match(/#?\w+(?=\(\))/g) ?? [] };
    });
    ok(readings.length > 0, `a stop of the tour lists no file: ${stop}`);
    stops.set(Number.parseInt(stop, 10), readings);
  }
  return stops;
}

/** Counts the lines of the header and of the functions. */
function countLines({ file, functions }: Reading): number {
  const source = readFileSync(`${ROOT}/${file}`, 'utf8');
  const bodies = functions.map((name) => {
    const declaration = `^( {0,2})(export |protected )?(async )?(function\\*? )?${name}[(<]`;
    const body = new RegExp(`${declaration}.*?^\\1\\}$`, 'ms').exec(source)?.[0];
    ok(body !== undefined, `the tour names ${name}(), which is not in ${file}`);
    return body;
  });
  return [source.slice(0, source.indexOf('\n\n')), ...bodies].join('\n').split('\n').length;
}
