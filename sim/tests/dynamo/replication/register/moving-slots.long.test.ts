// Each key stays linearizable and available while its slot moves. When the first node switches to
// the new primaries, the links to two of the old primaries become slow. These two then form a
// majority of the old primaries that does not know of the switch.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { PlacedTopology } from '../../../../../src/cluster/topology/placed-topology.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { findAnomaly } from '../../../../../test/support/key-races/key-history.ts';
import { KEY_RACES, recordRace } from '../../../../../test/support/key-races/key-races.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import { ReplyError, type Word } from '../../../../cluster/redis-client.ts';
import { SimulatedTarget } from '../../../../cluster/simulated-target.ts';
import { KeyspaceScenario } from '../../../../scenarios/test-keyspace-scenario.ts';

const FAR_MS = 30;
/** Enough for a request that needs no slow link. */
const STEP_MS = 5;
const OPERATIONS_PER_RACE = 30;
const RACES = ['SETs beside GET', 'SETs beside INCR', 'INCRs beside GET', 'pipelined SETs'];

type Command = (key: string) => Word[];

/** Each write stores 1 in a new key. */
const WRITES: Readonly<Record<string, Command>> = {
  'a batched put': (key) => ['SET', key, 1],
  'an unbatched put': (key) => ['KV.PUT', key, 1, 'W', 2],
  'a logged write': (key) => ['INCR', key],
};
const READS: Readonly<Record<string, Command>> = {
  'a plain read': (key) => ['GET', key],
  'a read of the leader': (key) => ['SET', key, 0, 'IFEQ', 'nothing', 'GET'],
};

interface Switch {
  /** A new primary that has switched. */
  readonly early: string;
  /** Two old primaries that have not. */
  readonly late: readonly string[];
  /** Their keys have these primaries. */
  readonly tag: string;
}

const s = await KeyspaceScenario.start(5);
const { cluster, world } = s;

function primariesOf(topology: PlacedTopology, key: string): string[] {
  const slot = slotOf(Buffer.from(key));
  const primaries = topology.primaries(topology.keyspace(LATEST, slot), slot);
  return primaries.map((member) => topology.members[member]!.name);
}

/** Returns the switched slot that has the fewest late nodes among its new primaries, if any. */
function findSwitchedSlot(before: PlacedTopology, after: PlacedTopology) {
  const slots = Array.from({ length: 100 }, (_, index) => `{${index}}`).flatMap((tag) => {
    const old = primariesOf(before, tag);
    const current = primariesOf(after, tag);
    if (`${old.toSorted()}` === `${current.toSorted()}`) return [];
    const late = old
      .filter((name) => s.node(name).topology.epoch < after.epoch)
      .sort((one, other) => Number(current.includes(one)) - Number(current.includes(other)))
      .slice(0, 2);
    return { tag, current, late, overlap: late.filter((name) => current.includes(name)).length };
  });
  return slots.sort((one, other) => one.overlap - other.overlap)[0];
}

/** Runs the world until the first of the new primaries of a slot has switched. */
async function awaitSwitch(before: PlacedTopology): Promise<Switch> {
  let topology = before;
  let slot: ReturnType<typeof findSwitchedSlot>;
  while (slot === undefined) {
    const isAhead = (node: Node) => node.topology.epoch > topology.epoch;
    await s.until(() => cluster.running().some(isAhead));
    ({ topology } = cluster.running().find(isAhead)!);
    slot = findSwitchedSlot(before, topology);
  }
  const { current, late, tag } = slot;
  const hasSwitched = (name: string) => s.node(name).topology.epoch >= topology.epoch;
  loseRequests(world, ({ kind }, from, to) => {
    return kind === 'exchange-topology' && (late.includes(from) || late.includes(to));
  });
  await s.until(() => current.some(hasSwitched));
  world.network.onFrame = undefined;
  return { early: current.find(hasSwitched)!, late, tag };
}

/** `fromLateMs` is the delay from the late nodes. Later frames may overtake earlier frames. */
function slowDownLinks(late: readonly string[], fromLateMs = FAR_MS): void {
  for (const from of cluster.names) {
    for (const to of cluster.names.filter((name) => name !== from)) {
      const isFar = late.includes(from) !== late.includes(to);
      const farMs = late.includes(from) ? fromLateMs : FAR_MS;
      world.network.setLink(from, to, { delayMsMin: isFar ? farMs : 0.1, reorderChance: 1 });
    }
  }
}

/** Reads a write on its node, and then on another node. Returns whether the replies are right. */
async function readTwice(key: string, nodes: readonly string[], commands: readonly Command[]) {
  const [write, read] = commands as [Command, Command];
  const writer = cluster.connect(nodes[0]!);
  const first = cluster.connect(nodes[0]!);
  const second = cluster.connect(nodes[1]!);
  const writing = writer.send(...write(key));
  await world.sleep(STEP_MS);
  const replies = [await first.send('GET', key), await second.send(...read(key)), await writing];
  for (const client of [writer, first, second]) client.close();
  const hasGoneBack = replies[0] !== null && replies[1] === null;
  return !hasGoneBack && !replies.some((reply) => reply instanceof ReplyError);
}

function findReadsThatGoBack({ early, late, tag }: Switch, move: string) {
  const pairs = late.flatMap((name) => [
    [name, early],
    [early, name],
  ]);
  return pairs.flatMap((nodes) => {
    return Object.entries(WRITES).flatMap(([writeName, write]) => {
      return Object.entries(READS).map(async ([readName, read]) => {
        const key = `${tag} ${move}: ${writeName} on ${nodes[0]}, ${readName} on ${nodes[1]}`;
        return (await readTwice(key, nodes, [write, read])) ? undefined : key;
      });
    });
  });
}

function findRaceAnomalies({ early, late, tag }: Switch, move: string) {
  const nodes = [early, ...late];
  const nodeOf = (connection: number) => nodes[connection % nodes.length]!;
  return RACES.map(async (race) => {
    const target = new SimulatedTarget(cluster, { database: 0, nodeOf });
    // A new target sets its own delays.
    slowDownLinks(late);
    const options = { key: `${tag} ${move}: ${race}`, count: OPERATIONS_PER_RACE };
    const history = await recordRace(target, KEY_RACES[race]!, options);
    target.close();
    return findAnomaly(history);
  });
}

/** Starts a move, and returns when its first slots switch. */
async function startMove(change: () => Promise<unknown>): Promise<Switch> {
  world.network.healAll();
  await s.untilAtRest();
  // A group has a log to hand over only if it has been used.
  for (let index = 0; index < 30; index++) await s.sendIn('0', 'n1', 'INCR', `{${index}}`);
  const before = cluster.topology;
  await change();
  return await awaitSwitch(before);
}

const MOVES = {
  'is gathered': () => world.settle(s.node().members.setPartition('default', 'none')),
  'is spread': () => world.settle(s.node().members.setPartition('default', 'slots')),
  'gains a node': () => world.settle(cluster.join('n6')),
  'loses a node': () => world.settle(s.node().members.leave('n6', { isLost: false })),
  'gives up a copy': () => s.alter('default', { n: 2 }, true),
  'gains a copy': () => s.alter('default', { n: 3 }, true),
};

for (const [move, change] of Object.entries(MOVES)) {
  test(`one key is linearizable while its keyspace ${move}`, async () => {
    const begun = await startMove(change);
    const finding = [...findRaceAnomalies(begun, move), ...findReadsThatGoBack(begun, move)];
    // The first writes of the late nodes arrive after their first replies.
    slowDownLinks(begun.late, 5 * FAR_MS);
    world.after(STEP_MS, 'the links recover', () => slowDownLinks(begun.late));
    deepEqual((await world.settle(Promise.all(finding))).filter(Boolean), []);
  });
}

function toggleMode(): Promise<unknown> {
  return cluster.topology.movesAsOne(LATEST) ? MOVES['is spread']() : MOVES['is gathered']();
}

test('the new primaries wait for the puts of an old primary', async () => {
  const { early, late, tag } = await startMove(toggleMode);
  const key = `${tag} slow put`;
  slowDownLinks(late, 7 * FAR_MS);
  const writing = cluster.connect(late[0]!).send('SET', key, 1);
  await world.runFor(STEP_MS);
  slowDownLinks(late);
  equal(await s.sendIn('0', early, 'GET', key), '1');
  equal(await world.settle(writing), 'OK');
});

test('the new primaries serve a slot although an old primary hangs', async () => {
  const { early, late, tag } = await startMove(toggleMode);
  ok(!primariesOf(s.node(early).topology, tag).includes(late[0]!));
  world.network.isolate(late[0]!);
  equal(await s.sendIn('0', early, 'GET', `${tag} missing`), null);
});
