// Compares a linearizable keyspace with etcd. Both run on three nodes and acknowledge a write when
// it is on two disks. Each is driven through a Node.js client by 50 concurrent callers.
//
//   npm run bench -- etcd [--seconds 2] [--write]

import { connect } from '../src/client/kvorum-client.ts';
import { ReplyError } from '../src/client/reply-parser.ts';
import { startCluster } from '../test/support/cluster-fixture.ts';
import { fixed, table } from './cluster/markdown.ts';
import { EtcdCluster, etcdVersion, type KeyClient } from './etcd-cluster.ts';
import { runTimed } from './figures-page.ts';
import { LoadFigures } from './load/load-figures.ts';
import { processorMs } from './load/processor-time.ts';
import { UsageError } from './usage-error.ts';

const HELP = `npm run bench -- etcd
  --seconds 2        the duration of each of three rounds
  --write            writes the results into docs/reference/benchmarks.md`;

const LINEARIZABLE = '[[keyspaces]]\nnumber = 0\nname = "default"\nconsistency = "linearizable"';
const KEYS = 2_000;
const CALLERS = 50;
const ROUNDS = 3;

interface Contender {
  readonly name: string;
  readonly pids: readonly number[];
  readonly client: KeyClient;
}

type Operation = (client: KeyClient, id: number) => Promise<unknown>;

const valueFor = (id: number) => `${id}:`.padEnd(100, 'v');
const write: Operation = (client, id) => client.set(`key:${id}`, valueFor(id));

const OPERATIONS: Readonly<Record<string, Operation>> = {
  write,
  async read(client, id) {
    const value = await client.get(`key:${id}`);
    if (value !== valueFor(id)) throw new Error(`key:${id} has the wrong value ${value}`);
  },
  increment: (client, id) => client.increment(`count:${id}`),
};

export function run(print: (line: string) => void, args?: readonly string[]): Promise<void> {
  const title = 'A linearizable keyspace compared with etcd';
  return runTimed({ name: 'etcd', title, help: HELP, seconds: '2', measure }, print, args);
}

async function measure(seconds: number): Promise<string[]> {
  const version = await etcdVersion();
  if (version === undefined) throw new UsageError('etcd is not on PATH: install etcd-server.');
  await using cleanup = new AsyncDisposableStack();
  const etcd = cleanup.adopt(await EtcdCluster.start(), (each) => each.remove());
  const etcdClient = cleanup.adopt(await etcd.client(), (each) => each.close());
  const contenders = [
    await startKvorum(cleanup),
    { name: version, pids: etcd.pids, client: etcdClient },
  ];
  for (const { client } of contenders) {
    await runCallers((id) => (id < KEYS ? write(client, id) : undefined), new LoadFigures());
  }
  const rows = [['operation', 'system', 'ops/s', 'p50 ms', 'p99 ms', 'server µs']];
  for (const [label, operation] of Object.entries(OPERATIONS)) {
    const results = contenders.map((each) => ({
      ...each,
      figures: new LoadFigures(),
      ms: 0,
      cpuMs: 0,
    }));
    for (let round = 0; round < ROUNDS; round++) {
      for (const result of results) {
        const { client, pids, figures } = result;
        const [startMs, cpuBeforeMs] = [performance.now(), processorMs(pids)];
        const isRunning = () => performance.now() < startMs + 1_000 * seconds;
        await runCallers((id) => (isRunning() ? operation(client, id % KEYS) : undefined), figures);
        result.ms += performance.now() - startMs;
        result.cpuMs += processorMs(pids) - cpuBeforeMs;
      }
    }
    for (const { name, figures, ms, cpuMs } of results) {
      const latencies = [0.5, 0.99].map((quantile) => fixed(figures.quantileMs(quantile), 1));
      const rate = fixed((1_000 * figures.done) / ms);
      rows.push([label, name, rate, ...latencies, fixed((1_000 * cpuMs) / figures.done, 1)]);
    }
  }
  return table(rows, 2);
}

/** Calls `start` with consecutive numbers until it returns undefined. Rejects on any failure. */
async function runCallers(
  start: (id: number) => Promise<unknown> | undefined,
  figures: LoadFigures,
): Promise<void> {
  let nextId = 0;
  const call = async () => {
    for (;;) {
      const startMs = performance.now();
      const pending = start(nextId++);
      if (pending === undefined) return;
      await pending;
      figures.addDone(performance.now() - startMs);
    }
  };
  await Promise.all(Array.from({ length: CALLERS }, call));
}

async function startKvorum(cleanup: AsyncDisposableStack): Promise<Contender> {
  const cluster = await startCluster({ nodes: 3, configuration: LINEARIZABLE });
  cleanup.defer(() => cluster.stop());
  const kvorum = await connect({ nodes: cluster.nodes.map(({ address }) => address) });
  cleanup.defer(() => kvorum.close());
  const redis = cleanup.adopt(await cluster.connect(0), (each) => each.close());
  const client: KeyClient = {
    set: (key, value) => kvorum.put(key, value),
    get: async (key) => (await kvorum.get(key)).value?.toString(),
    async increment(key) {
      const reply = await redis.send('INCR', key);
      if (reply instanceof ReplyError) throw new Error(reply.text);
    },
  };
  return { name: 'Kvorum', pids: cluster.nodes.map(({ pid }) => pid as number), client };
}
