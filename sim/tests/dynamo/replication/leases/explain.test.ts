// KV.EXPLAIN says whether the queried node reads a key alone.

import { equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { LeaseScenario } from '../../../../scenarios/test-lease-scenario.ts';

async function explainReads(s: LeaseScenario, node: string, key: string) {
  return /^reads: (.*)$/m.exec(String(await s.run(node, `KV.EXPLAIN ${key}`)))?.[1];
}

test('explain shows who holds the lease, and whether a read is local', async () => {
  const s = await LeaseScenario.start();
  await s.run('n1', 'SET k 1');
  await s.run('n1', 'HSET hash f v');
  await s.run('n1', 'SET expiring 1 EX 10');
  equal(await explainReads(s, 'n1', 'k'), 'by quorum; the queried node holds no lease');
  s.keepReading('n1');
  await s.untilHeld('n1');
  for (const key of ['k', 'hash', 'missing'])
    equal(await explainReads(s, 'n1', key), 'local; n1 holds the lease', key);
  equal(await explainReads(s, 'n1', 'expiring'), 'by quorum; n1 holds the lease');
  equal(await explainReads(s, 'n2', 'k'), 'by quorum; n1 holds the lease');
});

test('explain shows an expiry that is too late for a date as a number', async () => {
  const s = await LeaseScenario.start();
  await s.run('n1', 'SET k 1');
  await s.run('n1', 'PEXPIREAT k 9223372036854775807');
  match(String(await s.run('n1', 'KV.EXPLAIN k')), /expires 9007199254740991;/);
});
