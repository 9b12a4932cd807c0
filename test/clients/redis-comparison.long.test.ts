// Sends the same generated commands, valid and invalid, to redis-server and to a real cluster, on
// many connections at once. The replies must be identical byte for byte, in RESP2 and RESP3.
//
// Each command stream uses its own keys. In every second stream the keys share a slot, and some of
// the commands run in transactions.
//
//   KVORUM_FUZZ=110 npm test -- redis-comparison     211,200 commands

import { deepEqual, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { ReplyParser } from '../../src/tools/client/reply-parser.ts';
import { encodeCommand } from '../../src/tools/client/resp-connection.ts';
import { generateCommand } from '../differential/test-generated-commands.ts';
import { TestRedisServer } from '../differential/test-redis-server.ts';
import { RawSocket } from '../support/clients/raw-socket.ts';
import { timesOf } from '../support/inputs/test-repeats.ts';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';
import { requires } from '../support/tools.ts';

const STREAMS = 16;
const BATCH = 20;
const BATCHES = timesOf(3);
const END = 'the end of a batch';
/** Matches the explanation that Kvorum appends to a Redis error. */
const HINT = /\(Kvorum has no [^)]*\)/;

test('concurrent pipelines get the replies of redis-server', requires('redis7'), async (t) => {
  const redis = await TestRedisServer.start();
  t.after(() => redis.stop());
  const cluster = await useSharedCluster(t);
  for (const protocol of [2, 3]) {
    await t.test(`RESP${protocol}`, async (t) => {
      const streams = Array.from({ length: STREAMS }, (_, stream) => {
        const { port } = cluster.endpoint(stream);
        return compare({ ports: [port, redis.port], stream, protocol });
      });
      report(t, await Promise.all(streams));
    });
  }
});

interface Comparison {
  readonly ports: readonly [ours: number, theirs: number];
  readonly stream: number;
  readonly protocol: number;
}

interface Outcome {
  readonly compared: number;
  /** The first difference found, if any. */
  readonly difference: string | undefined;
}

async function compare({ ports, stream, protocol }: Comparison): Promise<Outcome> {
  let sockets = await openSockets(ports, protocol);
  let compared = 0;
  let difference: string | undefined;
  for (let batch = 0, generation = 0; batch < BATCHES && difference === undefined; batch++) {
    const name = `${protocol}-${stream}-${generation}`;
    const prefix = stream % 2 === 0 ? `{${name}}` : `${name}:`;
    const commands = generateBatch(
      ((protocol * STREAMS + stream) * BATCHES + batch) * BATCH,
      prefix,
    );
    const [ours, theirs] = await Promise.all(sockets.map((each) => sendBatch(commands, each)));
    if (ours !== undefined && theirs !== undefined) {
      compared += BATCH;
      difference = describeDifference(commands, [ours, theirs]);
      continue;
    }
    // Commands that timed out were not executed, so the next batches must use new keys.
    generation += 1;
    for (const socket of sockets) socket.close();
    sockets = await openSockets(ports, protocol);
  }
  for (const socket of sockets) socket.close();
  return { compared, difference };
}

async function openSockets(ports: readonly number[], protocol: number): Promise<RawSocket[]> {
  const sockets = await Promise.all(ports.map((port) => RawSocket.open(port)));
  await Promise.all(sockets.map((socket) => sendBatch([['HELLO', String(protocol)]], socket)));
  return sockets;
}

/**
 * Generates a batch of commands on keys with this prefix. If the prefix is a hash tag, some
 * commands are wrapped in a transaction.
 */
function generateBatch(first: number, prefix: string): readonly (readonly string[])[] {
  // Only odd seeds are used, because each even seed generates the same command as the next odd
  // seed.
  const generated = Array.from({ length: BATCH }, (_, n) =>
    generateCommand(2 * (first + n) + 1, prefix),
  );
  const commands = generated.filter((words) => !isOverflowOfRedis(words));
  if (!prefix.startsWith('{')) return commands;
  const [before, within, after] = [commands.slice(0, 8), commands.slice(8, 12), commands.slice(12)];
  return [...before, ['MULTI'], ...within, ['EXEC'], ...after];
}

/**
 * Sends the commands and returns all replies, one character per byte. Returns undefined if a
 * command timed out on a busy machine.
 */
async function sendBatch(
  commands: readonly (readonly string[])[],
  socket: RawSocket,
): Promise<string | undefined> {
  const sent = [...commands, ['ECHO', END]].map((words) => {
    return encodeCommand(words.map((word) => Buffer.from(word, 'latin1')));
  });
  socket.send(Buffer.concat(sent));
  const lines: string[] = [];
  for (let line = await socket.line(); line !== END; line = await socket.line()) {
    if (line.startsWith('-TRYAGAIN')) return undefined;
    lines.push(line.replace(HINT, ''));
  }
  return `${lines.join('\r\n')}\r\n`;
}

/**
 * Redis treats a number far below the range of a bit field as above the range, because a 64-bit
 * integer overflows in its check: `OVERFLOW SAT SET i8 0 -9223372036854775807` stores 127.
 */
function isOverflowOfRedis(words: readonly string[]): boolean {
  return words[0] === 'BITFIELD' && words.includes('-9223372036854775807');
}

function describeDifference(
  commands: readonly (readonly string[])[],
  [ours, theirs]: readonly [string, string],
): string | undefined {
  if (ours === theirs) return undefined;
  let same = 0;
  while (ours[same] === theirs[same]) same++;
  let answered = 0;
  const parser = new ReplyParser(() => {
    answered += 1;
  });
  parser.push(Buffer.from(ours.slice(0, same), 'latin1'));
  const from = ours.lastIndexOf('\n', same - 1) + 1;
  const [our, their] = [ours, theirs].map((all) => JSON.stringify(all.slice(from, from + 200)));
  const before = commands.slice(Math.max(0, answered - 5), answered);
  const command = JSON.stringify(commands[answered]);
  return `${command}: ${our}, Redis ${their}, after ${JSON.stringify(before)}`;
}

function report(t: TestContext, outcomes: readonly Outcome[]): void {
  const compared = outcomes.reduce((sum, outcome) => sum + outcome.compared, 0);
  t.diagnostic(`${compared} commands compared`);
  ok(compared > 0);
  deepEqual(
    outcomes.flatMap(({ difference }) => difference ?? []),
    [],
  );
}
