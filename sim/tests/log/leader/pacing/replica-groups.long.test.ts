// What requests cost on more nodes than replicas, where a node belongs to many replica groups.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { HELD_MS_MAX } from '../../../../../src/log/leader/leadership/held-commit.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { type Cost, CostScenario } from '../../../../scenarios/test-cost-scenario.ts';

const STEP_MS = 10;

const scenarios = new Map<number, CostScenario>();
const scenarioOf = (size: number) => scenarios.get(size) as CostScenario;

/** With the same delays everywhere, the replies to the requests of a tick arrive in one tick. */
function removeJitter({ cluster, world }: CostScenario, delayMsMin: number, syncMs: number): void {
  world.network.setQuality({ delayMsMin, delayMsMean: 0, tailChance: 0 });
  for (const name of cluster.names) {
    const { directory } = world.node(name);
    directory.randomLatencyMs = (meanMs) => meanMs;
    directory.setPace({ readMs: 0, appendMs: 0, syncMs });
  }
}

/** n1 leads all its groups, and receives a plain and a logged write for each in one tick. */
async function costOfTick(s: CostScenario) {
  const keys = s.oneOfEachGroup(s.keysWhere((primaries) => primaries.includes('n1')));
  const peers = new Set(keys.flatMap((key) => s.primaries.get(key) ?? [])).size - 1;
  const client = s.cluster.connect('n1');
  const write = async (round: number) => {
    const commands = keys.flatMap((key) => [
      ['SET', `{${key}}${round}`, 'value'],
      ['DEL', `{${key}}${round - 1}`],
    ]);
    const replies = await s.world.settle(client.sendTogether(commands));
    ok(replies.every((reply) => !(reply instanceof ReplyError)));
    await s.world.runFor(300);
  };
  for (const round of [1, 2]) await write(round);
  const { frames, syncs } = (await s.costsOf(() => write(3))).get('n1') as Cost;
  return { groups: keys.length, framesPerPeer: frames / peers, syncs };
}

/** `#` stands for a key. Each command begins with the string #, the hash #h and the list #l. */
const COMMANDS = [
  ...['GET #', 'MGET # #h', 'EXISTS #h', 'TTL #h', 'TYPE #l', 'STRLEN #', 'SET # v', 'MSET # v'],
  ...['SET # v GET', 'DEL #', 'EXPIRE #h 9', 'INCR #', 'SETBIT # 1 1', 'HSET #h f v', 'HGET #h f'],
  ...['BLPOP #l 1', 'ZADD #z 1 m', 'XADD #x * f v', 'WATCH #', 'MULTI;INCR #;EXEC'],
  ...['RENAME #h #2', 'COPY # #2', 'COPY #h #2', 'LMOVE #l #2 LEFT LEFT', 'SORT #l ALPHA'],
  ...['MSETNX #2 v #3 v', 'GETDEL #', 'GETEX # EX 9', 'DUMP #h', 'OBJECT ENCODING #h'],
  ...['PFADD #p m', 'BITOP OR #2 #', 'SUNIONSTORE #2 #3', 'HSCAN #h 0', 'HEXPIRE #h 9 FIELDS 1 f'],
  ...['UNLINK # #h', 'TOUCH #', 'MEMORY USAGE #h', 'LCS # #2', 'PERSIST #', 'SET # v NX'],
  "EVAL return(redis.call('INCR',KEYS[1])) 1 #",
];

describe('in clusters of 3 to 48 nodes', () => {
  before(async () => {
    // With this order, one connection can give all groups work in the same tick.
    const keyspace = { ...DEFAULT_KEYSPACE, order: 'key' } as const;
    for (const size of [3, 6, 12, 48]) {
      scenarios.set(size, await CostScenario.start(size, { keyspace }));
    }
  });
  after(() => scenarios.clear());

  test('a tick costs one frame for each peer and step, however many groups have work', async () => {
    for (const [size, s] of scenarios) {
      removeJitter(s, 0.1, 0.3);
      const cost = await costOfTick(s);
      const report = `${size} nodes: ${JSON.stringify(cost)}`;
      ok(size === 3 || cost.groups >= Math.min(size, 40), report);
      // The steps are the plain writes, the check, the append, the commit and the settlement. A
      // simulated tick is only a microsecond long, so a step sometimes falls into two ticks.
      ok(cost.framesPerPeer <= 7 && cost.syncs <= 7, report);
    }
  });

  test('idle groups send and sync nothing', async () => {
    const totalOf = async (s: CostScenario, kind: keyof Cost) => {
      const costs = await s.costsOf(() => s.world.runFor(600));
      return [...costs.values()].reduce((sum, cost) => sum + cost[kind], 0);
    };
    for (const [size, s] of scenarios) equal(await totalOf(s, 'frames'), 0, `${size} nodes`);
    // A node stores the disk state of each peer that has written, when gossip brings it.
    await scenarioOf(12).world.runFor(5_000);
    equal(await totalOf(scenarioOf(12), 'syncs'), 0);
  });

  test('a group without a leader is led by the owner of the slot that is used first', async () => {
    const s = scenarioOf(12);
    const keys = s.oneOfEachGroup(s.keysWhere((primaries) => !primaries.includes('n1')));
    const ledBy = (name: string) => s.cluster.node(name)?.metrics().groupsLed ?? 0;
    const expected = s.cluster.names.map((name) => {
      return ledBy(name) + keys.filter((key) => s.primaries.get(key)?.[0] === name).length;
    });
    await s.world.settle(Promise.all(keys.map((key) => s.cluster.connect('n1').send('INCR', key))));
    deepEqual(s.cluster.names.map(ledBy), expected);
  });

  test('a command takes at most one more round trip on a node without a replica', async () => {
    const s = scenarioOf(6);
    const [tag] = s.keysWhere((primaries) => !primaries.includes('n1')) as [string];
    const leader = s.primaries.get(tag)?.[0] as string;
    removeJitter(s, STEP_MS / 2, 0);
    let keyCount = 0;
    const countRoundTrips = async (name: string, command: string) => {
      const key = `{${tag}}${keyCount++}`;
      const client = s.cluster.connect(name);
      const send = (commands: string) => {
        const words = commands.split(';').map((each) => each.replaceAll('#', key).split(' '));
        return s.world.settle(client.sendTogether(words));
      };
      await send('SET # 1;HSET #h f 1;RPUSH #l a');
      // The members apply these writes, even if the leader holds their commit.
      await s.world.runFor(3 * STEP_MS + HELD_MS_MAX.sparse);
      const fromMs = s.world.nowMs;
      for (const reply of await send(command)) ok(!(reply instanceof ReplyError), command);
      return Math.round((s.world.nowMs - fromMs) / STEP_MS);
    };
    const costly: string[] = [];
    for (const command of COMMANDS) {
      const onLeader = await countRoundTrips(leader, command);
      const elsewhere = await countRoundTrips('n1', command);
      if (elsewhere > onLeader + 1) costly.push(`${command}: ${elsewhere} against ${onLeader}`);
    }
    deepEqual(costly, []);
  });

  test('commands that involve every node work on 48 nodes', async () => {
    const s = scenarioOf(48);
    for (const name of s.cluster.names)
      await s.connect(name, 'CLIENT SETNAME all', 'SUBSCRIBE news');
    equal(await s.send('n1', 'PUBLISH', 'news', 'hello'), 48);
    equal(String(await s.send('n1', 'CLIENT', 'LIST')).match(/ name=all /g)?.length, 48);
    const digest = String(await s.send('n1', 'SCRIPT', 'LOAD', 'return 1'));
    equal(await s.send('n48', 'EVALSHA', digest, '0'), 1);
    equal(await s.send('n1', 'FLUSHALL'), 'OK');
    equal(await s.send('n1', 'MSET', 'a', '1', 'b', '2'), 'OK');
    equal(await s.send('n2', 'DBSIZE'), 2);
    deepEqual(((await s.send('n3', 'KEYS', '*')) as unknown[]).map(String).sort(), ['a', 'b']);
  });
});
