import { equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SharedBudget } from '../protocol/limits.ts';
import { forgetTransaction, QUEUED_WORDS_MAX } from '../session/open-transaction.ts';
import { shown, TestConnection } from '../test-connection.ts';
import { TestStore } from '../test-store.ts';

function connect() {
  const client = new TestConnection(new TestStore());
  const ask = async (line: string) => String(shown(await client.run(line)));
  return { client, ask };
}

test('a transaction is limited in words, however short they are', async () => {
  const { client, ask } = connect();
  await ask('MULTI');
  const word = Buffer.from('a');
  const words = [Buffer.from('EXISTS')].concat(Array(QUEUED_WORDS_MAX - 2).fill(word));
  equal(shown(await client.runWords(words)), '+QUEUED');
  equal(await ask('PING'), '+QUEUED');
  match(await ask('PING'), /more than 200000 words/);
  match(await ask('EXEC'), /^-EXECABORT/);
  equal(client.server.transactions.memory.bytes, 0);
});

for (const [unit, command] of [
  ['bytes', 'GET a'],
  ['items', 'COMMAND DOCS'],
] as const) {
  test(`a transaction whose replies have too many ${unit} changes nothing`, async () => {
    const { client, ask } = connect();
    await client.runWords([Buffer.from('SET'), Buffer.from('a'), Buffer.alloc(1_000_000)]);
    await ask('MULTI');
    await ask('SET {a}b 1');
    for (let count = 0; count < 200; count++) await ask(command);
    match(await ask('EXEC'), /^-ERR the replies of EXEC have more than .*\[VALUE_TOO_LARGE\]$/);
    equal(await ask('EXISTS {a}b'), '0');
  });
}

test('watched keys count toward the memory of the node until they are released', async () => {
  const { client, ask } = connect();
  const memory = new SharedBudget(2_000);
  Object.assign(client.server.transactions, { memory });
  const releases = [
    () => ask('UNWATCH'),
    () => ask('RESET'),
    () => ask('MULTI').then(() => ask('EXEC')),
    () => forgetTransaction(client.session),
  ];
  for (const release of releases) {
    equal(await ask('WATCH a b a'), '+OK');
    ok(memory.bytes > 0);
    match(await ask('WATCH c d e f g h i j k'), /^-TRYAGAIN .*watched keys/);
    await release();
    equal(memory.bytes, 0);
  }
});

test('short commands that create large values end a transaction before the commit', async () => {
  const { ask } = connect();
  await ask('MULTI');
  for (let key = 0; key < 500; key++) await ask(`SETRANGE {a}${key} 16000000 x`);
  // After these deletes, the remaining writes would be small enough to commit.
  for (let key = 1; key < 500; key++) await ask(`DEL {a}${key}`);
  match(await ask('EXEC'), /^-ERR a transaction or script holds values of more than/);
  equal(await ask('EXISTS {a}0'), '0');
});
