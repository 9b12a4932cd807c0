// WATCH, GET and EXEC as a compare-and-set, while a logged write is only in its leader's copy.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { loseRequests } from '../../../cluster/led-group.ts';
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
