// Measures what it costs to give a node its data: joins, a fourth node that takes a part of the
// slots, and the rebuild of a lost disk, beside the full sync of a Kvrocks replica. Time and CPU
// time count from the start of the receiving process.

import { ok } from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import type { StatusPage } from '../../src/server/http/admin/status-routes.ts';
import type { RunningNode } from '../../test/support/cluster-fixture.ts';
import { until } from '../../test/support/until.ts';
import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { fixed, table } from '../cluster/markdown.ts';
import { waitUntilIdle } from '../cluster/measurement.ts';
import type { System } from '../cluster/systems.ts';
import { fillKeys, runLoad } from '../load/background-load.ts';
import { processorMs } from '../load/processor-time.ts';
import { SingleKvrocks, type SingleNode, serverCreators } from './single-servers.ts';
import { StoredRecords } from './stored-records.ts';

const REPLICAS = 3;
const SETTLE_MS_MAX = 30_000;
const POLLING = { everyMs: 250, msMax: 3_600_000 };
const LOAD = { connectionsPerPort: 1, seconds: 1, deadlineMs: 1_000 };
const HEADER = ['', 'GB', 'seconds', 'MB a second', 'CPU seconds per GB', 'failed requests'];

export const transfer: ClusterBenchmark = {
  name: 'transfer',
  summary: "the rate and CPU time of joins and of a rebuild, compared with Kvrocks' full sync",
  defaults: {
    data: '1gb',
    systems: '1,kvrocks',
    'value-bytes': '1024',
    memory: '256mb',
    rate: '100',
  },
  async measure(run) {
    const { options, valueBytes } = run;
    const count = Math.ceil(options.bytes('data') / valueBytes);
    const records = new StoredRecords({ count, valueBytes });
    const perSecond = options.integer('rate');
    const rows = [HEADER];
    for (const create of serverCreators(options)) {
      const server = run.adopt(await create());
      await server.fill(records, (written) => {
        run.activity = `${server.name}: loaded ${fixed(written)} of ${fixed(count)} keys`;
      });
      await server.start();
      const transfers =
        server instanceof SingleKvrocks
          ? [planFullSync(server, records)]
          : await planMoves(server as SingleNode, perSecond);
      for (const each of transfers) rows.push(await measureTransfer(run, server, each, records));
      await run.stopSystems();
    }
    return [
      `Values of ${fixed(valueBytes)} bytes, \`--memory ${options.text('memory')}\`. The figures`,
      'include the start of the receiver. The CPU time is that of all servers until they are idle',
      `again. The load is ${perSecond} small requests a second, half of them writes.`,
      '',
      ...table(rows),
    ];
  },
};

interface Transfer {
  readonly label: string;
  /** The share of the records that the receiver gets. */
  readonly share: number;
  /** The requests per second of clients meanwhile. */
  readonly perSecond?: number;
  prepare?(): Promise<void>;
  /** Starts the receiver, and resolves when it has its data. */
  run(): Promise<void>;
}

async function measureTransfer(
  run: BenchmarkRun,
  system: System,
  { label, perSecond, share, ...steps }: Transfer,
  records: StoredRecords,
): Promise<string[]> {
  run.activity = label;
  await steps.prepare?.();
  await waitUntilIdle(system, SETTLE_MS_MAX);
  // A killed server has no CPU time, and counts from zero when it restarts.
  const cpuBeforeMs = sumCpuMs(system);
  const startMs = performance.now();
  let seconds: number | undefined;
  const transferring = steps.run().finally(() => {
    seconds = (performance.now() - startMs) / 1_000;
  });
  const loading = perSecond && sendLoad(system, perSecond, () => seconds !== undefined);
  const [, failed] = await Promise.all([transferring, loading]);
  await waitUntilIdle(system, SETTLE_MS_MAX);
  const cpuSeconds = (sumCpuMs(system) - cpuBeforeMs) / 1_000;
  const gigabytes = (share * records.count * records.valueBytes) / 1e9;
  return [
    label,
    fixed(gigabytes, 2),
    fixed(seconds as number, 1),
    fixed((1_000 * gigabytes) / (seconds as number)),
    fixed(cpuSeconds / gigabytes, 1),
    failed === undefined ? '' : fixed(failed),
  ];
}

function sumCpuMs({ servers }: System): number {
  return servers.reduce((sum, { pid }) => sum + (processorMs([pid as number]) || 0), 0);
}

/** Resolves with the number of requests that have failed. */
async function sendLoad({ ports }: System, perSecond: number, isFinished: () => boolean) {
  let failed = 0;
  while (!isFinished()) {
    const { get, set } = await runLoad({ ...LOAD, ports, perSecond }, Math.random);
    failed += get.due - get.done + set.due - set.done;
  }
  return failed;
}

async function planMoves({ cluster }: SingleNode, perSecond: number): Promise<Transfer[]> {
  const { nodes } = cluster;
  await fillKeys((nodes[0] as RunningNode).port);
  const join = async () => {
    await cluster.join();
    await untilAtRest(nodes);
  };
  const share = REPLICAS / (REPLICAS + 1);
  return [
    { label: 'Kvorum: a second node joins', share: 1, run: join },
    { label: 'Kvorum: a third node joins, under load', share: 1, perSecond, run: join },
    {
      label: 'Kvorum: a lost disk is rebuilt, under load',
      share: 1,
      perSecond,
      async prepare() {
        await cluster.kill(2);
        await rm((nodes[2] as RunningNode).directory, { recursive: true });
      },
      async run() {
        await cluster.restart(2);
        await untilAtRest(nodes);
      },
    },
    { label: 'Kvorum: a fourth node joins', share, run: join },
  ];
}

/** The newest node is asked first, so that the others are left alone while it receives. */
async function untilAtRest(nodes: readonly RunningNode[]): Promise<void> {
  for (const { httpUrl, name } of nodes.toReversed()) {
    const isAtRest = async () => {
      const status = (await (await fetch(`${httpUrl}/v1/status`)).json()) as StatusPage;
      const owners = status.members.filter(({ state }) => state === 'in');
      return owners.length === nodes.length && !status.moves && status.slotsRefilling === 0;
    };
    await until(`${name} is at rest`, isAtRest, POLLING);
  }
}

function planFullSync(server: SingleKvrocks, records: StoredRecords): Transfer {
  const run = async () => {
    const replica = await server.startReplica();
    const lastKey = records.keyOf(records.count - 1);
    const hasLastKey = async () => Buffer.isBuffer(await replica.send('GET', lastKey));
    await until('the replica has its data', hasLastKey, POLLING).finally(() => replica.close());
    const stats = String(await server.send(['INFO', 'stats']));
    ok(/^sync_full:[1-9]/m.test(stats), 'the replica has made a full sync');
  };
  return { label: `${server.name}: a full sync`, share: 1, run };
}
