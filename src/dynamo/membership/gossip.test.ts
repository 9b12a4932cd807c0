import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  GossipNet,
  type GossipNetOptions,
  messageBytes,
} from '../../../test/support/replication/test-gossip-net.ts';
import { type Heartbeat, heartbeatBytes, IDLE, isLater, stampBytes } from './gossip-message.ts';
import { GOSSIP_PRESETS, type GossipPreset } from './gossip-preset.ts';
import { MemberTable } from './member-table.ts';

const LAN = GOSSIP_PRESETS.lan;

function netOf(seed: number, options: Partial<GossipNetOptions> = {}): GossipNet {
  let state = seed;
  const rng = (below: number) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
  return new GossipNet({ nodes: 5, preset: LAN, rng: rng, ...options });
}

/** Returns the state of `member` according to each running node. */
function verdictsOn(net: GossipNet, member: number): (string | undefined)[] {
  return net.nodes.flatMap((node, index) => {
    return node === undefined || index === member ? [] : [node.detector.state(member)];
  });
}

function allReport(net: GossipNet, member: number, state: string): () => boolean {
  return () => verdictsOn(net, member).every((each) => each === state);
}

function allAlive(net: GossipNet): () => boolean {
  return () => net.nodes.every((_, member) => allReport(net, member, 'alive')());
}

test('all nodes discover each other despite lost, duplicated and reordered messages', async () => {
  const conditions = fc.record(
    {
      nodes: fc.integer({ min: 2, max: 12 }),
      lossRate: fc.double({ min: 0, max: 0.3, noNaN: true }),
      duplicateRate: fc.double({ min: 0, max: 0.5, noNaN: true }),
      delayMsMax: fc.integer({ min: 1, max: 400 }),
    },
    { noNullPrototype: true },
  );
  const property = fc.property(fc.nat(), conditions, (seed, options) => {
    const net = netOf(seed, options);
    ok(net.until(allAlive(net), 20_000) < 20_000, 'every node sees every node as alive');
    const versions = net.nodes.map((node, index) => node?.heartbeat(index).version ?? 0);
    const isSpread = () => {
      return versions.every((version, member) => {
        return net.nodes.every((node) => (node?.heartbeat(member).version ?? 0) >= version);
      });
    };
    ok(net.until(isSpread, 30_000) < 30_000, 'every heartbeat has reached all nodes');
  });
  await fc.assert(property, { numRuns: 30 });
});

test('all nodes mark a silent node down within 2.5 s, and alive when it returns', () => {
  const net = netOf(1);
  net.run(10_000);
  net.silence(2);
  ok(net.until(allReport(net, 2, 'down'), 9_000) <= 2_500);
  net.start(2, 2);
  ok(net.until(allAlive(net), 9_000) < 1_000);
});

test('a small idle cluster gossips less, and detects a silent node as quickly', () => {
  for (const nodes of [2, 3, 4]) {
    const idle = netOf(7, { nodes });
    const busy = netOf(7, { nodes, load: { ...IDLE, requestsPerSecond: 1 } });
    const [idleBytes, busyBytes] = [idle, busy].map((net) => {
      net.run(20_000);
      return net.bytes.reduce((sum, bytes) => sum + bytes, 0);
    });
    ok((idleBytes as number) < 0.6 * (busyBytes as number), `${idleBytes} and ${busyBytes} bytes`);
    for (const net of [idle, busy]) {
      net.silence(1);
      ok(net.until(allReport(net, 1, 'down'), 9_000) <= 2_500);
      net.start(1, 2);
      ok(net.until(allAlive(net), 9_000) < 1_000);
    }
  }
});

test('all nodes learn that a node has left, and it keeps that state', () => {
  const net = netOf(2, { nodes: 8, lossRate: 0.1 });
  net.run(10_000);
  net.leave(3);
  ok(net.until(allReport(net, 3, 'left'), 5_000) < 5_000);
  net.run(60_000, () => ok(allReport(net, 3, 'left')()));
  net.start(3, 2);
  ok(net.until(allAlive(net), 9_000) < 9_000);
});

test('a node that starts with an old generation takes a higher one', () => {
  const net = netOf(3);
  net.run(5_000);
  net.leave(1);
  net.run(2_000);
  net.start(1, 1);
  ok(net.until(allAlive(net), 9_000) < 2_000);
  ok((net.nodes[1]?.heartbeat(1).generation ?? 0) > 1);
});

test('in a one-way partition, the node without responses marks the other down', () => {
  for (const [from, to] of [
    [0, 1],
    [1, 0],
  ] as const) {
    const net = netOf(4, { nodes: 3 });
    net.run(5_000);
    net.cut(from, to);
    ok(net.until(() => net.nodes[0]?.detector.state(1) === 'down', 9_000) <= 3_000);
    equal(net.nodes[2]?.detector.state(1), 'alive');
    net.heal();
    ok(net.until(allAlive(net), 9_000) <= 2_000);
  }
});

test('no message exceeds its maximum size, however many members there are', () => {
  const preset: GossipPreset = { ...LAN, messageBytesMax: 200 };
  const net = netOf(5, { nodes: 60, preset });
  net.run(5_000);
  const [node] = net.nodes;
  const sent = node?.tick({ nowMs: net.nowMs + 1_000, wallMs: 1 }, () => IDLE) ?? [];
  equal(sent.length, LAN.fanOut);
  for (const { message } of sent) {
    ok(messageBytes(message) <= 200);
    const replies = net.nodes[1]?.receive(0, 1, message, net.nowMs) ?? [];
    for (const reply of replies) ok(messageBytes(reply.message) <= 200);
  }
  ok(net.until(allAlive(net), 30_000) < 30_000, 'all nodes still see each other');
});

test('a single node sends no gossip', () => {
  const net = netOf(6, { nodes: 1 });
  net.run(1_000);
  deepEqual([...net.bytes], [0]);
});

const MEMBERS = [11, 12, 13, 14];

function tableOf(self: number, generation = 1, messageBytesMax = 10_000): MemberTable {
  return new MemberTable({ members: MEMBERS, self, generation, epoch: 1, messageBytesMax });
}

function heartbeatOf(
  member: number,
  generation: number,
  version: number,
  hasLeft = false,
): Heartbeat {
  return { member, generation, version, hasLeft, epoch: 1, load: IDLE };
}

const heartbeats = fc.array(
  fc.record(
    {
      member: fc.constantFrom(...MEMBERS.slice(1)),
      generation: fc.integer({ min: 1, max: 3 }),
      version: fc.nat(5),
      hasLeft: fc.boolean(),
      epoch: fc.constant(1),
      load: fc.constant(IDLE),
    },
    { noNullPrototype: true },
  ),
);

test('tables agree whatever the order and repetition of heartbeats', async () => {
  const property = fc.property(
    heartbeats,
    fc.iterator(fc.nat(), { minLength: Infinity }),
    (received, rng) => {
      const [one, other] = [tableOf(0), tableOf(0)];
      for (const heartbeat of received) one.merge(heartbeat);
      const doubled = [...received, ...received].sort(() => ((rng.next().value as number) % 3) - 1);
      for (const heartbeat of doubled) other.merge(heartbeat);
      for (const index of MEMBERS.keys()) deepEqual(other.of(index), one.of(index));
    },
  );
  await fc.assert(property);
});

test('a member that left stays so until it starts again', async () => {
  const property = fc.property(heartbeats, fc.nat(9), (received, version) => {
    const table = tableOf(0);
    table.merge(heartbeatOf(12, 3, version, true));
    for (const heartbeat of received) table.merge(heartbeat);
    ok(table.of(1).hasLeft);
    equal(table.merge(heartbeatOf(12, 3, version + 100)), undefined);
    equal(table.merge(heartbeatOf(12, 4, 0)), 1);
    ok(!table.of(1).hasLeft);
  });
  await fc.assert(property);
});

test('a node refutes a newer heartbeat of itself with a higher generation', () => {
  for (const rumour of [
    heartbeatOf(11, 1, 9),
    heartbeatOf(11, 1, 0, true),
    heartbeatOf(11, 8, 2),
    heartbeatOf(11, 8, 2, true),
  ]) {
    const table = tableOf(0);
    equal(table.merge(rumour), undefined);
    ok(isLater(table.of(0), rumour), 'its own heartbeat is later than the rumour');
    ok(!table.of(0).hasLeft);
  }
  const table = tableOf(0);
  table.compare([heartbeatOf(11, 5, 5)]);
  ok(isLater(table.of(0), heartbeatOf(11, 5, 5)), 'a digest is a rumour too');
});

test('heartbeats of unknown nodes are ignored', () => {
  const table = tableOf(0);
  equal(table.merge(heartbeatOf(99, 1, 1)), undefined);
  deepEqual(table.compare([heartbeatOf(99, 1, 1)]), { heartbeats: [], wanted: [] });
});

test('if not all heartbeats fit, the most outdated go first', () => {
  const fresh = heartbeatOf(12, 1, 9);
  const table = tableOf(0, 1, 20 + 2 * heartbeatBytes(fresh) + 1);
  for (const heartbeat of [fresh, heartbeatOf(13, 1, 7), heartbeatOf(14, 2, 1)])
    table.merge(heartbeat);
  const { heartbeats: selected } = table.compare([
    heartbeatOf(12, 1, 3),
    heartbeatOf(13, 1, 6),
    heartbeatOf(14, 1, 8),
  ]);
  deepEqual(
    selected.map(({ member }) => member),
    [14, 12],
  );
});

test('digests that are too small for all members cover each of them in turn', () => {
  const own = heartbeatOf(11, 1, 0);
  const table = tableOf(0, 1, 20 + 2 * stampBytes(own));
  const digests = [1, 2, 3, 4].map(() => table.digest().map(({ member }) => member));
  deepEqual(digests, [
    [11, 12],
    [11, 13],
    [11, 14],
    [11, 12],
  ]);
});
