// Blocking commands on three healthy nodes, of which n1 leads. failover.long.test.ts has faults.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { waitOf } from '../../../../../src/log/leader/proposals/proposal.ts';
import { Forwarding } from '../../../../../src/log/leader/routing/forwarding.ts';
import type { ReplyError, Value } from '../../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start();
const { world } = s;

test('waiters of all nodes are served in their order, also after a long wait', async () => {
  const nodes = ['n3', 'n1', 'n2', 'n2', 'n1', 'n3'];
  const waiters = [];
  for (const node of nodes) waiters.push(await s.block(node, 'BLPOP other fair 0'));
  await world.runFor(3_500);
  equal(await s.run('n2', 'RPUSH fair 0 1 2 3 4 5 6'), 7);
  deepEqual(await s.run('n2', 'LRANGE fair 0 -1'), ['6']);
  deepEqual(
    await s.repliesOf(waiters),
    [...nodes.keys()].map((at) => ['fair', `${at}`]),
  );
});

test('a waiter keeps its place between two of its proposals', async ({ mock }) => {
  // A waiter that passes a relay is not held.
  const { send } = Forwarding.prototype;
  mock.method(
    Forwarding.prototype,
    'send',
    function (this: Forwarding, ...args: Parameters<typeof send>) {
      for (const proposal of args[2].proposals)
        Object.assign(waitOf(proposal) ?? {}, { isHeld: false });
      return send.apply(this, args);
    },
  );
  const first = await s.block('n2', 'BLPOP place 0');
  await world.runFor(500);
  const second = await s.block('n1', 'BLPOP place 0');
  world.network.setLink('n1', 'n2', { delayMsMin: 200 });
  // The first proposal has ended after a second, and its node does not know that yet.
  await world.runFor(400);
  await s.run('n1', 'RPUSH place a b');
  world.network.healAll();
  deepEqual(await s.repliesOf([first, second]), [
    ['place', 'a'],
    ['place', 'b'],
  ]);
});

test('moves are served in the entry of the push, along a chain', async () => {
  const waiters = [
    await s.block('n2', 'BLMOVE two three LEFT RIGHT 0'),
    await s.block('n3', 'BRPOPLPUSH one two 0'),
  ];
  const [, lengths] = await s.pipeline('n1', 'RPUSH one x', 'LLEN three');
  equal(lengths, 1);
  deepEqual(await s.repliesOf(waiters), ['x', 'x']);
});

test('only the end of a transaction wakes, and only with the right type', async () => {
  const waiter = await s.block('n2', 'BLMPOP 0 1 typed LEFT COUNT 5');
  await s.pipeline('n1', 'MULTI', 'RPUSH typed lost', 'DEL typed', 'EXEC', 'APPEND typed text');
  await world.runFor(1_500);
  await s.pipeline('n3', 'MULTI', 'DEL typed', 'RPUSH typed a', 'RPUSH typed b', 'EXEC');
  deepEqual(await s.repliesOf([waiter]), [['typed', ['a', 'b']]]);
});

test('a timeout gives null, and holds back the commands behind it', async () => {
  for (const node of ['n1', 'n2']) {
    const fromMs = world.nowMs;
    const replies = await s.pipeline(
      node,
      'BLPOP late 2.5',
      'RPUSH late x',
      'SET k v',
      'RPOP late',
    );
    deepEqual(replies, [null, 1, 'OK', 'x']);
    ok(Math.abs(world.nowMs - fromMs - 2_550) <= 60, `it took ${world.nowMs - fromMs} ms`);
  }
  deepEqual(await s.run('n2', 'SLOWLOG GET 100').then((log) => /BLPOP/.test(`${log}`)), false);
});

test('nothing is popped for a client that has left or was unblocked', async () => {
  for (const node of ['n1', 'n2']) {
    const [gone, timed, failed] = [
      await s.block(node, 'BLPOP kept 0'),
      await s.block(node, 'BLPOP kept 0'),
      await s.block(node, 'BLPOP kept 0'),
    ];
    match(`${await s.run(node, 'INFO clients')}`, /blocked_clients:3\r/);
    match(`${await s.run(node, `CLIENT LIST ID ${gone.id}`)}`, / flags=b /);
    gone.client.close();
    equal(await s.run(node, `CLIENT UNBLOCK ${timed.id}`), 1);
    equal(await s.run('n3', `CLIENT UNBLOCK ${failed.id} ERROR`), 1);
    const [first, second] = await s.repliesOf([timed, failed]);
    deepEqual([first, (second as ReplyError).word], [null, 'UNBLOCKED']);
    equal(await s.run('n3', `CLIENT UNBLOCK ${failed.id}`), 0);
    deepEqual(await s.pipeline(node, 'RPUSH kept x', 'RPOP kept'), [1, 'x']);
  }
});

test('waiters for different types share a key', async () => {
  const waiters = [await s.block('n2', 'BLPOP mixed 0'), await s.block('n3', 'BZPOPMIN mixed 0')];
  deepEqual(await s.pipeline('n1', 'ZADD mixed 1 member', 'RPUSH mixed element'), [1, 1]);
  deepEqual(await s.repliesOf(waiters), [
    ['mixed', 'element'],
    ['mixed', 'member', '1'],
  ]);
});

test('every reader of a stream gets an entry, and one consumer of each group', async () => {
  await s.pipeline('n1', 'XADD s 1 f old', 'XGROUP CREATE s g $', 'XGROUP CREATE s h $');
  const waiters = [
    await s.block('n2', 'XREAD BLOCK 0 STREAMS s 2'),
    await s.block('n2', 'XREAD BLOCK 0 STREAMS s $'),
    await s.block('n3', 'XREADGROUP GROUP g ann BLOCK 0 STREAMS s >'),
    await s.block('n1', 'XREADGROUP GROUP g bob BLOCK 0 STREAMS s >'),
    await s.block('n1', 'XREADGROUP GROUP h bob BLOCK 0 STREAMS s >'),
  ];
  await s.pipeline('n1', 'XADD s 2 f v', 'XADD s 3 f v');
  const entry = (id: number): Value => [['s', [[`${id}-0`, ['f', 'v']]]]];
  deepEqual(await s.repliesOf(waiters), [3, 2, 2, 3, 2].map(entry));
});

test('a consumer learns that its stream is gone, also through a plain SET', async () => {
  for (const [command, word] of [
    ['DEL gone', 'NOGROUP'],
    ['XGROUP DESTROY gone g', 'NOGROUP'],
    ['FLUSHALL', 'NOGROUP'],
    ['SET gone text', 'WRONGTYPE'],
  ] as const) {
    await s.run('n1', 'XGROUP CREATE gone g $ MKSTREAM');
    const waiter = await s.block('n2', 'XREADGROUP GROUP g ann BLOCK 0 STREAMS gone >');
    await s.run('n3', command);
    equal(((await s.repliesOf([waiter]))[0] as ReplyError).word, word);
  }
});

test('a waiter is served after the function libraries have changed', async () => {
  const waiter = await s.block('n2', 'BLPOP loaded 0');
  const library = "#!lua name=a\nredis.register_function('f', function() end)";
  equal(await s.send('n1', 'FUNCTION', 'LOAD', library), 'a');
  await s.run('n1', 'RPUSH loaded x');
  deepEqual(await s.repliesOf([waiter]), [['loaded', 'x']]);
});
