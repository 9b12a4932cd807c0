// Tests transactions that are interrupted halfway. A leader is cut off after it has applied a
// transaction to its local copies, and then crashes while it sends the missed keys to the other
// replicas one by one. The next leader completes the transaction. If the old leader had not written
// any key yet, the next leader completes the transaction only if no key has changed since.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { fromMillis } from '../../src/causality/hybrid-clock.ts';
import type { VersionVector } from '../../src/causality/version-vector.ts';
import type { Node } from '../../src/node/node.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/protocol/keyspace.ts';
import {
  createStartedMarker,
  encodeIntent,
  intentKeyOf,
} from '../../src/replication/leader/intent.ts';
import { slotOf } from '../../src/ring/slot.ts';
import { SimCluster } from '../cluster/cluster.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { type DiskLatencies, SSD } from '../world/sim-directory.ts';
import { SimWorld } from '../world/sim-host.ts';

const KEYS = ['{slot}a', '{slot}b'].map((key) => Buffer.from(key));
/** The values are large enough that each is sent in its own frame. */
const VALUE_BYTES = 100_000;
const SLOT = slotOf(KEYS[0] as Buffer);
const INTENT_KEY = intentKeyOf(SLOT);

async function openCluster({ number: keyspace }: Keyspace, purgePauseMs = 3_600_000) {
  const world = new SimWorld(1);
  const keyspaces = [DEFAULT_KEYSPACE, LINEAR];
  // Anti-entropy is effectively off, so only the leader replicates data.
  const options = { keyspaces, storage: {}, antiEntropyMs: 3_600_000, purgePauseMs };
  const cluster = new SimCluster(world, 3, options);
  await world.settle(Promise.all(cluster.names.map((each) => cluster.start(each))));
  await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
  await world.runUntil(() => cluster.isRebuilt());
  await world.runFor(2_000);

  const contexts: VersionVector[] = [];
  const read = async (node: Node) => {
    const found: string[] = [];
    for (const [keyIndex, key] of KEYS.entries()) {
      const outcome = await node.get({ keyspace, key });
      contexts[keyIndex] = outcome.kind === 'no-answer' ? [] : outcome.context;
      found.push(outcome.kind === 'found' ? `${outcome.values[0]?.value}`.trim() : outcome.kind);
    }
    return found;
  };
  const transact = async (node: Node, text?: string) => {
    const value = text === undefined ? undefined : Buffer.from(text.padEnd(VALUE_BYTES));
    const items = KEYS.map((key, keyIndex) => {
      const change = value && ({ kind: 'put', value, expiresAt: 0 } as const);
      return { key, context: contexts[keyIndex] ?? [], change };
    });
    return (await node.transact({ keyspace, items }, false)).kind;
  };
  const [first] = cluster.running() as [Node];
  equal(await world.settle(transact(first, 'old')), 'ok');
  deepEqual(await world.settle(read(first)), ['old', 'old']);
  equal(await world.settle(first.countKeys(keyspace)), 2, 'the intent is not counted as a key');

  const write = async (node: Node, keyIndex: number, text: string) => {
    const change = { kind: 'put', value: Buffer.from(text), expiresAt: 0 } as const;
    const [key, context] = [KEYS[keyIndex] as Buffer, contexts[keyIndex] as VersionVector];
    const request = { keyspace, key, change, context, condition: 'unchanged' } as const;
    equal((await world.settle(node.write(request))).kind, 'ok');
  };
  /** Reads both keys as a consistent snapshot, by validating the reads with a transaction. */
  const readSnapshot = async (node: Node) => {
    let found: string[];
    do found = await world.settle(read(node));
    while ((await world.settle(transact(node))) !== 'ok');
    return found;
  };
  return { cluster, contexts, first, read, readTogether: readSnapshot, transact, world, write };
}

interface InterruptionOptions {
  /**
   * Whether a client overwrites the key that reached the other replicas before the next transaction
   * runs.
   */
  readonly isOverwritten?: boolean;
  /**
   * Whether the other replicas take so long to store the intent that the slot is purged in the
   * meantime.
   */
  readonly isPurged?: boolean;
}

async function runInterruptedTransaction(
  keyspace: Keyspace,
  { isOverwritten = false, isPurged = false }: InterruptionOptions = {},
): Promise<void> {
  const {
    cluster,
    first,
    read,
    readTogether: readSnapshot,
    transact,
    world,
    write,
  } = await openCluster(keyspace, isPurged ? 50 : undefined);
  const setPace = (names: readonly string[], pace: DiskLatencies) => {
    for (const name of names) world.node(name).directory.setPace(pace);
  };
  let leader = '';
  world.network.onFrame = (from, _, frame) => {
    if (!frame.includes('new ') || leader !== '') return;
    if (frame.includes(INTENT_KEY)) {
      const others = cluster.names.filter((name) => name !== from);
      if (isPurged) setPace(others, { ...SSD, syncMs: 400 });
      return;
    }
    leader = from;
    world.network.isolate(from);
  };
  equal(await world.settle(transact(first, 'new')), 'indeterminate');
  setPace(cluster.names, SSD);

  let isHalf = false;
  world.network.onFrame = (from, _, frame) => {
    // Ignore frames with the intent, which also contains the values and may be sent first.
    if (from !== leader || !frame.includes('new ') || frame.includes(INTENT_KEY)) return;
    const isLost = { lossChance: 1 };
    if (isHalf) for (const to of cluster.names) world.network.setLink(from, to, isLost);
    isHalf = true;
  };
  world.network.rejoin(leader);
  await world.runUntil(() => isHalf, 20_000);
  await world.runFor(1_500);
  cluster.crash(leader);
  await world.runFor(3_000);

  const [next] = cluster.running() as [Node];
  const expected = ['new', 'new'];
  if (isOverwritten) {
    const keyIndex = (await world.settle(read(next))).indexOf('new');
    expected[keyIndex] = 'newer';
    await write(next, keyIndex, 'newer');
  }
  deepEqual(await readSnapshot(next), expected);
  await world.settle(cluster.closeAll());
}

for (const keyspace of [DEFAULT_KEYSPACE, LINEAR]) {
  test(`an interrupted transaction is atomic: ${keyspace.name}`, () =>
    runInterruptedTransaction(keyspace));
}

test('an interrupted transaction completes after one key is overwritten', () => {
  return runInterruptedTransaction(DEFAULT_KEYSPACE, { isOverwritten: true });
});

for (const keyspace of [DEFAULT_KEYSPACE, LINEAR]) {
  test(`a transaction survives a purge before its writes: ${keyspace.name}`, () => {
    return runInterruptedTransaction(keyspace, { isPurged: true });
  });
}

test('an unstarted transaction is abandoned after another write to one key', async () => {
  const {
    cluster,
    first,
    read,
    readTogether: readSnapshot,
    transact,
    world,
    write,
  } = await openCluster(DEFAULT_KEYSPACE);
  let leader = '';
  world.network.onFrame = (from, _, frame) => {
    if (leader !== '' || !frame.includes('new ')) return;
    leader = from;
    world.network.isolate(from);
  };
  equal(await world.settle(transact(first, 'new')), 'indeterminate');
  world.network.rejoin(leader);
  await world.runFor(8_000);
  const node = cluster.node(leader) as Node;
  deepEqual(await world.settle(read(node)), ['old', 'old']);
  await write(node, 0, 'newer');
  deepEqual(await readSnapshot(node), ['newer', 'old']);
  await world.settle(cluster.closeAll());
});

test('a returning leader does not undo writes that followed its transaction', async () => {
  const {
    cluster,
    contexts,
    first,
    read,
    readTogether: readSnapshot,
    transact,
    world,
  } = await openCluster(DEFAULT_KEYSPACE);
  const keyspace = DEFAULT_KEYSPACE.number;
  await world.settle(first.write({ keyspace, key: KEYS[0] as Buffer, change: { kind: 'delete' } }));
  await world.settle(read(first));
  let leader = '';
  world.network.onFrame = (from, _, frame) => {
    if (leader !== '' || !frame.includes('new ') || frame.includes(INTENT_KEY)) return;
    leader = from;
    world.network.isolate(from);
  };
  const put = {
    kind: 'put',
    value: Buffer.from('new '.padEnd(VALUE_BYTES)),
    expiresAt: 0,
  } as const;
  const items = KEYS.map((key, keyIndex) => {
    const change = keyIndex === 0 ? ({ kind: 'delete' } as const) : put;
    return { key, context: contexts[keyIndex] ?? [], change };
  });
  equal((await world.settle(first.transact({ keyspace, items }, false))).kind, 'indeterminate');
  await world.runFor(4_000);

  const next = cluster.node(cluster.names.find((name) => name !== leader) as string) as Node;
  deepEqual(await readSnapshot(next), ['missing', 'new']);
  equal(await world.settle(transact(next, 'newer')), 'ok');
  world.network.rejoin(leader);
  await world.runFor(5_000);
  deepEqual(await readSnapshot(cluster.node(leader) as Node), ['newer', 'newer']);
  await world.settle(cluster.closeAll());
});

test('a transaction is atomic even if the leader that recovers it crashes', async () => {
  const {
    cluster,
    first,
    readTogether: readSnapshot,
    transact,
    world,
  } = await openCluster(DEFAULT_KEYSPACE);
  const { network } = world;
  let leader = '';
  let firstIntent: Buffer | undefined;
  const intentIn = (frame: Buffer) => frame.subarray(frame.indexOf(INTENT_KEY));
  /** Drops the frames that carry part of the transaction and match `isLost`. */
  const lose = (isLost: (frame: Buffer) => boolean) => {
    network.onFrame = (from, to, frame) => {
      const carriesTransaction = frame.includes('new ');
      if (carriesTransaction && leader === '') leader = from;
      if (carriesTransaction) firstIntent ??= intentIn(frame);
      network.setLink(from, to, carriesTransaction && isLost(frame) ? { lossChance: 1 } : {});
    };
  };
  lose(() => true);
  equal(await world.settle(transact(first, 'new')), 'indeterminate');
  // The first intent never reaches any other node.
  lose((frame) => !frame.includes(INTENT_KEY) || intentIn(frame).equals(firstIntent as Buffer));
  equal(await world.settle(transact(first, 'newer')), 'not-applied');
  lose((frame) => frame.includes(KEYS[1] as Buffer));
  const [keyspace, key] = [DEFAULT_KEYSPACE.number, KEYS[0] as Buffer];
  await world.settle((cluster.node(leader) as Node).get({ keyspace, key, r: 3 }));
  await world.runFor(1_000);
  cluster.crash(leader);
  lose(() => false);
  await world.runFor(3_000);
  const [next] = cluster.running() as [Node];
  deepEqual(await readSnapshot(next), ['new', 'new']);
  await world.settle(cluster.closeAll());
});

for (const hasBegun of [true, false]) {
  const what = hasBegun
    ? 'a started transaction is completed'
    : 'an unstarted transaction is abandoned';
  test(`${what} after another write to a key, per its intent`, async () => {
    const {
      cluster,
      contexts,
      first,
      readTogether: readSnapshot,
      world,
      write,
    } = await openCluster(DEFAULT_KEYSPACE);
    const change = { kind: 'put', value: Buffer.from('new'), expiresAt: 0 } as const;
    const items = KEYS.map((key, keyIndex) => ({ key, context: contexts[keyIndex] ?? [], change }));
    const value = encodeIntent({
      time: fromMillis(world.node('n1').quartz.wallMs()),
      items: hasBegun ? [...items, createStartedMarker(SLOT)] : items,
    });
    const intent = { kind: 'put', value, expiresAt: 1 } as const;
    const keyspace = DEFAULT_KEYSPACE.number;
    await world.settle(first.write({ keyspace, key: INTENT_KEY, change: intent }));
    // Restart all nodes, because the next writer must not be the actor that wrote the intent.
    for (const name of cluster.names) {
      cluster.crash(name);
      await world.settle(cluster.start(name));
    }
    await world.runFor(5_000);
    const [node] = cluster.running() as [Node];
    await write(node, 0, 'newer');
    deepEqual(await readSnapshot(node), ['newer', hasBegun ? 'new' : 'old']);
    await world.settle(cluster.closeAll());
  });
}
