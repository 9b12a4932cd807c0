import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../../test/support/server/test-node-store.ts';
import { withKeyOrder } from '../../../../test/support/server/test-store.ts';

describe('GET, SET, MGET, MSET', () => {
  const transcript: readonly (readonly [line: string, reply: unknown])[] = [
    ['GET a', null],
    ['SET a 1', '+OK'],
    ['get a', '1'],
    ['SET a 2 NX', null],
    ['SET a 2 XX GET', '1'],
    ['SET a 3 NX GET', '2'],
    ['SET b 1 XX', null],
    ['SET b 1 GET', null],
    ['SET a 3 IFEQ 1', null],
    ['SET a 3 ifeq 2', '+OK'],
    ['SET a 4 IFEQ 1 GET', '3'],
    ['SET a 2 GET IFEQ 3 PX 100000', '3'],
    ['SET a 2 IFEQ 2 KEEPTTL', '+OK'],
    ['TTL a', 100],
    ['SET nosuch 1 IFEQ 1', null],
    ['SET a 1 IFEQ', '-ERR syntax error'],
    ['SET a 1 IFEQ 2 XX', '-ERR syntax error'],
    ['SET a 1 NX IFEQ 2', '-ERR syntax error'],
    ['MSET c 1 d 2 c 3', '+OK'],
    ['MGET c nosuch d c', ['3', null, '2', '3']],
    ['DEL c c d', 2],
    ['EXISTS a a b c', 3],
    ['SET a 1 EX 0', "-ERR invalid expire time in 'set' command"],
    ['SET a 1 EX x', '-ERR value is not an integer or out of range'],
    ['SET a 1 EX 10 PX 10', '-ERR syntax error'],
    ['SET a 1 EX 10 KEEPTTL', '-ERR syntax error'],
    ['SET a 1 NX XX', '-ERR syntax error'],
    ['SET a 1 EX', '-ERR syntax error'],
    ['SET a 1 EXAT 1', '+OK'],
    ['GET a', null],
    ['TYPE b', '+string'],
    ['TYPE a', '+none'],
  ];
  it('reply correctly to a sequence of commands', async () => {
    const client = new TestConnection(new NodeStore());
    for (const [line, reply] of transcript) {
      assert.deepEqual(shown(await client.run(line)), reply, line);
    }
  });

  it('count hits and misses', async () => {
    const client = new TestConnection(new NodeStore());
    for (const line of ['SET a 1', 'GET a', 'GET b', 'MGET a b c']) await client.run(line);
    assert.equal(client.server.counters.keyspaceHits, 2);
    assert.equal(client.server.counters.keyspaceMisses, 3);
  });
});

describe('a write that reached too few nodes', () => {
  const ordered = [
    ['not-applied', /^-NOREPLICAS Not enough good replicas to write\. \(W=2, 1 reachable;/],
    ['indeterminate', /^-ERR indeterminate: .*\(W=2, 1 confirmed in time\) \[INDETERMINATE\]$/],
  ] as const;
  for (const [kind, text] of ordered) {
    it(`reports ${kind} with an error prefix that clients understand`, async () => {
      const store = withKeyOrder(new NodeStore());
      const client = new TestConnection(store);
      for (const line of ['SET a 1', 'SET a 1 NX', 'DEL a', 'MSET a 1']) {
        store.nextWrites = [{ kind, needed: 2, got: 1 }];
        assert.match(String(shown(await client.run(line))), text, line);
      }
    });
  }

  it('reports the disk problem if that is the cause', async () => {
    const store = new NodeStore();
    const why = { code: 'DISK_FULL', message: '1.9 GB are free' } as const;
    store.nextWrites = [{ kind: 'not-applied', needed: 1, got: 0, why }];
    const reply = shown(await new TestConnection(store).run('SET a 1'));
    const text = 'MISCONF Errors writing to the disk. 1.9 GB are free [DISK_FULL]';
    assert.equal(String(reply), `-${text}`);
  });

  it('never claims that nothing was written if part of an MSET was', async () => {
    const store = new NodeStore();
    const failure = { kind: 'not-applied', needed: 2, got: 1 } as const;
    // The transaction fails, and then the first of the separate writes.
    store.nextWrites = [failure, failure];
    const reply = shown(await new TestConnection(store).run('MSET a 1 b 2'));
    assert.match(String(reply), /^-ERR indeterminate: some keys .*1 of 2 keys/);
  });
});

it('a read without a quorum is CLUSTERDOWN, for every key of MGET', async () => {
  const store = withKeyOrder(new NodeStore());
  store.nextRead = { kind: 'no-answer', needed: 2, got: 1 };
  for (const line of ['GET a', 'MGET a b', 'EXISTS a', 'TYPE a']) {
    const reply = shown(await new TestConnection(store).run(line));
    assert.match(String(reply), /^-CLUSTERDOWN Hash slot not served\. \(R=2, 1 answered/, line);
  }
  store.nextRead = { kind: 'no-answer', needed: 2, got: 3 };
  const late = shown(await new TestConnection(store).run('GET a'));
  assert.match(String(late), /^-CLUSTERDOWN .* \(the leader of the key is slow; safe to retry\)/);
});
