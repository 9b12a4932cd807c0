// Measures how soon the disk space of expired values is reclaimed while one node is down.

import { setTimeout as sleep } from 'node:timers/promises';
import { command, expectOk } from '../load/request.ts';
import { writeAll } from '../workloads/records.ts';
import { makeValue } from '../workloads/values.ts';
import type { ClusterBenchmark } from './benchmark-run.ts';
import { fixed, megabytes, table } from './markdown.ts';

const INTERVALS = 3;

export const expiry: ClusterBenchmark = {
  name: 'expiry',
  summary: 'disk usage after values have expired, with one node down',
  defaults: {
    nodes: '3',
    data: '400mb',
    'value-bytes': '10000',
    'ttl-seconds': '2',
    'wait-seconds': '90',
    memory: 'default',
    'connect-to': 'all',
  },
  async measure(run) {
    const { options, valueBytes } = run;
    const count = Math.ceil(options.bytes('data') / valueBytes);
    const ttlSeconds = options.integer('ttl-seconds');
    const intervalSeconds = options.positive('wait-seconds') / INTERVALS;
    const system = await run.startKvorum({ nodes: options.integer('nodes', 3, 99) });
    await system.killNode();
    run.activity = `writing ${fixed(count)} values`;
    const write = (id: number) => {
      const value = makeValue(id, 1, valueBytes);
      const text = command('SET', `expiring:${id}`, value, 'EX', `${ttlSeconds}`);
      return { text, isWrite: true, verify: expectOk };
    };
    const startMs = performance.now();
    await writeAll(system, { count, write, pipeline: 8 });
    const writeSeconds = (performance.now() - startMs) / 1_000;
    run.activity = 'waiting';
    const rows = [['seconds after the last expiry', 'disk MB', 'of which log']];
    for (let interval = 0; interval <= INTERVALS; interval++) {
      await sleep(1_000 * (interval === 0 ? ttlSeconds : intervalSeconds));
      const { totalBytes, logBytes } = await system.diskUsage();
      rows.push([fixed(interval * intervalSeconds), megabytes(totalBytes), megabytes(logBytes)]);
    }
    return [
      `${system.name}, one of them down. ${fixed(count)} values of ${fixed(valueBytes)} bytes ` +
        `(${megabytes(count * valueBytes)} MB) were written with \`EX ${ttlSeconds}\` in ` +
        `${fixed(writeSeconds)} s; no requests follow.`,
      '',
      ...table(rows, 0),
    ];
  },
};
