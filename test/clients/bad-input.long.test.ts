// Sends malformed input to every port of a real cluster. Each request gets a clear error, with the
// Redis error text where Redis has one. No node crashes, and the data and connections of other
// clients are unaffected.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { randomBytes, randomInt } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { ByteWriter } from '../../src/base/bytes.ts';
import { frameOf, preambleOf } from '../../src/base/host/network/frame-stream.ts';
import type { Address, KeyspaceNumber } from '../../src/base/ids.ts';
import { writeHeader, writeMessage } from '../../src/dynamo/protocol/wire/wire.ts';
import { encodeCommand, type RespConnection } from '../../src/tools/client/resp-connection.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { RawSocket } from '../support/clients/raw-socket.ts';
import { type RunningCluster, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { isAvailable } from '../support/tools.ts';
import { until } from '../support/until.ts';

const MIB = 1024 * 1024;
/** The default of `maxclients`. */
const CONNECTIONS_MAX = 10_000;
const EXCESS_CONNECTIONS = 20;
const REFUSED = '-ERR max number of clients reached';

type Case = readonly [what: string, bytes: string | Buffer, says: RegExp];

const command = (...words: (string | Buffer)[]) => encodeCommand(words);

/** Client errors after which the connection stays open. */
const MISTAKES: readonly Case[] = [
  [
    'an unknown command',
    'FOO bar baz\r\n',
    /^-ERR unknown command 'FOO', with args beginning with: 'bar' 'baz' $/,
  ],
  [
    'an unknown subcommand',
    'CLIENT FOO\r\n',
    /^-ERR unknown subcommand 'FOO'\. Try CLIENT HELP\.$/,
  ],
  ['a wrong arity', 'GET\r\n', /^-ERR wrong number of arguments for 'get' command$/],
  ['a bad integer', 'SET a b EX ten\r\n', /^-ERR value is not an integer or out of range$/],
  ['a fraction', 'EXPIRE a 1.5\r\n', /^-ERR value is not an integer or out of range$/],
  ['a bad expiry', 'SET a b EX 0\r\n', /^-ERR invalid expire time in 'set' command$/],
  ['a bad option', 'SET a b FOO\r\n', /^-ERR syntax error$/],
  ['a bad cursor', 'SCAN x\r\n', /^-ERR invalid cursor$/],
  ['a bad protocol', 'HELLO 9\r\n', /^-NOPROTO unsupported protocol version$/],
  [
    'a key of 1 MiB',
    command('GET', 'k'.repeat(MIB)),
    /^-ERR key is longer than 16384 bytes .*\[KEY_TOO_LONG\]$/,
  ],
  [
    'a value over the limit',
    command('SET', 'a', Buffer.alloc(16 * MIB + 1)),
    /^-ERR value is larger than 16777216 bytes .*\[VALUE_TOO_LARGE\]$/,
  ],
  [
    'binary data as a command name',
    command(Buffer.from([0, 255, 13, 10]), '\0'),
    /^-ERR unknown command '/,
  ],
];

/** Protocol errors after which the node closes the connection. */
const PROTOCOL_VIOLATIONS: readonly Case[] = [
  [
    'a bulk string of many TB',
    '*2\r\n$3\r\nGET\r\n$99999999999999\r\n',
    /^-ERR Protocol error: invalid bulk length/,
  ],
  ['too many arguments', '*9999999999\r\n', /^-ERR Protocol error: invalid multibulk length/],
  ['a negative bulk length', '*1\r\n$-5\r\n', /^-ERR Protocol error: invalid bulk length$/],
  [
    'an argument without a length',
    '*1\r\nGET\r\n',
    /^-ERR Protocol error: expected '\$', got 'G'$/,
  ],
  ['an unterminated line', 'x'.repeat(70_000), /^-ERR Protocol error: too big inline request$/],
  ['unbalanced quotes', 'SET "a\r\n', /^-ERR Protocol error: unbalanced quotes in request$/],
  [
    'a POST',
    'POST / HTTP/1.1\r\nHost: a\r\n\r\nSET stolen 1\r\n',
    /^-ERR Protocol error: this is HTTP/,
  ],
];

test('bad input', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const pids = cluster.nodes.map(({ pid }) => pid);
  const neighbours = await Promise.all(
    [0, 1, 2].map((node) => cluster.connect(node, LONG_TIMEOUT)),
  );
  await neighbours[0]?.send('SET', 'neighbour', 'lives');
  const assertHealthy = async () => {
    for (const neighbour of neighbours) await assertStillServed(neighbour);
    deepEqual(
      cluster.nodes.map(({ pid, log }) => (log.includes('"crash"') ? log : pid)),
      pids,
    );
  };
  const cases: (readonly [string, (t: TestContext) => Promise<void>])[] = [
    ['mistakes', () => sendMistakes(cluster)],
    ['protocol violations', () => sendProtocolViolations(cluster)],
    ['garbage', () => sendGarbage(cluster)],
    ['an incomplete command, then silence', () => sendPartialCommands(cluster, assertHealthy)],
    ['the peer port', () => sendGarbageToPeerPort(cluster)],
  ];
  if (isThorough && isAvailable('20,000 open files')) {
    cases.push([
      'more connections than maxclients',
      (t) => openManyConnections(t, cluster, assertHealthy),
    ]);
  }
  for (const [what, run] of cases) {
    await t.test(what, async (t) => {
      await run(t);
      await assertHealthy();
    });
  }
  await Promise.all(neighbours.map((neighbour) => neighbour.close()));
});

async function assertStillServed(neighbour: RespConnection): Promise<void> {
  equal(String(await neighbour.send('GET', 'neighbour')), 'lives');
  equal(await neighbour.send('SET', 'neighbour', 'lives'), 'OK');
}

function firstOf(cluster: RunningCluster): RunningNode {
  return cluster.nodes[0] as RunningNode;
}

async function sendMistakes(cluster: RunningCluster): Promise<void> {
  const raw = await RawSocket.open(firstOf(cluster).port);
  for (const [what, bytes, expectedError] of MISTAKES) {
    match(await raw.send(bytes).line(), expectedError, what);
    equal(await raw.send('PING\r\n').line(), '+PONG', what);
  }
  // Sends bad commands between good commands in one write. The replies must stay in order.
  raw.send(`PING\r\n${'NOSUCH\r\nPING\r\n'.repeat(100)}`);
  for (let i = 0; i < 201; i++) match(await raw.line(), i % 2 ? /^-ERR unknown/ : /^\+PONG$/);
  raw.close();
}

async function sendProtocolViolations(cluster: RunningCluster): Promise<void> {
  for (const [what, bytes, expectedError] of PROTOCOL_VIOLATIONS) {
    const raw = await RawSocket.open(firstOf(cluster).port);
    raw.send('PING\r\n').send(bytes);
    equal(await raw.line(), '+PONG', what);
    match(await raw.line(), expectedError, what);
    equal(await raw.untilClosed(), '', what);
  }
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  equal(await redis.send('EXISTS', 'stolen', 'a'), 0);
  await redis.close();
}

/** Sends random bytes and checks that every reply is an error. */
async function sendGarbage(cluster: RunningCluster): Promise<void> {
  const tls = Buffer.concat([
    Buffer.from([0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3]),
    randomBytes(512),
  ]);
  const randomChunks = Array.from({ length: 60 }, () => randomBytes(randomInt(1, 20_000)));
  const half = randomChunks.map((bytes) =>
    Buffer.concat([Buffer.from('*3\r\n$3\r\nGET\r\n'), bytes]),
  );
  const pieces = [tls, ...randomChunks, ...half];
  for (const [index, piece] of pieces.entries()) {
    const raw = await RawSocket.open((cluster.nodes[index % 3] as RunningNode).port);
    raw.send(piece).send('\r\n');
    raw.end();
    for (const line of (await raw.untilClosed()).split('\r\n')) match(line, /^(-ERR .*)?$/);
  }
}

async function sendPartialCommands(cluster: RunningCluster, assertHealthy: () => Promise<void>) {
  const { port } = firstOf(cluster);
  const sockets = await Promise.all(Array.from({ length: 100 }, () => RawSocket.open(port)));
  for (const raw of sockets) raw.send('*3\r\n$3\r\nSET\r\n$4\r\nhalf\r\n$1000000\r\nbegun');
  await assertHealthy();
  // The node closes these connections after 30 seconds (halfCommandMs). resp-server.test.ts tests
  // that timeout.
  ok(sockets.every((raw) => !raw.isClosed));
  const [first, ...others] = sockets as [RawSocket, ...RawSocket[]];
  equal(await first.send(`${'x'.repeat(1_000_000 - 'begun'.length)}\r\n`).line(), '+OK');
  for (const raw of others) raw.close();
  first.close();
}

async function sendGarbageToPeerPort(cluster: RunningCluster): Promise<void> {
  const node = firstOf(cluster);
  const nonsense: readonly (string | Buffer)[] = [
    'GET / HTTP/1.1\r\nHost: a\r\n\r\n',
    Buffer.alloc(64, 0xff),
    Buffer.alloc(64, 0),
    frameOf(Buffer.from('a frame of somebody else')),
  ];
  for (const bytes of nonsense) {
    equal(await (await RawSocket.open(node.peerPort)).send(bytes).untilClosed(), '');
  }
  const refused = async () => {
    return (await metricsOf(node))('kvorum_peer_frames_total{result="refused"}');
  };
  const before = await refused();
  const raw = await RawSocket.open(node.peerPort);
  raw.send(preambleOf('127.0.0.1:0' as Address));
  const frames = [Buffer.from('no message'), randomBytes(100), buildForeignWrite()];
  for (const frame of frames) raw.send(frameOf(frame));
  await until('every frame is rejected', async () => (await refused()) === before + frames.length);
  raw.close();
  match(node.log, /connection-refused/);
  match(node.log, /frame of a stranger refused/);
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  equal(await redis.send('EXISTS', 'stolen'), 0);
  await redis.close();
}

/** Returns a well-formed write request that could come from a node of another cluster. */
function buildForeignWrite(): Buffer {
  const writer = new ByteWriter();
  writeHeader(writer, { clusterTag: 1, sender: 2, epoch: 1 });
  const request = {
    kind: 'coordinate-write',
    sentMs: Date.now(),
    keyspace: 0 as KeyspaceNumber,
    key: Buffer.from('stolen'),
    change: { kind: 'put', value: Buffer.from('1'), expiresAt: 0 },
  } as const;
  writeMessage(writer, { kind: 'request', requestId: 3, request });
  return writer.view();
}

async function openManyConnections(
  t: TestContext,
  cluster: RunningCluster,
  assertHealthy: () => Promise<void>,
): Promise<void> {
  const node = firstOf(cluster);
  const count = async () => (await metricsOf(node))('kvorum_resp_connections');
  const room = CONNECTIONS_MAX - (await count());
  const sockets: RawSocket[] = [];
  while (sockets.length < room) {
    const some = Math.min(200, room - sockets.length);
    sockets.push(...(await Promise.all(Array.from({ length: some }, () => openTo(node)))));
  }
  await until('maxclients is reached', async () => (await count()) === CONNECTIONS_MAX);
  const beyond = await Promise.all(Array.from({ length: EXCESS_CONNECTIONS }, () => openTo(node)));
  for (const raw of beyond) equal(await raw.untilClosed(), `${REFUSED}\r\n`);
  await assertHealthy();
  for (const raw of [sockets[0], sockets.at(-1)])
    equal(await raw?.send('PING\r\n').line(), '+PONG');
  t.diagnostic(
    `${room} more connections accepted; then ${EXCESS_CONNECTIONS} received: ${REFUSED}`,
  );

  for (const raw of sockets) raw.close();
  await until('a connection has closed', async () => (await count()) < CONNECTIONS_MAX);
  const late = await openTo(node);
  equal(await late.send('PING\r\n').line(), '+PONG');
  late.close();
}

function openTo(node: RunningNode): Promise<RawSocket> {
  return RawSocket.open(node.port);
}
