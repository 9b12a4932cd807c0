// Tests the nodes in the role of Redis Sentinels. test/clients/sentinel.long.test.ts runs real
// clients.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import type { RedisClient, ReplyError } from './redis-client.ts';
import { RedisScenario } from './test-scenario.ts';

type Fields = Readonly<Record<string, string>>;

/** Returns the host and port that a node names as the master, separated by a space. */
async function masterOf(s: RedisScenario, node: string): Promise<string | undefined> {
  const reply = await s.send(node, 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'any');
  return (reply as string[] | null)?.join(' ');
}

/** Returns the channel and the text of each message since the previous call. */
function takeMessages({ pushes }: RedisClient): string[] {
  return pushes.splice(0).map((push) => push.slice(-2).join(' '));
}

test('all nodes name the same master, and announce its failure and its return', async () => {
  const s = await RedisScenario.begin({ server: { sentinelNames: ['jobs'] } });
  const first = await masterOf(s, 'n1');
  equal(await masterOf(s, 'n2'), first);
  const asked = await s.connect('n2', 'HELLO 3', 'PSUBSCRIBE *');
  const unasked = await s.connect('n3', 'SUBSCRIBE +switch-master');
  const describe = async (...words: string[]) => {
    const all = [await s.send(asked, 'SENTINEL', ...words)].flat() as Fields[];
    return all.map(({ ip, port, flags }) => `${ip} ${port} ${flags}`).sort();
  };
  deepEqual(await describe('MASTER', 'any'), [`${first} master`]);
  const [listed] = (await s.send(asked, 'SENTINEL', 'MASTERS')) as Fields[];
  deepEqual([listed?.name, listed?.['num-other-sentinels']], ['jobs', '2']);
  await s.world.runFor(1_000);

  s.cluster.crash('n1');
  await s.world.runFor(10_000);
  const second = await masterOf(s, 'n2');
  equal(await masterOf(s, 'n3'), second);
  const switched = `+switch-master jobs ${first} ${second}`;
  deepEqual(takeMessages(asked), [`+sdown master jobs ${first}`, switched]);
  deepEqual(takeMessages(unasked), [switched]);
  match(
    `${await describe('REPLICAS', 'any')}`,
    RegExp(`^${first} s_down,slave.*,\\S+ \\d+ slave$`),
  );
  match(`${await describe('SENTINELS', 'any')}`, RegExp(`^${first} s_down,.*,\\S+ \\d+ sentinel$`));

  await s.world.settle(s.cluster.start('n1'));
  await s.world.runFor(3_000);
  const [back, ...others] = takeMessages(asked);
  equal(back, `+switch-master jobs ${second} ${first}`);
  match(`${others}`, RegExp(`^\\+slave slave \\S+ ${second} @ jobs ${first}$`));
});

test('a node that is cut off names no master, and is silent unless Sentinel is used', async () => {
  const s = await RedisScenario.begin();
  const first = await masterOf(s, 'n1');
  const inside = await s.connect('n1', 'HELLO 3', 'PSUBSCRIBE *');
  const application = await s.connect('n3', 'PSUBSCRIBE *');
  s.world.network.isolate('n1');
  await s.world.runFor(10_000);
  equal(await masterOf(s, 'n1'), undefined);
  match(((await s.send('n1', 'SENTINEL', 'MASTER', 'any')) as ReplyError).text, /another sentinel/);
  const [listed] = (await s.send(inside, 'SENTINEL', 'MASTERS')) as Fields[];
  equal(listed?.flags, 's_down,o_down,master');
  deepEqual(takeMessages(inside), [`+sdown master mymaster ${first}`]);
  deepEqual(takeMessages(application), []);
  s.world.network.rejoin('n1');
  await s.world.runFor(10_000);
  equal(await masterOf(s, 'n1'), first);
});

test('only the ready check of ioredis on a listed replica gets no role from INFO', async () => {
  const s = await RedisScenario.begin();
  const rolesOf = async (node: string, library: string) => {
    const client = await s.connect(node, `CLIENT SETINFO LIB-NAME ${library}`);
    const texts = [await s.send(client, 'INFO'), await s.send(client, 'INFO')];
    return texts.map((text) => /^role:(\w+)/m.exec(`${text}`)?.[1]);
  };
  deepEqual(await rolesOf('n2', 'ioredis'), [undefined, 'master']);
  deepEqual(await rolesOf('n1', 'ioredis'), ['master', 'master']);
  deepEqual(await rolesOf('n2', 'redis-py'), ['master', 'master']);
});
