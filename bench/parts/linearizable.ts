// Compares a linearizable keyspace with etcd. Both run on three nodes, and acknowledge a write when
// it is on two disks.

import type { ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { ratioTable } from '../cluster/comparison-table.ts';
import { type EtcdClient, EtcdSystem } from '../cluster/etcd-system.ts';
import type { ClosedLoopResult } from '../load/closed-loop.ts';
import { LoadFigures } from '../load/load-figures.ts';
import {
  createKeyIds,
  SHORT_COMMANDS,
  type ShortCommand,
  shortWorkload,
  VALUE,
  writePlainKeys,
} from '../workloads/short-commands.ts';
import { COMMAND_DEFAULTS, compareCommands, selectCommands } from './commands.ts';

const LINEARIZABLE = '[[keyspaces]]\nnumber = 0\nname = "default"\nconsistency = "linearizable"';

type Operation = (client: EtcdClient, id: string) => Promise<unknown>;

const write: Operation = (client, id) => client.set(`plain:${id}`, VALUE);

const read: Operation = async (client, id) => {
  const value = await client.get(`plain:${id}`);
  if (value !== VALUE) throw new Error(`etcd returned ${value} for plain:${id}`);
};

/** The operation of etcd that corresponds to each command. */
const OPERATIONS = new Map<ShortCommand, Operation>([
  [SHORT_COMMANDS.set, write],
  [SHORT_COMMANDS.get, read],
  [SHORT_COMMANDS.incr, (client, id) => client.increment(`count:${id}`)],
]);

export const linearizable: ClusterBenchmark = {
  name: 'linearizable',
  summary: 'a linearizable keyspace, compared with etcd',
  defaults: {
    only: 'set,get,incr',
    ...COMMAND_DEFAULTS,
    rounds: '11',
    seconds: '0.7',
    'warm-seconds': '20',
  },
  async measure(run) {
    const commands = selectCommands(run, ['set', 'get', 'incr']);
    const callers = run.options.integer('connections');
    const ids = createKeyIds(run.options.integer('keys'));
    const etcd = run.adopt(await EtcdSystem.start());
    const kvorum = await run.startKvorum({ nodes: 3, configuration: LINEARIZABLE });
    await writePlainKeys(kvorum, ids);
    await using cleanup = new AsyncDisposableStack();
    const client = cleanup.adopt(await etcd.client(), (each) => each.close());
    await runCallers(callers, (count) => {
      return count < ids.length ? write(client, ids[count] as string) : undefined;
    });
    const results = await compareCommands(run, commands, (command) => {
      const operation = OPERATIONS.get(command) as Operation;
      const runLoad = (seconds: number) => {
        const endMs = performance.now() + 1_000 * seconds;
        return runCallers(callers, (count) => {
          const id = ids[count % ids.length] as string;
          return performance.now() < endMs ? operation(client, id) : undefined;
        });
      };
      return [run.createTrial(kvorum, shortWorkload(command, ids), 1), { system: etcd, runLoad }];
    });
    return ratioTable(run.loadConditions, results);
  },
};

/** Calls `start` with consecutive numbers until it returns undefined. Rejects on any failure. */
async function runCallers(
  callers: number,
  start: (count: number) => Promise<unknown> | undefined,
): Promise<ClosedLoopResult> {
  const figures = new LoadFigures();
  const firstMs = performance.now();
  const call = async () => {
    for (;;) {
      const startMs = performance.now();
      const pending = start(figures.due);
      if (pending === undefined) return;
      figures.due += 1;
      await pending;
      figures.addDone(performance.now() - startMs);
    }
  };
  await Promise.all(Array.from({ length: callers }, call));
  return { figures, seconds: (performance.now() - firstMs) / 1_000 };
}
