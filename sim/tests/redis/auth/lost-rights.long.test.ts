// Clients whose user loses a permission while their command waits. n1 leads, the clients are
// connected to n2, and the users are changed through n3.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { COMMANDS } from '../../../../src/server/resp/command-table.ts';
import type { RedisClient, ReplyError, Value } from '../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start();
const { world } = s;

/** Gives the user all rights, and sends the commands on a new connection of that user. */
async function logIn(...commands: readonly string[]): Promise<RedisClient> {
  equal(await s.run('n3', 'ACL SETUSER ann reset on nopass ~* &* +@all'), 'OK');
  return await s.connect('n2', 'AUTH ann any', ...commands);
}

async function block(command: string) {
  const client = await logIn();
  const reply = client.send(...command.split(' '));
  await world.runFor(100);
  return { client, id: 0, reply };
}

function textOf(reply: Value | undefined): string {
  return (reply as ReplyError | null)?.text ?? `no error: ${reply}`;
}

const LIST = { write: 'RPUSH k x', count: 'LLEN k' };
const SORTED_SET = { write: 'ZADD k 1 x', count: 'ZCARD k' };
const STREAM = { write: 'XADD k 1 f v', count: 'XREADGROUP GROUP g bob STREAMS k >' };
const WAITS = [
  ['BLPOP k 0', LIST],
  ['BRPOP k 0', LIST],
  ['BLMOVE k d LEFT LEFT 0', LIST],
  ['BRPOPLPUSH k d 0', LIST],
  ['BLMPOP 0 1 k LEFT', LIST],
  ['BZPOPMIN k 0', SORTED_SET],
  ['BZPOPMAX k 0', SORTED_SET],
  ['BZMPOP 0 1 k MIN', SORTED_SET],
  ['XREAD BLOCK 0 STREAMS k $', STREAM],
  ['XREADGROUP GROUP g ann BLOCK 0 STREAMS k >', STREAM],
] as const;

test('every blocking command ends when its user loses the key, and consumes nothing', async () => {
  deepEqual(
    WAITS.map(([command]) => command.split(' ')[0]?.toLowerCase()).sort(),
    COMMANDS.flatMap(({ name, traits }) => (traits.mayBlock ? name : [])).sort(),
  );
  for (const [command, type] of WAITS) {
    if (type === STREAM) await s.run('n1', 'XGROUP CREATE k g $ MKSTREAM');
    const waiter = await block(command);
    await s.run('n3', 'ACL SETUSER ann resetkeys');
    const [, left] = await s.pipeline('n1', type.write, type.count, 'DEL k');
    match(textOf((await s.repliesOf([waiter]))[0]), /^NOPERM .*keys/, command);
    ok(left, command);
  }
});

test('a wait ends with any permission that it needs, and with no other change', async () => {
  for (const [change, expected] of [
    ['SETUSER ann -blmove', /^NOPERM .*'blmove'/],
    ['SETUSER ann resetkeys ~k', /^NOPERM .*keys/],
    ['SETUSER ann db=1', /^NOPERM .*database/],
    ['DELUSER ann', /^NOAUTH/],
    ['SETUSER ann resetkeys ~k ~d -get', /^no error: x/],
    ['SETUSER ann off', /^no error: x/],
  ] as const) {
    const waiter = await block('BLMOVE k d LEFT LEFT 0');
    await s.run('n3', `ACL ${change}`);
    await s.pipeline('n1', 'RPUSH k x', 'DEL k');
    match(textOf((await s.repliesOf([waiter]))[0]), expected, change);
  }
});

test('a change of a user is acknowledged only when the leader has dropped its waiter', async () => {
  const waiter = await block('BLPOP k 0');
  world.network.setLink('n2', 'n1', { delayMsMin: 300 });
  await s.run('n3', 'ACL SETUSER ann resetkeys');
  deepEqual(await s.pipeline('n1', 'RPUSH k x', 'RPOP k'), [1, 'x']);
  world.network.healAll();
  match(textOf((await s.repliesOf([waiter]))[0]), /^NOPERM/);
});

test('a command that waits in a pipeline is checked when it starts', async () => {
  const client = await logIn();
  const replies = Promise.all([client.send('BLPOP', 'k', 0), client.send('SET', 'behind', 1)]);
  await s.run('n3', 'ACL SETUSER ann resetkeys ~k');
  await s.run('n1', 'RPUSH k x');
  match(textOf((await world.settle(replies))[1]), /^NOPERM/);
  equal(await s.run('n1', 'EXISTS behind'), 0);
});

test('subscribers, monitors and tracking clients are disconnected', async () => {
  for (const [command, rule] of [
    ['SUBSCRIBE news', 'resetchannels'],
    ['PSUBSCRIBE __keyspace@0__:*', '-psubscribe'],
    ['SSUBSCRIBE news', 'resetchannels &other'],
    ['MONITOR', '-monitor'],
    ['CLIENT TRACKING ON BCAST', '-client|tracking'],
  ] as const) {
    const client = await logIn('HELLO 3', command);
    await s.run('n3', `ACL SETUSER ann ${rule}`);
    await world.runFor(50);
    ok(client.isClosed, command);
  }
});

test('a broadcast invalidates only the keys that the user may still access', async () => {
  const client = await logIn('HELLO 3', 'CLIENT TRACKING ON BCAST');
  for (const command of ['ACL SETUSER ann resetkeys ~own', 'SET foreign 1', 'SET own 1']) {
    await s.run('n3', command);
    await world.runFor(500);
  }
  const keys = client.pushes.flatMap(([, each]) => each);
  deepEqual([keys.includes('foreign'), keys.includes('own')], [false, true]);
  client.close();
});

test('the connection of a deleted user gets no redirected invalidations', async () => {
  const target = await logIn('HELLO 3');
  const id = await s.send(target, 'CLIENT', 'ID');
  await s.connect('n2', `CLIENT TRACKING ON BCAST REDIRECT ${id}`);
  for (const command of ['SET before 1', 'ACL DELUSER ann', 'SET after 1']) {
    await s.run('n3', command);
    await world.runFor(500);
  }
  const keys = target.pushes.flatMap(([, each]) => each);
  deepEqual([keys.includes('before'), keys.includes('after')], [true, false]);
});
