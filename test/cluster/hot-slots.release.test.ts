// Tests that a node with a hot key gives up other slots and keeps the slot of that key.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import { slotOf } from '../../src/dynamo/ring/slot.ts';
import { startCluster } from '../support/cluster-fixture.ts';
import { until } from '../support/until.ts';

const KEY = 'the hot one';
const PIPELINE_DEPTH = 500;
const LONG_WAIT = { everyMs: 500, msMax: 240_000 };

test('a node with a hot key gives other slots away', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t, flags: ['--relieve-after', '3s'] });
  const owner = await ownerOf(KEY);
  const before = (await slots()).get(owner) as number;

  let isBusy = true;
  const index = cluster.nodes.findIndex(({ name }) => name === owner);
  const load = Array.from({ length: 2 }, async () => {
    const redis = await cluster.connect(index, { timeoutMs: 60_000 });
    while (isBusy) {
      await Promise.all(
        Array.from({ length: PIPELINE_DEPTH }, () => redis.send('GETRANGE', KEY, 0, 1)),
      );
    }
    await redis.close();
  });
  const hasFewer = async () => ((await slots()).get(owner) as number) < 0.95 * before;
  await until('the hot node owns fewer slots', hasFewer, LONG_WAIT);
  isBusy = false;
  await Promise.all(load);
  ok((await ownerOf(KEY)) === owner, 'the hot slot does not move');

  async function slots(): Promise<ReadonlyMap<string, number>> {
    const response = await fetch(`${cluster.nodes[0]?.httpUrl}/v1/topology`);
    const { members } = (await response.json()) as TopologyReport;
    return new Map(members.map((member) => [member.name, member.slots]));
  }

  async function ownerOf(key: string): Promise<string> {
    const redis = await cluster.connect(0, { timeoutMs: 60_000 });
    const ranges = (await redis.send('CLUSTER', 'SLOTS')) as [number, number, unknown[]][];
    await redis.close();
    const slot = slotOf(Buffer.from(key));
    const range = ranges.find(([from, to]) => from <= slot && slot <= to);
    const port = range?.[2][1];
    return cluster.nodes.find((node) => node.port === port)?.name ?? '';
  }
});
