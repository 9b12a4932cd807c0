// Compares what the nodes of several data centers report with what their clients experience.

import { deepEqual, doesNotMatch, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { ConditionKind } from '../../../../../src/cluster/node/conditions/condition.ts';
import type { Extent } from '../../../../../src/cluster/node/served-requests.ts';
import {
  DEFAULT_KEYSPACE,
  type Keyspace,
  SIBLINGS_KEYSPACE,
} from '../../../../../src/dynamo/protocol/keyspace.ts';
import { DATA_CENTER_ROWS } from '../../../../../src/server/reports/metrics/data-center-metrics.ts';
import type { ProcessView } from '../../../../../src/server/reports/process-view.ts';
import { readinessOf } from '../../../../../src/server/reports/readiness.ts';
import { type DataCenterOptions, RedisDataCenters } from '../../../../cluster/data-centers.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';

const KEYS = Array.from({ length: 8 }, (_, index) => `key:${index}`);
/** Within this time, the remaining nodes have elected their leaders. */
const FAILOVER_MS = 5_000;

async function begin(options: DataCenterOptions): Promise<RedisDataCenters> {
  const sim = new RedisDataCenters(1, { storage: {}, ...options });
  await sim.start();
  return sim;
}

/** Returns the extents of the keys for which the commands of a client succeed. */
async function tryCommands(sim: RedisDataCenters, name: string) {
  const tryAll = async (build: (key: string) => string[]): Promise<Extent> => {
    const sent = KEYS.map((key) => sim.cluster.connect(name).send(...build(key)));
    const replies = await sim.world.settle(Promise.all(sent));
    const failures = replies.filter((reply) => reply instanceof ReplyError).length;
    if (failures === 0) return 'all';
    return failures === KEYS.length ? 'none' : 'some';
  };
  return {
    strings: {
      reads: await tryAll((key) => ['GET', key]),
      writes: await tryAll((key) => ['SET', key, 'value']),
    },
    majority: {
      reads: await tryAll((key) => ['HGET', `${key}:hash`, 'field']),
      writes: await tryAll((key) => ['HSET', `${key}:hash`, 'field', name]),
    },
  };
}

const EVENTUAL = { r: 1, w: 1 } as const;
const EACH_QUORUM = { w: 'each-quorum' } as const;
const FAST_WRITE = { r: 'all', w: 1 } as const;
const OUTAGES: [title: string, options: DataCenterOptions, cutOff: string[]][] = [
  ['3 + 3 without the west', {}, ['n4', 'n5', 'n6']],
  ['3 + 3 without two nodes of the east', {}, ['n1', 'n2']],
  ['3 + 3 with each-quorum, without a quorum of the east', { keyspace: EACH_QUORUM }, ['n1', 'n2']],
  [
    '2 + 2 with R = N, without a node',
    { sites: { east: 2, west: 2 }, keyspace: FAST_WRITE },
    ['n4'],
  ],
  ['3 + 2 without the west', { sites: { east: 3, west: 2 } }, ['n4', 'n5']],
  ['2 + 2 + 1 without the north', { sites: { east: 2, west: 2, north: 1 } }, ['n5']],
  ['2 + 2 + 1 without a node of the east', { sites: { east: 2, west: 2, north: 1 } }, ['n1']],
  [
    '2 + 1 with each-quorum, without the west',
    { sites: { east: 2, west: 1 }, keyspace: EACH_QUORUM },
    ['n3'],
  ],
  [
    '2 + 1 with R = W = 1, without the west',
    { sites: { east: 2, west: 1 }, keyspace: EVENTUAL },
    ['n3'],
  ],
  [
    'one data center with R = W = 1, without a node',
    { sites: { east: 3 }, keyspace: EVENTUAL },
    ['n3'],
  ],
];

for (const [title, options, cutOff] of OUTAGES) {
  test(`each node says which commands work in ${title}`, async () => {
    const sim = await begin(options);
    await tryCommands(sim, 'n1');
    await sim.converge();
    await sim.cutOff(cutOff, 'cut');
    await sim.world.runFor(FAILOVER_MS);
    for (const name of sim.cluster.names) {
      const { reads, writes, majority } = sim.node(name).served();
      const said = { strings: { reads, writes }, majority };
      deepEqual({ name, ...said }, { name, ...(await tryCommands(sim, name)) });
    }
  });
}

test('a node that serves only plain strings stays ready, and says so', async () => {
  const sim = await begin({});
  await sim.cutOff(sim.in('west'), 'cut');
  const node = sim.node('n1');
  const view = { stage: () => 'serving' as const, running: () => node };
  deepEqual(readinessOf(view), {
    isReady: true,
    stage: 'serving',
    hasQuorum: true,
    reads: 'some',
    writes: 'some',
    strings: { reads: 'all', writes: 'all' },
    majority: { reads: 'none', writes: 'none' },
    reason: undefined,
  });
  ok(readinessOf(view, ['reads']).isReady && readinessOf(view, ['writes']).isReady);
  const [refusal, away] = node.conditions();
  match(refusal?.problem ?? '', /^n1 rejects all commands that need a majority \(collections, /);
  equal(away?.kind, 'data-center-away');
});

function findCondition(sim: RedisDataCenters, name: string, kind: ConditionKind) {
  return sim
    .node(name)
    .conditions()
    .find((each) => each.kind === kind);
}

test('each data center is shown with what it serves, and what its loss would stop', async () => {
  const sim = await begin({ sites: { east: 3, west: 2 } });
  const list = (name: string) => {
    return sim
      .node(name)
      .dataCenters()
      .map(({ keyspaces, lagSeconds, loss, name, nodesUp, serves, voters }) => {
        return [name, nodesUp, keyspaces[0]?.copies, voters, lagSeconds, serves, loss.majority];
      });
  };
  deepEqual(list('n1'), [
    ['east', 3, 3, 3, 0, 'all commands', ['default']],
    ['west', 2, 2, 2, 0, 'all commands', []],
  ]);
  await sim.cutOff(['n1'], 'crash');
  deepEqual(list('n5')[1], ['west', 2, 2, 2, 0, 'all commands', ['default']]);
  await sim.cutOff(sim.in('east'), 'cut');
  deepEqual(list('n5'), [
    ['east', 0, 3, 3, 0, undefined, ['default']],
    ['west', 2, 2, 2, undefined, 'only plain strings', ['default']],
  ]);
});

test('a cluster with one data center shows none', async () => {
  const sim = await begin({ sites: { east: 3 } });
  deepEqual(sim.node('n1').dataCenters(), []);
});

test('every node knows the lag that one node has, and lists it if it lasts', async () => {
  const link = { delayMs: 20, bytesPerSecond: 100_000 };
  const sim = await begin({ sites: { east: 3, west: 1 }, link, gossip: 'wan' });
  const lagOn = (name: string) => sim.node(name).dataCenters()[1]?.lagSeconds ?? 0;
  await sim.cutOff(['n4'], 'crash');
  for (const key of KEYS) await sim.send('n1', 'SET', key, 'value');
  await sim.world.runFor(20_000);
  equal(sim.node('n2').metrics().dataCenterLinks[0]?.lagMs, 0);
  ok(lagOn('n2') >= 15 && lagOn('n2') <= 20, `${lagOn('n2')} s`);
  equal(findCondition(sim, 'n2', 'data-center-lag'), undefined, 'it is listed as away');
  await sim.world.settle(sim.cluster.start('n4'));
  await sim.world.runUntil(() => findCondition(sim, 'n2', 'data-center-lag')?.name === 'west');
  await sim.world.pollUntil(() => sim.cluster.names.every((name) => lagOn(name) === 0), 30_000);
  equal(findCondition(sim, 'n2', 'data-center-lag'), undefined);
});

test('the advice gives up all absent data centers, and names what only they had', async () => {
  const near = { ...DEFAULT_KEYSPACE, n: 5, r: 3, w: 3, copies: { east: 2, west: 2, north: 1 } };
  const far = { ...SIBLINGS_KEYSPACE, n: 2, copies: { west: 2 } };
  const sim = await begin({ sites: near.copies, cluster: { keyspaces: [near, far] } });
  await sim.cutOff([...sim.in('east'), ...sim.in('west')], 'crash');
  equal(
    findCondition(sim, 'n5', 'data-center-away')?.command,
    'kvorum data-center remove east west --lost --discard siblings --force',
  );
  const confirmation = { discard: ['siblings'], isConfirmed: true };
  await sim.world.settle(sim.node('n5').members.giveUpDataCenters(['east', 'west'], confirmation));
  equal(findCondition(sim, 'n5', 'data-center-away'), undefined);
});

test('the advice has no command that too few voters would refuse', async () => {
  const sim = await begin({ sites: { east: 3, west: 3 } });
  const lost = sim.node('n1').dataCenters()[0]?.voters === 3 ? 'east' : 'west';
  const [asked, , down] = sim.outside(lost) as [string, string, string];
  const silent = [...sim.in(lost), down].sort();
  await sim.cutOff(silent, 'crash');
  const { members } = sim.node(asked);
  const removal = members.giveUpDataCenters([lost], { isConfirmed: true });
  await rejects(sim.world.settle(removal), /too few voters respond/);
  const { advice = '', command } = findCondition(sim, asked, 'data-center-away') ?? {};
  equal(command, undefined);
  match(advice, new RegExp(`first start ${down}, .* kvorum recover --lost ${silent} --force$`));
  await sim.world.settle(members.recover(silent, { isConfirmed: true }));
  await sim.world.pollUntil(() => sim.node(asked).served().majority.writes === 'all', 30_000);
});

test('a node is replaced in its data center, and not while all of that is away', async () => {
  const sim = await begin({ sites: { east: 3, west: 2 } });
  await sim.cutOff(['n4'], 'crash');
  match(findCondition(sim, 'n1', 'down')?.advice ?? '', /--join, --dc west and --replace n4$/);
  await sim.cutOff(['n4', 'n5'], 'crash');
  doesNotMatch(findCondition(sim, 'n1', 'down')?.advice ?? '--replace', /--replace/);
});

test('a node may not stop if that leaves only plain strings', async () => {
  const keyspace = { n: 6, copies: { east: 3, west: 3 }, r: 1, w: 1 };
  const sim = await begin({ sites: { east: 3, west: 3 }, keyspace });
  const { voters } = sim.node('n1').members.report();
  const other = sim.cluster.names.find((name) => !voters.includes(name)) as string;
  const [first, second, asked] = voters as [string, string, string];
  await sim.cutOff([first, second], 'crash');
  match(sim.node(asked).members.adviceToStop(other).why ?? '', /lack a majority of the replicas/);
  await sim.bringBack([first, second], 'crash');
  await sim.converge();
  await sim.world.pollUntil(() => sim.node(asked).members.adviceToStop(other).isSafe, 30_000);
});

test('the metrics and INFO name the data centers', async () => {
  const sim = await begin({ sites: { east: 2, west: 1 } });
  await sim.cutOff(['n3'], 'cut');
  const node = sim.node('n3');
  await sim.world.runUntil(() => node.membersAlive === 1);
  const view = { running: () => node } as unknown as ProcessView;
  const read = (name: string) => {
    const row = DATA_CENTER_ROWS.find((each) => each.name === `kvorum_data_center_${name}`);
    return row?.read(view, node.metrics());
  };
  deepEqual(read('nodes_up'), { east: 0, west: 1 });
  deepEqual(read('lag_seconds'), { east: 0, west: undefined });
  const labels = { data_center: 'west', keyspace: 'default' };
  deepEqual(read('served'), [
    { ...labels, commands: 'strings', requests: 'reads', keys: 'all' },
    { ...labels, commands: 'strings', requests: 'writes', keys: 'all' },
    { ...labels, commands: 'majority', requests: 'reads', keys: 'none' },
    { ...labels, commands: 'majority', requests: 'writes', keys: 'none' },
  ]);
  match(String(await sim.send('n3', 'INFO', 'server')), /^availability_zone:west\r$/m);
});

test('a plan warns of the layout, and so does a change of the quorums of a keyspace', async () => {
  const sim = await begin({
    sites: { east: 3, west: 3 },
    keyspace: { copies: { east: 3, west: 2 }, n: 5 },
  });
  const { keyspaceChanges, members } = sim.node('n1');
  const preview = await sim.world.settle(members.preview({ capacity: { n1: 2 } }));
  match(preview.warnings.join('\n'), /^the loss of east would stop collections.*\n.*two copies/);
  const alter = async (change: Partial<Keyspace>) => {
    const define = (old: Keyspace) => ({ ...old, ...change });
    const altering = keyspaceChanges.alter('default', define, { isDryRun: true });
    return (await sim.world.settle(altering)).plan.warnings.join('\n');
  };
  equal(await alter({ order: 'key' }), '');
  match(
    await alter({ copies: { east: 3, west: 3 }, n: 6 }),
    /^the loss of east or west would stop/m,
  );
});
