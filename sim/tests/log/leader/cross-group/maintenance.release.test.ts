// Migrations, flushes, expiry, eviction and rights respect an open transaction across groups.

import { deepEqual, equal, fail, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { checkPagesAtRest } from '../../../../runs/tree-run.ts';
import {
  CommitScenario,
  expectSuccess,
  textOf,
} from '../../../../scenarios/test-commit-scenario.ts';
import { membersFrom } from '../../../../scenarios/test-page-scenario.ts';

test('a slot does not move while it has an open intent', async () => {
  const scenario = await CommitScenario.begin();
  const { b, participant, world } = scenario;
  await scenario.leaveIntentOpen();
  for (const name of [participant.leader, participant.follower]) {
    await world.settle(scenario.node(participant.third).members.leave(name, { isLost: false }));
  }
  await world.runFor(8_000);
  await scenario.expectUndecided(scenario.coordinator, 'GET', b);
  equal(await scenario.run(scenario.coordinator, 'INCR', `${b}other`), 1);
  await scenario.recover();
  await scenario.until(() => {
    return [participant.leader, participant.follower].every(
      (name) => !scenario.holdersOf(b).includes(name),
    );
  });
  for (const name of [participant.leader, participant.follower]) await scenario.kill(name);
  await scenario.expectTransfers(1);
});

test('plain reads see each acknowledged transfer while its slots move', async () => {
  const scenario = await CommitScenario.begin();
  const { a, b, world } = scenario;
  await world.settle(scenario.node().members.setPartition('default', 'none'));
  const isGathered = () => scenario.holdersOf(a).join() === scenario.holdersOf(b).join();
  let count = 0;
  while (!isGathered()) {
    expectSuccess(await world.settle(scenario.transfer()));
    await scenario.expectTransfers(++count);
    await world.runFor(10);
    ok(count < 300, 'the migration ends');
  }
  ok(count >= 10, `${count} transfers`);
});

test('only plain reads see half of an unacknowledged transfer while its slot moves', async () => {
  const scenario = await CommitScenario.begin();
  const { a, b, coordinator, participant, world } = scenario;
  for (const name of [participant.leader, participant.follower]) {
    await world.settle(scenario.node(participant.third).members.leave(name, { isLost: false }));
  }
  // An open intent lets the migration advance by one stage. In the last of these stages, reads go
  // to the new group, which has no mark. edge-cases.md lists this exception.
  for (let count = 1; count <= 6; count++) {
    const reply = scenario.transfer();
    await scenario.hold('commit', 'inquire');
    await world.runFor(4_000);
    equal(await scenario.run(coordinator, 'GET', a), String(10 - count));
    if ((await scenario.run(coordinator, 'GET', b)) === String(10 + count - 1)) {
      match(textOf(await world.settle(reply)), /INDETERMINATE/);
      const reading = scenario.request(coordinator, [['MULTI'], ['GET', a], ['GET', b], ['EXEC']]);
      ok((await world.settle(reading)) instanceof ReplyError);
      await scenario.recover();
      const balances = [String(10 - count), String(10 + count)];
      deepEqual(await scenario.run(coordinator, 'MGET', a, b), balances);
      return;
    }
    scenario.release();
    await world.runUntil(() => scenario.countOpen() === 0);
  }
  fail('no read has reached the new group before the commit');
});

test('a flush erases the writes of an open intent', async () => {
  const scenario = await CommitScenario.begin();
  await scenario.leaveIntentOpen();
  equal(await scenario.run(scenario.participant.third, 'FLUSHDB'), 'OK');
  await scenario.recover();
  deepEqual(await scenario.run('n1', 'KEYS', '*'), []);
});

test('a transaction that is undecided at a flush runs again after it', async () => {
  const scenario = await CommitScenario.begin();
  const reply = scenario.transfer();
  await scenario.hold('decide');
  equal(await scenario.run(scenario.participant.third, 'FLUSHDB'), 'OK');
  await scenario.recover();
  deepEqual(await scenario.world.settle(reply), [-1, 1, 'OK']);
  deepEqual(await scenario.run('n1', 'MGET', scenario.a, scenario.b), ['-1', '1']);
});

test('a flush by deletion does not miss a key that an open intent creates', async () => {
  const scenario = await CommitScenario.begin();
  const { b, coordinator, home } = scenario;
  await scenario.kill(home.follower);
  await scenario.leaveIntentOpen([['SET', `${b}new`, 1]]);
  await scenario.expectUndecided(coordinator, 'FLUSHDB');
  await scenario.recover();
  equal(await scenario.run(coordinator, 'FLUSHDB'), 'OK');
  deepEqual(await scenario.run(coordinator, 'KEYS', '*'), []);
});

test('SWAPDB takes an open intent along', async () => {
  const scenario = await CommitScenario.begin();
  const { a, b } = scenario;
  await scenario.leaveIntentOpen();
  equal(await scenario.send('n1', 'SWAPDB', 0, 2), 'OK');
  deepEqual(await scenario.sendIn('0', 'n1', 'MGET', a, b), [null, null]);
  await scenario.recover();
  deepEqual(await scenario.sendIn('0', 'n1', 'MGET', a, b), [null, null]);
  deepEqual(await scenario.sendIn('2', 'n1', 'MGET', a, b), ['9', '11']);
});

test('the intent of a dropped keyspace writes nothing into its successor', async () => {
  const scenario = await CommitScenario.begin();
  await scenario.create('first', { number: 20 });
  await scenario.use('first');
  await scenario.leaveIntentOpen();
  await scenario.drop('first');
  await scenario.world.runFor(8_000);
  await scenario.recover();
  await scenario.untilAtRest();
  await scenario.create('second', { number: 20 });
  deepEqual(await scenario.sendIn('second', 'n1', 'KEYS', '*'), []);
});

test('keys, fields and pages outlast an expiry that an open intent removes', async () => {
  const scenario = await CommitScenario.begin();
  const { b, participant, world } = scenario;
  const run = scenario.run.bind(scenario, participant.leader);
  const members = membersFrom(0, 100);
  for (const owner of ['kept', 'other']) {
    expectSuccess(await run('SET', `${b}${owner}-string`, 'value', 'PX', 500));
    expectSuccess(await run('RPUSH', `${b}${owner}-list`, ...members));
    expectSuccess(await run('PEXPIRE', `${b}${owner}-list`, 500));
    expectSuccess(await run('HSETEX', `${b}${owner}-hash`, 'PX', 500, 'FIELDS', 1, 'field', 1));
  }
  const pageCount = (await scenario.readDisk(participant.leader)).pages.size;
  await scenario.leaveIntentOpen([
    ['PERSIST', `${b}kept-string`],
    ['PERSIST', `${b}kept-list`],
    ['HPERSIST', `${b}kept-hash`, 'FIELDS', 1, 'field'],
    ['RPUSH', `${b}new-list`, ...members],
    ['SET', `${b}brief`, 'value', 'PX', 500],
  ]);
  await world.runFor(10_000);
  // The sweeper and the expiry of fields have gone on with the other keys.
  const { objects, pages } = await scenario.readDisk(participant.leader);
  const kept = [...pages.values()].filter(({ siblings }) => !siblings[0]?.isTombstone);
  equal(kept.length, pageCount / 2);
  ok(objects.get(`0/${b}other-hash`)?.siblings[0]?.isTombstone);
  await scenario.recover();
  deepEqual(await run('MGET', `${b}kept-string`, `${b}brief`), ['value', null]);
  deepEqual(await run('LRANGE', `${b}kept-list`, 0, -1), members);
  deepEqual(await run('LRANGE', `${b}new-list`, 0, -1), members);
  equal(await run('HGET', `${b}kept-hash`, 'field'), '1');
  deepEqual(await checkPagesAtRest(scenario.cluster, 20_000), []);
});

test('eviction goes on, and does not take a key that an open intent makes persistent', async () => {
  const scenario = await CommitScenario.begin();
  const { b, participant, world } = scenario;
  const run = scenario.run.bind(scenario, participant.leader);
  const members = membersFrom(0, 100);
  expectSuccess(await run('SET', `${b}string`, 'value', 'EX', 1_000));
  expectSuccess(await run('RPUSH', `${b}list`, ...members));
  expectSuccess(await run('EXPIRE', `${b}list`, 1_000));
  expectSuccess(await run('SET', `${b}other`, 'value', 'EX', 2_000));
  await scenario.leaveIntentOpen([
    ['PERSIST', `${b}string`],
    ['PERSIST', `${b}list`],
  ]);
  equal(await run('CONFIG', 'SET', 'maxmemory-policy', 'volatile-ttl', 'maxmemory', 100), 'OK');
  await world.runFor(5_000);
  equal(await run('GET', `${b}other`), null);
  await scenario.recover();
  equal(await run('GET', `${b}string`), 'value');
  deepEqual(await run('LRANGE', `${b}list`, 0, -1), members);
  match(textOf(await world.settle(scenario.transfer())), /OOM|EXECABORT/);
  await scenario.expectTransfers(1);
});

test('a transaction counts as a use of the keys that it reads in other groups', async () => {
  const scenario = await CommitScenario.begin();
  const { a, b, coordinator, participant, world } = scenario;
  const run = scenario.run.bind(scenario, participant.leader);
  equal(await run('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru', 'maxmemory', '1mb'), 'OK');
  equal(await run('MSET', `${b}computed`, 1, `${b}unused`, 1), 'OK');
  await world.runFor(6_000);
  const script = "return redis.call('MGET', KEYS[1], KEYS[2], KEYS[2] .. 'computed')";
  deepEqual(await scenario.run(coordinator, 'EVAL', script, 2, a, b), ['10', '10', '1']);
  await world.runFor(1_500);
  const isIdle = async (key: string) => Number(await run('OBJECT', 'IDLETIME', key)) > 4;
  equal(await isIdle(b), false);
  equal(await isIdle(`${b}computed`), false);
  equal(await isIdle(`${b}unused`), true);
});

test('a script reaches no key of another group without the right to it', async () => {
  const scenario = await CommitScenario.begin();
  const { a, b, coordinator, world } = scenario;
  const rules = ['on', 'nopass', '+@all', `~${a}*`, `%R~${b}`];
  equal(await scenario.run(coordinator, 'ACL', 'SETUSER', 'reader', ...rules), 'OK');
  await world.runFor(500);
  const client = await scenario.connect(coordinator, 'AUTH reader any');
  const script = "redis.call('GET', KEYS[1]) return redis.call(ARGV[1], ARGV[2])";
  const call = (name: string, key: string) =>
    scenario.send(client, 'EVAL', script, 1, a, name, key);
  equal(await call('GET', b), '10');
  match(textOf(await call('INCR', b)), /can't access/);
  match(textOf(await call('GET', `${b}secret`)), /can't access/);
  match(textOf(await scenario.send(client, 'RENAME', a, b)), /NOPERM/);
  await scenario.expectTransfers(0);
});
