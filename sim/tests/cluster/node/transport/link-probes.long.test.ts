// Tests on virtual time which links count as stalled, and when.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Host } from '../../../../../src/base/host/host.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { ClusterOptions } from '../../../../cluster/cluster.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const NOTICED_MS = 20_000;
const CLEARED_MS = 5_000;

/** Starts a cluster that sends nothing but gossip and probes, and records its verdicts. */
async function startIdle(size: number, options: ClusterOptions = {}) {
  const verdicts: string[] = [];
  const world = new SimWorld(1, {
    hear: ({ node, event, fields }) => {
      const verdict = /^link (stalled|recovered)$/.exec(event)?.[1];
      if (verdict !== undefined) verdicts.push(`${node}: ${fields.member} ${verdict}`);
    },
  });
  const rare = { antiEntropyMs: 3_600_000, purgePauseMs: 3_600_000 };
  const cluster = await RedisCluster.started(world, size, { storage: {}, ...rare, ...options });
  await world.runFor(5_000);
  return { world, cluster, takeVerdicts: () => verdicts.splice(0).sort() };
}

for (const [from, to] of [
  ['n1', 'n3'],
  ['n3', 'n1'],
] as const) {
  test(`idle nodes notice that ${from}>${to} loses jumbo frames, until the repair`, async () => {
    const { world, takeVerdicts } = await startIdle(3);
    world.network.loseLargeFrames(from, to, 9_000);
    await world.runFor(NOTICED_MS);
    deepEqual(takeVerdicts(), ['n1: n3 stalled', 'n3: n1 stalled']);
    world.network.reset('n1', 'n3');
    await world.runFor(70_000);
    deepEqual(takeVerdicts(), []);
    world.network.carryLargeFrames(from, to);
    await world.runFor(CLEARED_MS);
    deepEqual(takeVerdicts(), ['n1: n3 recovered', 'n3: n1 recovered']);
  });
}

test('a restart does not hide a stalled link', async () => {
  const { world, cluster, takeVerdicts } = await startIdle(3);
  world.network.loseLargeFrames('n3', 'n1');
  await world.runFor(NOTICED_MS);
  takeVerdicts();
  cluster.crash('n3');
  await world.runFor(5_000);
  await world.settle(cluster.start('n3'));
  await world.runFor(8_000);
  deepEqual(takeVerdicts(), ['n3: n1 stalled']);
  const { members } = (cluster.node('n1') as Node).cluster.status();
  const { isAlive, health } = members.find(({ name }) => name === 'n3') ?? {};
  deepEqual([isAlive, health?.state], [false, 'alive']);
});

test('a member stays unavailable although its gossip is lost too, and comes and goes', async () => {
  const { world, cluster } = await startIdle(7);
  // This size is to a cluster of seven nodes what a packet is to a cluster of fifty.
  for (const name of cluster.names) {
    world.network.loseLargeFrames(name, 'n7', 170);
    world.network.loseLargeFrames('n7', name, 170);
  }
  await world.runFor(2 * NOTICED_MS);
  const states = new Set<string>();
  for (let second = 0; second < 40; second++) {
    const { members } = (cluster.node('n1') as Node).cluster.status();
    const { isAlive, health } = members.find(({ name }) => name === 'n7') ?? {};
    equal(isAlive, false, `after ${second} s`);
    states.add(String(health?.state));
    await world.runFor(1_000);
  }
  ok(states.has('alive') && states.has('down'), [...states].join());
});

test('pauses, crashes, partitions and delays stall no link', async () => {
  const { world, cluster, takeVerdicts } = await startIdle(3);
  for (const ms of [1_500, 1_500, 3_000, 6_000, 14_000, 30_000]) {
    world.node('n3').pause();
    await world.runFor(ms);
    world.node('n3').resume();
    await world.runFor(2_000);
    world.network.isolate('n2');
    await world.runFor(ms);
    world.network.rejoin('n2');
    await world.runFor(2_000);
  }
  cluster.crash('n3');
  await world.runFor(NOTICED_MS);
  await world.settle(cluster.start('n3'));
  world.network.setQuality({ delayMsMin: 700 });
  await world.runFor(2 * NOTICED_MS);
  deepEqual(takeVerdicts(), []);
});

test('a connection with a long transfer is neither stalled nor replaced', async () => {
  const transfer = { isRunning: false, queued: [] as (() => void)[], replacements: 0 };
  const saboteur = (host: Host): Host => {
    const open: Host['network']['open'] = async (...where) => {
      const endpoint = await host.network.open(...where);
      return {
        address: endpoint.address,
        send: (to, frame, channel = 'data') => {
          const copy = Buffer.from(frame);
          const send = () => endpoint.send(to, copy, channel);
          if (transfer.isRunning && channel === 'data') transfer.queued.push(send);
          else send();
        },
        connect: (...which) => endpoint.connect(...which),
        reconnect: (peer, channel, forMs) => {
          if (channel === 'data') transfer.replacements += 1;
          return endpoint.reconnect(peer, channel, forMs);
        },
        close: () => endpoint.close(),
      };
    };
    return { ...host, network: { open } };
  };
  const { world, takeVerdicts } = await startIdle(3, { saboteur });
  transfer.isRunning = true;
  await world.runFor(3 * NOTICED_MS);
  ok(transfer.queued.length > 0);
  transfer.isRunning = false;
  for (const send of transfer.queued) send();
  await world.runFor(CLEARED_MS);
  deepEqual([takeVerdicts(), transfer.replacements], [[], 0]);
});

test('an idle pair of nodes exchanges one probe and one echo in 12 seconds', async () => {
  const { world } = await startIdle(5);
  let frames = 0;
  world.network.onLinkProbe = () => frames++;
  await world.runFor(61_000);
  const pairs = 10;
  equal(frames, 5 * 2 * pairs);
});
