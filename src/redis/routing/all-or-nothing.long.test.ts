// A transaction does what its commands would do one by one, or it aborts without any effect. The
// first test derives its calls from the command table, so it covers a new command too.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { shown, TestConnection } from '../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../test/support/server/test-node-store.ts';
import { COMMANDS } from '../../server/resp/command-table.ts';
import { usesKeys } from '../commands/command-keys.ts';
import { isError, type Reply, type ReplyNode } from '../commands/replies/reply.ts';
import { RespWriter } from '../commands/replies/resp-writer.ts';
import { sha1Of } from '../commands/scripts/script-cache.ts';
import type { ServerCommand } from '../server-state/client-call.ts';

const store = new NodeStore();
const shared = new TestConnection(store);

async function runAll(client: TestConnection, ...lines: readonly string[]): Promise<Reply[]> {
  const replies: Reply[] = [];
  for (const line of lines) replies.push(await client.run(line));
  return replies;
}

/** Returns the replies to the lines of a transaction, followed by the reply to EXEC. */
async function transact(client: TestConnection, ...lines: readonly string[]): Promise<string> {
  return String(shown((await runAll(client, 'MULTI', ...lines, 'EXEC')).slice(1)));
}

/** The commands that a transaction rejects. Every other command must run. */
const REJECTED = [
  ...['acl|deluser', 'acl|load', 'acl|setuser', 'auth', 'bgrewriteaof', 'bgsave'],
  ...['client|caching', 'client|tracking', 'ft.drop', 'ft.dropindex'],
  ...['function|delete', 'function|flush', 'function|load', 'function|restore'],
  ...['kv.cluster', 'kv.del', 'kv.explain', 'kv.get', 'kv.http', 'kv.keyspaces', 'kv.put'],
  ...['kv.scan', 'psubscribe', 'punsubscribe', 'save', 'ssubscribe', 'subscribe'],
  ...['sunsubscribe', 'swapdb', 'unsubscribe'],
];
/** These commands are never queued, or they would hold up or slow down the test. */
const NOT_CALLED = /^(multi|exec|discard|watch|reset|quit|client\|pause|pfselftest|.*\|help)$/;
/** The replies to these commands differ from call to call. */
const VARYING = /^(time|info|hello|latency|slowlog|client|acl\|(genpass|log)|memory\|(?!usage))/;
const VALUES: Readonly<Record<string, string>> = {
  '@hash': 'HSET k 1 1',
  '@list': 'RPUSH k 1',
  '@set': 'SADD k 1',
  '@sortedset': 'ZADD k 1 1',
  '@geo': 'GEOADD k 1 1 1',
  '@stream': 'XGROUP CREATE k 1 0 MKSTREAM',
  '@hyperloglog': 'PFADD k 1',
};
/** Calls whose arguments the syntax does not reveal. */
const OTHER_CALLS: Readonly<Record<string, readonly string[]>> = {
  debug: ['DIGEST', 'OBJECT k', 'OBJECT after', 'DIGEST-VALUE after'],
  'cluster|countkeysinslot': ['7629'],
  eval: [
    `"redis.call('SET', 'd', 1) return redis.call('MOVE', 'k', 1)" 0`,
    `"redis.call('SET', 'd', 1) return redis.pcall('COPY', 'k', 'k', 'DB', 1)" 1 k`,
  ],
};

/** Returns the shortest call of a command, and one more call for each of its options. */
function callsOf({ name, syntax }: ServerCommand): string[] {
  const groups = syntax.match(/\[(?:[^[\]]|\[(?:[^[\]]|\[[^[\]]*\])*\])*\]|<[^>]*>|\S+/g) ?? [];
  const callWith = (option: string | undefined) => {
    const words = groups.flatMap((group) => {
      if (group.startsWith('[') && group !== option) return [];
      const [choice = ''] = group.replace(/^[[<]|[\]>]$/g, '').split(/\[|\|/);
      return choice.match(/[\w-]+/g) ?? [];
    });
    let keys = 0;
    const values = words.map((word) => {
      if (/^(\w*key\d?|source|destination)$/.test(word) && word !== 'numkeys') return 'kd'[keys++];
      return word === word.toUpperCase() ? word : '1';
    });
    return values.map((value) => value ?? 'k').join(' ');
  };
  const options = groups.filter((group) => group.startsWith('['));
  const calls = [...[undefined, ...options].map(callWith), ...(OTHER_CALLS[name] ?? [])];
  return [...new Set(calls)].map((call) => `${name.replace('|', ' ')} ${call}`);
}

/** Runs the lines on fresh keys. Returns their replies, and a digest of both keyspaces. */
async function runFrom(setup: string, lines: readonly string[]) {
  await runAll(shared, 'SELECT 1', 'DEL k d after', 'SELECT 0', 'DEL k d before after', setup);
  const replies = await runAll(shared, ...lines);
  await shared.run('RESET');
  const read = ['MGET before after', 'DEBUG DIGEST-VALUE k d', 'PEXPIRETIME k'];
  return { replies, state: shown(await runAll(shared, ...read, 'SELECT 1', 'EXISTS k d')) };
}

test('every command runs in its place in a transaction, or nothing runs', async () => {
  const rejected = new Set<string>();
  const aborted = new Set<string>();
  for (const command of COMMANDS.flatMap((each) => [each, ...(each.subcommands ?? [])])) {
    const { name, categories, tips, run } = command;
    if (run === undefined || NOT_CALLED.test(name)) continue;
    const typed = categories.flatMap((category) => VALUES[category] ?? []).slice(0, 1);
    const isGeneric = usesKeys(command) && categories.includes('@keyspace');
    const setups = isGeneric ? ['SET k 1', 'RPUSH k 1'] : [typed[0] ?? 'SET k 1'];
    for (const [setup, call] of setups.flatMap((a) =>
      callsOf(command).map((b) => [a, b] as const),
    )) {
      const lines = ['SET before 1', call, 'SET after 1'];
      const inside = await runFrom(setup, ['MULTI', ...lines, 'EXEC']);
      const reply = inside.replies.at(-1) as Reply;
      if (isError(reply)) {
        const errors = String(shown(inside.replies.filter(isError)));
        if (/is not allowed between/.test(errors)) rejected.add(name);
        else if (!/wrong number|Unknown option|out of range/.test(errors)) aborted.add(name);
        match(reply.text, /^EXECABORT/, call);
        deepEqual(inside.state, (await runFrom(setup, [])).state, call);
        continue;
      }
      const outside = await runFrom(setup, lines);
      deepEqual(inside.state, outside.state, call);
      const isVarying = VARYING.test(name) || tips.includes('nondeterministic_output');
      const isEncoded = (outside.replies[1] as ReplyNode | null)?.kind?.startsWith('encoded');
      const compared = (replies: readonly Reply[]) => {
        if (isVarying) return replies.map(isError);
        return isEncoded ? RespWriter.encode(replies, 2) : replies;
      };
      deepEqual(compared(reply as Reply[]), compared(outside.replies), call);
    }
  }
  deepEqual([...rejected].sort(), REJECTED);
  deepEqual([...aborted].sort(), [
    ...['cluster|countkeysinslot', 'cluster|getkeysinslot', 'copy', 'debug', 'eval'],
    ...['ft.aggregate', 'ft.cursor|del', 'ft.cursor|read', 'ft.info', 'ft.search', 'ft.tagvals'],
    ...['move', 'select'],
  ]);
});

test('a transaction that moves a key to another database aborts, and says why', async () => {
  const client = new TestConnection(store);
  await runAll(client, 'DEL m');
  match(
    await transact(client, 'SET m 1', 'CLIENT SETNAME early', 'MOVE m 1'),
    /,-EXECABORT .*cannot use a key of another database/,
  );
  deepEqual([await client.run('EXISTS m'), client.session.name], [0, '']);
  match(await transact(client, 'MOVE m 1', 'SET m 1', 'COPY m n DB 0'), /,0,\+OK,1$/);
});

test('a script keeps no write if it needs a change that only Redis could make', async () => {
  const client = new TestConnection(store);
  for (const words of ["'MOVE', 's', 1", "'SELECT', 1", "'SWAPDB', 0, 1"]) {
    const script = `EVAL "redis.call('SET', 's', 1) redis.pcall(${words}) return 1" 1 s`;
    match(String(shown(await client.run(script))), /^-ERR .*\[BAD_OPTION\]$/, words);
    match(await transact(client, 'SET t 1', script), /,-EXECABORT .*\[BAD_OPTION\]$/, words);
    equal(await client.run('EXISTS s t'), 0, words);
  }
});

test('listings and flushes between writes reply as they would one by one', async () => {
  const script = (body: string) => `EVAL "${body}" 0`;
  const sorted = (replies: Reply) =>
    JSON.stringify(shown(replies), (_, each) => {
      return Array.isArray(each) && each.every((key) => /^[a-z]$/.test(key)) ? each.sort() : each;
    });
  for (const lines of [
    ['FLUSHDB', 'DBSIZE', 'RANDOMKEY', 'SET c 1', 'DBSIZE', 'SCAN 0', 'RANDOMKEY', 'RPUSH b 2'],
    ['SET c 1', 'DBSIZE', 'DEL a', 'SCAN 0 TYPE string', 'KEYS *', 'DBSIZE', 'SET d 1', 'DBSIZE'],
    ['SET c 1', 'ECHO x', 'DBSIZE', 'FLUSHDB ASYNC', 'ECHO y', 'EXISTS a b c', 'KEYS *'],
    [script("redis.call('SET', 'c', 1)"), 'KEYS *', 'FLUSHDB', script("redis.call('SET', 'd', 1)")],
    ['FLUSHDB', script("redis.call('SET', 'd', 1) return redis.call('DBSIZE')")],
    ['SET c 1', script("return redis.call('KEYS', '*')"), 'FLUSHDB x', 'SET d 1', 'FLUSHDB'],
    ['SELECT 1', 'DBSIZE', 'FLUSHDB', 'SELECT 0', 'SET c 1', 'DBSIZE', 'SET d 1'],
  ]) {
    const run = async (...all: string[]) => {
      await runAll(shared, 'FLUSHALL', 'SELECT 1', 'SET z 1', 'SELECT 0', 'SET a 1', 'RPUSH b 1');
      const replies = await runAll(shared, ...all);
      const state = await runAll(shared, 'KEYS *', 'LRANGE b 0 -1', 'SELECT 1', 'KEYS *', 'RESET');
      return { replies, state: sorted(state) };
    };
    const [inside, outside] = [await run('MULTI', ...lines, 'EXEC'), await run(...lines)];
    equal(sorted(inside.replies.at(-1) as Reply), sorted(outside.replies), `${lines}`);
    equal(inside.state, outside.state, `${lines}`);
  }
});

test('a script flushes the keys before it, and keeps its later writes', async () => {
  const client = new TestConnection(store);
  const body = "redis.call('SET', 'c', 1) redis.call('FLUSHDB') redis.call('RPUSH', 'b', 2)";
  for (const keys of ['0', '2 b c']) {
    await runAll(client, 'FLUSHALL', 'SET a 1', 'RPUSH b 1');
    const aborted = await client.run(`EVAL "${body} redis.call('SELECT', 1)" ${keys}`);
    match(String(shown(aborted)), /BAD_OPTION/);
    equal(await client.run('EXISTS a b c'), 2);
    equal(await client.run(`EVAL "${body} return redis.call('DBSIZE')" ${keys}`), 1);
    deepEqual(shown(await runAll(client, 'KEYS *', 'LRANGE b 0 -1')), [['b'], ['2']]);
  }
  const flush = `EVAL "return redis.call('FLUSHALL')" 0`;
  deepEqual(shown(await runAll(client, flush, 'KEYS *')), ['+OK', []]);
  match(await transact(client, 'SET a 1', flush, 'EXISTS a'), /,\+OK,\+OK,0$/);
});

test('a transaction that aborts has flushed nothing, and EXEC says why', async () => {
  const client = new TestConnection(store);
  await runAll(client, 'SELECT 1', 'SET other 1', 'SELECT 0', 'SET kept 1');
  for (const [why, ...lines] of [
    ['TOO_LARGE', 'FLUSHDB', 'SETRANGE v 100000000 x'],
    ['FLUSHALL cannot be atomic: database 1 has keys', 'FLUSHALL', 'SET v 1'],
    ['cannot follow a flush', 'SET v 1', 'DEBUG DIGEST', 'FLUSHDB', 'GET v'],
    ['SUBSCRIBE is not allowed', 'FLUSHDB', 'SUBSCRIBE c'],
  ] as const) {
    match(await transact(client, ...lines), RegExp(`,-EXECABORT .*${why}`));
    equal(await client.run('EXISTS kept'), 1, why);
  }
  await runAll(client, 'WATCH kept', 'SET kept 2', 'MULTI', 'FLUSHDB', 'SET v 1');
  deepEqual(await runAll(client, 'EXEC', 'EXISTS kept'), [{ kind: 'null-array' }, 1]);
  await client.run('FLUSHALL');
});

test('an oversized value aborts the transaction, and an error of Redis does not', async () => {
  const client = new TestConnection(store);
  match(await transact(client, 'SET v x', 'SETRANGE v 100000000 x'), /,-EXECABORT .*TOO_LARGE/);
  equal(await client.run('EXISTS v'), 0);
  match(await transact(client, 'SET v x', 'INCR v', 'CONFIG SET hz x'), /,\+OK,-ERR.*,-ERR CONFIG/);
});

test('a command cannot follow a command that would have to run before the commit', async () => {
  const client = new TestConnection(store);
  const sha = sha1Of(Buffer.from('return 1'));
  for (const [first, refused, allowed] of [
    ['CONFIG SET hash-max-ziplist-entries 3', 'HSET h f v', 'SADD set m'],
    ['CONFIG SET lua-time-limit 6000', 'EVAL "return 1" 0', 'GET a'],
    ['CONFIG SET maxmemory-policy allkeys-lfu', 'OBJECT FREQ a', 'GET a'],
    ['SCRIPT FLUSH', `EVALSHA ${sha} 0`, 'EVAL "return 1" 0'],
    ['HELLO 2 AUTH default any', 'GET a', 'PING'],
  ] as const) {
    match(await transact(client, first, refused), /cannot follow .*,-EXECABORT/, first);
    ok(!(await transact(client, refused, first, allowed)).includes('EXECABORT'), first);
  }
  match(await transact(client, 'CONFIG SET hash-max-listpack-entries 3', 'HSET h g v'), /,\+OK,1$/);
});

test('a command that would fail after the commit is rejected when it is queued', async () => {
  const client = new TestConnection(store);
  for (const line of ['CONFIG SET appendonly no', `PUBLISH ${'c'.repeat(100_000)} m`]) {
    match(await transact(client, 'SET q 1', line), /^\+QUEUED,-ERR .*,-EXECABORT/);
  }
  equal(await client.run('EXISTS q'), 0);
});

test('the commands of the script cache take effect in their order', async () => {
  const client = new TestConnection(store);
  const sha = sha1Of(Buffer.from('return 2'));
  const [exists, load, call] = [
    `SCRIPT EXISTS ${sha}`,
    'SCRIPT LOAD "return 2"',
    `EVALSHA ${sha} 0`,
  ];
  const lines = [exists, 'SCRIPT FLUSH', load, call, exists];
  match(await transact(client, ...lines), new RegExp(`D,0,\\+OK,${sha},2,1$`));
  await client.run('SCRIPT FLUSH');
  match(await transact(client, call, load), /D,-NOSCRIPT/);
});

test('a permission that is lost before EXEC aborts the whole transaction', async () => {
  for (const rule of ['-incr', '-publish', 'resetkeys ~p ~n']) {
    const client = new TestConnection(store);
    await client.run('ACL SETUSER ann reset on nopass ~* &* +@all');
    await runAll(client, 'AUTH ann any', 'WATCH w', 'MULTI', 'SET p 1', 'INCR n', 'PUBLISH c m');
    await client.access.setUser('ann', rule.split(' '));
    match(String(shown(await client.run('EXEC'))), /^-EXECABORT .*NOPERM/, rule);
    equal(await client.run('GET p'), null, rule);
  }
});
