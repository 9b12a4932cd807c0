// WATCH and EXEC as a compare-and-set.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import {
  ACTIVE_ACTIVE,
  DEFAULT_KEYSPACE,
  SIBLINGS_KEYSPACE,
} from '../../../../src/dynamo/protocol/keyspace.ts';
import { loseRequests } from '../../../cluster/led-group.ts';
import { PageScenario } from '../../../scenarios/test-page-scenario.ts';
import { PartitionScenario } from '../../../scenarios/test-partition-scenario.ts';

test('a GET never returns an older value than the WATCH before it has seen', async () => {
  const scenario = await PartitionScenario.start(4);
  const { cluster, world } = scenario;
  const primaries = cluster.holders('0/k') as [string, string, string];
  const [leader, follower] = primaries;
  const outsider = cluster.names.find((name) => !primaries.includes(name)) as string;
  const [writer, client] = [await scenario.connect(leader), await scenario.connect(outsider)];
  equal(await scenario.send(writer, 'APPEND', 'k', 'a'), 1);
  await world.runFor(100);
  // The followers store the next entry, but learn of its commit neither by the log nor by repair.
  let [isLosing, reader] = [true, leader];
  loseRequests(world, (request, from, to) => {
    if (!isLosing) return false;
    if (from === outsider) return request.kind.startsWith('coordinate') && to !== reader;
    if (request.kind === 'log-append') return request.entries.length === 0;
    return request.kind.startsWith('store') || (from === reader && to === leader);
  });
  const appending = writer.send('APPEND', 'k', 'bc');
  await world.runFor(10);
  world.after(400, 'the links recover', () => {
    isLosing = false;
  });
  equal(await scenario.send(client, 'WATCH', 'k'), 'OK');
  reader = follower;
  const value = await scenario.send(client, 'GET', 'k');
  equal(await world.settle(appending), 3);
  await scenario.send(client, 'MULTI');
  await scenario.send(client, 'SET', 'k', `${value}d`);
  const isCommitted = (await scenario.send(client, 'EXEC')) !== null;
  equal(String(await scenario.send(client, 'GET', 'k')), isCommitted ? 'abcd' : 'abc');
});

const CREATING_AND_DELETING = [
  ['SET k 1', 'DEL k'],
  ['RPUSH k 1', 'LPOP k'],
  ['HSET k field 1', 'HDEL k field'],
  ['SET k 1', 'PEXPIRE k 0'],
  ['SET k 1', 'RENAME k other'],
  ['SET k 1', 'DEL k', 'MSET {a} 1 {b} 1 {c} 1 {d} 1'],
];

test('WATCH notices a key that one transaction creates and deletes', async () => {
  const keyspaces = [
    DEFAULT_KEYSPACE,
    SIBLINGS_KEYSPACE,
    { ...DEFAULT_KEYSPACE, name: 'locks', number: 2 as KeyspaceNumber, isLinearizable: true },
    { ...DEFAULT_KEYSPACE, name: 'active', number: 3 as KeyspaceNumber, ...ACTIVE_ACTIVE },
  ];
  const scenario = await PageScenario.begin(6, { keyspaces });
  for (const { name } of keyspaces) {
    for (const [index, lines] of CREATING_AND_DELETING.entries()) {
      const key = `k${index}`;
      const commands = lines.map((line) => line.replace(' k', ` ${key}`).split(' '));
      const watcher = scenario.cluster.connect('n2');
      const send = (line: string) => scenario.world.settle(watcher.send(...line.split(' ')));
      for (const line of [`SELECT ${name}`, `WATCH ${key}`, 'MULTI', 'SET result 1'])
        await send(line);
      await scenario.sendAll('n1', [['SELECT', name], ['MULTI'], ...commands, ['EXEC']]);
      equal(await send('EXEC'), null, `${lines} in ${name}`);
    }
  }
});
