// Tests on virtual time that commands treat a member with a stalled link like one that is down.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';

const PAGE = 'x'.repeat(4_000);
/** Far below any timeout, so a command that takes less has not waited for the stalled member. */
const PROMPT_MS = 300;

const COMMANDS = [
  `SET page ${PAGE}`,
  'GET page',
  `HSET hash field ${PAGE}`,
  'HGETALL hash',
  'INCR counter',
  'MSET a 1 b 2 c 3',
  'MGET a b c',
  'DEL a',
  `PUBLISH news ${PAGE}`,
  'SPUBLISH news short',
  'PUBSUB CHANNELS',
  'PUBSUB NUMSUB news',
  'SUBSCRIBE other',
  'KEYS *',
  'SCAN 0',
  'DBSIZE',
  'RANDOMKEY',
  'INFO',
  'CONFIG SET slowlog-max-len 7',
  'SCRIPT LOAD return(1)',
  'SCRIPT FLUSH',
  "EVAL return(redis.call('PUBLISH','news','script')) 0",
  'CLIENT TRACKING ON',
  'CLIENT KILL USER default MAXAGE 100000',
  'ACL SETUSER reader on',
  'SET tracked 2',
];

/** Stalls the links between n3 and `others` while n3 has a subscriber, a cache and a leader. */
async function stallLinks(others: readonly string[]) {
  const s = await RedisScenario.begin({ requestMs: 3_000, balancesLeaders: true });
  await s.connect(
    'n3',
    'HSET hash field 1',
    'INCR counter',
    'ACL SETUSER reader',
    'SUBSCRIBE news',
  );
  const cache = await s.connect('n3', 'HELLO 3', 'CLIENT TRACKING ON', 'GET tracked');
  for (const name of others) {
    s.world.network.loseLargeFrames(name, 'n3');
    s.world.network.loseLargeFrames('n3', name);
  }
  for (const name of [...others, 'n3']) void s.cluster.connect(name).send('SET', 'page', PAGE);
  await s.world.runFor(10_000);
  return { s, cache };
}

/** Returns the names of the commands that fail or take long. */
async function findHeldUp(s: RedisScenario, node: string): Promise<string[]> {
  const heldUp: string[] = [];
  for (const command of COMMANDS) {
    const client = await s.connect(node, 'HELLO 3');
    const fromMs = s.world.nowMs;
    const reply = await s.send(client, ...command.split(' '));
    const tookMs = s.world.nowMs - fromMs;
    const failure = reply instanceof ReplyError ? reply.text : '';
    if (failure || tookMs > PROMPT_MS) heldUp.push(`${command.slice(0, 20)} ${tookMs} ${failure}`);
    client.close();
  }
  return heldUp;
}

test('a node whose links are all stalled holds up no command elsewhere', async () => {
  const { s, cache } = await stallLinks(['n1', 'n2']);
  deepEqual(await findHeldUp(s, 'n1'), []);
  await s.world.runFor(40_000);
  deepEqual(await findHeldUp(s, 'n2'), []);
  ok(cache.isClosed || cache.pushes.length > 0, 'the cache on n3 is dropped');

  const cutOff = s.cluster.node('n3') as Node;
  const extents = { reads: 'none', writes: 'none' };
  deepEqual(cutOff.served(), { ...extents, majority: extents, hasQuorum: false });
  for (const command of ['SET small 1', 'GET page', 'HSET hash field 2']) {
    const fromMs = s.world.nowMs;
    const reply = await s.send('n3', ...command.split(' '));
    match((reply as ReplyError).text, /^(NOREPLICAS|CLUSTERDOWN) /, command);
    ok(s.world.nowMs - fromMs < PROMPT_MS, `${command} took ${s.world.nowMs - fromMs} ms`);
  }

  s.world.network.healAll();
  await s.world.runFor(5_000);
  equal(cutOff.served().hasQuorum, true);
  equal(await s.send('n3', 'HGET', 'hash', 'field'), PAGE);
  deepEqual(await findHeldUp(s, 'n3'), []);
});

test('one stalled link holds up no command on any node', async () => {
  const { s } = await stallLinks(['n1']);
  for (const node of ['n1', 'n2', 'n3', 'n1']) {
    deepEqual(await findHeldUp(s, node), [], node);
    await s.world.runFor(15_000);
  }
});
