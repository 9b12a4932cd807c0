// Tests by counts that a change of the topology does not visit the slots of unchanged keyspaces.

import { equal, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { SLOT_COUNT } from '../../../../../../src/base/ids.ts';
import { SlotLedger } from '../../../../../../src/cluster/keyspace/eviction/slot-ledger.ts';
import { PlacedTopology } from '../../../../../../src/cluster/topology/placed-topology.ts';
import { DeadSlots } from '../../../../../../src/dynamo/replication/replica/expiry/dead-slots.ts';
import { LogStructuredEngine } from '../../../../../../src/parts/storage/log-structured-engine.ts';
import { KeyspaceScenario } from '../../../../../scenarios/test-keyspace-scenario.ts';

const KEYSPACES = 12;
const KEYS = 20;
/** Work for each span of slots stays far below this, and one pass over all slots far above. */
const VISITS_MAX = SLOT_COUNT / 4;

async function startWithKeyspaces(): Promise<KeyspaceScenario> {
  const s = await KeyspaceScenario.start(3, { antiEntropyMs: 600_000, purgePauseMs: 600_000 });
  for (let number = 0; number < KEYSPACES; number++) {
    await s.create(`tenant${number}`, { maxmemory: '100mb', 'maxmemory-policy': 'allkeys-lru' });
    const client = await s.connect('n1', `SELECT tenant${number}`, 'HSET hash field 1');
    const commands = Array.from({ length: KEYS }, (_, key) => ['SET', key, 'v', 'EX', 86_400]);
    await s.world.settle(client.sendTogether(commands));
  }
  await s.world.runFor(2_000);
  return s;
}

/** Counts each call of a method as `weight` visits of a slot, until the end of the test. */
function countVisits(t: TestContext) {
  const visits = { count: 0 };
  const watch = <T extends object>(prototype: T, name: keyof T, weight = 1) => {
    const original = prototype[name] as (...args: unknown[]) => unknown;
    prototype[name] = function (this: T, ...args: unknown[]) {
      visits.count += weight;
      return original.apply(this, args);
    } as T[keyof T];
    t.after(() => {
      prototype[name] = original as T[keyof T];
    });
  };
  watch(PlacedTopology.prototype, 'primaries');
  watch(LogStructuredEngine.prototype, 'countOf');
  watch(SlotLedger.prototype, 'isDue');
  watch(DeadSlots.prototype, 'all', KEYSPACES * SLOT_COUNT);
  watch(DeadSlots.prototype, 'allIn', SLOT_COUNT);
  return visits;
}

/** Returns the number of keys with an expiry that the nodes report for the first new keyspace. */
async function countExpiring(s: KeyspaceScenario): Promise<number> {
  let count = 0;
  for (const { name } of s.node().cluster.status().members) {
    const info = String(await s.send(name, 'INFO', 'keyspace'));
    count += Number(/expires=(\d+)/.exec(info)?.[1] ?? 0);
  }
  return count;
}

test('changes of users and keyspaces do not visit the slots of other keyspaces', async (t) => {
  const s = await startWithKeyspaces();
  const visits = countVisits(t);
  const changes = {
    user: () => s.send('n1', 'ACL', 'SETUSER', 'reader'),
    create: () => s.create('added', { maxmemory: '1mb' }),
    alter: () => s.alter('added', { ttl: '1h' }),
    drop: () => s.drop('added').then(() => s.untilAtRest()),
  };
  for (const [name, change] of Object.entries(changes)) {
    const { epoch } = s.node().topology;
    visits.count = 0;
    await change();
    await s.world.runFor(1_000);
    const epochs = s.node().topology.epoch - epoch;
    const each = Math.round(visits.count / epochs / KEYSPACES / s.cluster.names.length);
    t.diagnostic(`${name}: ${each} visits for each keyspace, node and epoch`);
    ok(each < VISITS_MAX, `${name}: ${each} visits`);
  }
});

test('the counts of expiring keys outlast a change of keyspaces, and follow a join', async () => {
  const s = await startWithKeyspaces();
  await countExpiring(s);
  await s.world.runFor(1_000);
  equal(await countExpiring(s), KEYS);
  await s.create('added');
  equal(await countExpiring(s), KEYS);
  await s.sendIn('tenant0', 'n2', 'PERSIST', 0);
  await s.world.runFor(1_000);
  equal(await countExpiring(s), KEYS - 1);

  ok(await s.world.settle(s.cluster.join('n4')));
  await s.until(() => s.node().topology.slotCounts.every((count) => count > 0));
  await s.untilAtRest();
  await s.world.runFor(2_000);
  await countExpiring(s);
  await s.world.runFor(2_000);
  equal(await countExpiring(s), KEYS - 1);
});
