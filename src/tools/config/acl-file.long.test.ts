// Loads ACL files of real servers and checks that each user has exactly the permissions that the
// server grants. ACL SAVE writes the files while the test runs.

import { deepEqual, equal, ok, rejects, throws } from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import * as fc from 'fast-check';
import { Redis } from 'ioredis';
import { TestRedisServer } from '../../../test/differential/test-redis-server.ts';
import { TestConnection } from '../../../test/support/server/test-connection.ts';
import { TestStore } from '../../../test/support/server/test-store.ts';
import { requires } from '../../../test/support/tools.ts';
import { encodeUtf8 } from '../../base/byte-text.ts';
import { KvorumError } from '../../base/errors.ts';
import { Rights } from '../../parts/access/rights.ts';
import { newUser, rulesOf } from '../../parts/access/user.ts';
import { applyAclRules, parseUserRules } from '../../parts/access/user-rules.ts';
import { findDenial } from '../../redis/commands/permissions.ts';
import { clientCall } from '../../redis/routing/client-keys.ts';
import { CATALOG, findCommand } from '../../server/resp/command-table.ts';
import { parseAclFile } from './acl-file.ts';
import { readPasswordFile } from './user-sources.ts';

const directory = mkdtempSync(join(tmpdir(), 'kvorum-acl-'));
after(() => rmSync(directory, { recursive: true }));

const HASH = '2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b';
const toWords = (line: string) => line.split(' ').map((word) => Buffer.from(word, 'latin1'));
const parse = (bytes: Buffer | string) => {
  return parseAclFile(Buffer.from(bytes), 'users.acl', async (_, rules) => {
    return rules.map((rule) => (rule.startsWith('>') ? `#${HASH}` : rule));
  });
};

const RULES = [
  ...['on', '>secret', 'nopass', 'skip-sanitize-payload', '~*', '~a*', '%R~b*', '%W~b*', '~\xff*'],
  ...[encodeUtf8('~città:*'), '~\x85"\\', '&a*', 'allchannels', '+@all', '+@all', '+@read'],
  ...['-@write', '+@write', '-@dangerous', '+@hash', '-@blocking', '-@string', '+@slow', '+@array'],
  ...['+@connection', '-@keyspace', '-shutdown', '+hget', '-del', '+get', '-xinfo|stream'],
  ...['-select', '+select|1', '+get|A1', '+client', '-client|id', '+config|get', '-cluster|meet'],
  ...['(+get ~c*)', '(~a) +set)', '(+@all ~* db=1)', 'db=0', 'db=1', 'resetdbs', 'alldbs'],
];
const COMMANDS = [
  ...['GET a1', 'GET b1', 'GET c1', 'GET \xff1', encodeUtf8('GET città:1'), 'SET a1 x', 'SET a) x'],
  ...['SET b1 x', 'DEL a1', 'SELECT 0', 'SELECT 1', 'FLUSHALL', 'FLUSHDB', 'SCAN 0', 'DBSIZE'],
  ...['CLIENT ID', 'CLIENT LIST', 'CONFIG GET port', 'PUBLISH a1 x', 'INFO'],
  ...['SWAPDB 0 1', 'EVAL return 0', 'WATCH a1', 'KEYS *', 'RANDOMKEY', 'PING'],
];
/**
 * Maps commands that Kvorum may deny although the server allows them to the equivalent command that
 * is checked on the server.
 */
const AT_MOST = {
  'KV.GET a1': 'GET a1',
  'KV.EXPLAIN b1': 'GET b1',
  'KV.PUT b1 x': 'SET b1 x',
  'KV.DEL a1': 'DEL a1',
  'KV.SCAN 0': 'SCAN 0',
  'WAIT 0 0': 'WAIT 0 0',
  // Valkey checks only the target database of COPY and MOVE.
  'COPY a1 a2 DB 1': 'COPY a1 a2 DB 1',
  'MOVE a1 1': 'MOVE a1 1',
};

for (const tool of ['redis7', 'redis8', 'valkey9'] as const) {
  test(`the file of ACL SAVE gives the same rights as ${tool}`, requires(tool), async (t) => {
    const path = join(directory, `${tool}.acl`);
    writeFileSync(path, '');
    const server = await TestRedisServer.start(directory, ['--aclfile', path], tool);
    const client = new Redis(server.port, '127.0.0.1');
    t.after(() => server.stop());
    t.after(() => client.disconnect());
    const sendAcl = (line: string) => client.call('ACL', ...toWords(line));

    const rules = fc.array(fc.constantFrom(...RULES), { minLength: 3, maxLength: 12, size: 'max' });
    const changes = (await fc.sample(rules, { numRuns: 60, seed: 1 })).flatMap((words, index) => {
      const name = Buffer.from(`à${index}`);
      return words.map((rule) => client.call('ACL', 'SETUSER', name, Buffer.from(rule, 'latin1')));
    });
    // The servers reject some rules: `~a*` after `~*`, or rules specific to another server.
    await Promise.allSettled(changes);
    await sendAcl('SAVE');
    const users = await parse(readFileSync(path));
    equal(users.length, 61);

    const connection = new TestConnection(new TestStore());
    const outcomes = new Set<boolean>();
    for (const user of users) {
      deepEqual(
        parseUserRules(user.name, rulesOf(user)),
        user,
        'the cluster keeps the user unchanged',
      );
      const rights = new Rights(user, CATALOG);
      const lines = [...COMMANDS.map((line) => [line, line] as const), ...Object.entries(AT_MOST)];
      const replies = await Promise.all(
        lines.map(([, line]) => sendAcl(`DRYRUN ${user.name} ${line}`)),
      );
      for (const [index, [line]] of lines.entries()) {
        const args = toWords(line);
        const found = findCommand(args);
        ok(found.kind === 'command');
        const call = clientCall({ ...connection, command: found.command, args });
        const isAllowed = findDenial(rights, call) === undefined;
        outcomes.add(isAllowed);
        if (line in AT_MOST && !isAllowed) continue;
        equal(isAllowed, replies[index] === 'OK', `${line} for ${rulesOf(user)}`);
      }
    }
    equal(outcomes.size, 2);

    const commands = (await client.call('COMMAND', 'LIST')) as string[];
    const categories = ((await sendAcl('CAT')) as string[]).map((name) => `@${name}`);
    for (const name of [...commands, ...categories]) {
      applyAclRules(newUser('u'), [`+${name}`, `-${name}`], CATALOG);
    }
  });
}

test('rules about modules are accepted', async () => {
  const [user] = await parse('user a on ~* +@json -@search +JSON.GET -ft.config|set +cl.throttle');
  ok(user !== undefined && !new Rights(user, CATALOG).allows('get'));
});

test('a typo is reported with its line', async () => {
  const typos = ['-flushal', '-@dangerus', '-kv.dle', '-config.set', '-config|sett', '-select|1'];
  for (const typo of [...typos, '+client|nope', 'db=one', 'db=', 'alldb', '+get|']) {
    await rejects(parse(`# users\n\nuser app on +@all ${typo}`), (error: Error) => {
      return error.message.startsWith('users.acl:3: word 5 is not a valid rule: ');
    });
  }
  await rejects(parse('user app on +gét'), /word 4 .*Unknown command/);
  await rejects(parse('user app on +get # reads'), /word 5 .*a comment must have a line/);
  await rejects(parse('user app on >secret\u00A0~* +get'), /the line has a no-break space/);
  await rejects(parse(Buffer.from('user app on >voilà ~* &* +get', 'latin1')), /is not UTF-8/);
});

const SPELLINGS: Readonly<Record<string, (text: string) => Buffer>> = {
  'blank lines': (text) => Buffer.from(`\n${text}\n \t\n\n`),
  'no line end': (text) => Buffer.from(text),
  'CR LF': (text) => Buffer.from(`${text}\n\n`.replaceAll('\n', '\r\n')),
  'byte-order mark': (text) => Buffer.from(`\uFEFF${text}\n`),
  'UTF-16': (text) => Buffer.from(`\uFEFF${text}\r\n\r\n`, 'utf16le'),
  'UTF-16, big-endian': (text) => Buffer.from(`\uFEFF${text}\n`, 'utf16le').swap16(),
};

for (const [name, spell] of Object.entries(SPELLINGS)) {
  test(`ACL files and password files are read with: ${name}`, async () => {
    const users = await parse(spell('user voilà on >voilà ~città:* &à\t+get'));
    const expected = encodeUtf8(`voilà on #${HASH} ~città:* resetchannels &à -@all +get`);
    deepEqual(
      users.map((user) => `${user.name} ${rulesOf(user)}`),
      [expected],
    );
    const path = join(directory, 'password');
    writeFileSync(path, spell('et voilà'));
    equal(readPasswordFile(path), 'et voilà');
  });
}

test('a password file without exactly one password is refused', () => {
  const path = join(directory, 'password');
  writeFileSync(path, '\n \n');
  throws(() => readPasswordFile(path), /is empty/);
  writeFileSync(path, '# the password\nsecret\n');
  throws(() => readPasswordFile(path), /has 2 lines/);
});

test('any line is either refused or read back unchanged from the cluster', async () => {
  const piece = fc.constantFrom(...RULES, ...'() ~%&|+-#!\xa0\t\v\0', ' ', ' ', ' (', ') ', 'db=');
  await fc.assert(
    fc.property(fc.array(piece), async (pieces) => {
      const users = await parse(`user u ${pieces.join('')}`).catch((error) => {
        ok(error instanceof KvorumError && error.code === 'BAD_OPTION', error);
        return [];
      });
      for (const user of users) deepEqual(parseUserRules(user.name, rulesOf(user)), user);
    }),
    { numRuns: 2_000 },
  );
});
