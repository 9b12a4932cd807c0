// Runs each row of the manual's table of conflicts on a simulated cluster, and compares what every
// node returns afterwards with the row. The rows are read from the page, so they cannot differ from
// the test. further-conflicts.md has the rarer cases. Each row has a key of its own, and all rows
// share one cut.

import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { ACTIVE_ACTIVE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { findUnequalReplicas } from '../../../active-active/replicas.ts';
import { RedisDataCenters } from '../../../cluster/data-centers.ts';
import { ReplyError, type Value } from '../../../cluster/redis-client.ts';

type Step =
  | { readonly kind: 'pause'; readonly ms: number }
  | {
      readonly kind: 'command';
      readonly site: string;
      readonly words: readonly string[];
      readonly fails: boolean;
    };

interface Row {
  readonly name: string;
  readonly key: string;
  readonly before: readonly Step[];
  readonly during: readonly Step[];
  readonly result: string;
}

const PAGES = ['../../../../docs/reference/conflicts.md', 'further-conflicts.md'];
const LARGE_VALUE = 'x'.repeat(100_000);
const STEP_PAUSE_MS = 100;
/** The nodes notice a cut, and elect leaders, within this time. */
const NOTICE_MS = 5_000;
/** The times to live of the page are multiples of this, and the test takes less. */
const TTL_STEP_SECONDS = 100;
const NEEDS_MAJORITY = ['NX', 'RPUSH', 'ZPOPMIN'];
const READS: Readonly<Record<string, readonly string[]>> = {
  string: ['GET', 'k'],
  hash: ['HGETALL', 'k'],
  set: ['SMEMBERS', 'k'],
  zset: ['ZRANGE', 'k', '0', '-1', 'WITHSCORES'],
  list: ['LRANGE', 'k', '0', '-1'],
};

function readTableLines(path: string): string[] {
  const page = readFileSync(new URL(path, import.meta.url), 'utf8');
  const lines = page.split('\n').filter((line) => line.startsWith('|'));
  ok(lines.length > 2, `${path} has no rows`);
  return lines.slice(2);
}

function parseRows(lines: readonly string[]): Row[] {
  return lines.map((line, index) => {
    const [, name = '', before = '', during = '', result = ''] = line.split(/ *\| */);
    const key = `key-${index}`;
    return { name, key, before: parseSteps(before), during: parseSteps(during), result };
  });
}

function parseSteps(cell: string): Step[] {
  return (cell === '' ? [] : cell.split(', ')).map((text): Step => {
    const [, seconds] = /^(\d+) s pass$/.exec(text) ?? [];
    if (seconds !== undefined) return { kind: 'pause', ms: 1_000 * Number(seconds) };
    const [, site = 'east', command, fails] = /^(?:(east|west) )?`(.+)`( fails)?$/.exec(text) ?? [];
    ok(command !== undefined, `"${text}" is no step`);
    return { kind: 'command', site, words: command.split(' '), fails: fails !== undefined };
  });
}

/** Returns the row with the sides exchanged, unless it needs the majority of the east. */
function mirror(row: Row): Row[] {
  const words = [...row.before, ...row.during].flatMap((step) => {
    return step.kind === 'command' ? step.words : [];
  });
  if (words.some((word) => NEEDS_MAJORITY.includes(word))) return [];
  const during = row.during.map((step) => {
    return step.kind === 'pause' ? step : { ...step, site: step.site === 'east' ? 'west' : 'east' };
  });
  return [{ ...row, name: `${row.name}, mirrored`, key: `${row.key}-mirrored`, during }];
}

class ConflictCluster extends RedisDataCenters {
  /** Returns the steps that have failed although they should not, or the reverse. */
  async play(key: string, steps: readonly Step[]): Promise<string[]> {
    const surprises: string[] = [];
    for (const step of steps) {
      await this.world.sleep(step.kind === 'pause' ? step.ms : STEP_PAUSE_MS);
      if (step.kind === 'pause') continue;
      const reply = await this.#ask(this.in(step.site)[0] as string, key, step.words);
      if (reply instanceof ReplyError === step.fails) continue;
      surprises.push(`${step.site} ${step.words.join(' ')}: ${JSON.stringify(reply)}`);
    }
    return surprises;
  }

  /** Describes a key in the words of the last column. */
  async describe(node: string, key: string): Promise<string> {
    const type = String(await this.#ask(node, key, ['TYPE', 'k']));
    if (type === 'none') return 'no key';
    const words = [await this.#ask(node, key, READS[type] ?? [])].flat().map(String);
    const pairs = words.flatMap((word, at) => (at % 2 === 0 ? [`${word}=${words[at + 1]}`] : []));
    const elements = type === 'hash' || type === 'zset' ? pairs : words;
    const value = `${type} \`${elements.sort().join(' ').replaceAll(LARGE_VALUE, '100KB')}\``;
    const ttl = Number(await this.#ask(node, key, ['TTL', 'k']));
    if (ttl === -1) return value;
    return `${value}, TTL ${Math.ceil(ttl / TTL_STEP_SECONDS) * TTL_STEP_SECONDS}`;
  }

  async #ask(node: string, key: string, words: readonly string[]): Promise<Value> {
    const client = this.cluster.connect(node);
    const meanings: Record<string, string> = { k: key, '100KB': LARGE_VALUE };
    const reply = await client.send(...words.map((word) => meanings[word] ?? word));
    client.close();
    return reply;
  }
}

test('each conflict leaves what the table of the manual says', async (t) => {
  const rows = parseRows(PAGES.flatMap(readTableLines)).flatMap((row) => [row, ...mirror(row)]);
  ok(rows.length > 0);
  const sim = new ConflictCluster(1, {
    sites: { east: 3, west: 2 },
    keyspace: ACTIVE_ACTIVE,
    link: { delayMs: 10, bytesPerSecond: 1e7 },
    storage: {},
    antiEntropyMs: 3_000,
  });
  const { cluster, world } = sim;
  const playAll = (phase: 'before' | 'during') => {
    return world.settle(Promise.all(rows.map((row) => sim.play(row.key, row[phase]))));
  };
  await sim.start();
  deepEqual((await playAll('before')).flat(), []);
  await world.runFor(STEP_PAUSE_MS);
  world.network.partition(sim.in('east'), sim.in('west'));
  await world.runFor(NOTICE_MS);
  const surprises = await playAll('during');
  await sim.bringBack(sim.in('west'), 'cut');
  await sim.converge();
  const keys = rows.map(({ key }) => key);
  deepEqual(await findUnequalReplicas(cluster, keys), []);
  for (const [index, { key, name, result }] of rows.entries()) {
    const found = await world.settle(Promise.all(cluster.names.map((n) => sim.describe(n, key))));
    await t.test(name, () => {
      deepEqual(surprises[index], []);
      equal([...new Set(found)].join(' or '), result);
    });
  }

  await t.test('a collection above the limit can shrink, but not grow', async () => {
    const { key } = rows.find(({ result }) => result.includes('100KB')) as Row;
    const steps = parseSteps('`HSET k c 1` fails, `HSET k a 1`, `HSET k c 1`');
    deepEqual(await world.settle(sim.play(key, steps)), []);
  });
});

test('a row that the test does not understand is detected', () => {
  throws(() => parseSteps('east `SET k a`, the west does nothing'), /is no step/);
});
