// Compares the permission check of every command with redis-server for users with all kinds of
// rules, and tests the order in which a connection gets its permissions.

import { deepEqual, equal, match } from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { TestRedisServer } from '../../../../test/differential/test-redis-server.ts';
import { TestConnection } from '../../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../../test/support/server/test-node-store.ts';
import { requires } from '../../../../test/support/tools.ts';
import { splitInlineWords } from '../../../base/inline-words.ts';
import { RespWriter } from '../../../redis/commands/replies/resp-writer.ts';
import { findCommand } from '../command-table.ts';

const wordsOf = (line: string) => splitInlineWords(Buffer.from(line, 'latin1')) ?? [];

const COMMANDS = [
  ...['GET a1', 'GET b1', 'SET a1 x', 'SET b1 x', 'SET c1 x GET', 'SET a1 x EX 10', 'GETDEL a1'],
  ...['MGET a1 a2', 'MGET a1 b1', 'MSET a1 x b1 x', 'MSET a1 x c1 x', 'DEL a1 c1', 'EXISTS a1 b1'],
  ...['EXPIRE a1 10', 'TTL b1', 'TYPE c1', 'STRLEN a1', 'INCR a1', 'APPEND b1 x', 'PING', 'AUTH x'],
  ...['KEYS *', 'SCAN 0', 'DBSIZE', 'FLUSHALL', 'INFO', 'CONFIG GET port', 'CLIENT ID', 'SELECT 0'],
  ...['CLIENT LIST', 'ACL WHOAMI', 'ACL LIST', 'COMMAND COUNT', 'HELLO 3', 'MULTI', 'WAIT 0 0'],
  ...['BITOP AND a1 b1 c1', 'BITFIELD a1 SET u8 0 1', 'BITFIELD a1 GET u8 0', 'BITFIELD_RO b1'],
  ...['GETSET a1 x', 'GETEX b1', 'GETEX a1 EX 10', 'SETEX a1 10 x', 'LCS a1 b1', 'SETBIT c1 0 1'],
  ...['INCRBYFLOAT a1 1', 'SETRANGE a1 0 x', 'GETRANGE b1 0 1', 'COPY a1 b1', 'RENAME a1 c1'],
  ...['PUBLISH a1 x', 'SUBSCRIBE a1 b1', 'PSUBSCRIBE a*', 'SSUBSCRIBE c1', 'UNSUBSCRIBE b1'],
].filter((line) => findCommand(wordsOf(line)).kind === 'command');

const word = fc.constantFrom(
  ...['allkeys', 'resetkeys', '~a*', '~b1', '~[bc]?', '%R~a*', '%W~a*', '%RW~c*', '%R~*', '~*1'],
  ...['+@all', '-@all', '+@read', '-@read', '+@write', '-@write', '+@string', '+@fast', '-@fast'],
  ...['-@dangerous', '+@connection', '+@keyspace', '-@admin', '+get', '-get', '+set', '-mset'],
  ...['+client', '-client|id', '+client|list', '+config|get', '-config', '+acl|whoami', 'reset'],
  ...['&a*', '&b1', 'allchannels', 'resetchannels', '+@pubsub', '(+@pubsub &c*)'],
  ...['(+get ~c*)', '(+@write ~b* %R~a*)', '(+@all -del ~a1)', 'clearselectors'],
);

it('ACL DRYRUN replies as redis-server does, for any rules', requires('redis7'), async () => {
  const redis = await TestRedisServer.start();
  const client = new TestConnection(new NodeStore());
  const runOnBoth = async (words: readonly Buffer[]): Promise<[string, string]> => {
    const writer = new RespWriter();
    writer.write(await client.runWords(words));
    return [writer.take().toString('latin1'), (await redis.send(words)).toString('latin1')];
  };
  try {
    const rules = fc.array(word, { minLength: 1, maxLength: 8 });
    await fc.assert(
      fc.property(rules, async (words) => {
        const set = ['ACL', 'SETUSER', 'u', 'reset'].map((each) => Buffer.from(each));
        await runOnBoth(set);
        // A rule that both servers reject leaves the user unchanged.
        for (const each of words) {
          const [ours, theirs] = await runOnBoth([...set.with(3, Buffer.from(each))]);
          equal(ours, theirs, each);
        }
        for (const line of COMMANDS) {
          const [ours, theirs] = await runOnBoth(wordsOf(`ACL DRYRUN u ${line}`));
          equal(ours, theirs, `${words.join(' ')}: ${line}`);
        }
      }),
    );
  } finally {
    await redis.stop();
  }
});

it('a password is hashed, is required from then on, and can be removed', async () => {
  const client = new TestConnection(new NodeStore());
  const run = async (line: string) => {
    const reply = await client.runWords(wordsOf(line));
    return typeof reply === 'object' && reply !== null && 'text' in reply ? reply.text : reply;
  };
  equal(await run('ACL SETUSER default >one >two'), 'OK');
  const [user = ''] = (await client.run('ACL LIST')) as Buffer[];
  equal(String(user).match(/ #scrypt:/g)?.length, 2);
  equal(await run('RESET'), 'RESET');
  equal(await run('GET k'), 'NOAUTH Authentication required.');
  const wrong = 'WRONGPASS invalid username-password pair or user is disabled.';
  equal(await run('AUTH three'), wrong);
  equal(await run('AUTH two'), 'OK');
  equal(await run('ACL SETUSER default <two'), 'OK');
  equal(await run('AUTH two'), wrong);
  match(JSON.stringify(await run('HELLO 3 AUTH default one')), /"proto",3/);
  equal(await run('ACL SETUSER default off'), 'OK');
  equal(await run('GET k'), null);
  equal(await run('AUTH one'), wrong);
  const log = (await client.run('ACL LOG 1')) as unknown as { entries: [string, unknown][] }[];
  const { count, reason, username } = Object.fromEntries(log[0]?.entries ?? []);
  deepEqual([count, reason, String(username)], [3, 'auth', 'default']);
});
