// Tests background scrubbing on real nodes. Corruption in a table that no client reads is detected
// and reported in the log, in /metrics and by `kvorum status`. Reads of the affected keys never
// return "not found". If other nodes have the data, the corruption is repaired.

import { equal, match, ok } from 'node:assert/strict';
import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseRead } from '../../../src/tools/client/kv-reply.ts';
import { ReplyError } from '../../../src/tools/client/reply-parser.ts';
import { LONG_TIMEOUT } from '../../support/clients/load.ts';
import { type RunningNode, runKvorum, startCluster } from '../../support/cluster-fixture.ts';
import { longTest } from '../../support/inputs/test-repeats.ts';
import { metricsOf } from '../../support/node-metrics.ts';
import { until } from '../../support/until.ts';

const KEYS = 30_000;

/**
 * Flips one bit in each block in the first half of a file. Returns false if the file does not
 * exist.
 */
async function corruptFile(path: string): Promise<boolean> {
  const file = await open(path, 'r+').catch(() => undefined);
  if (file === undefined) return false;
  const { size } = await file.stat();
  for (let at = 100; at < size / 2; at += 2_000) {
    const { buffer } = await file.read(Buffer.alloc(1), 0, 1, at);
    await file.write(Buffer.from([(buffer[0] as number) ^ 1]), 0, 1, at);
  }
  await file.close();
  return true;
}

test('corruption is detected without a read', async (t) => {
  const flags = ['--memory', '6mb', '--scrub-period', '2s'];
  const cluster = await startCluster({ nodes: 1, owner: t, flags });
  const [node] = cluster.nodes as [RunningNode];
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  for (let from = 0; from < KEYS; from += 500) {
    const keys = Array.from({ length: 500 }, (_, n) => `key-${from + n}`);
    const replies = await Promise.all(keys.map((key) => redis.send('SET', key, `value of ${key}`)));
    ok(replies.every((reply) => reply === 'OK'));
  }
  await waitUntilIdle(node);
  equal((await metricsOf(node))('kvorum_scrub_damage_found_total'), 0);

  let table = '';
  await until('the corruption is detected', async () => {
    const names = await readdir(node.directory);
    const tables = names.filter((name) => name.endsWith('.kvtable')).sort();
    if (!tables.includes(table)) {
      // A compaction may have replaced the corrupt table before the scrubber checked it.
      const [first] = tables as [string];
      const isDamaged = await corruptFile(join(node.directory, first));
      if (isDamaged) table = first;
    }
    return (await metricsOf(node))('kvorum_scrub_damage_found_total') > 0;
  });

  const metrics = await metricsOf(node);
  equal(metrics('kvorum_engine_damaged_files{extent="part"}'), 1);
  ok(metrics('kvorum_scrub_read_bytes_total') > 0);
  match(node.log, new RegExp(`"damage-found".*${table}|${table}.*"damage-found"`));
  const { stdout } = await runKvorum(['status', '--url', node.httpUrl]);
  match(stdout, new RegExp(`damaged: ${table} is partly unreadable; its keys lie between`));

  await redis.close();
  // Restart the node, because the most recent writes would otherwise be read from memory.
  await cluster.kill(0);
  await cluster.restart(0);
  const later = await cluster.connect(0, LONG_TIMEOUT);
  let refused = 0;
  for (let from = 0; from < KEYS; from += 500) {
    const keys = Array.from({ length: 500 }, (_, n) => `key-${from + n}`);
    const replies = await Promise.all(keys.map((key) => later.send('GET', key)));
    for (const [n, reply] of replies.entries()) {
      if (reply instanceof ReplyError) refused += 1;
      else equal(String(reply), `value of ${keys[n]}`);
    }
  }
  ok(refused > 0 && refused < KEYS, `${refused} reads rejected`);
  await later.close();
});

// dynamo/replication/replica/recovery/corruption.long.test.ts also covers the repair of corrupt
// tables.
longTest('corruption on one of three nodes is repaired while its keys stay readable', async (t) => {
  const flags = ['--memory', '6mb', '--scrub-period', '2s'];
  const cluster = await startCluster({ nodes: 3, owner: t, flags });
  const victim = cluster.nodes[1] as RunningNode;
  const redis = await cluster.connect(1, LONG_TIMEOUT);
  await redis.send('HELLO', '3');
  // The keys are spread over a few hundred slots.
  const keys = Array.from({ length: 10_000 }, (_, n) => `{${n % 300}}:${n}`);
  const value = (key: string) => key.padEnd(200, '.');
  await forEachKey(keys, async (key) => equal(await redis.send('SET', key, value(key)), 'OK'));
  await waitUntilIdle(victim);
  // A compaction may remove a corrupt table before the corruption is detected.
  const corrupted = new Set<string>();
  await until('corruption is detected', async () => {
    const names = await readdir(victim.directory);
    const table = names.find((name) => name.endsWith('.kvtable') && !corrupted.has(name));
    if (table === undefined) return false;
    corrupted.add(table);
    await corruptFile(join(victim.directory, table)).catch(() => undefined);
    await forEachKey(keys, async (key) => equal(String(await redis.send('GET', key)), value(key)));
    return (await metricsOf(victim))('kvorum_scrub_damage_found_total') > 0;
  });
  await forEachKey(keys, async (key) => equal(String(await redis.send('GET', key)), value(key)));
  await until('the corruption is repaired', async () => {
    const metrics = await metricsOf(victim);
    const left = metrics('kvorum_engine_damaged_files{extent="part"}');
    return left === 0 && metrics('kvorum_refilling_slots') === 0;
  });
  await Promise.all([cluster.kill(0), cluster.kill(2)]);
  await forEachKey(keys, async (key) => {
    const read = parseRead(await redis.send('KV.GET', key, 'R', '1'));
    equal(String(read.value), value(key));
  });
  await redis.close();
});

/** Waits until everything is flushed, compacted and checked. */
async function waitUntilIdle(node: RunningNode): Promise<void> {
  await until('the storage engine is idle', async () => {
    const metrics = await metricsOf(node);
    const isBusy = metrics('kvorum_engine_compactions_running') > 0;
    const isIdle = metrics('kvorum_engine_sealed_memtables') === 0 && !isBusy;
    return isIdle && metrics('kvorum_scrub_passes_total') > 0;
  });
}

/** Calls `act` for all keys, a few hundred at a time. */
async function forEachKey(
  keys: readonly string[],
  act: (key: string) => Promise<void>,
): Promise<void> {
  for (let from = 0; from < keys.length; from += 500) {
    await Promise.all(keys.slice(from, from + 500).map(act));
  }
}
