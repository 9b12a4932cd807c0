// Measures `kvorum import --follow` with Valkey as the source.
//
// The rate is that at which the importer works off a burst of commands, which is the highest rate
// without a growing lag. For comparison, pipelining clients send the same commands to another
// keyspace. All keys of the snapshot expire, and so do a third of the mixed writes.

import { equal } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { formatInteger } from '../src/tools/admin/progress.ts';
import type { Word } from '../src/tools/client/executor.ts';
import { ReplyError } from '../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../src/tools/client/resp-connection.ts';
import { type RunningNode, startCluster } from '../test/support/cluster-fixture.ts';
import { processMemory } from '../test/support/process-memory.ts';
import { ImporterProcess, PROMPT_SOURCE } from '../test/support/transfer/test-importer.ts';
import { TestSource } from '../test/support/transfer/test-source-server.ts';
import { untilApplied } from '../test/support/transfer/test-writes.ts';
import { describeMachine } from './machine.ts';

type Workload = (index: number) => readonly Word[];

const VALUE = 'v'.repeat(100);
const SNAPSHOT_VALUE = 'v'.repeat(400);
const CLIENTS = 12;
const PIPELINE = 16;
const CLIENT_KEYSPACE = 2;
const STEADY = { writesPerSecond: 2_000, seconds: 5, tickMs: 10 } as const;
/** The cutover must restore every expiry within the importer's default margin of 30 s. */
const SHORT_TTL_SECONDS = 29;
const LOAD_MS_MAX = 3_600_000;

const plain: Workload = (index) => ['SET', `plain:${index}`, VALUE];
const expiring: Workload = (index) => ['SET', `session:${index}`, VALUE, 'EX', 3_600];
const shortLived: Workload = (index) => ['SET', `short:${index}`, VALUE, 'EX', SHORT_TTL_SECONDS];
const MIX: readonly Workload[] = [
  expiring,
  expiring,
  (index) => ['INCR', `counter:${index % 10_007}`],
  (index) => ['HSET', `hash:${index % 10_007}`, index % 7, VALUE],
  (index) => ['RPUSH', `list:${index % 101}`, VALUE],
  (index) => ['ZADD', `scores:${index % 101}`, index, index % 1_009],
];
const mixed: Workload = (index) => (MIX[index % MIX.length] as Workload)(index);

export async function run(print: (line: string) => void, args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: 'string', default: '1000000' },
      commands: { type: 'string', default: '300000' },
      nodes: { type: 'string', default: '3' },
      'short-expiries': { type: 'boolean', default: false },
    },
  });
  const printRow = (label: string, figure: string) => print(label.padEnd(52) + figure.padStart(26));
  print(describeMachine());
  const cluster = await startCluster({ nodes: Number(values.nodes) });
  const source = await TestSource.start('valkey9', ...PROMPT_SOURCE);
  const writers = Array.from({ length: CLIENTS }, () => source.connection);
  let importer: ImporterProcess | undefined;
  try {
    const node = cluster.nodes[0] as RunningNode;
    const copy = await node.connect();
    const clients = await Promise.all(
      writers.map((_, index) => cluster.connect(index % cluster.nodes.length)),
    );
    for (const client of clients) await client.send('SELECT', CLIENT_KEYSPACE);
    const stored: Workload = (index) => ['SET', `key:${index}`, SNAPSHOT_VALUE, 'EX', 86_400];
    await send(writers, stored, Number(values.keys));
    importer = new ImporterProcess([source.url, '--url', node.url]);
    const loadSeconds = await measureSeconds(importer.untilPhase('following', LOAD_MS_MAX));
    printRow(`snapshot of ${values.keys} keys of 400 bytes`, `${loadSeconds.toFixed(1)} s`);
    const count = Number(values.commands);
    for (const [name, workload] of Object.entries({ SET: plain, 'mixed writes': mixed })) {
      await send(clients, workload, count / 10);
      const direct = count / (await measureSeconds(send(clients, workload, count)));
      const burst = send(writers, workload, count).then(() =>
        untilApplied(source.connection, copy),
      );
      const followed = count / (await measureSeconds(burst));
      const rates = `${formatInteger(followed)} ÷ ${formatInteger(direct)}`;
      printRow(`${name} a second, followed ÷ sent`, `${rates} = ${(followed / direct).toFixed(2)}`);
    }
    if (values['short-expiries']) {
      await writeSteadily(source.connection, shortLived, SHORT_TTL_SECONDS + STEADY.seconds);
    } else await writeSteadily(source.connection, mixed, STEADY.seconds);
    const peakBytes = processMemory(importer.child.pid)?.peakBytes ?? Number.NaN;
    const cutoverSeconds = await measureSeconds(importer.cutOver());
    printRow('from the last write to the end of the cutover', `${cutoverSeconds.toFixed(2)} s`);
    printRow('peak memory of the importer', `${Math.round(peakBytes / 1e6)} MB`);
  } finally {
    await importer?.kill();
    await Promise.all([source.stop(), cluster.stop()]);
  }
}

async function send(connections: readonly RespConnection[], workload: Workload, count: number) {
  let next = 0;
  const sendShare = async (connection: RespConnection) => {
    while (next < count) {
      const length = Math.min(PIPELINE, Math.ceil(count - next));
      const replies = Array.from({ length }, () => connection.sendWords(workload(next++)));
      const failure = (await Promise.all(replies)).find((reply) => reply instanceof ReplyError);
      equal(failure, undefined);
    }
  };
  await Promise.all(connections.map(sendShare));
}

async function writeSteadily(
  connection: RespConnection,
  workload: Workload,
  seconds: number,
): Promise<void> {
  const startMs = performance.now();
  for (let sent = 0; sent < STEADY.writesPerSecond * seconds;) {
    await sleep(STEADY.tickMs);
    const due = Math.round(((performance.now() - startMs) * STEADY.writesPerSecond) / 1_000);
    await send([connection], (index) => workload(sent + index), due - sent);
    sent = due;
  }
}

async function measureSeconds(work: Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work;
  return (performance.now() - startMs) / 1_000;
}
