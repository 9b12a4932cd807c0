// Measures what ioredis clients lose when their master dies: acknowledged writes, and seconds of
// service. On loopback, a replica has a write almost as soon as the client has the reply. So a
// second fault first isolates the master, as a failing network does. Each round has new servers.

import { ok } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { until } from '../../test/support/until.ts';
import type { ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { fixed, joinCells, table } from '../cluster/markdown.ts';
import type { Options } from '../cluster/options.ts';
import { requireValkey } from '../cluster/systems.ts';
import { median } from '../median.ts';
import { RecordingWriter, WRITE_INTERVAL_MS } from './recording-writer.ts';
import {
  FAILOVER_TIMEOUT_MS,
  MASTER_NAME,
  SENTINEL_QUORUM,
  type SentinelSystem,
  type Setup,
  startKvorum,
  startValkey,
} from './sentinel-systems.ts';

const COMMANDS = ['SET', 'INCR'] as const;
const FAULTS = ['killed', 'isolated'] as const;
const CLIENTS_PER_COMMAND = 5;
const ISOLATION_MS = 1_000;
/** The default of ioredis backs off exponentially, which would exaggerate the longer outages. */
const RECONNECT_MS = 100;
/** The writers go on after the service has returned, so that a second stall would be seen too. */
const FOLLOW_UP_MS = 2_000;

/** A way to use a system, which has one row for each fault. */
interface Mode {
  readonly label: string;
  readonly waitsForReplica: boolean;
}

interface Subject {
  readonly name: string;
  /** The clients of all modes share the servers, and so the same failover. */
  readonly modes: readonly Mode[];
  start(setup: Setup): Promise<SentinelSystem>;
}

interface Work {
  readonly mode: Mode;
  readonly command: (typeof COMMANDS)[number];
}

/** The result of one client in one round. */
interface Outcome extends Work {
  readonly acknowledged: number;
  readonly lost: number;
  readonly gapMs: number;
}

export const serverDeath: ClusterBenchmark = {
  name: 'server-death',
  summary: 'lost writes and the outage when a server dies, compared with Valkey and Sentinel',
  defaults: {
    systems: '3,valkey',
    only: FAULTS.join(),
    rounds: '3',
    'warm-seconds': '2',
    'down-after-ms': '1000',
    valkey: 'auto',
  },
  async measure(run) {
    const { options } = run;
    const subjects = listSubjects(options);
    const count = options.integer('rounds');
    const warmMs = 1_000 * options.positive('warm-seconds');
    const rows = [['master', 'system', 'acknowledged', 'lost', 'median outage', 'longest']];
    for (const fault of options.subset('only', FAULTS)) {
      for (const subject of subjects) {
        const rounds: Outcome[][] = [];
        while (rounds.length < count) {
          run.activity = `${subject.name}: ${fault}, round ${rounds.length + 1} of ${count}`;
          rounds.push(await measureRound(subject, { isIsolated: fault === 'isolated', warmMs }));
        }
        rows.push(...subject.modes.map((mode) => [fault, mode.label, ...summarize(rounds, mode)]));
      }
    }
    const perSecond = (CLIENTS_PER_COMMAND * 1_000) / WRITE_INTERVAL_MS;
    return [
      `${count} rounds, up to ${perSecond} writes a second per command. ` +
        `${subjects.map(({ name }) => name).join(' and ')}; quorum ${SENTINEL_QUORUM},`,
      `\`down-after-milliseconds ${options.text('down-after-ms')}\` (default: 30000), ` +
        `\`failover-timeout ${FAILOVER_TIMEOUT_MS}\`. Pairs are \`SET\`/\`INCR\`.`,
      '',
      ...table(rows, 2),
    ];
  },
};

function listSubjects(options: Options): Subject[] {
  const downAfterMs = options.integer('down-after-ms', 100, 30_000);
  return options.subset('systems', ['3', 'valkey']).map((system) => {
    if (system === '3') {
      const modes = [{ label: 'Kvorum', waitsForReplica: false }];
      return { name: 'Kvorum', modes, start: startKvorum };
    }
    const program = requireValkey(options);
    const [product = ''] = program.name.split(' ');
    return {
      name: program.name,
      modes: [
        { label: product, waitsForReplica: false },
        { label: `${product}, \`WAIT 1\``, waitsForReplica: true },
      ],
      start: (setup) => startValkey(program, { ...setup, downAfterMs }),
    };
  });
}

async function measureRound(
  { modes, start }: Subject,
  { isIsolated, warmMs }: { readonly isIsolated: boolean; readonly warmMs: number },
): Promise<Outcome[]> {
  await using cleanup = new AsyncDisposableStack();
  const owner: Setup['owner'] = { after: (stop) => cleanup.defer(stop) };
  // Only an isolation needs relays, which would change how servers notice a killed process.
  const system = await start({ owner, isRelayed: isIsolated });
  const clients = modes
    .flatMap((mode) => COMMANDS.map((command) => ({ mode, command })))
    .flatMap((work) => Array<Work>(CLIENTS_PER_COMMAND).fill(work))
    .map((work, index) => {
      const redis = connect(system);
      cleanup.defer(() => redis.disconnect());
      return { work, redis, writer: createWriter(redis, work, `client${index}`) };
    });
  const untilAllWrite = () => {
    const sinceMs = performance.now();
    const haveWritten = () => clients.every(({ writer }) => writer.lastSuccessMs > sinceMs);
    return until('all clients write', haveWritten);
  };
  const end = new AbortController();
  cleanup.defer(() => end.abort());
  const writing = Promise.all(clients.map(({ writer }) => writer.run(end.signal)));
  await untilAllWrite();
  await sleep(warmMs);
  const masterPort = await system.untilPrepared();
  await untilAllWrite();
  for (const { redis, writer } of clients) {
    ok(redis.stream.remotePort === masterPort, 'each client uses the server that will die');
    writer.longestGapMs = 0;
  }

  if (isIsolated) {
    system.isolateMaster();
    await sleep(ISOLATION_MS);
  }
  await system.killMaster();
  await untilAllWrite();
  await sleep(FOLLOW_UP_MS);
  await untilAllWrite();
  end.abort();
  await writing;

  return await Promise.all(
    clients.map(async ({ work, writer }) => ({
      ...work,
      acknowledged: writer.acknowledged.length,
      lost: await writer.countLost(),
      gapMs: writer.longestGapMs,
    })),
  );
}

function connect({ sentinelPorts }: SentinelSystem): Redis {
  const host = '127.0.0.1';
  const redis = new Redis({
    name: MASTER_NAME,
    sentinels: sentinelPorts.map((port) => ({ host, port })),
    // Valkey's Sentinels name the relay of the master, which clients bypass.
    natMap: (address) => ({ host, port: Number(address.split(':').at(-1)) }),
    retryStrategy: () => RECONNECT_MS,
    // A command fails with its connection. A WAIT on the next master would confirm a lost write.
    enableOfflineQueue: false,
    maxRetriesPerRequest: 0,
  });
  // Each attempt to reach the dead server is reported as an event.
  redis.on('error', () => undefined);
  return redis;
}

function createWriter(redis: Redis, { mode, command }: Work, keyPrefix: string): RecordingWriter {
  return new RecordingWriter({
    keyPrefix,
    async write(key) {
      await (command === 'SET' ? redis.set(key, 1) : redis.incr(key));
      return !mode.waitsForReplica || (await redis.wait(1, 0)) >= 1;
    },
    read: (keys) => redis.mget(keys),
  });
}

/** Writes are summed over the rounds. The outage of a round is the longest gap of any client. */
function summarize(rounds: readonly (readonly Outcome[])[], mode: Mode): string[] {
  const rows = COMMANDS.map((command) => {
    const own = rounds.map((outcomes) => {
      return outcomes.filter((each) => each.mode === mode && each.command === command);
    });
    const outages = own.map((outcomes) => Math.max(...outcomes.map(({ gapMs }) => gapMs / 1_000)));
    return [
      fixed(own.flat().reduce((sum, { acknowledged }) => sum + acknowledged, 0)),
      fixed(own.flat().reduce((sum, { lost }) => sum + lost, 0)),
      fixed(median(outages), 1),
      fixed(Math.max(...outages), 1),
    ];
  });
  return joinCells(rows);
}
