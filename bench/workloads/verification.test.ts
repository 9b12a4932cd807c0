// Canaries: every workload must reject the replies of a broken server.

import { equal, match, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { type Request, WrongReply } from '../load/request.ts';
import { CacheWorkload } from './cache.ts';
import { MixedCommands } from './mixed-commands.ts';
import { Records } from './records.ts';
import { seededRandom } from './seeded-random.ts';
import { SessionWorkload } from './sessions.ts';
import { makeValue } from './values.ts';
import { YCSB_NAMES, ycsbWorkload } from './ycsb.ts';

const value = (id: number, version: number) => Buffer.from(makeValue(id, version, 100));

function loadedRecords(count: number): Records {
  const records = new Records('k', { count, valueBytes: 100 });
  for (let id = 0; id < count; id++) records.write(id).verify('OK');
  return records;
}

test('a read rejects missing, stale, unwritten, foreign and corrupt values', () => {
  const records = loadedRecords(2);
  records.write(0).verify('OK');
  records.read(0).verify(value(0, 2));
  const corrupt = value(0, 2).fill('!', 99);
  for (const reply of [null, value(0, 1), value(0, 3), value(1, 2), corrupt, 'OK']) {
    throws(() => records.read(0).verify(reply), WrongReply);
  }
  throws(() => records.write(0).verify(null), WrongReply);
});

test('a read accepts either of two overlapping writes, and a write that failed', () => {
  const records = loadedRecords(2);
  const earlyRead = records.read(0);
  for (const write of [records.write(0), records.write(0)]) write.verify('OK');
  earlyRead.verify(value(0, 1));
  for (const version of [2, 3]) records.read(0).verify(value(0, version));
  throws(() => records.read(0).verify(value(0, 1)), WrongReply);
  records.write(1).onFailure?.();
  records.write(1).verify('OK');
  records.read(1).verify(value(1, 2));
});

test('a record becomes readable when it and all earlier inserts are acknowledged', () => {
  const records = loadedRecords(2);
  const [first, second] = [records.insert(), records.insert()];
  second.verify('OK');
  first.onFailure?.();
  equal(records.count, 2);
  records.insert().verify('OK');
  equal(records.count, 4);
});

test('each YCSB workload has its share of writes', () => {
  const shares = { a: 0.5, b: 0.05, c: 0, d: 0.05, f: 0.5 };
  for (const name of YCSB_NAMES) {
    const workload = ycsbWorkload(name, loadedRecords(1), seededRandom(name));
    const requests = Array.from({ length: 5_000 }, () => workload() as Request);
    equal(name === 'f' && requests.some(({ isWrite }) => isWrite), false);
    const writes = requests.filter((each) => each.isWrite || each.verify(value(0, 1))?.isWrite);
    ok(Math.abs(writes.length / requests.length - shares[name]) < 0.02, name);
  }
});

test('the cache writes a record after a miss and counts its hits', () => {
  const cache = new CacheWorkload(loadedRecords(1), () => 0.5);
  cache.next().verify(null)?.verify('OK');
  for (let n = 0; n < 3; n++) equal(cache.next().verify(value(0, 2)), undefined);
  equal(cache.hitRate, 0.75);
  throws(() => cache.next().verify(value(0, 1)), WrongReply);
});

/** Returns a store with one session that was created at time 0 and lives for ten seconds. */
function oneSession() {
  let [nowMs, choice] = [0, 0];
  const options = { ttlMs: 10_000, valueBytes: 100, random: () => choice, now: () => nowMs };
  const sessions = new SessionWorkload(options);
  sessions.next().verify('OK');
  const send = (name: 'GET' | 'PEXPIRE' | 'DEL', atMs: number) => {
    [nowMs, choice] = [atMs, { GET: 0.5, PEXPIRE: 0.9, DEL: 0.99 }[name]];
    const request = sessions.next();
    match(request.text, new RegExp(name));
    return request;
  };
  return { sessions, send };
}

test('a session must exist until it expires, and not afterwards', () => {
  const { sessions, send } = oneSession();
  send('GET', 5_000).verify(value(0, 1));
  throws(() => send('GET', 5_000).verify(null), WrongReply);
  equal(sessions.measureLiveBytes(), 'session:0'.length + 100);
  for (const reply of [null, value(0, 1)]) send('GET', 10_000).verify(reply);
  throws(() => send('GET', 11_000).verify(value(0, 1)), WrongReply);
  equal(sessions.measureLiveBytes(), 0);
  throws(() => send('PEXPIRE', 11_000).verify(1), WrongReply);
});

test('a renewed session outlives its first expiry, and a deleted session stays gone', () => {
  const { send } = oneSession();
  send('PEXPIRE', 5_000).verify(1);
  throws(() => send('GET', 11_000).verify(null), WrongReply);
  send('DEL', 11_000).verify(1);
  send('GET', 11_000).verify(null);
  throws(() => send('GET', 11_000).verify(value(0, 1)), WrongReply);
  throws(() => oneSession().send('DEL', 5_000).verify(0), WrongReply);
});

test('counters reject lost and repeated increments', () => {
  const mixed = new MixedCommands(() => 0);
  for (const next of [mixed.increment, mixed.script]) {
    next().verify(1);
    throws(() => next().verify(1), WrongReply);
    throws(() => next().verify(4), WrongReply);
  }
  mixed.transaction().verify(['OK', 1]);
  throws(() => mixed.transaction().verify(null), WrongReply);
  throws(() => mixed.setAndDelete().verify('OK')?.verify(0), WrongReply);
});
