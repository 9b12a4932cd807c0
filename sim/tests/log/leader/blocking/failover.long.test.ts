// Queues while their leader n1 fails: waiters move to the next leader, and a command whose reply
// was lost is looked up, so that its client gets the reply and the command runs once.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import type { ReplyError } from '../../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

/** Calls `act` once, just after a node has sent a frame that contains `text`. */
function whenSent(s: QueueScenario, text: string, act: (from: string, to: string) => void): void {
  s.world.network.onFrame = (from, to, frame) => {
    if (!frame.includes(text)) return;
    s.world.network.onFrame = undefined;
    s.world.after(0, 'a fault', () => act(from, to));
  };
}

test('a pipeline runs once and in order, at whatever moment its leader is killed', async () => {
  await killLeadersOfPipelines(await QueueScenario.start());
});

test('replies are looked up in a linearizable keyspace too', async () => {
  const keyspaces = [{ ...DEFAULT_KEYSPACE, isLinearizable: true, isSloppy: false }];
  await killLeadersOfPipelines(await QueueScenario.start(3, { keyspaces }));
});

async function killLeadersOfPipelines(s: QueueScenario): Promise<void> {
  const commands = ['LPOP q', 'RPUSH q a b', 'LLEN q', 'LPOP q', 'INCR n', 'LPOP q'];
  for (let round = 0; round < 8; round++) {
    const names = s.cluster.names;
    const leader = names.find((name) => s.cluster.node(name)?.metrics().groupsLed) as string;
    const running = s.startPipeline(names.find((name) => name !== leader) as string, ...commands);
    let frames = 0;
    s.world.network.onFrame = (from, _, frame) => {
      if (from === leader && frame.length > 80 && frames++ === round) {
        s.world.after(0, 'the leader is killed', () => s.cluster.crash(leader));
      }
    };
    deepEqual(await s.world.settle(running), [null, 2, 2, 'a', round + 1, 'b']);
    s.world.network.onFrame = undefined;
    s.cluster.crash(leader);
    await s.world.settle(s.cluster.start(leader));
    await s.world.runUntil(() =>
      names.every((a) => names.every((b) => s.cluster.wouldSendTo(a, b))),
    );
    await s.run(leader, 'LREM q 0 none');
  }
}

test('a job that was popped for a waiter reaches it although the leader is killed', async () => {
  const s = await QueueScenario.start();
  const waiters = [await s.block('n2', 'BLPOP q 0'), await s.block('n3', 'BLPOP q 0')];
  s.world.network.setLink('n1', 'n2', { delayMsMin: 200 });
  equal(await s.run('n3', 'RPUSH q first'), 1);
  s.world.network.setLink('n1', 'n2', { lossChance: 1 });
  s.world.network.reset('n1', 'n2');
  s.cluster.crash('n1');
  await s.world.runFor(5_000);
  equal(await s.run('n3', 'RPUSH q second'), 1);
  deepEqual(await s.repliesOf(waiters), [
    ['q', 'first'],
    ['q', 'second'],
  ]);
});

test('a command that arrives after the look-up of its reply is not executed', async () => {
  const s = await QueueScenario.start(4);
  const { network } = s.world;
  const isAtN4 = (key: string) => {
    return s.cluster.node('n4')?.cluster.route(LATEST, slotOf(Buffer.from(key))).isLocal;
  };
  const key = [...'abcdefghijklmnopqrstuvwxyz'].find((each) => !isAtN4(each));
  await s.run('n1', `RPUSH ${key} a b`);
  // n4 does not know the leader, and asks another member, whose message is slow.
  let isRelayed = false;
  whenSent(s, 'LPOP', (_, relay) => {
    network.onFrame = (from, to, frame) => {
      if (from !== relay || to !== 'n1' || !frame.includes('LPOP')) return;
      isRelayed = true;
      network.setLink(relay, 'n1', { delayMsMin: 200 });
      s.world.after(1, 'the relay is lost', () => network.reset('n4', relay));
    };
  });
  equal(await s.run('n4', `LPOP ${key}`), 'a');
  ok(isRelayed);
  await s.world.runFor(500);
  deepEqual(await s.run('n1', `LRANGE ${key} 0 -1`), ['b']);
});

test('the clients of a deposed leader learn whether their commands were committed', async () => {
  for (const isCommitted of [true, false]) {
    const s = await QueueScenario.start();
    const { network } = s.world;
    await s.run('n1', 'RPUSH q a');
    network.onFrame = (from, to, frame) => {
      if (from !== 'n1' || !frame.includes('pushed')) return;
      if (isCommitted) network.setLink(to, from, { lossChance: 1 });
      else network.setLink(from, to, { lossChance: 1 });
    };
    // These commands are slow, so their time outlasts an election.
    const running = s.startPipeline('n1', 'LINSERT q AFTER a pushed', 'LREM q 1 a');
    await s.world.runFor(50);
    network.onFrame = undefined;
    s.world.node('n1').pause();
    network.healAll();
    await s.world.runUntil(() => ['n2', 'n3'].every((name) => !s.cluster.wouldSendTo(name, 'n1')));
    await s.world.runFor(1_500);
    equal(await s.run('n2', 'LINDEX q -1'), isCommitted ? 'pushed' : 'a');
    s.world.node('n1').resume();
    deepEqual(await s.world.settle(running), [2, 1]);
    deepEqual(await s.run('n3', 'LRANGE q 0 -1'), ['pushed']);
  }
});

test('a leader that has restarted since does not claim that a pop had no effect', async () => {
  const s = await QueueScenario.start();
  await s.run('n1', 'RPUSH q a b');
  const { network } = s.world;
  // n2 gets neither the entry nor the reply. n3 trims the entry, restarts and becomes the leader.
  whenSent(s, 'LPOP', () => network.setLink('n1', 'n2', { delayMsMin: 2_000 }));
  const running = s.startPipeline('n2', 'LPOP q');
  await s.world.runFor(300);
  s.cluster.crash('n3');
  await s.world.settle(s.cluster.start('n3'));
  await s.world.runUntil(() => s.cluster.wouldSendTo('n2', 'n3'));
  s.cluster.crash('n1');
  network.reset('n1', 'n2');
  const [reply] = await s.world.settle(running);
  match((reply as ReplyError).text, /INDETERMINATE/);
  deepEqual(await s.run('n3', 'LRANGE q 0 -1'), ['b']);
});

test('nothing is popped for the waiters of a node that was killed', async () => {
  const s = await QueueScenario.start();
  await s.block('n2', 'BLPOP q 0');
  s.cluster.crash('n2');
  await s.world.runUntil(() => !s.cluster.wouldSendTo('n1', 'n2'));
  deepEqual(await s.pipeline('n1', 'RPUSH q x', 'LLEN q'), [1, 1]);
});

test('waiters survive a leader that hangs or stops, but not a lost majority', async () => {
  const s = await QueueScenario.start();
  const [moved, stranded] = [await s.block('n2', 'BLPOP q 0'), await s.block('n1', 'BLPOP q 0')];
  s.world.network.isolate('n1');
  match(((await s.repliesOf([stranded]))[0] as ReplyError).text, /^NOREPLICAS /);
  s.world.network.rejoin('n1');
  await s.world.runFor(3_000);
  const stopped = await s.block('n3', 'BLPOP q 0');
  await s.world.settle(s.cluster.stop('n3'));
  equal(((await s.repliesOf([stopped]))[0] as ReplyError).word, 'LOST');
  equal(await s.run('n1', 'RPUSH q x'), 1);
  deepEqual(await s.repliesOf([moved]), [['q', 'x']]);
});

test('waiters keep their order, and a queue its jobs, while their slot moves', async () => {
  const s = await QueueScenario.start();
  const { cluster, world } = s;
  const queues = [...'abcdefgh'];
  const waiters = [];
  for (const node of ['n2', 'n1', 'n3']) {
    for (const key of queues) waiters.push(await s.block(node, `BLPOP {${key}}idle 0`));
  }
  ok(await world.settle(cluster.join('n4')));
  const padding = '.'.repeat(900);
  let count = 0;
  for (; !hasArrived(s); count++) {
    const pops = queues.map((key) => s.startPipeline('n2', `BLPOP {${key}}busy 0`));
    await world.runFor(150);
    const pushes = queues.map((key) => `RPUSH {${key}}busy ${count}`);
    await s.pipeline('n3', ...pushes, ...queues.map((key) => `RPUSH ${key} ${count}${padding}`));
    deepEqual(
      await world.settle(Promise.all(pops)),
      queues.map((key) => [[`{${key}}busy`, `${count}`]]),
    );
  }
  ok(count > 3 && queues.some((key) => cluster.holders(`0/${key}`).includes('n4')));
  await s.pipeline('n4', ...queues.map((key) => `RPUSH {${key}}idle 0 1 2`));
  deepEqual(
    await s.repliesOf(waiters),
    ['0', '1', '2'].flatMap((job) => queues.map((key) => [`{${key}}idle`, job])),
  );
  const jobs = Array.from({ length: count }, (_, job) => `${job}${padding}`);
  for (const key of queues) deepEqual(await s.run('n4', `LRANGE ${key} 0 -1`), jobs);
});

function hasArrived({ cluster }: QueueScenario): boolean {
  return cluster.running().every(({ topology: { placement } }) => {
    return placement.moving === undefined && placement.owners.includes(3);
  });
}
