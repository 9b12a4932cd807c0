import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import { TestStore } from '../../../../test/support/server/test-store.ts';
import { keysOf } from '../../../redis/commands/command-keys.ts';
import { resolveTrait } from '../../../redis/commands/traits.ts';
import type { Redirect } from '../../../redis/server-state/server-state.ts';
import { findCommand } from '../command-table.ts';

// foo is in slot 12182 on the third node; bar is in slot 5061 on the first, which is this node.
const MOVED = '-MOVED 12182 127.0.0.1:7003';

function connection(redirect: Redirect): TestConnection {
  const client = new TestConnection(new TestStore());
  client.server.redirect = redirect;
  return client;
}

async function transcript(client: TestConnection, lines: readonly (readonly [string, unknown])[]) {
  for (const [line, reply] of lines) {
    assert.deepEqual(shown(await client.run(line)), reply, line);
  }
}

describe('a key of another node', () => {
  it("is always MOVED with redirect 'moved', but never across slots", async () => {
    await transcript(connection('moved'), [
      ['GET foo', MOVED],
      ['GET foo', MOVED],
      ['GET bar', null],
      ['MGET foo bar', "-CROSSSLOT Keys in request don't hash to the same slot"],
    ]);
  });
});

describe('limits', () => {
  const cases: readonly (readonly [line: string, reply: RegExp])[] = [
    ['GET 12345', /^-ERR key is longer than 4 bytes \(it has 5 bytes;.*\) \[KEY_TOO_LONG\]$/],
    ['DEL 1 2 12345', /^-ERR key is longer than 4 bytes/],
    ['MSET 1 1 12345 1', /^-ERR key is longer than 4 bytes/],
    [
      'SET 1 123456789',
      /^-ERR value is larger than 8 bytes \(it has 9 bytes;.*\) \[VALUE_TOO_LARGE\]$/,
    ],
    ['MSET 1 1 2 123456789', /^-ERR value is larger than 8 bytes/],
    ['SET 1234 12345678', /^\+OK$/],
    ['ECHO 123456789', /^123456789$/],
  ];
  for (const [line, reply] of cases) {
    it(`${line} answers ${reply}`, async () => {
      const client = connection('auto');
      client.server.limits = { ...client.server.limits, keyBytesMax: 4, valueBytesMax: 8 };
      assert.match(String(shown(await client.run(line))), reply);
    });
  }
});

describe('the keys and barriers that order commands', () => {
  const cases: readonly (readonly [line: string, keys: string])[] = [
    ['GET a', 'a'],
    ['SET a 1 EX 10', 'a'],
    ['MSET a 1 b 2', 'a b'],
    ['DEL a b a', 'a b a'],
    ['PING a', ''],
  ];
  for (const [line, keys] of cases) {
    it(`${line}: keys "${keys}"`, () => {
      const args = line.split(' ').map((word) => Buffer.from(word));
      const found = findCommand(args);
      assert.ok(found.kind === 'command');
      assert.equal(keysOf(found.command, args).join(' '), keys);
      assert.notEqual(resolveTrait(found.command.traits.order, args), 'barrier');
    });
  }

  it('SCAN, KEYS, DBSIZE, FLUSHDB, FLUSHALL, WAIT are barriers', () => {
    for (const name of ['SCAN', 'keys', 'DBSIZE', 'FLUSHDB', 'FLUSHALL', 'WAIT']) {
      const found = findCommand([Buffer.from(name)]);
      assert.ok(found.kind === 'command' && found.command.traits.order === 'barrier', name);
    }
  });
});

it('a later SELECT does not change the keyspace of an earlier command', async () => {
  const client = connection('auto');
  await client.run('SET a 1');
  const expired = client.run('EXPIRE a 10 NX');
  await client.run('SELECT 1');
  assert.equal(await expired, 1);
  await client.run('SELECT 0');
  assert.equal(await client.run('TTL a'), 10);
});
