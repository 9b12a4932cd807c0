// The commands of Redis 8 on three nodes: what depends on time, or on the releases of the members.
// test/differential/newer-commands.long.test.ts compares their replies with real servers.

import { deepEqual, doesNotMatch, equal, match, notEqual, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../src/node/node.ts';
import { RemotePeers } from '../../src/node/transport/remote-peers.ts';
import { member } from '../cluster/cluster.ts';
import { hideCapability } from '../cluster/hidden-capability.ts';
import type { Value } from './redis-client.ts';
import { QueueScenario } from './test-queue-scenario.ts';

type Asked = Parameters<RemotePeers['supports']>;

const s = await QueueScenario.start();
const { world } = s;
const show = (reply: unknown) => JSON.stringify(reply);

const NEWER_CALLS = [
  ...['SET k v IFNE a', 'SET k v GET IFDEQ a', 'SET k v ifdne a', 'MSETEX 1 k v', 'DELEX k'],
  ...['DELIFEQ k v', 'DIGEST k', 'INCREX k', 'BITOP ONE k a b', 'BITOP DIFF1 k a b'],
  ...['ZUNION 1 z AGGREGATE COUNT', 'ZINTERSTORE k 1 z AGGREGATE COUNT', 'XCFGSET k'],
  ...['GEOSEARCH z BYPOLYGON 3 0 0 1 1 0 1', 'XADD k NOMKSTREAM MAXLEN ~ 5 LIMIT 9 ACKED * f v'],
  ...[
    'XIDMPRECORD k p m 1',
    'XADD k IDMPAUTO p * f v',
    'XTRIM k MINID 5 DELREF',
    'XDELEX k IDS 1 1',
  ],
  ...['XACKDEL k g IDS 1 1', 'XNACK k g FAIL IDS 1 1', 'XREADGROUP GROUP g c CLAIM 1 STREAMS k >'],
  'SWAPDB 0 1',
];
/** These calls have the words of newer options in other places. */
const OLDER_CALLS = [
  ...['SET ifne ifne IFEQ ifne', 'BITOP OR one diff', 'ZUNION 2 aggregate count'],
  ...['XADD acked MAXLEN 5 * acked idmp', 'XGROUP CREATE acked claim 0'],
  ...[
    'XREADGROUP GROUP claim claim STREAMS acked >',
    'GEOSEARCH z FROMMEMBER bypolygon BYRADIUS 1 m',
  ],
];

test('a newer command fails without an effect while a member is not upgraded', async ({ mock }) => {
  const { supports } = RemotePeers.prototype;
  mock.method(RemotePeers.prototype, 'supports', function (this: RemotePeers, ...args: Asked) {
    return !(args[0] === 2 && args[1] === 'redis-8-commands') && supports.apply(this, args);
  });
  for (const call of NEWER_CALLS) match(show(await s.run('n2', call)), /NOT_UPGRADED/, call);
  for (const call of OLDER_CALLS) doesNotMatch(show(await s.run('n2', call)), /ERR|NOGROUP/, call);
  const replies = await s.pipeline('n2', 'MULTI', 'SET k 1', 'INCREX k', 'EXEC');
  match(show(replies), /NOT_UPGRADED.*EXECABORT/);
  const script = "redis.call('SET', 'k', 1) redis.pcall('INCREX', 'k')";
  match(show(await s.send('n2', 'EVAL', script, '1', 'k')), /NOT_UPGRADED/);
  equal(await s.run('n2', 'EXISTS k'), 0);
});

test('concurrent calls of INCREX through all nodes grant exactly the limit', async () => {
  const calls = Array.from({ length: 10 }, () => 'INCREX tokens UBOUND 12 PX 2000 ENX');
  const pipelines = s.cluster.names.map((name) => s.startPipeline(name, ...calls));
  const replies = (await world.settle(Promise.all(pipelines))).flat() as Value[][];
  equal(replies.filter(([, added]) => added === 1).length, 12);
  await world.runFor(2_000);
  deepEqual(await s.run('n3', calls[0] as string), [1, 1]);
});

test('a waiting XREADGROUP claims an entry when it is released, or has become idle', async () => {
  const read = (options: string) => `XREADGROUP GROUP g ${options} STREAMS jobs >`;
  const delivered = (reply: Value | undefined) => (reply as Value[][][][])[0]?.[1]?.[0] as Value[];
  await s.pipeline('n1', 'XGROUP CREATE jobs g 0 MKSTREAM', 'XADD jobs 1 f v', read('ann'));
  const plain = await s.block('n3', read('cy BLOCK 8000'));
  const idle = await s.block('n2', read('bob BLOCK 0 CLAIM 3000'));
  const [id, , idleMs, deliveries] = delivered((await s.repliesOf([idle]))[0]);
  deepEqual([id, deliveries], ['1-0', 1]);
  ok((idleMs as number) >= 3_000, `claimed after ${idleMs} ms`);

  const released = await s.block('n2', read('ann BLOCK 0 CLAIM 60000'));
  equal(await s.run('n3', 'XNACK jobs g SILENT IDS 1 1'), 1);
  equal(delivered((await s.repliesOf([released]))[0])[3], 1);
  equal(await s.run('n2', read('ann BLOCK 2500 CLAIM 60000')), null);
  deepEqual(await s.repliesOf([plain]), [null]);
});

test('XREADGROUP does not wait while its search for idle entries is unfinished', async () => {
  const add = "for id = 1, 10200 do redis.call('XADD', KEYS[1], id, 'f', 'v') end";
  await s.send('n1', 'EVAL', add, '1', 'long');
  await s.pipeline('n1', 'XGROUP CREATE long g 0', 'XREADGROUP GROUP g ann STREAMS long >');
  await s.run('n1', 'XTRIM long MAXLEN 1');
  const claim = () => s.run('n1', 'XREADGROUP GROUP g bob BLOCK 0 CLAIM 0 STREAMS long >');
  equal(await claim(), null);
  match(show(await claim()), /10200-0/);
});

test('a stream forgets the messages of its producers after their duration', async () => {
  const add = (producer: string) => s.run('n2', `XADD events IDMP ${producer} m * f v`);
  const first = await add('p');
  await add('q');
  await world.runFor(500);
  equal(await add('p'), first);
  await s.run('n1', 'XCFGSET events IDMP-DURATION 2');
  const [second] = [await add('p'), await add('q')];
  await world.runFor(1_500);
  equal(await add('p'), second);
  await world.runFor(1_000);
  notEqual(await add('p'), second);
  match(String(await s.run('n3', 'XINFO STREAM events')), /pids-tracked,1,iids-tracked,1,/);
});

test('the messages of producers survive DUMP and RESTORE', async () => {
  const add = (key: string) => s.run('n2', `XADD ${key} IDMPAUTO p * f v`);
  const id = await add('original');
  await s.run('n1', 'XTRIM original MAXLEN 0');
  const copy = "return redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]))";
  equal(await s.send('n2', 'EVAL', copy, '2', 'original', 'copy'), 'OK');
  equal(await add('copy'), id);
  equal(await s.run('n3', `XIDMPRECORD copy q m ${id}`), 'OK');
  equal(await s.run('n3', 'XADD copy IDMP q m * f v'), id);
});

test('a released entry survives DUMP and RESTORE as an entry that can be claimed', async () => {
  await s.pipeline('n1', 'XADD from 1 f v', 'XGROUP CREATE from g 0');
  equal(await s.run('n1', 'XNACK from g FATAL IDS 1 1 FORCE'), 1);
  const copy = "return redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]))";
  equal(await s.send('n2', 'EVAL', copy, '2', 'from', 'to'), 'OK');
  deepEqual(await s.run('n3', 'XCLAIM to g ann 60000 1 JUSTID'), ['1-0']);
});

test('a node that restarts while a member is down still serves the newer commands', async () => {
  await s.run('n2', 'INCREX restarts');
  await world.runFor(2_000);
  s.cluster.crash('n3');
  await s.restart('n2');
  deepEqual(await s.run('n2', 'INCREX restarts'), [2, 1]);
});

test('a new member that has sent no frame does not stop the newer commands', async () => {
  const grown = await QueueScenario.start();
  const { members, topology } = grown.cluster.node('n1') as Node;
  const joining = members.join({ ...member('n4'), keyspaces: topology.copies });
  equal((await grown.world.settle(joining)).kind, 'decided');
  await grown.world.runFor(3_000);
  deepEqual(await grown.run('n2', 'INCREX joins'), [1, 1]);
});

test('an upgraded cluster takes a node of the previous release for down', async () => {
  const upgraded = await QueueScenario.start();
  const { cluster, world } = upgraded;
  const old = new Set<string>();
  hideCapability(world, 'redis-8-commands', old);
  const expectAlive = async (count: number) => {
    await world.runFor(10_000);
    for (const name of ['n1', 'n2']) {
      equal(cluster.node(name)?.metrics().membersAlive, count);
      deepEqual(await upgraded.run(name, 'DELEX absent'), 0);
    }
  };
  await expectAlive(3);
  // A member returns to the previous release, and another member then forgets all but its disk.
  old.add('n3');
  await upgraded.restart('n3');
  await upgraded.restart('n2');
  await expectAlive(2);
  ok(JSON.stringify(world.logLines()).includes('restart the sender with this release'));
  old.clear();
  await expectAlive(3);

  old.add('n4');
  const { members, topology } = cluster.node('n1') as Node;
  await world.settle(members.join({ ...member('n4'), keyspaces: topology.copies }));
  ok(await world.settle(cluster.join('n4')), 'the new member starts');
  await expectAlive(3);
  old.clear();
  await expectAlive(4);
});

test('a machine adds a process only when all members are known to be upgraded', async (t) => {
  const mixed = await QueueScenario.start();
  const { members, topology } = mixed.cluster.node('n1') as Node;
  const joining = { ...member('n1~2'), keyspaces: topology.copies };
  const join = () => mixed.world.settle(members.join(joining));
  const n3 = topology.members.findIndex(({ name }) => name === 'n3');
  let support: boolean | undefined;
  const { supports } = RemotePeers.prototype;
  t.mock.method(RemotePeers.prototype, 'supports', function (this: RemotePeers, ...args: Asked) {
    return args[0] === n3 && args[1] === 'redis-8-commands' ? support : supports.apply(this, args);
  });
  await rejects(join(), { code: 'NO_ANSWER', message: /knows the release of n3$/ });
  support = false;
  await rejects(join(), { code: 'BAD_OPTION', message: /an earlier release runs on n3$/ });
  equal(members.isKnown('n1~2'), false);
  support = true;
  equal((await join()).kind, 'decided');
});
