// The client traffic of the benchmarks that observe a cluster during a fault, a rebalancing or an
// overload: an open loop of GET and SET in equal shares on 10,000 keys with 100-byte values.

import { writeAll } from '../workloads/records.ts';
import { LoadFigures } from './load-figures.ts';
import { runOpenLoop } from './open-loop.ts';
import { command, expectOk, type Request, wrongReply } from './request.ts';

export interface LoadOptions {
  readonly ports: readonly number[];
  readonly connectionsPerPort: number;
  readonly perSecond: number;
  readonly seconds: number;
  /** Deadline in milliseconds; a reply that takes longer counts as late. */
  readonly deadlineMs: number;
}

export type LoadKind = 'get' | 'set';

export type LoadResult = Readonly<Record<LoadKind, LoadFigures>>;

const KEYS = 10_000;
const VALUE_BYTES = 100;

const SETS: Request[] = [];
const GETS: Request[] = [];
for (let id = 0; id < KEYS; id++) {
  const key = `key:${id}`;
  const value = `${id}:`.padEnd(VALUE_BYTES, 'v');
  const bytes = Buffer.from(value);
  SETS.push({ text: command('SET', key, value), isWrite: true, verify: expectOk });
  GETS.push({
    text: command('GET', key),
    isWrite: false,
    verify(reply) {
      if (Buffer.isBuffer(reply) && reply.equals(bytes)) return undefined;
      throw wrongReply(`GET ${key}`, reply, 'its value');
    },
  });
}

/** Writes every key once, at low concurrency, through one node. */
export async function fillKeys(port: number): Promise<void> {
  const write = (id: number) => SETS[id] as Request;
  await writeAll({ ports: [port] }, { count: KEYS, write, connections: 1, pipeline: 100 });
}

/**
 * Runs the background load. `random` returns numbers in [0, 1). Rejects if a reply was incorrect.
 */
export async function runLoad(options: LoadOptions, random: () => number): Promise<LoadResult> {
  const { ports, connectionsPerPort, perSecond, seconds, deadlineMs } = options;
  const [get, set] = [new LoadFigures(deadlineMs), new LoadFigures(deadlineMs)];
  const workload = () => (random() < 0.5 ? GETS : SETS)[Math.floor(random() * KEYS)];
  await runOpenLoop({ ports }, workload, {
    connections: ports.length * connectionsPerPort,
    perSecond,
    seconds,
    tickMs: 4,
    drainMs: 2_000,
    figuresFor: ({ isWrite }) => (isWrite ? set : get),
  });
  if (get.wrong + set.wrong > 0) throw new Error(get.lastWrongReply || set.lastWrongReply);
  return { get, set };
}
