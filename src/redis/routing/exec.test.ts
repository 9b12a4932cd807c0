import { equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { shown, TestConnection } from '../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../test/support/server/test-node-store.ts';
import { TestStore } from '../../../test/support/server/test-store.ts';
import { SharedBudget } from '../../base/shared-budget.ts';
import type { Store } from '../../cluster/node/store.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';
import { QUEUED_WORDS_MAX } from '../commands/command-size.ts';
import { sha1Of } from '../commands/scripts/script-cache.ts';
import { forgetTransaction } from '../sessions/open-transaction.ts';

function connect(store: Store = new TestStore()) {
  const client = new TestConnection(store);
  const run = async (line: string) => String(shown(await client.run(line)));
  return { client, sendRequest: run };
}

test('a transaction is limited in words, however short they are', async () => {
  const { client, sendRequest: run } = connect();
  await run('MULTI');
  const word = Buffer.from('a');
  const words = [Buffer.from('EXISTS')].concat(Array(QUEUED_WORDS_MAX - 2).fill(word));
  equal(shown(await client.runWords(words)), '+QUEUED');
  equal(await run('PING'), '+QUEUED');
  match(await run('PING'), /more than 600000 words/);
  match(await run('EXEC'), /^-EXECABORT/);
  equal(client.server.transactionMemory.bytes, 0);
});

test('commands without keys run in their places, and SCRIPT LOAD before its EVALSHA', async () => {
  const { client, sendRequest: run } = connect();
  const sha = sha1Of(Buffer.from('return 7'));
  const lines = [
    'ECHO x',
    'INCR a',
    'SCRIPT LOAD "return 7"',
    `EVALSHA ${sha} 0`,
    'CLIENT SETNAME n',
  ];
  for (const line of ['MULTI', ...lines]) await run(line);
  equal(await run('EXEC'), `x,1,${sha},7,+OK`);
  equal(client.session.name, 'n');
});

test('with redirect = "moved", a transaction or script stays in one slot', async () => {
  const { client, sendRequest: run } = connect();
  client.server.redirect = 'moved';
  client.session.isHttp = true;
  for (const line of ['MULTI', 'SET a 1', 'SET b 1']) await run(line);
  match(await run('EXEC'), /^-CROSSSLOT .*"moved"/);
  match(await run(`EVAL "redis.call('SET', 'a', 1) redis.call('GET', 'b')" 1 a`), /^-CROSSSLOT/);
  equal(await run('EXISTS a b'), '0');
});

test('watched keys count toward the memory of the node until they are released', async () => {
  const { client, sendRequest: run } = connect();
  const memory = new SharedBudget(2_000);
  client.server.transactionMemory = memory;
  const releases = [
    () => run('UNWATCH'),
    () => run('RESET'),
    () => run('MULTI').then(() => run('EXEC')),
    () => forgetTransaction(client.session),
  ];
  for (const release of releases) {
    equal(await run('WATCH a b a'), '+OK');
    ok(memory.bytes > 0);
    match(await run('WATCH c d e f g h i j k'), /^-TRYAGAIN .*watched keys/);
    await release();
    equal(memory.bytes, 0);
  }
});

test('short commands that create large values end a transaction before the commit', async () => {
  const { sendRequest: run } = connect(new NodeStore());
  await run('MULTI');
  await run('SETRANGE {a}zeros 16000000 x');
  for (let key = 0; key < 500; key++) await run(`BITOP NOT {a}${key} {a}zeros`);
  // After these deletes, the remaining writes would be small enough to commit.
  for (let key = 1; key < 500; key++) await run(`DEL {a}${key}`);
  match(await run('EXEC'), /^-ERR a command, transaction or script writes more than/);
  equal(await run('EXISTS {a}0'), '0');
});

test('the keys of a transaction or script stay in one database', async () => {
  const { client, sendRequest: run } = connect(new NodeStore());
  for (const line of ['MULTI', 'SET a 1', 'SELECT second']) await run(line);
  match(await run('SET a 2'), /^-ERR the keys of a transaction must be in one database/);
  match(await run('EXEC'), /^-EXECABORT/);
  await run('MULTI');
  match(await run('SELECT 7'), /^-ERR DB index is out of range/);
  await run('SET a 3');
  match(await run('EXEC'), /^-EXECABORT/);
  match(await run(`EVAL "return redis.call('SELECT', 1)" 0`), /cannot select another database/);
  equal(await run('EXISTS a'), '0');
  equal(client.session.keyspace, 0);
});

test('a script lists the keys of the database that its transaction has selected', async () => {
  const { sendRequest: run } = connect(new NodeStore());
  for (const line of ['SELECT 1', 'SET a 1', 'SET b 1', 'SELECT 0', 'SET c 1']) await run(line);
  const calls = [
    "'KEYS', 'a'",
    "'DBSIZE'",
    `'CLUSTER', 'GETKEYSINSLOT', ${slotOf(Buffer.from('b'))}, 9`,
  ];
  for (const line of ['MULTI', 'SELECT 1']) await run(line);
  for (const call of calls) await run(`EVAL "return redis.call(${call})" 0`);
  equal(await run('EXEC'), '+OK,a,2,b');
});

test('a transaction that fails does not change the database', async () => {
  const store = new NodeStore();
  const { client, sendRequest: run } = connect(store);
  for (const line of ['MULTI', 'SELECT 1', 'SET a 1']) await run(line);
  store.nextWrites.push({ kind: 'not-applied', needed: 2, got: 1 });
  match(await run('EXEC'), /^-NOREPLICAS/);
  equal(client.session.keyspace, 0);
});
