import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import { TEST_MEMBERS, TestStore } from '../../../../test/support/server/test-store.ts';
import type { NodeId } from '../../../base/ids.ts';
import { KVORUM_VERSION } from '../../../base/versions.ts';
import type { WriteReceipt } from '../../../dynamo/protocol/request.ts';
import { recordWrite } from '../../../redis/sessions/session.ts';
import { MODULE_LIST } from './module-list.ts';

const newClient = () => new TestConnection(new TestStore());
const textOf = (reply: unknown) => (reply as { text: string }).text;

describe('INFO', () => {
  const titles = (text: string) => [...text.matchAll(/^# (\w+)/gm)].map(([, title]) => title);

  it('returns the default or all sections under each of their aliases', async () => {
    const client = newClient();
    const first = 'Server Clients Memory Persistence Stats Replication CPU Modules';
    const last = 'Cluster Keyspace Kvorum';
    for (const line of ['INFO', 'INFO default', 'INFO cpu default']) {
      assert.equal(
        titles(textOf(await client.run(line))).join(' '),
        `${first} Errorstats ${last}`,
        line,
      );
    }
    for (const line of ['INFO ALL', 'INFO everything', 'INFO cpu all', 'INFO default all']) {
      const sections = titles(textOf(await client.run(line))).join(' ');
      assert.equal(sections, `${first} Commandstats Errorstats Latencystats ${last}`, line);
    }
  });

  it('returns the named sections, and none for an unknown name', async () => {
    const client = newClient();
    assert.deepEqual(titles(textOf(await client.run('INFO server KVORUM'))), ['Server', 'Kvorum']);
    assert.equal(textOf(await client.run('INFO nosuch')), '');
  });

  it('reports the fields that clients read, as name:value lines', async () => {
    const client = newClient();
    await client.run('SET bar 1');
    const text = textOf(await client.run('INFO'));
    for (const line of [
      'redis_version:7.4.0',
      'redis_mode:cluster',
      'availability_zone:r1',
      'data_center:d1',
      'rack:r1',
      'loading:0',
      'role:master',
      'cluster_enabled:1',
      'tcp_port:7001',
      'db0:keys=1,expires=0,avg_ttl=0',
      `kvorum_version:${KVORUM_VERSION}`,
    ]) {
      assert.ok(text.includes(`\r\n${line}\r\n`), line);
    }
    for (const line of text.split('\r\n')) assert.match(line, /^(|# \w+|[A-Za-z_0-9|]+:.*)$/, line);
  });

  it('counts keys that expire, and calls of each command', async () => {
    const client = newClient();
    await client.run('SET bar 1 PX 1000');
    for (let i = 0; i < 20; i++) await client.run('GET bar');
    const text = textOf(await client.run('INFO all'));
    assert.match(text, /\r\ndb0:keys=1,expires=1,avg_ttl=1000\r\n/);
    const figures = 'usec=\\d+,usec_per_call=\\d+\\.\\d\\d,rejected_calls=0,failed_calls=0';
    assert.match(text, new RegExp(`\\r\\ncmdstat_get:calls=20,${figures}\\r\\n`));
    assert.doesNotMatch(text, /cmdstat_info/, 'as in Redis, INFO does not count itself');
  });

  it('tells clients to wait while the node starts', async () => {
    const client = newClient();
    client.server.isReady = () => false;
    const text = textOf(await client.run('INFO'));
    assert.match(text, /\r\nloading:1\r\nloading_eta_seconds:1\r\n/);
  });

  it('reports the version of package.json', () => {
    const packageJson = readFileSync(new URL('../../../../package.json', import.meta.url), 'utf8');
    assert.equal((JSON.parse(packageJson) as { version: string }).version, KVORUM_VERSION);
  });
});

describe('WAIT', () => {
  /** Returns a client whose last write is on one node until `settle` adds the other nodes. */
  async function afterWrite() {
    const client = newClient();
    await client.run('SET a 1');
    const nodes: NodeId[] = [TEST_MEMBERS[0]!.id];
    let settle = () => {};
    const settled = new Promise<void>((resolve) => {
      settle = () => {
        nodes.push(TEST_MEMBERS[1]!.id, TEST_MEMBERS[2]!.id);
        resolve();
      };
    });
    const last = client.session.lastReceipt as WriteReceipt;
    client.session.lastReceipt = { ...last, nodes, settled };
    return { client, settle };
  }

  it('replies immediately if enough nodes have the write', async () => {
    const { client } = await afterWrite();
    assert.equal(await client.run('WAIT 0 0'), 0);
  });

  it('waits for replicas that have not acknowledged yet', async () => {
    const { client, settle } = await afterWrite();
    const waiting = client.run('WAIT 2 0');
    settle();
    assert.equal(await waiting, 2);
  });

  it('waits no longer than its timeout', async () => {
    const { client } = await afterWrite();
    assert.equal(await client.run('WAIT 2 5'), 0);
  });

  it('without a write counts the other nodes that are alive', async () => {
    assert.equal(await newClient().run('WAIT 1 0'), 2);
  });

  it('WAITAOF counts the first node apart, and only nodes that have synced', async () => {
    const { client, settle } = await afterWrite();
    assert.deepEqual(await client.run('WAITAOF 1 2 5'), [1, 0]);
    const waiting = client.run('WAITAOF 1 2 0');
    settle();
    assert.deepEqual(await waiting, [1, 2]);
    for (const line of ['WAITAOF 2 0 0', 'WAITAOF x 0 0', 'WAITAOF 0 -1 0', 'WAITAOF 0 0 -1']) {
      assert.match(textOf(await client.run(line)), /^ERR (value|timeout) is /, line);
    }
    const receipt = client.session.lastReceipt as WriteReceipt;
    recordWrite(client.session, { ...receipt, durability: 'interval' });
    assert.match(textOf(await client.run('WAITAOF 1 0 0')), /^ERR .* before it syncs/);
    // A later write that is synced says nothing about the earlier write.
    await client.run('SET b 1');
    assert.match(textOf(await client.run('WAITAOF 1 0 0')), /^ERR .* before it syncs/);
  });
});

it('INFO counts successful writes as changes, and no value waits to be freed', async () => {
  const client = newClient();
  const script = `EVAL "return redis.call('SET', KEYS[1], 1)" 1 c`;
  const lines = ['SET a x', 'GET a', 'INCR a', 'MULTI', 'SET b 1', 'EXEC', script, 'UNLINK a'];
  for (const line of lines) await client.run(line);
  const text = textOf(await client.run('INFO'));
  assert.match(text, /^rdb_changes_since_last_save:4\r$/m);
  assert.match(text, /^lazyfree_pending_objects:0\r$/m);
});

it('no command reports a file as saved, and LASTSAVE holds only if writes are synced', async () => {
  const store = new TestStore();
  const client = new TestConnection(store);
  for (const line of ['SAVE', 'BGSAVE', 'BGSAVE SCHEDULE', 'BGREWRITEAOF']) {
    assert.match(textOf(await client.run(line)), /^ERR .*`kvorum backup`/, line);
  }
  assert.equal(await client.run('LASTSAVE'), Math.floor(store.wallMs() / 1000));
  store.keyspaces[1] = { ...store.keyspaces[1]!, durability: 'interval' };
  assert.match(textOf(await client.run('LASTSAVE')), /^ERR .*`kvorum backup`/);
});

it('each node appears as a shard without replicas', async () => {
  const client = newClient();
  const id = await client.run('CLUSTER MYID');
  assert.equal(await client.run('CLUSTER MYSHARDID'), id);
  assert.deepEqual(await client.run(`CLUSTER REPLICAS ${id}`), []);
  assert.equal(textOf(await client.run('CLUSTER SLAVES nobody')), 'ERR Unknown node nobody');
});

describe('HELLO, RESET, CLIENT', () => {
  it('HELLO introduces the server in a map', async () => {
    const client = newClient();
    const reply = await client.run('HELLO 3 AUTH default whatever SETNAME me');
    assert.deepEqual((reply as { entries: unknown }).entries, [
      ['server', 'kvorum'],
      ['version', '7.4.0'],
      ['proto', 3],
      ['id', 1],
      ['mode', 'cluster'],
      ['role', 'master'],
      ['modules', MODULE_LIST],
    ]);
    assert.equal(client.session.name, 'me');
  });

  it('HELLO that fails changes nothing', async () => {
    const client = newClient();
    for (const line of ['HELLO 3 SETNAME me FOO', 'HELLO 3 AUTH a b SETNAME me', 'HELLO 9']) {
      await client.run(line);
      assert.deepEqual([client.session.protocol, client.session.name], [2, ''], line);
    }
  });

  it('RESET restores the initial state, and QUIT closes', async () => {
    const client = newClient();
    for (const line of ['HELLO 3 SETNAME me', 'SELECT 1', 'CLIENT NO-EVICT ON', 'READONLY']) {
      await client.run(line);
    }
    assert.equal(shown(await client.run('RESET')), '+RESET');
    const { protocol, name, keyspace, isNoEvict, isClusterAware } = client.session;
    assert.deepEqual(
      [protocol, name, keyspace, isNoEvict, isClusterAware],
      [2, '', 0, false, true],
    );
    assert.equal(client.session.isQuitting, false);
    await client.run('QUIT');
    assert.equal(client.session.isQuitting, true);
  });

  it('CLIENT LIST shows the name and library of a client on one line', async () => {
    const client = newClient();
    const lines = ['CLIENT SETNAME me', 'CLIENT SETINFO LIB-NAME ioredis', 'SELECT 1'];
    for (const line of [...lines, 'CLIENT SETINFO lib-ver 6.0.0', 'CLIENT NO-TOUCH ON']) {
      await client.run(line);
    }
    // The age depends only on the monotonic clock.
    const monotonicMs = () => client.session.connectedAtMs + 7_500;
    client.server.clock = { ...client.server.clock, monotonicMs };
    for (const line of [
      'CLIENT LIST',
      'CLIENT INFO',
      'CLIENT LIST ID 1',
      'CLIENT LIST TYPE normal',
    ]) {
      const text = textOf(await client.run(line));
      assert.match(
        text,
        /^id=1 addr=127\.0\.0\.1:50001 laddr=127\.0\.0\.1:7001 fd=-1 name=me age=7 /,
      );
      assert.match(text, / flags=T db=1 .* resp=2 lib-name=ioredis lib-ver=6\.0\.0 .*\n$/);
    }
    assert.equal(textOf(await client.run('CLIENT LIST ID 7')), '');
  });

  it('CLIENT REPLY OFF and SKIP are silent', async () => {
    const client = newClient();
    const silence = { kind: 'silence' };
    assert.deepEqual(await client.run('CLIENT REPLY SKIP'), silence);
    assert.equal(client.session.replyMode, 'skip-next');
    assert.deepEqual(await client.run('CLIENT REPLY OFF'), silence);
    assert.deepEqual(await client.run('CLIENT REPLY SKIP'), silence);
    assert.equal(client.session.replyMode, 'off');
    assert.equal(shown(await client.run('CLIENT REPLY ON')), '+OK');
  });

  it('every container command has HELP', async () => {
    const client = newClient();
    for (const container of ['CLIENT', 'COMMAND', 'CONFIG', 'CLUSTER']) {
      const lines = shown(await client.run(`${container} HELP`)) as string[];
      assert.equal(lines[0], `+${container} <subcommand> [<arg> ...]. Subcommands are:`);
      assert.equal(lines.at(-1), '+    Prints this help.');
    }
  });
});

describe('CLUSTER and keys', () => {
  it('COUNTKEYSINSLOT and GETKEYSINSLOT see one slot', async () => {
    const client = newClient();
    for (const key of ['{foo}1', '{foo}2', 'bar']) await client.run(`SET ${key} 1`);
    assert.equal(await client.run('CLUSTER COUNTKEYSINSLOT 12182'), 2);
    const keys = shown(await client.run('CLUSTER GETKEYSINSLOT 12182 10')) as string[];
    assert.deepEqual(keys.sort(), ['{foo}1', '{foo}2']);
    assert.equal(((await client.run('CLUSTER GETKEYSINSLOT 12182 1')) as unknown[]).length, 1);
    assert.equal(shown(await client.run('CLUSTER COUNTKEYSINSLOT 16384')), '-ERR Invalid slot');
  });
});
