// The checker accepts the histories of a real Redis, and rejects its canaries.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { TestRedisServer } from '../../differential/test-redis-server.ts';
import { requires } from '../tools.ts';
import { END_OF_TIME, findAnomaly, type KeyCommand, type KeyHistory } from './key-history.ts';
import { KEY_RACES } from './key-races.ts';
import { findAnomaliesAt } from './socket-races.ts';

/** Each line has the operations of a connection, with their times in milliseconds. */
function parseHistory(lines: readonly string[], skewMs = 0): KeyHistory {
  const instantAt = (order: number) => ({ order, slowestMs: order, fastestMs: order + skewMs });
  const pattern = /^(\d+)-(\d*) (\w+) ?(\d*)(?: for (\d+))?(?: → (.*))?$/;
  return lines.map((line) => {
    return line.split('; ').map((text) => {
      const [, sent, replied, name, value, ttl, reply] = pattern.exec(text)!;
      const ttlMs = ttl === undefined ? undefined : Number(ttl);
      return {
        command: { name: name as KeyCommand['name'], value: Number(value), ttlMs },
        sent: instantAt(Number(sent)),
        replied: reply === undefined ? END_OF_TIME : instantAt(Number(replied)),
        reply: reply && JSON.parse(reply),
      };
    });
  });
}

const EXPIRING = '1-2 SET 5 for 10 → "OK"';
const CANARIES: Readonly<Record<string, readonly string[]>> = {
  'a SET takes effect twice': ['1-9 SET 5 → "OK"', '2-3 INCR → 6; 4-5 INCR → 6'],
  'a read goes back': ['1-9 SET 5 → "OK"', '2-3 GET → 5', '4-5 GET → null'],
  'a pipeline changes its order': ['1-2 SET 5 → "OK"; 1-2 GET → null'],
  'a key expires early': [EXPIRING, '3-4 GET → null'],
  'a key expires late': [EXPIRING, '13-14 GET → 5'],
  'an expired key returns': [EXPIRING, '9-20 PEXPIRE for 50 → 1', '13-14 GET → null'],
  'a command fails': ['1-2 SET 5 → "-TRYAGAIN"'],
};

for (const [name, lines] of Object.entries(CANARIES)) {
  test(`canary of one key: ${name}`, () => ok(findAnomaly(parseHistory(lines))));
}

test('any clock may end the life of a key, but only once', () => {
  equal(findAnomaly(parseHistory([EXPIRING, '3-4 GET → 5; 5-6 GET → null'], 100)), undefined);
  ok(findAnomaly(parseHistory([EXPIRING, '3-4 GET → null; 5-6 GET → 5'], 100)));
});

test('a write without a reply takes effect at any time, or never', () => {
  for (const reply of [5, null]) {
    equal(findAnomaly(parseHistory(['1- SET 5', `2-3 GET → null; 4-5 GET → ${reply}`])), undefined);
  }
});

test('the keys of a real Redis are linearizable', requires('redis8'), async (t) => {
  const redis = await TestRedisServer.start(undefined, [], 'redis8');
  t.after(() => redis.stop());
  // In Redis, HPEXPIRE can extend the life of a field whose time has already passed.
  const races = Object.entries(KEY_RACES).filter(([, { type }]) => type !== 'hash field');
  deepEqual(await findAnomaliesAt([redis.port], { count: 4_800, races }), []);
});
