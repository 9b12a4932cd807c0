// Passes the cursors of one scan between nodes of release 0.2.0 and upgraded nodes.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { PROGRAM, startCluster } from '../support/cluster-fixture.ts';
import { installRelease } from '../support/earlier-release.ts';
import { requires } from '../support/tools.ts';

const KEYS = Array.from({ length: 2_000 }, (_, number) => `{mail}:${number}`);

test('a scan continues through an upgrade from 0.2.0', requires('the git history'), async (t) => {
  const program = await installRelease('2855d45d', t);
  const cluster = await startCluster({ nodes: 3, program, owner: t });
  const send = async (index: number, words: readonly string[]) => {
    const connection = await cluster.connect(index);
    return await connection.sendWords(words).finally(() => connection.close());
  };
  equal(await send(0, ['MSET', ...KEYS.flatMap((key) => [key, 'sent'])]), 'OK');
  const found: string[] = [];
  let cursor = '0';
  const readPage = async (index: number) => {
    const [next, keys] = (await send(index, ['SCAN', cursor])) as [Buffer, Buffer[]];
    cursor = String(next);
    found.push(...keys.map(String));
  };
  for (const [index, node] of cluster.nodes.entries()) {
    for (const each of cluster.nodes.keys()) await readPage(each);
    equal(cursor.length, 16);
    await cluster.kill(index, 'SIGTERM');
    node.program = PROGRAM;
    await cluster.restart(index);
  }
  await readPage(2);
  equal(cursor.length, 14);
  for (let page = 0; cursor !== '0'; page++) await readPage(page % cluster.nodes.length);
  deepEqual(found.sort(), KEYS.toSorted());
});
