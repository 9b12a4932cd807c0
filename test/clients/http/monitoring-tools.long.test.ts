// Tests, over real connections, the commands that redis_exporter and RedisInsight send (taken from
// their source code) and the commands with which an operator manages a node's clients.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Address } from '../../../src/base/ids.ts';
import { ReplyError, type RespValue } from '../../../src/tools/client/reply-parser.ts';
import { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import { RawSocket } from '../../support/clients/raw-socket.ts';
import type { RunningNode } from '../../support/cluster-fixture.ts';
import { IS_PARTITIONED } from '../../support/shapes/shaped-cluster.ts';
import { useSharedCluster } from '../../support/shapes/shared-cluster.ts';

/** A long timeout, because the machine may be busy. */
const LONG_TIMEOUT = { timeoutMs: 30_000 };
const EXPORTER = [
  'CLIENT SETNAME redis_exporter',
  'CONFIG GET *',
  'INFO ALL',
  'CLUSTER INFO',
  'LATENCY LATEST',
  'LATENCY HISTOGRAM',
  'SLOWLOG LEN',
  'SLOWLOG GET 1',
  'CLIENT LIST',
];
const INSIGHT = [
  'INFO',
  'MODULE LIST',
  'DBSIZE',
  'CLIENT LIST',
  'CONFIG GET databases',
  'CLUSTER INFO',
  'CLUSTER SLOTS',
  'CLUSTER SHARDS',
  'CLUSTER NODES',
  'COMMAND',
  'SCAN 0 MATCH * COUNT 200',
  'TYPE greeting',
  'TTL greeting',
  'MEMORY USAGE greeting SAMPLES 0',
  'OBJECT ENCODING greeting',
  'SLOWLOG GET 50',
  'CONFIG GET slowlog*',
  'CONFIG SET slowlog-max-len 128 slowlog-log-slower-than 10000',
  'MEMORY STATS',
  'MEMORY DOCTOR',
  'CONFIG GET io-threads',
];

test('monitoring tools and operator commands work', async (t) => {
  const cluster = await useSharedCluster(t);
  // Diagnostics and pauses concern one machine, so an operator bypasses a load balancer.
  const node = cluster.nodes[0] as RunningNode;
  const redis = await node.connect(LONG_TIMEOUT);
  t.after(() => redis.close());
  const send = (line: string, by: RespConnection = redis) => by.send(...line.split(' '));
  await send('SET greeting hello');

  for (const [tool, lines] of Object.entries({ redis_exporter: EXPORTER, RedisInsight: INSIGHT })) {
    for (const protocol of [2, 3] as const) {
      await t.test(`${tool} gets no error in RESP${protocol}`, async () => {
        const connection = await cluster.connect(0, { ...LONG_TIMEOUT, protocol });
        for (const line of lines) {
          const reply = await sendAndFollow(connection, line.split(' '));
          ok(!(reply instanceof ReplyError), `${line}: ${reply}`);
        }
        await connection.close();
      });
    }
  }

  await t.test('SLOWLOG lists slow commands', async () => {
    await send('SLOWLOG RESET');
    equal(await send('DEBUG SLEEP 0.05'), 'OK');
    const [entry] = (await send('SLOWLOG GET')) as RespValue[][];
    const [id, , tookUs, words] = entry as RespValue[];
    equal(typeof id, 'number');
    ok((tookUs as number) >= 50_000);
    deepEqual((words as RespValue[]).map(String), ['DEBUG', 'SLEEP', '0.05']);
  });

  await t.test('SLOWLOG lists the slow command of a pipeline once', async () => {
    const members = Array.from({ length: 20_000 }, (_, member) => member).join(' ');
    await send(`SADD large ${members}`);
    await send('CONFIG SET slowlog-log-slower-than 1000');
    await send('SLOWLOG RESET');
    const increments = Array.from({ length: 15 }, (_, key) => `INCR quick${key}`);
    const slow = 'SINTERCARD 2 large large';
    await Promise.all([...increments, slow, ...increments].map((line) => send(line)));
    const entries = (await send('SLOWLOG GET -1')) as RespValue[][][];
    const lines = entries.map((entry) => String(entry[3]?.join(' ')));
    deepEqual(
      lines.filter((line) => line.startsWith('SINTERCARD')),
      [slow],
    );
    await send('CONFIG SET slowlog-log-slower-than 10000');
  });

  await t.test('MONITOR shows the commands of other clients, and no passwords', async () => {
    const watcher = await RawSocket.open(node.port);
    equal(await watcher.send('MONITOR\r\n').line(), '+OK');
    await send('SET greeting a"b');
    await send('AUTH nobody secret');
    await send('GET greeting');
    const at = /^\+\d+\.\d{6} \[0 127\.0\.0\.1:\d+\] /;
    const seen: string[] = [];
    while (!seen.at(-1)?.startsWith('"GET"')) {
      const line = await watcher.line();
      match(line, at);
      seen.push(line.replace(at, ''));
    }
    deepEqual(seen, [
      '"SET" "greeting" "a\\"b"',
      '"AUTH" "(redacted)" "(redacted)"',
      '"GET" "greeting"',
    ]);
    watcher.close();
  });

  await t.test('CLIENT PAUSE blocks commands until CLIENT UNPAUSE', async () => {
    const operator = await node.connect(LONG_TIMEOUT);
    equal(await send('CLIENT PAUSE 60000 WRITE', operator), 'OK');
    equal(String(await send('GET greeting')), 'a"b');
    let isWritten = false;
    const writing = send('SET greeting later').then((reply) => {
      isWritten = true;
      return reply;
    });
    equal(String(await send('GET greeting', operator)), 'a"b');
    equal(isWritten, false);
    equal(await send('CLIENT UNPAUSE', operator), 'OK');
    equal(await writing, 'OK');
    await operator.close();
  });

  await t.test('CLIENT KILL closes a connection', async () => {
    const victim = await cluster.connect(0);
    const id = String(await send('CLIENT ID', victim));
    equal(await send(`CLIENT KILL ID ${id}`), 1);
    await rejects(async () => {
      for (;;) await send('PING', victim);
    });
  });
});

/** Follows MOVED, as a tool does that has asked for the slots. */
async function sendAndFollow(connection: RespConnection, words: readonly string[]) {
  const reply = await connection.send(...words);
  if (!IS_PARTITIONED || !(reply instanceof ReplyError) || reply.word !== 'MOVED') return reply;
  const holder = await RespConnection.open(reply.text.split(' ')[2] as Address, LONG_TIMEOUT);
  return await holder.send(...words).finally(() => holder.close());
}
