// Tests what clients see beside a disk that is read-only, failing or frozen, and when no disk can
// store a write.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ReplyError } from '../../../../src/tools/client/reply-parser.ts';
import type { Value } from '../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const RESERVED = 1_000_000;
const OPTIONS = {
  requestMs: 3_000,
  storage: { reserve: { kind: 'bytes', bytes: RESERVED } },
} as const;
/** A reply after this simulated time has waited for a timeout. */
const PROMPT_MS = 500;
const NOTICED_WITHIN_MS = 15_000;
const WRITES = [
  ['SET string v'],
  ['INCR counter'],
  ['HSET hash field v'],
  ['MULTI', 'INCR first', 'INCR second', 'INCR third', 'EXEC'],
];
const READS = [['GET string'], ['GET counter'], ['HGET hash field']];

/** Returns the reply to the last command, which must not wait for a timeout. */
async function runPromptly(scenario: QueueScenario, node: string, commands: readonly string[]) {
  const startMs = scenario.world.nowMs;
  const reply = (await scenario.pipeline(node, ...commands)).at(-1) as Value;
  const tookMs = scenario.world.nowMs - startMs;
  ok(tookMs < PROMPT_MS, `${commands} on ${node}: ${JSON.stringify(reply)} after ${tookMs} ms`);
  return reply;
}

async function assertServed(scenario: QueueScenario, nodes: readonly string[]): Promise<void> {
  for (const node of nodes) {
    for (const commands of [...WRITES, ...READS]) {
      const reply = await runPromptly(scenario, node, commands);
      ok(!(reply instanceof ReplyError), `${commands} on ${node}: ${JSON.stringify(reply)}`);
    }
  }
}

async function assertRefused(scenario: QueueScenario, writes = WRITES): Promise<void> {
  for (const node of scenario.cluster.names) {
    for (const commands of writes) {
      const reply = await runPromptly(scenario, node, commands);
      match(JSON.stringify(reply), /MISCONF Errors writing to the disk/, `${commands} on ${node}`);
    }
  }
}

function listLeaders({ cluster }: QueueScenario): string[] {
  return cluster.names.filter((name) => (cluster.node(name)?.metrics().groupsLed ?? 0) > 0);
}

function directoriesOf({ cluster, world }: QueueScenario) {
  return cluster.names.map((name) => world.node(name).directory);
}

for (const fault of ['read-only', 'failing', 'frozen'] as const) {
  test(`the cluster serves while the disk of its leader is ${fault}`, async () => {
    const scenario = await QueueScenario.start(3, OPTIONS);
    const { cluster, world } = scenario;
    const [leader = ''] = listLeaders(scenario);
    world.node(leader).directory.setFault(fault);
    const others = cluster.names.filter((name) => name !== leader);
    for (let round = 0; round < 10; round++) {
      await assertServed(scenario, others);
      await world.runFor(1_000);
    }
    // The clients of the faulty node would otherwise draw the leadership back to it.
    const elections = cluster.node(leader)?.metrics().log.electionsWon;
    for (let round = 0; round < 20; round++) {
      await assertServed(scenario, [leader]);
      await world.runFor(500);
    }
    equal(cluster.node(leader)?.metrics().log.electionsWon, elections);
    ok(!listLeaders(scenario).includes(leader));
    equal(await scenario.run(leader, 'GET counter'), '40');
  });
}

for (const fault of ['read-only', 'failing', 'frozen'] as const) {
  test(`a leader whose disk is ${fault} gives way if a command needs its sync`, async () => {
    const scenario = await QueueScenario.start(3, OPTIONS);
    const [leader = ''] = listLeaders(scenario);
    const other = scenario.cluster.names.find((name) => name !== leader) as string;
    scenario.world.node(leader).directory.setFault(fault);
    equal(await scenario.run(other, 'SET counter 1'), 'OK');
    equal(await scenario.run(other, 'INCR counter'), 2);
    await assertServed(scenario, [other]);
    ok(!listLeaders(scenario).includes(leader));
  });
}

test('idle groups elect their leaders beside a disk that has just frozen', async () => {
  let delayedCount = 0;
  for (const frozen of ['n1', 'n2', 'n3']) {
    const scenario = await QueueScenario.start(5, OPTIONS);
    const { world } = scenario;
    deepEqual(listLeaders(scenario), []);
    world.node(frozen).directory.setFault('frozen');
    const startMs = world.nowMs;
    const increments = Array.from({ length: 40 }, async (_, index) => {
      const [reply] = await scenario.startPipeline('n4', `INCR counter${index}`);
      if (world.nowMs - startMs > PROMPT_MS) delayedCount += 1;
      return reply;
    });
    deepEqual(await world.settle(Promise.all(increments)), Array(40).fill(1));
  }
  ok(delayedCount > 0, 'a member with a frozen disk has been a candidate');
});

for (const [what, freeBytes] of [
  ['less than the reserve', 0.8 * RESERVED],
  ['too little for deletes', 0.3 * RESERVED],
  ['no byte', 0],
] as const) {
  for (const size of [1, 3, 5]) {
    test(`writes are refused at once if ${size} disks have ${what} free`, async () => {
      const scenario = await QueueScenario.start(size, OPTIONS);
      const directories = directoriesOf(scenario);
      await scenario.run('n1', 'SET old v');
      for (const each of directories) each.setCapacity(each.usedBytes() + freeBytes);
      await scenario.world.runFor(3_000);
      await assertRefused(scenario);
      if (freeBytes > RESERVED / 2) equal(await scenario.run('n1', 'DEL old'), 1);
      else await assertRefused(scenario, [['DEL old']]);
      await assertRefused(scenario);
      for (const each of directories) each.setCapacity(undefined);
      await scenario.world.runFor(3_000);
      await assertServed(scenario, ['n1']);
      equal(await scenario.run('n1', 'GET counter'), '1');
    });
  }
}

test('a transaction that only reads gets a leader on disks too full for deletes', async () => {
  const scenario = await QueueScenario.start(3, OPTIONS);
  await scenario.run('n1', 'SET old v');
  for (const each of directoriesOf(scenario)) each.setCapacity(each.usedBytes() + 0.3 * RESERVED);
  await scenario.restart(listLeaders(scenario)[0] as string);
  deepEqual(await runPromptly(scenario, 'n2', ['MULTI', 'GET old', 'EXEC']), ['v']);
});

test('writes are refused at once behind an entry that the followers cannot store', async () => {
  const scenario = await QueueScenario.start(3, OPTIONS);
  const { cluster, world } = scenario;
  await scenario.run('n1', 'SET old v');
  const [leader = ''] = listLeaders(scenario);
  for (const name of cluster.names.filter((each) => each !== leader)) {
    world.node(name).directory.setCapacity(world.node(name).directory.usedBytes() + 0.3 * RESERVED);
  }
  await world.runFor(3_000);
  match(JSON.stringify(await scenario.run(leader, 'DEL old')), /indeterminate/);
  for (let round = 0; round < 10; round++) {
    await assertRefused(scenario, [['INCR counter']]);
    await world.runFor(700);
  }
});

for (const fault of ['read-only', 'failing', 'frozen'] as const) {
  for (const size of [1, 3]) {
    test(`writes are refused at once if all ${size} disks are ${fault}`, async () => {
      const scenario = await QueueScenario.start(size, OPTIONS);
      const directories = directoriesOf(scenario);
      await scenario.run('n1', 'SET old v');
      await scenario.world.runFor(2_000);
      for (const each of directories) each.setFault(fault);
      await scenario.world.runFor(NOTICED_WITHIN_MS);
      await assertRefused(scenario, [...WRITES, ['DEL old'], ...WRITES]);
      for (const each of directories) each.setFault(undefined);
      await scenario.world.runFor(NOTICED_WITHIN_MS);
      await assertServed(scenario, scenario.cluster.names);
    });
  }
}
