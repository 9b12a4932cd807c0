// An expiry is a change for `IF unchanged`, although it is not a write.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import type { RedisClient, Value, Word } from '../../../cluster/redis-client.ts';
import { RedisScenario } from '../../../scenarios/test-scenario.ts';

const TTL_MS = 1_000;
const LOCKS = {
  ...DEFAULT_KEYSPACE,
  name: 'locks',
  number: 2 as KeyspaceNumber,
  isLinearizable: true,
};
const KEYSPACES = [DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE, LOCKS];

function fieldOf(reply: Value, name: string): Value {
  const fields = reply as Value[];
  return fields[fields.map(String).indexOf(name) + 1] as Value;
}

/** Returns the commands of a client, each of which resolves with one field of its reply. */
function commandsOf(scenario: RedisScenario, client: RedisClient) {
  const ask = async (field: string, ...words: readonly Word[]) => {
    return String(fieldOf(await scenario.send(client, ...words), field));
  };
  return {
    contextAfter: (...words: readonly Word[]) => ask('context', ...words),
    putIfUnchanged: async (key: string, context: string) => {
      return (
        (await ask('applied', 'KV.PUT', key, 'new', 'CONTEXT', context, 'IF', 'unchanged')) === '1'
      );
    },
  };
}

test('a context from before an expiry fails, and a context from after it succeeds', async () => {
  const scenario = await RedisScenario.begin({ keyspaces: KEYSPACES });
  for (const { name } of KEYSPACES) {
    const client = await scenario.connect('n2', `SELECT ${name}`);
    const { contextAfter, putIfUnchanged } = commandsOf(scenario, client);
    const written = await contextAfter('KV.PUT', 'k', 'old', 'TTL', TTL_MS);
    const read = await contextAfter('KV.GET', 'k');
    const renewed = await contextAfter('KV.PUT', 'renewed', 'old', 'TTL', TTL_MS);
    equal(await putIfUnchanged('renewed', renewed), true, name);
    await scenario.world.runFor(TTL_MS + 100);
    deepEqual(
      [await putIfUnchanged('k', written), await putIfUnchanged('k', read)],
      [false, false],
      name,
    );
    equal(await scenario.send(client, 'GET', 'k'), null, name);
    equal(await putIfUnchanged('k', await contextAfter('KV.GET', 'k')), true, name);
    equal(await putIfUnchanged('k', await contextAfter('KV.DEL', 'k')), true, name);
    equal(await putIfUnchanged('absent', await contextAfter('KV.GET', 'absent')), true, name);
  }
});

test('the expiry of one of two siblings is a change', async () => {
  const scenario = await RedisScenario.begin({ keyspaces: KEYSPACES });
  const client = await scenario.connect('n1', `SELECT ${SIBLINGS_KEYSPACE.name}`);
  const { contextAfter, putIfUnchanged } = commandsOf(scenario, client);
  const absent = await contextAfter('KV.GET', 'k');
  await contextAfter('KV.PUT', 'k', 'lasting', 'CONTEXT', absent);
  await contextAfter('KV.PUT', 'k', 'brief', 'CONTEXT', absent, 'TTL', TTL_MS);
  const both = await contextAfter('KV.GET', 'k');
  await scenario.world.runFor(TTL_MS + 100);
  equal(await putIfUnchanged('k', both), false);
  equal(await putIfUnchanged('k', await contextAfter('KV.GET', 'k')), true);
});

test('a context fails after its expired value was purged', async () => {
  const scenario = await RedisScenario.begin();
  const client = await scenario.connect('n1');
  const { contextAfter, putIfUnchanged } = commandsOf(scenario, client);
  const context = await contextAfter('KV.PUT', 'k', 'old', 'TTL', TTL_MS);
  const isStored = async () =>
    /expired/.test(String(await scenario.send(client, 'KV.EXPLAIN', 'k')));
  await scenario.world.runFor(TTL_MS + 100);
  equal(await isStored(), true);
  for (let round = 0; round < 60 && (await isStored()); round++)
    await scenario.world.runFor(10_000);
  equal(await isStored(), false);
  equal(await putIfUnchanged('k', context), false);
});
