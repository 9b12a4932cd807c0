// Workloads and counts for the tests of a connection's order.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import { ReplyError, type Value } from '../cluster/redis-client.ts';
import type { QueueScenario } from './test-queue-scenario.ts';

export const BY_KEY = defineKeyspace(2, { order: 'key' });
const KEYS = ['k0', 'k1', 'k2', 'k3', 'k4', 'k5'];
const WRITES = 12;

export function defineKeyspace(number: number, options: Partial<Keyspace>): Keyspace {
  const name = `keyspace${number}`;
  return { ...DEFAULT_KEYSPACE, number: number as KeyspaceNumber, name, ...options };
}

export function repeat(count: number, commandsAt: (at: number) => string[]): string[] {
  return Array.from({ length: count }, (_, at) => commandsAt(at)).flat();
}

/** Runs a pipeline, and counts the batches of all leaders and the commits across groups. */
export async function countBatches(s: QueueScenario, node: string, commands: readonly string[]) {
  const count = () => {
    const logs = s.cluster.running().map((each) => each.metrics().log);
    return {
      batches: logs.reduce((sum, log) => sum + log.batches, 0),
      commits: logs.reduce((sum, log) => sum + log.acrossGroups.commits, 0),
    };
  };
  const before = count();
  const client = s.cluster.connect(node);
  const replies = await s.world.settle(
    client.sendTogether(commands.map((each) => each.split(' '))),
  );
  client.close();
  const { batches, commits } = count();
  return { replies, batches: batches - before.batches, commits: commits - before.commits };
}

/**
 * Two clients give all keys the same value, or delete all, while a client of each node reads them.
 * Returns the replies that show a part of a write, or an earlier write of a client after its later
 * write.
 */
export async function findAnomalies(s: QueueScenario, database: number): Promise<string[]> {
  const anomalies: string[] = [];
  let writerCount = 2;
  const write = async (node: string) => {
    const client = s.cluster.connect(node);
    await client.send('SELECT', database);
    for (let at = 1; at <= WRITES; at++) {
      const pairs = KEYS.flatMap((key) => [key, `${node}:${at}`]);
      const reply = await client.send(...(at % 5 === 0 ? ['DEL', ...KEYS] : ['MSET', ...pairs]));
      if (reply !== 'OK') checkCount(reply);
    }
    writerCount -= 1;
    client.close();
  };
  const checkCount = (reply: Value) => {
    if (reply !== 0 && reply !== KEYS.length) anomalies.push(`count ${JSON.stringify(reply)}`);
  };
  const read = async (node: string) => {
    const client = s.cluster.connect(node);
    const latest = new Map<string, number>();
    await client.send('SELECT', database);
    while (writerCount > 0) {
      const [count = null, ...lists] = await client.sendTogether([
        ['EXISTS', ...KEYS],
        ['MGET', ...KEYS],
        ['MGET', ...KEYS.slice(4)],
      ]);
      checkCount(count);
      for (const list of lists) {
        if (list instanceof ReplyError) throw new Error(list.text);
        const values = (list as Value[]).map(String);
        const [writer = '', at] = (values[0] as string).split(':');
        if (new Set(values).size > 1) anomalies.push(`mixed ${values}`);
        if (Number(at) < (latest.get(writer) ?? 0)) anomalies.push(`backwards ${values}`);
        latest.set(writer, Number(at));
      }
    }
    client.close();
  };
  await s.world.settle(Promise.all([write('n1'), write('n3'), ...s.cluster.names.map(read)]));
  return anomalies;
}
