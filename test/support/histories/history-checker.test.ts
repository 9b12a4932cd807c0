// The checker accepts the histories of a real Redis, and rejects its canaries.

import { equal, ok } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { TestRedisServer } from '../../differential/test-redis-server.ts';
import { seedsFrom } from '../inputs/test-repeats.ts';
import { requires } from '../tools.ts';
import { until } from '../until.ts';
import { generatePlan, MIX_NAMES } from './generated-pipelines.ts';
import { type History, parseRequest } from './history.ts';
import { findViolation } from './history-checker.ts';
import { type HistoryTarget, recordHistory } from './history-recorder.ts';
import { EXCUSES, type Excuse } from './order-rules.ts';
import { SocketTarget } from './socket-target.ts';

const ALL_EXCUSES = Object.keys(EXCUSES) as Excuse[];

/** Each line has a connection, the times of a pipeline, and its requests with their replies. */
function parseHistory(lines: readonly string[]): History {
  return lines.flatMap((line) => {
    const [, connection, sentAt, repliedAt, pipeline] = /^(\d) (\d+)-(\d+) (.*)$/.exec(line)!;
    return pipeline!.split('; ').map((operation) => {
      const [request, reply] = operation.split(' → ') as [string, string];
      return {
        ...parseRequest(request),
        connection: Number(connection),
        reply: JSON.parse(reply),
        sentAt: Number(sentAt),
        repliedAt: Number(repliedAt),
        isBlocked: /^BL.* 0$/.test(request),
      };
    });
  });
}

const CANARIES: Readonly<Record<string, readonly string[]>> = {
  'a read overtakes the write of a lock': [
    '0 1-3 SET a 1 NX → "OK"; GET b → null',
    '1 2-4 SET b 2 NX → "OK"; GET a → null',
  ],
  'an increment overtakes a plain write': [
    '0 1-6 SET a 1 → "OK"; INCR b → 1',
    '1 2-3 GET b → "1"',
    '1 4-5 GET a → null',
  ],
  'plain commands on one key change places': ['0 1-2 SET a 1 → "OK"; GET a → null'],
  'a read misses an acknowledged write': ['0 1-2 SET a 1 → "OK"', '1 3-4 GET a → null'],
  'a read sees a future write': ['0 1-2 GET a → "1"', '1 3-4 SET a 1 → "OK"'],
  'a write repeats without a rival': ['0 1-4 SET a 10 → "OK"', '1 2-3 INCR a → 11; INCR a → 11'],
  'a read goes back': ['0 1-6 SET a 1 → "OK"', '1 2-3 GET a → "1"', '1 4-5 GET a → null'],
  'a write repeats after a rival': [
    '0 1-4 SET a 10 → "OK"',
    '1 2-3 INCR a → 11; SET a 20 → "OK"; INCR a → 11',
  ],
  'an increment is lost': ['0 1-3 INCR a → 1', '1 2-4 INCR a → 1'],
  'the final state is a mixture': [
    '0 1-3 MSET a 1 b 2 → "OK"',
    '1 2-4 MSET a 3 b 4 → "OK"',
    '0 5-6 GET a → "1"; GET b → "4"',
  ],
  'a read sees half of a transaction': [
    '0 1-3 MULTI INCR a, INCR b → [1,1]',
    '1 2-4 MGET a b → ["1",null]',
  ],
  'a pop overtakes a blocked client': [
    '0 1-4 BLPOP p q 0 → ["p","2"]',
    '1 2-3 RPUSH p 1 → 1; LPOP p → "1"; RPUSH p 2 → 1',
  ],
  'a command fails': ['0 1-2 SET a 1 → "-TRYAGAIN"'],
};

const EXCUSED: Readonly<Record<Excuse, readonly string[]>> = {
  'plain-pipeline': ['0 1-3 SET a 1 → "OK"; GET b → null', '1 2-4 SET b 2 → "OK"; GET a → null'],
  'racing-set': [
    '0 1-6 MULTI INCR a, INCR b → [1,1]',
    '1 2-3 SET a 500 → "OK"',
    '1 4-5 GET b → null',
  ],
  'reserved-key': ['0 1-4 BLMOVE p q LEFT RIGHT 0 → "1"', '1 2-3 RPUSH p 1 → 1; LLEN q → 0'],
};

/** The transaction has read `a` before the SET, so it is ordered first, but it commits later. */
const TRANSACTION = '0 1-8 MULTI INCR a, INCR b, INCR c → [1,1,1]';
const RACE = [TRANSACTION, '1 2-3 SET a 500 → "OK"'];

const READS_OF_RACING_SETS: Readonly<Record<string, readonly string[]>> = {
  'MGET shows the SET without the transaction': [...RACE, '2 4-5 MGET a b c → ["500",null,null]'],
  'EXISTS counts the SET without the transaction': [...RACE, '2 4-5 EXISTS b a c → 1'],
  'MGET shows two SETs without the transaction': [
    ...RACE,
    '3 2-3 SET c 600 → "OK"',
    '2 4-5 MGET a b c → ["500",null,"600"]',
  ],
  'two reads show the SET without the transaction': [
    ...RACE,
    '2 4-5 MGET b a → [null,"500"]; EXISTS a c → 1; GET b → null',
  ],
};

const CANARIES_BESIDE_RACING_SETS: Readonly<Record<string, readonly string[]>> = {
  'MGET shows the SET and half of the transaction': [
    ...RACE,
    '2 4-5 MGET a b c → ["500","1",null]',
  ],
  'EXISTS counts the SET and half of the transaction': [...RACE, '2 4-5 EXISTS a b c → 2'],
  'MGET shows half of the transaction instead of the SET': [
    TRANSACTION,
    '1 2-6 SET a 500 → "OK"',
    '2 4-5 MGET a b → ["1",null]',
  ],
  'EXISTS counts half of the transaction before the SET is sent': [
    TRANSACTION,
    '2 2-3 EXISTS a b → 1',
    '1 4-5 SET a 500 → "OK"',
  ],
  'MGET misses the acknowledged transaction': [...RACE, '2 9-10 MGET a b → ["500",null]'],
  'EXISTS misses the acknowledged transaction': [...RACE, '2 9-10 EXISTS a b → 1'],
  'MGET misses the acknowledged SET': [...RACE, '2 4-5 MGET a b → [null,null]'],
  'EXISTS misses the acknowledged SET': [...RACE, '2 4-5 EXISTS a b → 0'],
  'MGET misses a transaction that its connection has seen': [
    ...RACE,
    '2 4-5 GET b → "1"; MGET a b → ["500",null]',
  ],
  'MGET shows a SET within MULTI without the transaction': [
    TRANSACTION,
    '1 2-3 MULTI SET a 500 → ["OK"]',
    '2 4-5 MGET a b → ["500",null]',
  ],
  'MGET within MULTI shows the SET without the transaction': [
    ...RACE,
    '2 4-5 MULTI MGET a b → [["500",null]]',
  ],
  'MGET shows a SET without an earlier write, and has no rival': [
    '0 2-3 INCR b → 1',
    '0 4-5 SET a 500 → "OK"',
    '2 1-6 MGET a b → ["500",null]',
  ],
};

for (const [name, lines] of Object.entries({ ...CANARIES, ...CANARIES_BESIDE_RACING_SETS })) {
  test(`canary: ${name}`, () => ok(findViolation(parseHistory(lines), ALL_EXCUSES)));
}

for (const [name, lines] of Object.entries(READS_OF_RACING_SETS)) {
  test(`only a racing SET excuses that ${name}`, () => {
    const history = parseHistory(lines);
    equal(findViolation(history, ['racing-set']), undefined);
    ok(findViolation(history, ['plain-pipeline', 'reserved-key']));
  });
}

test('canary: a blocked client overtakes a client that has waited longer', () => {
  const lines = ['0 1-5 BLPOP p 0 → ["p","2"]', '1 2-6 BLPOP p 0 → ["p","1"]'];
  ok(findViolation(parseHistory([...lines, '2 3-4 RPUSH p 1 2 → 2']), []));
});

test('each excuse admits an outcome that no other excuse admits', () => {
  for (const excuse of ALL_EXCUSES) {
    const history = parseHistory(EXCUSED[excuse]);
    const others = ALL_EXCUSES.filter((other) => other !== excuse);
    equal(findViolation(history, [excuse]), undefined);
    ok(findViolation(history, others), excuse);
  }
});

test('each excuse is a line in the guarantees', () => {
  const url = new URL('../../../docs/concepts/guarantees.md', import.meta.url);
  const page = readFileSync(url, 'utf8');
  for (const line of Object.values(EXCUSES)) ok(page.includes(line), line);
});

test('the histories of a real Redis need no excuse', requires('redis8'), async (t) => {
  // Redis checks the timeouts of blocked clients `hz` times a second.
  const redis = await TestRedisServer.start(undefined, ['--hz', '500'], 'redis8');
  const sockets = new SocketTarget([redis.port]);
  t.after(() => {
    sockets.close();
    return redis.stop();
  });
  const target: HistoryTarget = {
    send: (connection, commands) => sockets.send(connection, commands),
    untilBlocked(count) {
      const isBlocked = async () => {
        return (await redis.send([Buffer.from('INFO')])).includes(`\nblocked_clients:${count}\r`);
      };
      return until(`${count} clients are blocked`, isBlocked, { everyMs: 1 });
    },
  };
  for (const mix of MIX_NAMES) {
    for (const seed of seedsFrom(1, 20)) {
      equal(findViolation(await recordHistory(target, generatePlan(mix, seed)), []), undefined);
    }
  }
});
