// Real clients fill a node's disk. The node rejects writes before the disk is full and reports why,
// still serves reads and deletes, starts with no free space, and accepts writes again once space is
// available. The disk is a small tmpfs, which only root can mount.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { ReplyError } from '../../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import { LONG_TIMEOUT } from '../../support/clients/load.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../../support/cluster-fixture.ts';
import { metricsOf } from '../../support/node-metrics.ts';
import { fillDisk, smallDisk } from '../../support/small-disk.ts';
import { requires } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

const PREREQUISITES = requires('the right to mount a tmpfs');
const MIB = 1024 * 1024;
const DISK_MIB = 110;
const BALLAST_MIB = 60;
const WRITERS = 4;
const BATCH = 64;
const VALUE_BYTES = 4_000;

/** Writes until the node rejects a write, and records the acknowledged writes. */
class DiskFiller {
  readonly written = new Map<string, string>();
  readonly errors: string[] = [];
  #keys = 0;

  /** Writes until the first error, or until there are `keysMax` keys. */
  async run(redis: RespConnection, keysMax = Number.POSITIVE_INFINITY): Promise<void> {
    while (this.written.size < keysMax) {
      const key = `key-${this.#keys++}`;
      const value = randomBytes(VALUE_BYTES / 2).toString('hex');
      const reply = await redis.send('SET', key, value);
      if (reply instanceof ReplyError) {
        this.errors.push(reply.text);
        return;
      }
      equal(reply, 'OK');
      this.written.set(key, value);
    }
  }

  async missing(redis: RespConnection): Promise<string[]> {
    const wrong: string[] = [];
    const keys = [...this.written.keys()];
    for (let from = 0; from < keys.length; from += BATCH) {
      const reads = keys.slice(from, from + BATCH).map(async (key) => {
        const reply = String(await redis.send('GET', key));
        if (reply !== this.written.get(key)) wrong.push(`${key}: ${reply.slice(0, 100)}`);
      });
      await Promise.all(reads);
    }
    return wrong;
  }
}

async function fillUp(cluster: RunningCluster, filler: DiskFiller): Promise<void> {
  const connections = Array.from({ length: WRITERS }, () => cluster.connect(0, LONG_TIMEOUT));
  await Promise.all(
    connections.map(async (opening) => {
      const redis = await opening;
      await filler.run(redis);
      await redis.close();
    }),
  );
}

async function waitUntilWritable(redis: RespConnection): Promise<void> {
  await until(
    'writes are accepted again',
    async () => (await redis.send('SET', 'again', 'x')) === 'OK',
  );
}

test('a node with a full disk reports it, serves reads and recovers', PREREQUISITES, async (t) => {
  const disk = await smallDisk(t, DISK_MIB);
  const ballast = join(disk, 'ballast');
  await writeFile(ballast, Buffer.alloc(BALLAST_MIB * MIB));
  const flags = ['--data', join(disk, 'n1'), '--memory', '6mb', '--disk-reserve', '30mb'];
  const cluster = await startCluster({ nodes: 1, owner: t, flags });
  const [node] = cluster.nodes as [RunningNode];
  const http = ['--url', node.httpUrl];
  const filler = new DiskFiller();
  await fillUp(cluster, filler);
  let redis = await cluster.connect(0, LONG_TIMEOUT);

  await t.test('the error says how full the disk is and what to do', () => {
    equal(filler.errors.length, WRITERS);
    for (const text of filler.errors) {
      const [, free] = / disk. (\d+) MB of 110 MB are free on this node's /.exec(text) ?? [];
      // The node rejected writes while the disk still had space. How much of the reserve is used
      // between two space checks depends on the machine's speed, so space-watch.long.test.ts
      // asserts in simulated time that half of the reserve remains.
      ok(Number(free) > 0 && Number(free) <= 38, text);
      match(
        text,
        /^MISCONF .* disk, and the last 30 MB are reserved for deletes, flushes and compaction: /,
      );
      match(
        text,
        /\(Delete keys, free space or enlarge the disk\. .*when 38 MB are free\.\) \[DISK_FULL\]$/,
      );
    }
    ok(filler.written.size > 3_000, `${filler.written.size} keys`);
  });

  await t.test('metrics report the disk space', async () => {
    const metrics = await metricsOf(node);
    ok(metrics('kvorum_disk_free_bytes') > 0);
    equal(metrics('kvorum_disk_bytes'), DISK_MIB * MIB);
    equal(metrics('kvorum_disk_reserved_bytes'), 30 * MIB);
  });

  await t.test('keys can be deleted', async () => {
    for (const key of [...filler.written.keys()].slice(0, 20)) {
      equal(await redis.send('DEL', key), 1);
      filler.written.delete(key);
    }
  });

  await t.test('reads still return every acknowledged write', async () => {
    deepEqual(await filler.missing(redis), []);
  });

  await t.test('status reports the disk space', async () => {
    // Compaction may have freed space since, so the disk is filled again.
    await fillUp(cluster, filler);
    const { stdout } = await runKvorum(['status', ...http]);
    match(stdout, /\nDisk of n1: \d+ MB of 110 MB free, (30 MB reserved, )?not /);
    const { engine } = JSON.parse((await runKvorum(['status', '--json', ...http])).stdout);
    equal(engine.diskReservedBytes, 30 * MIB);
    equal(engine.disk.totalBytes, DISK_MIB * MIB);
  });

  await t.test('the node starts with no free space and serves reads', async () => {
    await cluster.kill(0, 'SIGTERM');
    const makeRoom = await fillDisk(disk, 0);
    await cluster.restart(0);
    redis = await cluster.connect(0, LONG_TIMEOUT);
    deepEqual(await filler.missing(redis), []);
    match(((await redis.send('SET', 'no', 'x')) as ReplyError).text, /DISK_FULL/);
    equal((await fetch(`${node.httpUrl}/readyz`)).status, 200);
    equal((await fetch(`${node.httpUrl}/readyz?for=writes`)).status, 503);
    await makeRoom();
  });

  await t.test('writes are accepted again once space is freed', PREREQUISITES, async () => {
    await rm(ballast);
    await waitUntilWritable(redis);
    const wanted = filler.written.size + 1_000;
    await filler.run(redis, wanted);
    equal(filler.written.size, wanted);
  });

  await t.test('no data is lost, even after kill -9', async () => {
    deepEqual(await filler.missing(redis), []);
    await redis.close();
    await cluster.kill(0);
    await cluster.restart(0);
    const again = await cluster.connect(0, LONG_TIMEOUT);
    deepEqual(await filler.missing(again), []);
    await again.close();
  });
});
