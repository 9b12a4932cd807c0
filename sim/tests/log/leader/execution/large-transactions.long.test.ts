// Tests large transactions: who waits for them, and that they stay atomic.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Slot } from '../../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { CommandStream } from '../../../../../src/dynamo/protocol/request.ts';
import { LARGE_EXTRA_MS } from '../../../../../src/log/leader/proposals/proposal.ts';
import { BatchKeys } from '../../../../../src/log/leader/write-set/batch-keys.ts';
import { LATEST as keyspace } from '../../../../cluster/cluster.ts';
import { KEY, requestsIn, startLedGroup } from '../../../../cluster/led-group.ts';
import { type Item, transact, waitForever } from '../../../../cluster/test-transactions.ts';
import { membersFrom, PageScenario } from '../../../../scenarios/test-page-scenario.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';

/** This is longer than two request timeouts. */
const LONG_MS = 7_000;

async function begin(definition = DEFAULT_KEYSPACE) {
  const group = await startLedGroup(3, definition);
  /** The labels of the transactions, in the order of their results. */
  const order: string[] = [];
  const run = async (name: string, label: string, items: Item[], stream?: CommandStream) => {
    const { kind, seen } = await transact(group.node(name), keyspace, items, stream);
    order.push(label);
    return kind === 'executed' ? seen : kind;
  };
  const apartCount = () => group.node('n1').metrics().log.largeTransactions;
  const tokenOf = async (key: string) => {
    const found = await group.world.settle(
      group.node('n2').get({ keyspace, key: Buffer.from(key) }),
    );
    return found.kind === 'found' ? (found.receipt.token as number) : Number.NaN;
  };
  return { ...group, order, run, apartCount, tokenOf };
}

for (const name of ['n1', 'n2']) {
  test(`only its own keys and pipeline wait for a large transaction from ${name}`, async () => {
    const { world, order, run, apartCount } = await begin();
    const stream = {};
    const large = run(name, 'large', [['k', 'large'], LONG_MS, ['late', 'large']], stream);
    const behind = run(name, 'behind', [['unrelated', 'x'], ['late']], stream);
    const sameTick = run(name, 'other', [['other', 'x']]);
    await world.runFor(200);
    const waiting = ['n1', 'n2', 'n3'].map((from) => run(from, 'waiting', [['k']]));
    for (let count = 0; count < 30; count++) {
      await world.settle(run(`n${1 + (count % 3)}`, 'other', [['late', `${count}`]]));
    }
    const results = await world.settle(Promise.all([large, behind, sameTick, ...waiting]));
    deepEqual(order.slice(0, 31), Array(31).fill('other'));
    deepEqual(results, [
      ['0', '29'],
      ['missing', 'large'],
      ['missing'],
      ...Array(3).fill(['large']),
    ]);
    equal(apartCount(), 1);
  });
}

test('a transaction that announces its size makes no other command run again', async (t) => {
  const { world, run, apartCount } = await begin();
  const { objectOf } = BatchKeys.prototype;
  const reads: string[] = [];
  function announceAndRead(this: BatchKeys, slot: Slot, key: Buffer) {
    if (`${key}` === 'large') this.writeSet.requireLarge();
    reads.push(`${key}`);
    return objectOf.call(this, slot, key);
  }
  t.mock.method(BatchKeys.prototype, 'objectOf', announceAndRead);
  const results = ['before', 'large', 'after'].map((key) => run('n1', key, [[key, 'x']]));
  deepEqual(await world.settle(Promise.all(results)), Array(3).fill(['missing']));
  deepEqual(reads, ['before', 'after', 'large']);
  equal(apartCount(), 1);
});

test('the leader lists a large transaction while it runs, and how many commands wait', async () => {
  const { world, node, run } = await begin();
  const list = () => node('n1').metrics().largeTransactions;
  const large = run('n2', 'large', [['k', 'large'], LONG_MS]);
  await world.runFor(200);
  const waiting = ['n1', 'n3'].map((from) => run(from, 'waiting', [['k']]));
  await world.runFor(3_000);
  deepEqual(
    list().map(({ runningMs, waiting }) => [Math.round(runningMs / 1_000), waiting]),
    [[3, 2]],
  );
  await world.settle(Promise.all([large, ...waiting]));
  deepEqual(list(), []);
});

test('a large transaction is logged above the entries that have overtaken it', async () => {
  const { world, run, read, tokenOf } = await begin({ ...LINEAR, number: keyspace });
  const large = run('n2', 'large', [['k', 'large'], 1_000]);
  await world.runFor(200);
  await world.settle(run('n3', 'other', [['during', 'x']]));
  await world.settle(large);
  await world.settle(run('n3', 'other', [['after', 'x']]));
  const tokens = [await tokenOf('during'), await tokenOf('k'), await tokenOf('after')];
  deepEqual(tokens, [tokens[0], tokens[0]! + 1, tokens[0]! + 2]);
  equal(await read('n3'), 'large');
});

test('a large transaction is renumbered again if a batch has taken its positions', async () => {
  const { world, run, apartCount, tokenOf } = await begin({ ...LINEAR, number: keyspace });
  for (const to of ['n2', 'n3']) world.network.setLink('n1', to, { delayMsMin: 100 });
  const large = run('n1', 'large', [['k', 'large'], 200]);
  await world.runUntil(() => apartCount() === 1);
  await world.runFor(170);
  // The check of this batch is under way when the large transaction is renumbered.
  await world.settle(Promise.all([large, run('n1', 'other', [['during', 'x']])]));
  equal(await tokenOf('k'), (await tokenOf('during')) + 1);
});

test('other commands go on while a large entry is renumbered and applied', async () => {
  const { world, hosts, run } = await begin();
  // A step of long work takes no simulated time, so the pause after it is lengthened instead.
  let steps = 0;
  for (const [name, { clock }] of hosts) {
    const after = clock.after.bind(clock);
    clock.after = (ms, callback) => {
      if (ms === 0 && name === 'n1') steps += 1;
      return after(ms === 0 ? 10 : ms, callback);
    };
  }
  const value = 'v'.repeat(200);
  const writes = Array.from({ length: 10_000 }, (_, at) => [`{k}${at}`, value] as const);
  const large = run('n1', 'large', [100, ...writes]);
  await world.runFor(100);
  let longest = 0;
  for (const endMs = world.nowMs + 600; world.nowMs < endMs; await world.runFor(10)) {
    const before = steps;
    await world.settle(run('n2', 'other', [['other', 'x']]));
    longest = Math.max(longest, steps - before);
  }
  equal((await large).length, writes.length);
  ok(steps >= 25 && longest <= 3, `a command has waited for ${longest} of ${steps} steps`);
});

test('a batch is not logged if a large transaction has taken its key meanwhile', async () => {
  const { world, run, read, apartCount } = await begin();
  for (const to of ['n2', 'n3']) world.network.setLink('n1', to, { delayMsMin: 100 });
  const large = run('n1', 'large', [200, ['k', 'large'], 500]);
  await world.runUntil(() => apartCount() === 1);
  await world.runFor(150);
  // The check of this batch is under way when the large transaction reads the key.
  const small = run('n1', 'small', [['k', 'small']]);
  deepEqual(await world.settle(Promise.all([large, small])), [['0'], ['large']]);
  equal(await read('n1', {}), 'small');
});

test('a large transaction sees an entry that is logged after its start', async () => {
  const { world, run, apartCount } = await begin();
  const large = run('n1', 'large', [300, ['k', 'large']]);
  await world.runUntil(() => apartCount() === 1);
  for (const to of ['n2', 'n3']) world.network.setLink('n1', to, { delayMsMin: 250 });
  const small = run('n1', 'small', [['k', 'small']]);
  deepEqual(await world.settle(Promise.all([large, small])), [['small'], ['0']]);
});

test('of two large transactions that want the keys of each other, the older one wins', async () => {
  const { world, order, run } = await begin();
  const older = run('n2', 'older', [['a', 'older'], 2_000, ['b', 'older'], 1_000]);
  await world.runFor(200);
  const younger = run('n3', 'younger', [['b', 'younger'], 2_000, ['a', 'younger']]);
  const wounded = run('n1', 'wounded', [['c'], 500, ['a']]);
  const separate = run('n1', 'separate', [['d', 'x'], 500]);
  const results = await world.settle(Promise.all([older, younger, separate, wounded]));
  deepEqual(order.slice(0, 2), ['separate', 'older']);
  deepEqual(results.slice(0, 2), [
    ['missing', 'missing'],
    ['older', 'older'],
  ]);
});

test('a large transaction that has lost its locks is not logged', async () => {
  const { world, run } = await begin();
  const older = run('n1', 'older', [1_000, ['k', 'older'], 2_000]);
  await world.runFor(200);
  const younger = run('n1', 'younger', [['k', 'younger'], 1_500]);
  deepEqual(await world.settle(Promise.all([older, younger])), [['0'], ['older']]);
});

test('a large transaction finishes although its key is written all the time', async () => {
  const { world, node, run, edit, apartCount } = await begin();
  let isDone = false;
  const large = run('n2', 'large', [['k'], 500, ['copy', 'x']]).finally(() => (isDone = true));
  const change = { kind: 'put', value: KEY, expiresAt: 0 } as const;
  const repeat = async (write: () => Promise<string>) => {
    for (; !isDone; await world.sleep(10)) equal(await write(), 'ok');
  };
  const plain = repeat(async () => (await node('n3').write({ keyspace, key: KEY, change })).kind);
  await world.settle(Promise.all([large, plain, repeat(() => edit('n3', 'append', '.'))]));
  ok(Array.isArray(await large));
  equal(apartCount(), 1);
});

test('a command does not starve behind large transactions that keep taking its key', async () => {
  const { world, order, run } = await begin();
  const repeat = async (name: string) => {
    for (let count = 0; count < 3; count++) await run(name, 'large', [['k', 'large'], 300]);
  };
  const large = Promise.all(['n1', 'n2', 'n3'].map(repeat));
  await world.runFor(200);
  await world.settle(Promise.all([large, run('n2', 'small', [['k', 'small']])]));
  ok(order.indexOf('small') <= 3, `it has waited for ${order.indexOf('small')} transactions`);
});

test('a large transaction does not find a key that an earlier one has found expired', async () => {
  const { world, cluster, node, run, whenDown } = await begin();
  // While a replica is down, no expired key is erased.
  cluster.crash('n3');
  await whenDown('n1', 'n3');
  const change = { kind: 'put', value: KEY, expiresAt: node('n1').wallMs() + 300 } as const;
  await world.settle(node('n1').write({ keyspace, key: KEY, change }));
  const large = run('n1', 'large', [500, ['k'], ['{k}mark']]);
  await world.runFor(400);
  const small = await world.settle(run('n1', 'small', [['k'], ['{k}mark', 'small']]));
  deepEqual(small, ['missing', 'missing']);
  deepEqual(await world.settle(large), ['missing', 'small']);
});

test('a large transaction whose leader crashes is applied once and as a whole', async () => {
  const { world, cluster, run, apartCount } = await begin();
  const large = run('n2', 'large', [['k', 'large'], 2_000, ['b', 'large']]);
  await world.runUntil(() => apartCount() === 1);
  await world.settle(run('n3', 'other', [['other', 'x']]));
  cluster.crash('n1');
  deepEqual(await world.settle(large), ['0', 'missing']);
  deepEqual(await world.settle(run('n3', 'read', [['k'], ['b']])), ['large', 'large']);
});

test('a large transaction that its node has looked up and sent again runs once', async () => {
  const { world, run, apartCount } = await begin();
  const large = run('n2', 'large', [['k', 'large'], 2_000]);
  await world.runUntil(() => apartCount() === 1);
  world.network.reset('n1', 'n2');
  deepEqual(await world.settle(large), ['0']);
  equal(apartCount(), 2);
});

test('a transaction that exceeds the time limit applies nothing, and frees its keys', async () => {
  const { world, run, read } = await begin();
  const steps = Array.from({ length: 2 * (LARGE_EXTRA_MS / 1_000) }, () => [1_000, ['k'] as const]);
  equal(await world.settle(run('n1', 'large', [['k', 'large'], ...steps.flat()])), 'not-applied');
  await world.runFor(1_000);
  equal(await read('n2', {}), '0');
});

const runMsOf = (transaction: Buffer) => (transaction.includes('large') ? 1_000 : 0);

test('blocked clients are served by a large transaction, before later commands', async () => {
  const { world, cluster } = await PageScenario.begin(3, { runMsOf });
  const [blocked, pusher, popper] = cluster.names.map((name) => cluster.connect(name));
  let isServed = false;
  const popping = blocked!.send('BLPOP', 'list', 0).finally(() => {
    isServed = true;
  });
  await world.runFor(100);
  const pushing = pusher!.send('RPUSH', 'list', 'large', 'second');
  await world.runFor(800);
  const later = popper!.send('LPOP', 'list');
  await world.settle(pushing);
  await world.runFor(50);
  ok(isServed, 'the blocked client does not wait for the periodic review of the waiters');
  const replies = await world.settle(Promise.all([popping, pushing, later]));
  deepEqual(replies, [['list', 'large'], 2, 'second']);
});

/** A transaction that locks the list and pops half a second after it has begun with locks. */
const LARGE_POP = [['MULTI'], ['LPOP', 'list'], ['GET', 'large pop'], ['EXEC']];
const BATCH_FILLER = 'first'.padEnd(1024 * 1024);

/** A batch on the leader n1 takes 200 ms to check. */
async function beginWithSlowChecks(...blocking: string[]) {
  const scenario = await PageScenario.begin(3, { runMsOf });
  const { world, cluster } = scenario;
  const waiting = cluster.connect('n1').send(...blocking);
  await world.runFor(100);
  for (const to of ['n2', 'n3']) world.network.setLink('n1', to, { delayMsMin: 200 });
  const sendAt = async (ms: number, commands: string[][]) => {
    await world.sleep(ms);
    return (await cluster.connect('n1').sendTogether(commands)).at(-1);
  };
  /** Returns the last replies as text, beginning with that of the blocked client. */
  const settle = async (...replies: Promise<unknown>[]) => {
    const all = await world.settle(Promise.all([waiting, ...replies]));
    return all.map((reply) => String(reply).trim());
  };
  return { ...scenario, sendAt, settle };
}

for (const [pusher, first, pushMs, popMs] of [
  ['another large transaction', 'large', 0, 800],
  ['a command that fills its batch', BATCH_FILLER, 300, 0],
] as const) {
  test(`a large transaction leaves a blocked client the element of ${pusher}`, async () => {
    const { sendAt, settle } = await beginWithSlowChecks('BLPOP', 'list', '0');
    const pushing = sendAt(pushMs, [['RPUSH', 'list', first, 'second']]);
    const replies = await settle(pushing, sendAt(popMs, LARGE_POP));
    deepEqual(replies, [`list,${first.trim()}`, '2', 'second,']);
  });
}

test('a command leaves a blocked client the element of a push that fills its batch', async () => {
  const { sendAt, settle } = await beginWithSlowChecks('BLPOP', 'list', '0');
  // The other two commands queue up behind this batch.
  const earlier = sendAt(0, [['INCR', 'n']]);
  const pushing = sendAt(50, [['RPUSH', 'list', BATCH_FILLER, 'second']]);
  const replies = await settle(earlier, pushing, sendAt(150, [['LPOP', 'list']]));
  deepEqual(replies, ['list,first', '1', '2', 'second']);
});

test('a large transaction leaves its element to a blocked client that has met a lock', async () => {
  const { sendAt, settle } = await beginWithSlowChecks('BLPOP', 'locked', 'list', '0');
  const locking = sendAt(0, [['MULTI'], ['LLEN', 'locked'], ['GET', 'large lock'], ['EXEC']]);
  const pushing = sendAt(700, [['RPUSH', 'list', 'first', 'second']]);
  const replies = await settle(locking, pushing, sendAt(600, LARGE_POP));
  deepEqual(replies, ['list,first', '0,', '2', 'second,']);
});

const ROUNDS_MAX = 45;
const STEADY_LOADS: readonly { name: string; large: Item[]; others: Item[][] }[] = [
  {
    name: 'writes of a key that it uses late',
    large: [['other'], 500, ['k', 'large']],
    others: [[['k', 'x']]],
  },
  {
    name: 'writes that fill their batches',
    large: [500, ['k', 'large']],
    others: Array(4).fill([
      ['k', 'x'],
      ['filler', BATCH_FILLER],
    ]),
  },
  {
    name: 'large transactions on the other key',
    large: [['k', 'large'], 500],
    others: [...Array(3).fill([['other'], 500]), [['k', 'x']]],
  },
];

for (const { name, large, others } of STEADY_LOADS) {
  test(`a transaction behind a blocked command does not starve under ${name}`, async () => {
    const { world, node, run } = await begin();
    waitForever(node('n1'), keyspace, ['other', 'k']);
    await world.runFor(100);
    for (const to of ['n2', 'n3']) world.network.setLink('n1', to, { delayMsMin: 100 });
    let [rounds, isDone] = [0, false];
    const loops = others.map(async (items) => {
      for (; !isDone && rounds < ROUNDS_MAX; rounds++) await run('n1', 'other', items);
    });
    await world.runFor(600);
    const seen = await world.settle(run('n1', 'large', large));
    isDone = true;
    ok(Array.isArray(seen) && rounds < ROUNDS_MAX, `${seen} after ${rounds} other transactions`);
    await world.settle(Promise.all(loops));
  });
}

test('the increments of a large transaction add up with earlier and later ones', async () => {
  const scenario = await PageScenario.begin(3, { runMsOf });
  equal(await scenario.send('n1', 'INCR', 'n'), 1);
  const commands = [['MULTI'], ['INCR', 'n'], ['INCR', 'n'], ['INCR', 'large'], ['EXEC']];
  deepEqual(await scenario.sendAll('n2', commands), [2, 3, 1]);
  equal(await scenario.send('n3', 'INCR', 'n'), 4);
  await scenario.crash('n1');
  deepEqual(await scenario.send('n2', 'MGET', 'n', 'large'), ['4', '1']);
});

test('a large transaction that a flush overtakes runs again after the flush', async () => {
  const scenario = await PageScenario.begin(3, { runMsOf });
  const members = membersFrom(0, 20);
  equal(await scenario.send('n1', 'INCRBY', 'n', 10), 10);
  const add = ['ZADD', 'large', ...members.flatMap((member) => [0, member])];
  const commands = [['MULTI'], ['INCR', 'n'], add, ['EXEC']];
  const replies = scenario.cluster.connect('n2').sendTogether(commands);
  await scenario.world.runFor(700);
  equal(await scenario.send('n3', 'FLUSHDB'), 'OK');
  deepEqual((await scenario.world.settle(replies)).at(-1), [1, members.length]);
  await scenario.expect('n3', 'large', members);
  await scenario.expectNoLeftovers();
});

test('the entry of a large result leaves all its new pages to the entries ahead', async () => {
  const scenario = await PageScenario.begin(3, { runMsOf });
  await scenario.add('n1', 'z', membersFrom(0, 45, 100_000));
  const sizes: number[] = [];
  scenario.world.network.onFrame = (_from, _to, frame) => {
    const entries = requestsIn(frame).flatMap((each) => ('entries' in each ? each.entries : []));
    for (const { items } of entries) if (items.includes('last write')) sizes.push(items.length);
  };
  const copy = [['MULTI'], ['COPY', 'z', 'large'], ['SET', 'k', 'last write'], ['EXEC']];
  deepEqual(await scenario.sendAll('n2', copy), [1, 'OK']);
  // Together with the other writes of a transaction, the pages could exceed the size of an entry.
  ok(sizes.length > 0 && Math.max(...sizes) < 100_000, `its entry has ${sizes} bytes`);
});

test('pages that are logged ahead survive the entries and sweeps between them', async () => {
  const scenario = await PageScenario.begin(3, { runMsOf });
  const { world, cluster } = scenario;
  const members = membersFrom(0, 45, 100_000);
  await scenario.add('n1', 'z', members);
  const [copier, other] = [cluster.connect('n2'), cluster.connect('n3')];
  let [isDone, count] = [false, 0];
  const copying = copier.send('COPY', 'z', 'large').finally(() => (isDone = true));
  await world.runFor(1_030);
  while (!isDone) {
    await scenario.add('n3', `new${count}`, membersFrom(0, 20));
    equal(await world.settle(other.send('INCR', 'n')), ++count);
  }
  equal(await copying, 1);
  ok(count > 1, 'other entries were logged meanwhile');
  await world.runFor(3_000);
  await scenario.expect('n3', 'large', members);
  for (let at = 0; at < count; at++) await scenario.expect('n2', `new${at}`, membersFrom(0, 20));
  await scenario.expectNoLeftovers();
});
