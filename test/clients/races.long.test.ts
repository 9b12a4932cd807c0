// Races SET against commands that depend on the old value on three real nodes, through the same
// node and through two different nodes. sim/runs/races.ts checks all pairs of commands, but
// without real clocks and sockets.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { startCluster } from '../support/cluster-fixture.ts';
import { isThorough, timesOf } from '../support/inputs/test-repeats.ts';
import { until } from '../support/until.ts';

/** The combinations of rival, nodes and delay repeat after 252 races. */
const RACES = isThorough ? timesOf(3_000) : 3 * 252;
const LANES = 20;
const DELETE_OLD = `if redis.call('GET', KEYS[1]) == '100' then
  return redis.call('DEL', KEYS[1]) end return 0`;

interface Rival {
  readonly words: (key: string) => [string, ...string[]];
  /**
   * The two valid outcomes (reply, final value and whether the key expires): if the rival command
   * runs first, and if SET runs first.
   */
  readonly orders: readonly [string, string];
}

/** The key's initial value is 100, and SET changes it to 5. */
const RIVALS: readonly Rival[] = [
  { words: (key) => ['EXPIRE', key, '600'], orders: ['1 5 false', '1 5 true'] },
  { words: (key) => ['GETEX', key, 'EX', '600'], orders: ['100 5 false', '5 5 true'] },
  { words: (key) => ['APPEND', key, '+'], orders: ['4 5 false', '2 5+ false'] },
  { words: (key) => ['INCR', key], orders: ['101 5 false', '6 6 false'] },
  { words: (key) => ['SET', key, '7', 'IFEQ', '100'], orders: ['OK 5 false', 'null 5 false'] },
  { words: (key) => ['EVAL', DELETE_OLD, '1', key], orders: ['1 5 false', '0 5 false'] },
];

test('no acknowledged SET is undone by a command that races with it', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const connect = () => cluster.nodes.map(({ url }) => new Redis(url));
  const [setters, rivals] = [connect(), connect()];
  t.after(() => {
    for (const client of [...setters, ...rivals]) client.disconnect();
  });
  const anomalies: string[] = [];
  const race = async (number: number) => {
    const key = `race:${number}`;
    const { words, orders } = RIVALS[number % RIVALS.length] as Rival;
    const round = Math.floor(number / RIVALS.length);
    const setter = setters[round % 3] as Redis;
    const rival = rivals[(round + (round % 2)) % 3] as Redis;
    await setter.set(key, 100);
    const [name, ...args] = words(key);
    const replying = rival.call(name, args);
    for (let tick = 0; tick < round % 7; tick++) await nextTick();
    const [reply] = await Promise.all([replying, setter.set(key, 5)]);
    const [value, ttl] = await Promise.all([setter.get(key), setter.ttl(key)]);
    const outcome = `${reply} ${value} ${ttl > 0}`;
    if (!orders.includes(outcome)) anomalies.push(`${name} on ${key}: ${outcome}`);
  };
  // Scripts need a leader, which a new cluster must elect first.
  await until('scripts run', () => runsScripts(rivals));
  let next = 0;
  const lane = async () => {
    while (next < RACES) await race(next++);
  };
  await Promise.all(Array.from({ length: LANES }, lane));
  deepEqual(anomalies, []);
});

/** Whether a script can write keys that each of the three nodes leads. */
async function runsScripts([client]: readonly Redis[]): Promise<boolean> {
  const script = "return redis.call('SET', KEYS[1], 1)";
  const calls = ['a', 'b', 'c'].map((key) => client?.eval(script, 1, key));
  return (await Promise.allSettled(calls)).every(({ status }) => status === 'fulfilled');
}
