// All clients read one key, through all nodes of a cluster that has grown from three nodes to six.
// The reads scale with the nodes if the key's three replicas work no more than the other nodes.

import type { RespValue } from '../../src/tools/client/reply-parser.ts';
import type { ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { fixed, table } from '../cluster/markdown.ts';
import type { Trial } from '../cluster/measurement.ts';
import { runClosedLoop } from '../load/closed-loop.ts';
import { command, type Request, take, wrongReply } from '../load/request.ts';
import { createTags } from '../load/slot-routing.ts';
import { Clusters } from './scaling.ts';

const NODES = 6;
/** The keys with which the cluster grows. */
const OTHER_KEYS = 1_000;
const FIELDS = ['name', 'Ada', 'city', 'London'];
const HEADER = ['work', 'ops/s', 'µs', 'busiest µs', 'busiest ÷ mean'];

export const hotKey: ClusterBenchmark = {
  name: 'hot-key',
  summary: 'the CPU time of each of six nodes while all clients read one key',
  defaults: {
    'value-bytes': '10000',
    'node-connections': '16',
    seconds: '1',
    rounds: '5',
    'warm-seconds': '6',
  },
  async measure(run) {
    const connections = NODES * run.options.integer('node-connections', 1, 1_000);
    const value = 'v'.repeat(run.valueBytes);
    const system = run.adopt(new Clusters('grown cluster'));
    await system.add(createTags(OTHER_KEYS), NODES);
    const set = createRequest(['SET', 'string', value], 'OK');
    const hset = createRequest(['HSET', 'hash', ...FIELDS], `${FIELDS.length / 2}`);
    for (const write of [set, hset]) {
      const workload = take(1, () => ({ ...write, isWrite: true }));
      const runLoad = () => runClosedLoop(system, workload, { connections: 1, pipeline: 1 });
      await run.prepare('writing the key', { system, runLoad });
    }

    const createTrials = (request: Request, pipeline: number): Trial[] => {
      const runLoad = (seconds: number) => {
        return runClosedLoop(system, () => request, { connections, pipeline, seconds });
      };
      return [{ system, runLoad }];
    };
    const get = createRequest(['GET', 'string'], value);
    const hgetall = createRequest(['HGETALL', 'hash'], FIELDS.join());
    const workloads = new Map([
      ['`GET`', createTrials(get, 1)],
      ['`GET`, P=16', createTrials(get, 16)],
      ['`HGETALL` of two fields, P=16', createTrials(hgetall, 16)],
    ]);
    const rows = [...(await run.compareAll(workloads))].flatMap(([label, measurements]) => {
      return measurements.map(({ busiestUs, imbalance, rate, serverUs }) => {
        return [label, fixed(rate), fixed(serverUs, 1), fixed(busiestUs, 2), fixed(imbalance, 2)];
      });
    });
    const conditions = `A string of ${fixed(value.length)} bytes, ${run.loadConditions}.`;
    return [conditions, '', ...table([HEADER, ...rows])];
  },
};

function createRequest(words: readonly string[], expected: string): Request {
  const verify = (reply: RespValue): undefined => {
    if (String(reply) !== expected) throw wrongReply(words[0] as string, reply, 'what was written');
  };
  return { text: command(...words), isWrite: false, verify };
}
